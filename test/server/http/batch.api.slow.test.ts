/** Tests POST /counters/incr, which counts a batch of increments atomically. */
import { expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { errorOf } from '../../support/http/api-error.ts';
import { listFrom, numberFrom, objectFrom } from '../../support/json.ts';
import { type HttpResponse, jsonOf, startServer } from '../../support/process/server-process.ts';

const server = await startServer();

interface Increment {
  readonly key: string;
  readonly amount?: number;
}

const add = (...increments: Increment[]): Promise<HttpResponse> =>
  server.post('/counters/incr', { increments });

const valuesOf = (answer: HttpResponse): number[] =>
  listFrom(objectFrom(jsonOf(answer))['results']).map((result) =>
    numberFrom(objectFrom(result)['new_value']),
  );

const MAX = Number.MAX_SAFE_INTEGER;

test('the results of a batch are in the order of its increments', async () => {
  const answer = await add({ key: 'z', amount: 5 }, { key: 'a', amount: 7 }, { key: 'm' });
  expect(jsonOf(answer)).toEqual({
    results: [
      { key: 'z', node_id: 'node-1', new_value: 5 },
      { key: 'a', node_id: 'node-1', new_value: 7 },
      { key: 'm', node_id: 'node-1', new_value: 1 },
    ],
  });
});

test('a key that occurs twice in a batch is incremented twice, in order', async () => {
  const twice = { key: 'twice', amount: 5 };
  expect(valuesOf(await add(twice, { key: 'between' }, { key: 'twice', amount: 2 }))).toEqual([5, 1, 7]);
  expect((await server.read('twice')).value).toBe(7);
});

test('if one increment of a batch would take its counter above 2^53 - 1, nothing in the batch is counted', async () => {
  await server.increment('full', MAX - 1);
  const answer = await add({ key: 'before' }, { key: 'full', amount: 2 }, { key: 'after' });
  expect(answer.status).toBe(409);
  expect(objectFrom(parseJson(answer.body))).toMatchObject({ error: { code: 'overflow' } });
  expect((await server.read('full')).value).toBe(MAX - 1);
  expect((await server.read('before')).value + (await server.read('after')).value).toBe(0);
  expect((await server.get('/counters?prefix=before')).body).toContain('"counters":[]');
});

test('if the increments of one key in a batch together exceed 2^53 - 1, nothing in the batch is counted', async () => {
  const half = { key: 'halves', amount: 2 ** 52 };
  expect((await add(half, { key: 'halves', amount: 2 ** 52 - 1 }, { key: 'halves' })).status).toBe(409);
  expect((await server.read('halves')).value).toBe(0);
  expect(valuesOf(await add(half, { key: 'halves', amount: 2 ** 52 - 1 }))).toEqual([2 ** 52, MAX]);
});

test('a batch with an amount in the query is refused, because the amount could be for any of its counters', async () => {
  const answer = await server.post('/counters/incr?amount=5', { increments: [{ key: 'query' }] });
  expect(errorOf(answer)).toBe('400 invalid_query');
  expect((await server.read('query')).value).toBe(0);
});

test.each([
  [{ key: 'last', amount: 0 }],
  [{ key: '' }],
  [{ key: 'last', amuont: 5 }],
  [{ amount: 5 }],
  ['last'],
  [null],
  [[]],
])(
  'if the last element of a batch is the invalid increment %j, nothing in the batch is counted',
  async (last) => {
    const answer = await server.post('/counters/incr', { increments: [{ key: 'first' }, last] });
    expect(answer.status).toBe(400);
    expect((await server.read('first')).value).toBe(0);
  },
);

test('a batch of 5000 increments is counted completely', async () => {
  const increments = Array.from({ length: 5000 }, () => ({ key: 'k' }));
  const values = valuesOf(await server.post('/counters/incr', { increments }));
  expect(values).toEqual(Array.from({ length: 5000 }, (_, n) => n + 1));
});

test('concurrent batches and single increments on the same keys are all counted', async () => {
  const key = (n: number): Increment => ({ key: `busy ${n % 3}`, amount: n });
  await Promise.all(
    Array.from({ length: 300 }, (_, n) =>
      n % 2 === 0 ? add(key(1), key(2), key(3), key(4)) : server.increment('busy 1', 10),
    ),
  );
  const values = await Promise.all([0, 1, 2].map(async (n) => (await server.read(`busy ${n}`)).value));
  expect(values).toEqual([150 * 3, 150 * (1 + 4) + 150 * 10, 150 * 2]);
});
