/** Tests the documented HTTP API against a real server process. */
import { describe, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { errorOf } from '../../support/http/api-error.ts';
import { Connection, requestText } from '../../support/http/connection.ts';
import { counterFrom, listFrom, numberFrom, objectFrom } from '../../support/json.ts';
import { isOnEtcd, jsonOf, startServer } from '../../support/process/server-process.ts';

const server = await startServer();
await server.increment('own');
const own = await server.replicaId('own');

describe('an increment', () => {
  test('an increment returns the key, the node id and the new value', async () => {
    const answer = await server.post('/counter/incr/mykey', { amount: 5 });
    expect(answer.headers['content-type']).toBe('application/json');
    expect(jsonOf(answer)).toEqual({ key: 'mykey', node_id: 'node-1', new_value: 5 });
    expect(jsonOf(await server.post('/counter/incr/mykey', { amount: 3 }))).toMatchObject({ new_value: 8 });
  });

  test('an increment adds 1 if the request has no amount', async () => {
    await server.post('/counter/incr/default');
    await server.post('/counter/incr/default', {});
    await server.post('/counter/incr/default', '');
    await server.ask('POST', '/counter/incr/default', { 'content-length': '0' });
    expect((await server.read('default')).value).toBe(4);
  });

  test.each(['1', '9007199254740991', '5e0', '1E2', '7.0'])(
    'an increment accepts the amount %s',
    async (amount) => {
      const key = `amount ${amount}`;
      const answer = await server.post(`/counter/incr/${encodeURIComponent(key)}`, `{"amount":${amount}}`);
      expect(jsonOf(answer)).toMatchObject({ new_value: Number(amount) });
    },
  );

  test.each(['application/json', 'Application/JSON', 'application/json; charset=utf-8', 'application/json;'])(
    'an increment accepts a body of type %s',
    async (type) => {
      const answer = await server.post('/counter/incr/types', { amount: 1 }, { 'content-type': type });
      expect(answer.status).toBe(200);
    },
  );

  describe.each([
    ['/counter/incr/query', '/counter/query'],
    ['/increment', '/counter/default'],
  ])('at %s with an amount in the query', (path, counter) => {
    const json = { 'content-type': 'application/json' };
    const form = { 'content-type': 'application/x-www-form-urlencoded' };
    const valueNow = async (): Promise<number> => counterFrom(jsonOf(await server.get(counter))).value;

    test.each([
      ['amount=5', {}, undefined],
      ['_x=1&%61mount=5', json, '{}'],
      ['amount=5', json, '{"amount":5}'],
      ['amount=5', form, ''],
      ['amount=5', form, 'amount=5'],
    ])(
      'an increment adds 5 for the query %s, the headers %j and the body %j',
      async (query, headers, body) => {
        const before = await valueNow();
        expect((await server.ask('POST', `${path}?${query}`, headers, body)).status).toBe(200);
        expect((await valueNow()) - before).toBe(5);
      },
    );

    test.each([
      ['amount=', {}, undefined],
      ['amount', {}, undefined],
      ['amount=0', {}, undefined],
      ['amount=-5', {}, undefined],
      ['amount=+5', {}, undefined],
      ['amount=5.0', {}, undefined],
      ['amount=1e3', {}, undefined],
      ['amount=9007199254740992', {}, undefined],
      ['amount=5&amount=6', {}, undefined],
      ['amount=5&amount=5', {}, undefined],
      ['amount=5', json, '{"amount":6}'],
      ['amount=5', json, '{"amount":null}'],
      ['amount=5', form, 'amount=6'],
    ])(
      'an increment is refused with invalid_amount for the query %s, the headers %j and the body %j',
      async (query, headers, body) => {
        const before = await valueNow();
        expect(errorOf(await server.ask('POST', `${path}?${query}`, headers, body))).toBe(
          '400 invalid_amount',
        );
        expect(await valueNow()).toBe(before);
      },
    );
  });

  test('an increment accepts a body with chunked transfer encoding', async () => {
    const body = '5\r\n{"amo\r\n8\r\nunt":42}\r\n0\r\n\r\n';
    const head = requestText('POST', '/counter/incr/chunks', {
      'content-type': 'application/json',
      'transfer-encoding': 'chunked',
    });
    const connection = await Connection.open(server.port);
    expect(await connection.ask(head + body)).toMatchObject({ status: 200 });
    connection.close();
    expect((await server.read('chunks')).value).toBe(42);
  });
});

describe('reading a counter', () => {
  test('reading a counter returns the value and the total of each node', async () => {
    await server.increment('read', 5);
    await server.merge('read', new Map([['node-2', 7]]));
    const answer = await server.get('/counter/read');
    expect(answer.headers).toMatchObject({ 'content-type': 'application/json', 'cache-control': 'no-store' });
    expect(jsonOf(answer)).toEqual({ key: 'read', value: 12, nodes: { [own]: 5, 'node-2': 7 } });
  });

  test('reading a counter returns 0 for a counter that was never incremented, and does not create the counter', async () => {
    expect(jsonOf(await server.get('/counter/nobody'))).toEqual({ key: 'nobody', value: 0, nodes: {} });
    expect(jsonOf(await server.get('/counter/sync/nobody'))).toEqual({ key: 'nobody', nodes: {} });
    expect(jsonOf(await server.get('/counters?prefix=nobody'))).toEqual({ counters: [], next_cursor: null });
  });

  test('reading a counter with HEAD returns the Content-Length of the GET response, and no body', async () => {
    const { body } = await server.get('/counter/nobody');
    const head = await server.ask('HEAD', '/counter/nobody');
    expect(head).toMatchObject({ status: 200, body: '', headers: { 'content-length': `${body.length}` } });
  });

  test('reading a counter ignores an unknown query parameter', async () => {
    expect(jsonOf(await server.get('/counter/nobody?x=/y'))).toMatchObject({ key: 'nobody' });
  });
});

describe('sync and merge', () => {
  test('a sync returns the totals by node, and merging those with other totals twice gives the same result as once', async () => {
    await server.increment('shown', 5);
    const answer = await server.get('/counter/sync/shown');
    const named = expect.stringMatching(/^node-1~[\w-]{12}$/);
    const source = own === 'node-1' ? named : undefined;
    expect(jsonOf(answer)).toEqual({ key: 'shown', nodes: { [own]: 5 }, source });

    const nodes = { [own]: 5, 'node-2': 2, 'node-3': 0 };
    const merged = { key: 'shown', value: 7, nodes: { [own]: 5, 'node-2': 2 } };
    expect(jsonOf(await server.post('/counter/merge/shown', { nodes }))).toEqual(merged);
    expect(jsonOf(await server.post('/counter/merge/shown', { nodes }))).toEqual(merged);
    expect(jsonOf(await server.get('/counter/shown'))).toEqual(merged);
  });

  test('merging a total that is smaller than the stored total changes nothing', async () => {
    await server.merge('older', new Map([['node-2', 9]]));
    const nodes = new Map([['node-2', 8]]);
    expect(await server.merge('older', nodes)).toMatchObject({ value: 9 });
  });

  test('merging only a total of 0 does not create the counter', async () => {
    expect(await server.merge('still nobody', new Map([['node-2', 0]]))).toMatchObject({ value: 0 });
    expect(jsonOf(await server.get('/counters?prefix=still'))).toMatchObject({ counters: [] });
  });

  test.each(['__proto__', 'constructor', 'toString', '🧮', 'a b', '"', '7'])(
    'the unusual replica id %j can be merged, synced and read like any other',
    async (name) => {
      const key = `node ${name}`;
      const { nodes } = await server.merge(key, new Map([[name, 3]]));
      expect(nodes).toEqual(new Map([[name, 3]]));
      expect(await server.sync(key)).toEqual(nodes);
      expect((await server.read(key)).value).toBe(3);
    },
  );
});

const keys = [
  ['__proto__', 'constructor', 'toString', 'hasOwnProperty', 'length', '0', 'null', 'NaN'],
  ['incr', 'merge', 'sync', 'watch', 'counters', 'health', '.', '..', '...'],
  ['a/b', '/', '//', 'incr/x', '%', '%25', '%2F', '?', '#', '&=', '+', 'a b', ' ', '~', '"', '\\', '</p>'],
  ['🧮', 'é', 'e\u0301', '\u200b', '\u2028', '\u202e', '\ufeff', '\uffff', '\u{10ffff}'],
  ['k'.repeat(256), '🧮'.repeat(64)],
].flat();

test.each(keys)(
  'the unusual key %j works in increments, batches, merges, reads, syncs and lists',
  async (key) => {
    const encoded = encodeURIComponent(key);
    const incremented = jsonOf(await server.post(`/counter/incr/${encoded}`, { amount: 2 }));
    expect(incremented).toEqual({ key, node_id: 'node-1', new_value: 2 });
    const batch = jsonOf(await server.post('/counters/incr', { increments: [{ key, amount: 3 }] }));
    expect(batch).toEqual({ results: [{ key, node_id: 'node-1', new_value: 5 }] });
    const counter = { key, value: 11, nodes: new Map(Object.entries({ [own]: 5, other: 6 })) };
    expect(await server.merge(key, new Map([['other', 6]]))).toEqual(counter);
    expect(await server.read(key)).toEqual(counter);
    expect(await server.sync(key)).toEqual(counter.nodes);
    const { counters } = objectFrom(jsonOf(await server.get(`/counters?prefix=${encoded}&limit=1`)));
    expect(listFrom(counters).map(counterFrom)).toEqual([counter]);
  },
);

describe('concurrent increments', () => {
  test('concurrent increments of 2, 100, 3, 7 and 8 add up to 120, and each returns a different new value', async () => {
    const values = await Promise.all(
      [2, 100, 3, 7, 8].map((amount) => server.increment('concurrent', amount)),
    );
    expect(Math.max(...values)).toBe(120);
    expect(new Set(values).size).toBe(5);
    expect((await server.read('concurrent')).value).toBe(120);
  });

  test('concurrent increments from 200 clients, 10 each, add up exactly, and each returns a different new value', async () => {
    const [clients, increments] = [200, 10];
    const values = new Set<number>();
    const request = requestText('POST', '/counter/incr/crowd', {}, '{"amount":3}');
    const client = async (): Promise<void> => {
      const connection = await Connection.open(server.port);
      for (let asked = 0; asked < increments; asked++) {
        const { body } = await connection.ask(request);
        values.add(numberFrom(objectFrom(parseJson(body))['new_value']));
      }
      connection.close();
    };
    await Promise.all(Array.from({ length: clients }, client));
    const sum = clients * increments * 3;
    expect(await server.read('crowd')).toMatchObject({ value: sum, nodes: new Map([[own, sum]]) });
    expect(values.size).toBe(clients * increments);
    expect(Math.max(...values)).toBe(sum);
  });
});

describe('other features of the API', () => {
  const nameOfDisk: unknown = isOnEtcd ? undefined : expect.stringMatching(/^[\w-]{12}$/);

  test('/health reports the status ok, the node id, and the settings for idempotency keys and visitors', async () => {
    const health = objectFrom(jsonOf(await server.get('/health')));
    expect(health).toEqual({
      status: 'ok',
      node_id: 'node-1',
      counters: expect.any(Number),
      idempotency_scope: isOnEtcd ? 'store' : 'server',
      idempotency_window_s: 600,
      idempotency_numbered: true,
      idempotency_at: nameOfDisk,
      once_days: 30,
    });
  });

  test.each([
    ['/counter/incr/scope', {}],
    ['/counters/incr', { increments: [{ key: 'scope' }] }],
  ])(
    'the response of %s says in the header Idempotency-Scope which servers would recognize a retry',
    async (path, body) => {
      const { headers } = await server.post(path, body);
      expect(headers['idempotency-scope']).toBe(isOnEtcd ? 'store' : 'server');
    },
  );

  test.each([String.raw`{"amount":1}`, String.raw`{"\u0061mount":1}`])(
    'the server accepts a byte order mark before the JSON body %s',
    async (body) => {
      expect((await server.post('/counter/incr/marked', `\ufeff${body}`)).status).toBe(200);
    },
  );

  test("/ serves an HTML page with the Content-Security-Policy default-src 'none'", async () => {
    const { status, headers } = await server.get('/');
    expect(status).toBe(200);
    expect(headers['content-type']).toBe('text/html; charset=utf-8');
    expect(headers['content-security-policy']).toContain("default-src 'none'");
  });
});
