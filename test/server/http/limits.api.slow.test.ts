/** Tests the limits on the value of a counter, on the nodes in a counter, and on the number of counters. */
import { expect, test } from 'vitest';
import { errorOf } from '../../support/http/api-error.ts';
import { startServer } from '../../support/process/server-process.ts';

const server = await startServer({ args: ['--max-counters', '5', '--max-nodes', '3'] });
for (const key of ['a', 'b', 'c', 'd']) await server.increment(key);

const MAX = Number.MAX_SAFE_INTEGER;

test('a counter can reach 2^53 - 1, and increments and merges beyond that are refused with 409 overflow', async () => {
  expect(await server.increment('a', MAX - 2)).toBe(MAX - 1);
  expect(errorOf(await server.post('/counter/incr/a', { amount: 2 }))).toBe('409 overflow');
  expect(await server.increment('a')).toBe(MAX);
  expect(errorOf(await server.post('/counter/incr/a'))).toBe('409 overflow');
  expect(errorOf(await server.post('/counter/merge/a', { nodes: { other: 1 } }))).toBe('409 overflow');
  expect(await server.read('a')).toEqual({
    key: 'a',
    value: MAX,
    nodes: new Map([[await server.replicaId('a'), MAX]]),
  });
});

test('if concurrent increments would together exceed 2^53 - 1, exactly those that fit are acknowledged and counted', async () => {
  await server.increment('b', MAX - 11);
  const answers = await Promise.all(Array.from({ length: 30 }, () => server.post('/counter/incr/b')));
  expect(answers.filter(({ status }) => status === 200)).toHaveLength(10);
  expect(answers.filter(({ status }) => status === 409)).toHaveLength(20);
  expect((await server.read('b')).value).toBe(MAX);
});

test('a counter at --max-nodes refuses merges that add a node, but accepts increments and merges of known nodes', async () => {
  await server.merge('c', new Map(Object.entries({ x: 1, y: 2 })));
  expect(errorOf(await server.post('/counter/merge/c', { nodes: { z: 1 } }))).toBe('409 too_many_nodes');
  expect(errorOf(await server.post('/counter/merge/d', { nodes: { x: 1, y: 1, z: 1 } }))).toBe(
    '409 too_many_nodes',
  );
  expect(await server.merge('c', new Map(Object.entries({ x: 5, z: 0 })))).toMatchObject({ value: 8 });
  expect(await server.increment('c')).toBe(9);
});

test('a counter that merges have filled up to --max-nodes can still be incremented locally, and still merges known nodes', async () => {
  // Otherwise, other servers could stop this server from counting, or from receiving their totals.
  const nodes = new Map(Object.entries({ x: 1, y: 1, z: 1 }));
  const full = await startServer({ args: ['--max-nodes', '3'] });
  await full.merge('k', nodes);
  expect(await full.increment('k')).toBe(4);
  expect(await full.merge('k', new Map([['x', 2]]))).toMatchObject({ value: 5 });
});

test('concurrent increments, merges and batches cannot create more counters than --max-counters', async () => {
  const keys = ['e', 'f', 'g', 'h'];
  const answers = await Promise.all(keys.map((key) => server.post(`/counter/incr/${key}`)));
  const taken = answers.filter(({ status }) => status === 200);
  expect(taken).toHaveLength(1);
  for (const answer of answers.filter(({ status }) => status !== 200)) {
    expect(errorOf(answer)).toBe('409 too_many_counters');
  }
  expect(errorOf(await server.post('/counter/merge/i', { nodes: { x: 1 } }))).toBe('409 too_many_counters');
  const batch = { increments: [{ key: 'd' }, { key: 'i' }] };
  expect(errorOf(await server.post('/counters/incr', batch))).toBe('409 too_many_counters');
  expect((await server.read('d')).value).toBe(1);
  expect(await server.increment('d')).toBe(2);
});

test('after --max-nodes is lowered, a counter with more nodes still merges the totals of its known nodes', async () => {
  const before = await startServer();
  await before.merge('k', new Map(Object.entries({ x: 1, y: 1, z: 1 })));
  await before.kill('SIGTERM');
  const after = await startServer({ dataDir: before.dataDir, args: ['--max-nodes', '2'] });
  expect(await after.merge('k', new Map([['x', 5]]))).toMatchObject({ value: 7 });
});

test('after --max-counters is lowered below the number of counters, the server increments existing counters and refuses new ones', async () => {
  const before = await startServer();
  for (const key of ['a', 'b', 'c']) await before.increment(key);
  await before.kill('SIGTERM');
  const after = await startServer({ dataDir: before.dataDir, args: ['--max-counters', '1'] });
  expect(await after.increment('c')).toBe(2);
  expect(errorOf(await after.post('/counter/incr/d'))).toBe('409 too_many_counters');
});
