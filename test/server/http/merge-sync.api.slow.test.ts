/** Tests that the response of /counter/sync/KEY is always a valid body for /counter/merge/KEY. */
import { describe, expect, test } from 'vitest';
import { errorOf } from '../../support/http/api-error.ts';
import { isOnEtcd, type ServerProcess, jsonOf, startServer } from '../../support/process/server-process.ts';

const [server, other] = await Promise.all([startServer(), startServer({ args: ['--node-id', 'other'] })]);

const json = { 'content-type': 'application/json' };

interface Merged {
  /** The body of a read of the counter before the merges. */
  readonly before: string;
  /** For this server and the other server: the status and body of the merge, and the body of a read after it. */
  readonly after: readonly (readonly [status: number, answer: string, read: string])[];
}

/** Syncs a counter, and merges the response into the same counter on this server and on the other server. */
async function mergedBack(key: string): Promise<Merged> {
  const segment = encodeURIComponent(key);
  const { body: before } = await server.get(`/counter/${segment}`);
  const { body } = await server.get(`/counter/sync/${segment}`);
  const merge = async (to: ServerProcess) => {
    const answer = await to.ask('POST', `/counter/merge/${segment}`, json, body);
    return [answer.status, answer.body, (await to.get(`/counter/${segment}`)).body] as const;
  };
  return { before, after: [await merge(server), await merge(other)] };
}

const unchanged = ({ before }: Merged): Merged['after'] => [
  [200, before, before],
  [200, before, before],
];

describe('merging the response of /counter/sync into the same server or another server', () => {
  test.each([
    ['of 256 bytes that need escaping in JSON', (n: number) => `${n}`.padEnd(256, '\\"')],
    ['of 256 non-ASCII bytes', (n: number) => `${1000 + n}${'🧮'.repeat(63)}`],
  ])(
    'the response of /counter/sync can be merged unchanged for a counter with the maximum of 1000 nodes, with replica ids %s',
    async (kind, nameOf) => {
      const names = Array.from({ length: 1000 }, (_, n) => nameOf(n));
      await server.merge(kind, new Map(names.map((name) => [name, 2 ** 43])));
      expect((await server.sync(kind)).size).toBe(1000);
      const merged = await mergedBack(kind);
      expect(merged.after).toEqual(unchanged(merged));
    },
  );

  test('the response of /counter/sync can be merged unchanged for 1000 long replica ids, even if a client has escaped every non-ASCII character in the JSON', async () => {
    const names = Array.from({ length: 1000 }, (_, n) => `${1000 + n}${'é'.repeat(126)}`);
    const members = names.map((name) => `"${name}": ${2 ** 43}`.replaceAll('é', '\\u00e9'));
    const body = `{"nodes": {${members.join(', ')}}}`;
    expect((await server.ask('POST', '/counter/merge/escaped', json, body)).status).toBe(200);
  });

  test.each(['a/b', '"\\', '🧮'.repeat(64), '\\'.repeat(256), ' ', '%41', '__proto__'])(
    'the response of /counter/sync can be merged unchanged for the key %j',
    async (key) => {
      await server.increment(key, 3);
      const merged = await mergedBack(key);
      expect(merged.after).toEqual(unchanged(merged));
    },
  );

  test('the response of /counter/sync can be merged unchanged for a counter with a lower bound', async () => {
    await server.increment('default', 3);
    await server.post('/sync', { count: 10 });
    const merged = await mergedBack('default');
    expect(merged.after).toEqual(unchanged(merged));
  });

  test('the response of /counter/sync can be merged unchanged for a counter that was never incremented', async () => {
    const merged = await mergedBack('nothing');
    expect(merged.after).toEqual(unchanged(merged));
  });

  test.each([
    'node-1',
    'node-1~2',
    'node-1~999999',
    'node-1~1000000',
    'node-1~k3f9qz',
    'node-1~zzzzzz',
    'node-1~',
  ])(
    'the response of /counter/sync can be merged unchanged after the server has merged a total under %s, which looks like one of its own replica ids',
    async (name) => {
      const key = `shown ${name}`;
      expect(
        (await server.post(`/counter/merge/${encodeURIComponent(key)}`, { nodes: { [name]: 7 } })).status,
      ).toBe(200);
      expect(await server.increment(key, 2)).toBe(9);
      const merged = await mergedBack(key);
      expect(merged.after).toEqual(unchanged(merged));
    },
  );

  test.each([['__proto__'], ['constructor', '7', '-1', ''.padEnd(256, '~')], ['node-1', 'other']])(
    'the response of /counter/sync can be merged unchanged for a counter with unusual replica ids such as %s',
    async (...names) => {
      const key = `of ${names[0]}`;
      await server.merge(key, new Map(names.map((name) => [name, 5])));
      await server.increment(key);
      const merged = await mergedBack(key);
      expect(merged.after).toEqual(unchanged(merged));
    },
  );
});

test('a merge between two servers with the same node id hides no total', async () => {
  const [a, b] = await Promise.all([startServer(), startServer()]);
  await Promise.all([a.increment('k', 5), b.increment('k', 3)]);
  const { status } = await a.post('/counter/merge/k', (await b.get('/counter/sync/k')).body);
  // Each store on etcd has a replica id of its own, whereas both data directories are node-1.
  expect([status, (await a.read('k')).value]).toEqual(isOnEtcd ? [200, 8] : [409, 5]);
});

test('a higher --max-nodes raises the size limit for the body of a merge', async () => {
  const wide = await startServer({ args: ['--max-nodes', '3000'] });
  const members = Array.from({ length: 3000 }, (_, n) => `"${`${n}`.padEnd(256, 'n')}":1`);
  // The padding takes the body beyond the limit of a server with the default of 1000 nodes.
  const body = `{"nodes":{${members.join(',')}}}${' '.repeat(500_000)}`;
  expect((await wide.ask('POST', '/counter/merge/k', json, body)).status).toBe(200);
  expect(errorOf(await server.ask('POST', '/counter/merge/k', json, body))).toBe('413 body_too_large');
});

describe('a merge with a key in its body', () => {
  test.each(['"other"', '"K"', '""', 'null', '5', '["k"]'])(
    'a merge is refused with invalid_key if the key in its body is %s, which differs from the key in the path',
    async (key) => {
      const body = `{"key":${key},"nodes":{"n":1}}`;
      expect(errorOf(await server.post('/counter/merge/k', body))).toBe('400 invalid_key');
      expect(jsonOf(await server.get('/counter/k'))).toMatchObject({ value: 0 });
    },
  );
});

test('a batch of merges takes the larger totals, and merges nothing if an element is invalid', async () => {
  const own = await startServer();
  const merge = (...counters: readonly object[]) => own.post('/counters/merge', { counters });
  await merge({ key: '..', nodes: { 'a~old': 5 } }, { key: 'b', nodes: { 'a~old': 5 } });
  const answer = await merge(
    { key: 'b', nodes: { 'a~old': 7, 'b~old': 1 } },
    { key: '..', nodes: { 'a~old': 2 } },
  );
  expect(answer.body).toBe('{"counters":[{"key":"b","value":8},{"key":"..","value":5}]}');
  const valid = { key: 'c', nodes: { a: 1 } };
  expect(errorOf(await merge(valid, { key: 'd', nodes: { a: -1 } }))).toBe('400 invalid_nodes');
  expect(errorOf(await merge(...Array.from({ length: 1001 }, () => valid)))).toBe('400 invalid_body');
  expect((await own.read('c')).value).toBe(0);
});
