/** Tests which node id a real server gives a new data directory, and how servers with the same id merge. */
import { readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { serverOptionsFrom } from '../../../src/server/commands/server-options.ts';
import { textOf } from '../../support/docs/documents.ts';
import { eventually } from '../../support/eventually.ts';
import { errorOf } from '../../support/http/api-error.ts';
import { objectFrom, textFrom, totalsFrom } from '../../support/json.ts';
import { hasLastRelease, lastReleaseSuffix, serverOf } from '../../support/process/last-release.ts';
import { run, temporaryDirectory } from '../../support/process/program.ts';
import { jsonOf, ServerProcess, startServer } from '../../support/process/server-process.ts';
import { add, addressOf, agree, deaf, freePort, together } from '../../support/process/servers.ts';

const SECRET = 'a-secret-of-some-length';
const secretFile = join(temporaryDirectory(), 'secret');
writeFileSync(secretFile, SECRET);

function isTriedOut(args: string[], environment: Record<string, string>) {
  const { engine } = serverOptionsFrom(args, environment);
  return engine.store === 'disk' && engine.isTriedOut;
}

test.each<[string[], Record<string, string>]>([
  [[], {}],
  [['--port', '9000', '--allow-origin', '*', '--count-views', 'views/'], {}],
  [['--disable-discovery'], { DISCOVERY_PORT: '7001' }],
  [[], { DATA_DIR: '', TOKEN: '', INSECURE: 'no' }],
])('a server with the flags %j and the variables %j is only being tried out', (args, environment) => {
  expect(isTriedOut(args, environment)).toBe(true);
});

test.each<[string[], Record<string, string>]>([
  [['--data-dir', 'data'], {}],
  [[], { DATA_DIR: 'data' }],
  [['--token-file', secretFile], {}],
  [[], { TOKEN: SECRET }],
  [['--insecure'], {}],
  [['--peers', 'b:8080'], {}],
  [['--cluster', 'g-counter'], {}],
  [[], { CLUSTER_KEY: SECRET }],
  [['--advertise', 'a:8080'], {}],
])('a server with the flags %j and the variables %j is not only being tried out', (args, environment) => {
  expect(isTriedOut(args, environment)).toBe(false);
});

const nodeIdOf = async (server: ServerProcess) =>
  textFrom(objectFrom(jsonOf(await server.get('/health')))['node_id']);

test('a server without any settings begins as node-1, and keeps that id when it gets a token', async () => {
  const settings = { isBare: true, launcher: 'sh' };
  const args = ['-c', 'cd "$1" && exec "$OLDPWD/bin/g-counter-server" --port 0', 'sh', temporaryDirectory()];
  const first = await startServer({ ...settings, args });
  expect(await nodeIdOf(first)).toBe('node-1');
  await first.kill('SIGTERM');
  expect(await nodeIdOf(await startServer({ ...settings, args, env: { TOKEN: SECRET } }))).toBe('node-1');
});

test('a server without any settings keeps its old and new counts if the operator follows the advice for a corrupt log', async () => {
  const directory = temporaryDirectory();
  const script = 'cd "$0" && exec "$OLDPWD/bin/g-counter-server" --port 0 "$@"';
  const start = (...flags: string[]): ServerProcess =>
    new ServerProcess({ isBare: true, launcher: 'sh', args: ['-c', script, directory, ...flags] });
  const first = await start().serving();
  await first.increment('k', 5);
  await first.kill('SIGTERM');
  const log = join(
    directory,
    'data',
    readdirSync(join(directory, 'data')).find((name) => name.endsWith('.log')) ?? '',
  );
  writeFileSync(log, readFileSync(log, 'utf8').replace('"segment"', '"damaged"'));
  const { stderr } = await start().exit;
  expect(stderr).toMatch(/is corrupt.*Give a standalone server a new --node-id/);

  renameSync(join(directory, 'data'), join(directory, 'old'));
  const next = await start('--node-id', 'node-2').serving();
  await next.increment('k', 6);
  const old = objectFrom(JSON.parse(readFileSync(join(directory, 'old/counters.json'), 'utf8')));
  expect((await next.merge('k', totalsFrom(old['k']))).value).toBe(11);
});

test('the recipe "Start again from 0" says to give a standalone server a new node id', () => {
  expect(textOf('docs/recipes.md').replaceAll(/\s+/g, ' ')).toContain(
    'Give a standalone server a new `--node-id`',
  );
});

test('a member without --node-id that loses its disk gets all counts back under another id, and its old id can be removed', async () => {
  const peer = await deaf('peer');
  const settings = {
    args: ['--port', String(await freePort()), '--peers', addressOf(peer)],
    env: { NODE_ID: '' },
  };
  const lost = await startServer(settings);
  await add(lost, 5);
  await agree([peer, lost], 5);
  const oldId = await nodeIdOf(lost);
  await lost.kill('SIGKILL');

  const next = await startServer(settings);
  await add(next, 2);
  await agree([peer, next], 7);
  const discoveryAt = async (server: ServerProcess) => (await server.get('/discovery')).body;
  expect(await nodeIdOf(next)).not.toBe(oldId);
  await eventually(async () =>
    expect(await discoveryAt(peer)).toMatch(new RegExp(`"${oldId}"[^}]*"unreachable"`)),
  );
  expect((await peer.post('/remove-peer', { id: oldId })).status).toBe(200);
  await together([peer, next]);
  await agree([peer, next], 7);
});

const stateOf = async (server: ServerProcess, key = 'k') =>
  objectFrom(jsonOf(await server.get(`/counter/sync/${key}`)));

type State = Awaited<ReturnType<typeof stateOf>>;

const routes = {
  '/counter/merge': (to: ServerProcess, state: State) =>
    to.post(`/counter/merge/${textFrom(state['key'])}`, state),
  '/counters/merge': (to: ServerProcess, state: State) => to.post('/counters/merge', { counters: [state] }),
};

const valuesAt = (servers: readonly ServerProcess[], key = 'k') =>
  Promise.all(servers.map(async (server) => (await server.read(key)).value));

describe.each(Object.entries(routes))('through %s', (_, merge) => {
  test('three servers with a --data-dir get node ids of their own, stay alone, and reach the sum in a ring', async () => {
    const start = () => startServer({ env: { NODE_ID: '' } });
    const [a, b, c] = await Promise.all([start(), start(), start()]);
    await Promise.all([a.increment('k', 5), b.increment('k', 3), c.increment('k', 9)]);
    // A server that joined a cluster would count under a replica id with a suffix.
    expect([...(await a.sync('k'))]).toEqual([[await nodeIdOf(a), 5]]);
    for (const [from, to] of [
      [a, b],
      [b, c],
      [c, a],
      [a, b],
    ] as const)
      expect((await merge(to, await stateOf(from))).status).toBe(200);
    expect(await valuesAt([a, b, c])).toEqual([17, 17, 17]);
  });

  test('two servers that have counted under the same node id refuse each other, and change nothing', async () => {
    const [a, b] = await Promise.all([startServer(), startServer()]);
    await Promise.all([a.increment('k', 5), b.increment('k', 3)]);
    expect(errorOf(await merge(a, await stateOf(b)))).toBe('409 same_node_id');
    expect(errorOf(await merge(b, await stateOf(a)))).toBe('409 same_node_id');
    expect(await valuesAt([a, b])).toEqual([5, 3]);
  });

  test.skipIf(!hasLastRelease).each(['first', 'second'])(
    `two servers that are both node-1, and have merged on the last release, keep exact counts when the %s is upgraded and when both are${lastReleaseSuffix}`,
    async (which) => {
      let [a, b] = await Promise.all([startServer(serverOf('last')), startServer(serverOf('last'))]);
      const sums = { single: 4, renamed: 8 };
      await Promise.all([a.increment('single', 4), a.increment('renamed', 5), b.increment('renamed', 3)]);

      /** Sends a counter as it is, or with its total under the name of its source. */
      async function send(from: ServerProcess, to: ServerProcess, key: string) {
        const state = await stateOf(from, key);
        const nameOf = (name: string) => (key === 'renamed' && name === 'node-1' ? state['source'] : name);
        const nodes = [...totalsFrom(state['nodes'])].map(([name, total]) => [nameOf(name), total]);
        return (await merge(to, { ...state, nodes: Object.fromEntries(nodes) })).status;
      }
      async function countAndMerge(added: number) {
        for (const [key, sum] of Object.entries(sums)) {
          await Promise.all([a.increment(key, 10), b.increment(key, 100)]);
          expect([await send(a, b, key), await send(b, a, key)]).toEqual([200, 200]);
          expect(await valuesAt([a, b], key)).toEqual([sum + added, sum + added]);
        }
      }
      async function upgrade(server: ServerProcess) {
        await server.kill('SIGTERM');
        return server.restart({});
      }

      for (const key of Object.keys(sums))
        expect([await send(a, b, key), await send(b, a, key)]).toEqual([200, 200]);
      if (which === 'second') [a, b] = [b, a];
      a = await upgrade(a);
      await countAndMerge(110);
      b = await upgrade(b);
      await countAndMerge(220);
    },
  );
});

test.skipIf(!hasLastRelease)(
  `a server of the last release refuses the equal total of a backup without a source, which may be its own${lastReleaseSuffix}`,
  async () => {
    const dataDir = temporaryDirectory();
    await run('sh', [
      '-c',
      'bin/g-counter-server restore "$0" < test/fixtures/stored/backup-1.1.25/counters.backup',
      dataDir,
    ]);
    const state = await stateOf(await startServer({ dataDir }), 'votes');
    // Release 2.0.0 accepts an equal total from a source that sorts before its own, and then counts it twice.
    expect(textFrom(state['source']) > `node-1~${'z'.repeat(12)}`).toBe(true);
    const original = await startServer(serverOf('last'));
    await original.increment('votes', 2);
    expect(errorOf(await original.post('/counter/merge/votes', state))).toBe('409 same_node_id');
  },
);
