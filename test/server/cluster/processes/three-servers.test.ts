/** Three servers as one: what somebody sees who asks any of them. */
import { afterEach, beforeAll, describe, expect, test } from 'vitest';
import { objectFrom } from '../../../support/json.ts';
import { errorOf } from '../../../support/http/api-error.ts';
import { endAll } from '../../../support/process/program.ts';
import { type ServerProcess, jsonOf } from '../../../support/process/server-process.ts';
import { eventually } from '../../../support/eventually.ts';
import {
  type Start,
  add,
  addressOf,
  agree,
  allPeersOf,
  countOf,
  deaf,
  network,
  nobody,
  othersOf,
  peersOf,
  together,
} from '../../../support/process/servers.ts';

interface Three {
  readonly a: ServerProcess;
  readonly b: ServerProcess;
  readonly c: ServerProcess;
  readonly all: readonly ServerProcess[];
}

async function startThree(start: Start): Promise<Three> {
  const [a, b, c] = await Promise.all([start('a'), start('b'), start('c')]);
  return { a, b, c, all: [a, b, c] };
}

describe('three servers that are started without configured peers', () => {
  let start: Start;
  let three: Three;

  beforeAll(async () => {
    start = await network();
    three = await startThree(start);
    await together(three.all);
  });
  const allCount = (count: number): Promise<void> => agree(three.all, count);

  test('each is healthy, has its node id, counts nothing yet, and names the two others', async () => {
    for (const [index, server] of three.all.entries()) {
      const nodeId = ['a', 'b', 'c'][index];
      expect(jsonOf(await server.get('/health'))).toMatchObject({ status: 'ok', node_id: nodeId });
      expect(jsonOf(await server.get('/count'))).toEqual({ count: 0, node_id: nodeId });
      expect(await peersOf(server)).toEqual(othersOf(three.all, server));
    }
  });

  test('an increment on any server shows on all', async () => {
    const { a, b, c } = three;
    expect(await add(a)).toBe(1);
    await allCount(1);
    expect(await add(b, 10)).toBe(11);
    await allCount(11);
    expect(await add(c, 100)).toBe(111);
    await allCount(111);
  });

  test('of many increments at once on all servers each is counted once', async () => {
    const { a, c, all } = three;
    const before = await countOf(a);
    const amounts = Array.from({ length: 300 }, (_, n) => 1 + (n % 7));
    await Promise.all(amounts.map((amount, n) => add(all[n % 3] ?? a, amount)));
    await allCount(amounts.reduce((x, y) => x + y, before));
    expect((await a.read('default')).nodes).toEqual((await c.read('default')).nodes);
  });

  test('every valid key shows under its own name', async () => {
    const keys = [
      '__proto__',
      'constructor',
      '10',
      '2',
      ' ',
      '~',
      'a/b',
      'a"b\\',
      '😀',
      '\u2028',
      'é'.repeat(128),
    ];
    await Promise.all(keys.map((key, index) => three.a.increment(key, 1 + index)));
    const values = keys.map((_, index) => 1 + index);
    for (const server of [three.b, three.c]) {
      await eventually(async () => {
        const counters = await Promise.all(keys.map((key) => server.read(key)));
        expect(counters.map(({ value }) => value)).toEqual(values);
      });
    }
  });

  test('a larger synced count shows on all servers, a smaller one changes nothing, and increments add to it', async () => {
    const { a, b, c } = three;
    const count = (await countOf(a)) + 50;
    expect(jsonOf(await b.post('/sync', { count }))).toEqual({ count, node_id: 'b' });
    await allCount(count);
    expect(jsonOf(await a.post('/sync', { count: 2 }))).toEqual({ count, node_id: 'a' });
    expect(await add(c)).toBe(count + 1);
    await allCount(count + 1);
  });

  test('a server started later is found by all, and knows what was counted before', async () => {
    const { a, all } = three;
    const before = await countOf(a);
    const d = await start('d');
    await together([...all, d]);
    await eventually(async () => expect(await countOf(d)).toBe(before));
    await eventually(async () => {
      const { node_id, peers, contacts } = objectFrom(jsonOf(await d.get('/discovery')));
      expect([node_id, peers]).toEqual(['d', othersOf(all, d)]);
      expect(contacts).toContainEqual(
        expect.objectContaining({ id: addressOf(a), node_id: 'a', state: 'alive', lag_ms: 0 }),
      );
    });
  });
});

describe('three servers that hear no beacons', () => {
  afterEach(endAll);

  test('count together once they are registered, each with one other, and after a restart of all', async () => {
    const { a, b, c, all } = await startThree(deaf);
    await add(a, 1);
    await add(b, 10);
    await add(c, 100);
    expect(await allPeersOf(all)).toEqual([[], [], []]);
    const registered = { id: addressOf(b), node_id: 'b', status: 'peer', peers: [addressOf(b)] };
    await eventually(async () =>
      expect(jsonOf(await a.post('/register', { id: addressOf(b) }))).toEqual(registered),
    );
    await eventually(async () => expect((await b.post('/register', { id: addressOf(c) })).status).toBe(200));
    await together(all);
    await agree(all, 111);
    await Promise.all(all.map((server) => server.kill('SIGKILL')));
    const again = await Promise.all(all.map((server) => server.restart()));
    await together(again);
    await add(again[0] ?? a);
    await agree(again, 112);
  });
});

describe('a server alone', () => {
  let server: ServerProcess;
  beforeAll(async () => {
    server = await deaf('a');
  });
  test.each([
    ['POST', '/health', 'GET, HEAD'],
    ['POST', '/count', 'GET, HEAD'],
    ['POST', '/peers', 'GET, HEAD'],
    ['DELETE', '/discovery', 'GET, HEAD'],
    ['GET', '/increment', 'POST'],
    ['GET', '/sync', 'POST'],
    ['PUT', '/register', 'POST'],
    ['GET', '/remove-peer', 'POST'],
    ['GET', '/peer', 'POST'],
  ])('wrong method: %s %s is refused', async (method, path, allow) => {
    const answer = await server.ask(method, path);
    expect(errorOf(answer)).toBe('405 method_not_allowed');
    expect(answer.headers['allow']).toBe(allow);
  });

  test.each(['/increment', '/sync', '/register', '/remove-peer'])('bad JSON: %s refuses it', async (path) => {
    expect(errorOf(await server.post(path, '{"amount":'))).toBe('400 invalid_json');
    expect(errorOf(await server.post(path, '[]'))).toBe('400 invalid_body');
    expect(errorOf(await server.post(path, '{"counts":1}'))).toBe('400 invalid_body');
    expect(await countOf(server)).toBe(0);
  });

  test.each([
    ['/increment', { amount: 0 }, '400 invalid_amount'],
    ['/increment', { amount: '5' }, '400 invalid_amount'],
    ['/sync', { count: -1 }, '400 invalid_count'],
    ['/sync', {}, '400 invalid_count'],
    ['/register', {}, '400 invalid_id'],
    ['/register', { id: '127.0.0.1:70000' }, '400 invalid_id'],
    ['/remove-peer', { id: 5 }, '400 invalid_id'],
  ])('%s refuses %j', async (path, body, refusal) => {
    expect(errorOf(await server.post(path, body))).toBe(refusal);
    expect(await countOf(server)).toBe(0);
  });

  test('unknown peer: it cannot be removed', async () => {
    expect(errorOf(await server.post('/remove-peer', { id: await nobody() }))).toBe('404 unknown_peer');
  });

  test('a server is not its own peer', async () => {
    expect(errorOf(await server.post('/register', { id: addressOf(server) }))).toBe('409 not_a_peer');
    expect(errorOf(await server.post('/remove-peer', { id: addressOf(server) }))).toBe('404 unknown_peer');
    expect(await peersOf(server)).toEqual([]);
  });
});
