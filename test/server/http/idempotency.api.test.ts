/** Tests idempotency keys, with which a client can safely repeat an increment whose response was lost. */
import { describe, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { objectFrom } from '../../support/json.ts';
import { type HttpResponse, jsonOf, startServer } from '../../support/process/server-process.ts';

const server = await startServer();

const headers = (id: string): { 'idempotency-key': string } => ({ 'idempotency-key': id });

const one = (key: string, id: string, to = server, amount = 5): Promise<HttpResponse> =>
  to.post(`/counter/incr/${key}`, { amount }, headers(id));

const many = (key: string, id: string, to = server): Promise<HttpResponse> =>
  to.post('/counters/incr', { increments: [{ key, amount: 5 }, { key: `${key}-2` }, { key }] }, headers(id));

const codeOf = ({ body }: HttpResponse): unknown => objectFrom(objectFrom(parseJson(body))['error'])['code'];

describe.each([
  ['an increment', one, 5],
  ['a batch', many, 6],
] as const)('%s', (kind, send, sum) => {
  const key = `${kind}-key`.replaceAll(' ', '-');

  test('that is repeated with the same idempotency key gets the original response and adds nothing', async () => {
    const first = await send(key, `${kind} 1`);
    await server.increment(key, 100);
    const again = await send(key, `${kind} 1`);
    expect(jsonOf(again)).toEqual(jsonOf(first));
    expect((await server.read(key)).value).toBe(sum + 100);
  });

  test('that reuses the idempotency key of a different request is refused with 422', async () => {
    await send(`${key}-first`, `${kind} 3`);
    const answer = await send(`${key}-other`, `${kind} 3`);
    expect([answer.status, codeOf(answer)]).toEqual([422, 'idempotency_key_reused']);
    expect((await server.read(`${key}-other`)).value).toBe(0);
  });
});

test('reusing an idempotency key with another amount, or for the same increment as a batch, is refused with 422', async () => {
  expect((await one('content', 'content')).status).toBe(200);
  expect((await one('content', 'content', server, 6)).status).toBe(422);
  const batch = { increments: [{ key: 'content', amount: 5 }] };
  expect((await server.post('/counters/incr', batch, headers('content'))).status).toBe(422);
  expect((await server.read('content')).value).toBe(5);
});

test('a retry is recognized even if its path or amount is encoded differently', async () => {
  await one('way', 'way', server, 1);
  await server.post('/counter/incr/way', undefined, headers('way'));
  await server.post('/counter/incr/%77ay', '{ "amount": 1e0 }', headers('way'));
  await server.post('/counter/incr/way?amount=1', undefined, headers('way'));
  expect((await server.post('/counter/incr/way?amount=2', undefined, headers('way'))).status).toBe(422);
  expect((await server.read('way')).value).toBe(1);
});

test.each(['a', ' x y ', '__proto__', '"\\"', '~'.repeat(255)])(
  '%j is a valid idempotency key',
  async (id) => {
    const key = encodeURIComponent(`with ${id}`.slice(0, 100));
    const first = await one(key, id);
    expect((await one(key, id)).body).toBe(first.body);
    expect(first.status).toBe(200);
  },
);

test.each(['', 'x'.repeat(256), 'é', 'a\tb'])(
  'an increment with the invalid idempotency key %j is refused with 400, and nothing is counted',
  async (id) => {
    const answer = await one('bad', id);
    expect([answer.status, codeOf(answer)]).toEqual([400, 'invalid_idempotency_key']);
    expect((await server.read('bad')).value).toBe(0);
  },
);

test('at --max-idempotency-keys, a new key gets 429, while retries and increments without a key still work', async () => {
  const small = await startServer({ args: ['--max-idempotency-keys', '2'] });
  expect((await one('k', '1', small)).status).toBe(200);
  expect((await one('k', '2', small)).status).toBe(200);
  const refused = await one('k', '3', small);
  expect([refused.status, codeOf(refused)]).toEqual([429, 'too_many_idempotency_keys']);
  expect(refused.headers['retry-after']).toBe('10');
  expect((await one('k', '1', small)).status).toBe(200);
  expect(await small.increment('k', 1)).toBe(11);
});
