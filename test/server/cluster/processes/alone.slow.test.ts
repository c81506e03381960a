/** Tests a server that runs on its own, and what changes when it joins a cluster. */
import { afterEach, describe, expect, test } from 'vitest';
import { listFrom, objectFrom, textFrom } from '../../../support/json.ts';
import { eventually } from '../../../support/eventually.ts';
import { endAll } from '../../../support/process/program.ts';
import {
  type HttpResponse,
  type ServerProcess,
  jsonOf,
  startServer,
} from '../../../support/process/server-process.ts';
import {
  addressOf,
  beaconHeard,
  deaf,
  freeUdpPort,
  nobody,
  together,
} from '../../../support/process/servers.ts';

afterEach(endAll);

const RANDOM = /^a~[a-z][0-9a-z]{5}$/;

/** Starts a server with a port for beacons. It has no cluster name unless `args` set one. */
const startAt = async (discoveryPort: number, nodeId: string, args: readonly string[]) =>
  startServer({
    env: { DISABLE_DISCOVERY: '0' },
    args: ['--discovery-port', String(discoveryPort), '--node-id', nodeId, ...args],
  });

const namesOf = async (server: ServerProcess): Promise<readonly string[]> => {
  await server.increment('k');
  return [...(await server.read('k')).nodes.keys()];
};

/** Returns the `contacts` and `heard` lists of `GET /discovery`. */
const known = async (server: ServerProcess): Promise<unknown[]> => {
  const { contacts, heard } = objectFrom(jsonOf(await server.get('/discovery')));
  return [contacts, heard];
};

test('a server without --cluster sends no beacons, and does not list the beacons of other servers', async () => {
  const port = await freeUdpPort();
  const [one, other, c, d] = await Promise.all([
    startAt(port, 'a', []),
    startAt(port, 'b', []),
    startAt(port, 'c', ['--cluster', 'g-counter']),
    startAt(port, 'd', ['--cluster', 'g-counter']),
  ]);
  await together([c, d]);
  await eventually(async () => expect(await beaconHeard(c, d)).toBeGreaterThanOrEqual(3));
  const [alone, atC] = await Promise.all([Promise.all([one, other].map(known)), known(c)]);
  expect(alone.map(([, heard]) => heard)).toEqual([[], []]);
  expect(atC.map((each) => listFrom(each).map((entry) => objectFrom(entry)['id']))).toEqual([
    [addressOf(d)],
    [addressOf(d)],
  ]);
});

test('a server without peers uses its plain node id as its replica id, also after a restart', async () => {
  const server = await startServer({ args: ['--node-id', 'a'] });
  expect(await namesOf(server)).toEqual(['a']);
  await server.kill('SIGKILL');
  expect(await namesOf(await server.restart())).toEqual(['a']);
});

test('a retry with an idempotency key from before the server joined a cluster gets the original response and counts once', async () => {
  const alone = await startServer();
  const name = textFrom(objectFrom(jsonOf(await alone.get('/health')))['idempotency_at']);
  const send = (to: ServerProcess): Promise<HttpResponse> =>
    to.post('/counter/incr/k', { amount: 5 }, { 'idempotency-key': `client;at=${name};n=1;done=0` });
  const first = await send(alone);
  await alone.kill('SIGTERM');
  const joined = await alone.restart({ args: ['--cluster', 'ours'] });
  expect(jsonOf(await send(joined))).toEqual(jsonOf(first));
  expect((await joined.read('k')).value).toBe(5);
});

describe('a server that enters a cluster switches to a random replica id', () => {
  test('before its first increment if it starts with --cluster, and logs why', async () => {
    const server = await deaf('a', '--cluster', 'ours');
    expect(await namesOf(server)).toEqual([expect.stringMatching(RANDOM)]);
    expect(server.notes).toContainEqual(
      expect.objectContaining({ level: 'info', message: expect.stringMatching(/counts as a~.*cluster/) }),
    );
  });

  test.each([0, 1])(
    'as soon as POST /register succeeds, whichever of the two servers received it, and logs why (receiver %i)',
    async (side) => {
      const [a, b] = await Promise.all([deaf('a'), deaf('b')]);
      expect([await namesOf(a), await namesOf(b)]).toEqual([['a'], ['b']]);
      const [by, of] = side === 0 ? [a, b] : [b, a];
      expect((await by.post('/register', { id: addressOf(of) })).status).toBe(200);
      // There is no need to wait: both servers know of the registration by the time it is answered.
      await Promise.all([a, b].map((server) => server.increment('l')));
      const first = [...(await a.read('l')).nodes.keys()].filter((name) => name.startsWith('a'));
      expect(first).toEqual([expect.stringMatching(RANDOM)]);
      await together([a, b]);
      await eventually(async () => {
        expect((await a.read('k')).value).toBe(2);
        const names = [...(await b.read('l')).nodes.keys()];
        expect(names).toEqual([expect.stringMatching(RANDOM), expect.stringMatching(/^b~/)]);
      });
      for (const server of [a, b]) {
        const message = expect.stringMatching(/counts as .~.{6} instead of .: 127/);
        expect(server.notes).toContainEqual(expect.objectContaining({ level: 'info', message }));
      }
    },
  );

  test('and keeps that id and its peers after a crash and a restart', async () => {
    const [a, b] = await Promise.all([deaf('a'), deaf('b')]);
    await a.post('/register', { id: addressOf(b) });
    await together([a, b]);
    const names = await namesOf(a);
    await a.kill('SIGKILL');
    const again = await a.restart();
    await together([again, b]);
    expect(await namesOf(again)).toEqual(names);
  });

  test('but keeps its plain node id if the registered address is silent or belongs to another cluster', async () => {
    const a = await deaf('a');
    expect((await a.post('/register', { id: await nobody() })).status).toBe(202);
    expect(await namesOf(a)).toEqual(['a']);
    const stranger = await deaf('b', '--cluster', 'theirs');
    expect((await a.post('/register', { id: addressOf(stranger) })).status).toBe(409);
    expect(await namesOf(a)).toEqual(['a']);
  });
});
