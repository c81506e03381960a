/** Tests the linearizability checker of the etcd simulation on small histories. */
import { expect, test } from 'vitest';
import { type EtcdOperation, judgeEtcd } from '../../../../src/server/simulation/etcd/checker.ts';

const increment = (
  invokedMs: number,
  answeredMs?: number,
  value?: number,
  isRefused = false,
): EtcdOperation => ({ f: 'increment', key: 'likes', amount: 3, invokedMs, answeredMs, value, isRefused });

const other = (
  f: 'read' | 'merge' | 'raise',
  invokedMs: number,
  answeredMs: number,
  value: number,
  total = 0,
  name = '',
): EtcdOperation => ({ f, key: 'likes', total, name, invokedMs, answeredMs, value });

const read = (invokedMs: number, answeredMs: number, value: number): EtcdOperation =>
  other('read', invokedMs, answeredMs, value);

const judged = (operations: readonly EtcdOperation[], values: readonly number[]): string[] =>
  judgeEtcd({
    operations,
    problems: [],
    final: values.map((value, index) => ({ node: `n${index}`, values: new Map([['likes', value]]) })),
  });

test('reports a read that misses an increment that any server acknowledged before the read began', () => {
  expect(judged([increment(1, 5, 3), read(6, 7, 0)], [3])).toEqual([
    'the read of likes at 0.006 s returned 0, after 3 had already been returned',
  ]);
  for (const value of [0, 3]) expect(judged([increment(1, 5, 3), read(5, 7, value)], [3])).toEqual([]);
});

test('reports a read that returns less than an earlier read, unless the two overlap in time', () => {
  expect(judged([increment(1), read(2, 3, 3), read(4, 5, 0)], [3])).toHaveLength(1);
  expect(judged([increment(1), read(2, 4, 3), read(3, 5, 0)], [3])).toEqual([]);
});

test('reports a read that returns more than had been requested so far', () => {
  expect(judged([read(1, 2, 3), increment(3, 4, 6)], [3]).join()).toContain('but only 0 had been requested');
});

test('reports two increments that return the same new value', () => {
  expect(judged([increment(1, 9, 3), increment(1, 9, 3)], [6])).toEqual([
    'the increment by 3 of likes at 0.001 s returned 3, and the increment by 3 of likes at 0.001 s returned 3: they overlap',
  ]);
  expect(judged([increment(1, 9, 3), increment(1, 9, 6)], [6])).toEqual([]);
});

test('reports a read that sees only a part of an increment', () => {
  expect(judged([increment(1, 9, 3), read(1, 9, 1)], [3])).toHaveLength(1);
  for (const value of [0, 3]) expect(judged([increment(1, 9, 3), read(1, 9, value)], [3])).toEqual([]);
});

test('allows the final value to include or omit an unanswered increment, but not to include a refused one', () => {
  for (const value of [0, 3]) expect(judged([increment(1)], [value])).toEqual([]);
  expect(judged([increment(1)], [2])).toHaveLength(1);
  expect(judged([increment(1, undefined, undefined, true)], [3])).toEqual([
    'likes is 3 at the end, but it should be one of [0 0]',
  ]);
});

test('reports servers that disagree on the final value or do not answer the final reads', () => {
  expect(judged([increment(1, 2, 3)], [3, 3])).toEqual([]);
  expect(judged([increment(1, 2, 3)], [3, 0])).toEqual(['the servers do not agree on likes: 3, 0']);
  const operations = [increment(1, 2, 3)];
  const final = [{ node: 'n0', values: undefined }];
  expect(judgeEtcd({ operations, problems: [], final })).toEqual(['n0 did not answer the final reads']);
});

test('reports a merge or a raise if its response or the final value is below the total that it set', () => {
  for (const f of ['merge', 'raise'] as const) {
    expect(judged([other(f, 1, 2, 7, 7, 'elsewhere')], [7])).toEqual([]);
    expect(judged([other(f, 1, 2, 6, 7, 'elsewhere')], [7])).toHaveLength(1);
    expect(judged([other(f, 1, 2, 7, 7, 'elsewhere')], [6])).toHaveLength(1);
  }
});

test('includes the problems that were recorded during the run in its result', () => {
  const problems = ['request 1 was answered with 1 and with 2'];
  expect(judgeEtcd({ operations: [], problems, final: [] })).toEqual(problems);
});
