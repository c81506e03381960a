/** Tests a cluster of three real servers through the HTTP API, and the errors of the routes that manage a cluster. */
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

  test('are healthy, and each reports its node id, a count of 0 and the other two as peers', async () => {
    for (const [index, server] of three.all.entries()) {
      const nodeId = ['a', 'b', 'c'][index];
      expect(jsonOf(await server.get('/health'))).toMatchObject({ status: 'ok', node_id: nodeId });
      expect(jsonOf(await server.get('/count'))).toEqual({ count: 0, node_id: nodeId });
      expect(await peersOf(server)).toEqual(othersOf(three.all, server));
    }
  });

  test('all show an increment that was sent to any one of them', async () => {
    const { a, b, c } = three;
    expect(await add(a)).toBe(1);
    await allCount(1);
    expect(await add(b, 10)).toBe(11);
    await allCount(11);
    expect(await add(c, 100)).toBe(111);
    await allCount(111);
  });

  test('count each of 300 concurrent increments exactly once', async () => {
    const { a, c, all } = three;
    const before = await countOf(a);
    const amounts = Array.from({ length: 300 }, (_, n) => 1 + (n % 7));
    await Promise.all(amounts.map((amount, n) => add(all[n % 3] ?? a, amount)));
    await allCount(amounts.reduce((x, y) => x + y, before));
    expect((await a.read('default')).nodes).toEqual((await c.read('default')).nodes);
  });

  test('replicate counters with unusual keys, such as __proto__, a space or an emoji', async () => {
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

  test('all show a larger count that is set with POST /sync, ignore a smaller one, and add later increments to it', async () => {
    const { a, b, c } = three;
    const count = (await countOf(a)) + 50;
    expect(jsonOf(await b.post('/sync', { count }))).toEqual({ count, node_id: 'b' });
    await allCount(count);
    expect(jsonOf(await a.post('/sync', { count: 2 }))).toEqual({ count, node_id: 'a' });
    expect(await add(c)).toBe(count + 1);
    await allCount(count + 1);
  });

  test('discover a fourth server that starts later, which receives the earlier counts', async () => {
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

describe('three servers without discovery', () => {
  afterEach(endAll);

  test('form a cluster after two calls of POST /register, and form it again after all of them crash and restart', async () => {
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

describe('a server without peers', () => {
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
  ])('responds to %s %s with 405 and the allowed methods', async (method, path, allow) => {
    const answer = await server.ask(method, path);
    expect(errorOf(answer)).toBe('405 method_not_allowed');
    expect(answer.headers['allow']).toBe(allow);
  });

  test.each(['/increment', '/sync', '/register', '/remove-peer'])(
    'responds to POST %s with 400 if the body is malformed JSON, an array, or has an unknown field',
    async (path) => {
      expect(errorOf(await server.post(path, '{"amount":'))).toBe('400 invalid_json');
      expect(errorOf(await server.post(path, '[]'))).toBe('400 invalid_body');
      expect(errorOf(await server.post(path, '{"counts":1}'))).toBe('400 invalid_body');
      expect(await countOf(server)).toBe(0);
    },
  );

  test.each([
    ['/increment', { amount: 0 }, '400 invalid_amount'],
    ['/increment', { amount: '5' }, '400 invalid_amount'],
    ['/sync', { count: -1 }, '400 invalid_count'],
    ['/sync', {}, '400 invalid_count'],
    ['/register', {}, '400 invalid_id'],
    ['/register', { id: '127.0.0.1:70000' }, '400 invalid_id'],
    ['/remove-peer', { id: 5 }, '400 invalid_id'],
  ])('responds to POST %s with 400 for the invalid body %j', async (path, body, refusal) => {
    expect(errorOf(await server.post(path, body))).toBe(refusal);
    expect(await countOf(server)).toBe(0);
  });

  test('responds to POST /remove-peer with 404 for an unknown address', async () => {
    expect(errorOf(await server.post('/remove-peer', { id: await nobody() }))).toBe('404 unknown_peer');
  });

  test('refuses to register or remove its own address', async () => {
    expect(errorOf(await server.post('/register', { id: addressOf(server) }))).toBe('409 not_a_peer');
    expect(errorOf(await server.post('/remove-peer', { id: addressOf(server) }))).toBe('404 unknown_peer');
    expect(await peersOf(server)).toEqual([]);
  });
});
