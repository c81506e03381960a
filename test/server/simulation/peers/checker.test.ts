/** Tests the checker of the cluster simulation on small histories. */
import { expect, test } from 'vitest';
import {
  type IncrementOperation,
  judgePeers,
  type PeersHistory,
  type PeersOperation,
} from '../../../../src/server/simulation/peers/checker.ts';

const common = { node: 'n0', disk: 'n0#0', key: 'default' };

const increment = (invokedMs: number, answeredMs?: number): IncrementOperation => ({
  ...common,
  f: 'increment',
  amount: 3,
  invokedMs,
  answeredMs,
});

const read = (atMs: number, value: number): PeersOperation => ({
  ...common,
  f: 'read',
  value,
  invokedMs: atMs,
  answeredMs: atMs,
});

const history = (operations: readonly PeersOperation[], value: number): PeersHistory => ({
  nodeIds: ['n0'],
  operations,
  lostDisks: [],
  ghosts: [],
  failures: [],
  final: [{ node: 'n0', peers: [], values: new Map([['default', value]]) }],
});

test('the checker reports a read that misses an increment that was acknowledged earlier on the same disk', () => {
  expect(judgePeers(history([increment(1, 5), read(6, 0)], 3))).toEqual([
    'the read of 0 from default on n0#0 at 0.006 s is less than the 3 that was acknowledged there',
  ]);
});

test('the checker allows a read to include or omit an increment that is acknowledged at the same instant', () => {
  for (const value of [0, 3]) {
    expect(judgePeers(history([increment(1, 5), read(5, value)], 3))).toEqual([]);
    expect(judgePeers(history([read(5, value), increment(5, 5)], 3))).toEqual([]);
  }
});

test('the checker reports a read that returns less than the previous read, even at the same instant', () => {
  expect(judgePeers(history([increment(1, 5), read(5, 3), read(5, 0)], 3))).toHaveLength(1);
});

test('the checker allows the final value to include or omit an unanswered increment, but not a part of it', () => {
  for (const value of [0, 3]) expect(judgePeers(history([increment(1)], value))).toEqual([]);
  expect(judgePeers(history([increment(1)], 2))).toHaveLength(1);
});

test('the checker lists the failures of servers before a wrong final value', () => {
  const failures = ['n0 does not start: the snapshot is damaged'];
  expect(judgePeers({ ...history([increment(1, 5)], 0), failures })).toEqual([
    ...failures,
    'default is 0 in the end; acceptable is [3 3]',
  ]);
});

const sync = (atMs: number, lowerBound: number, members = ['n0']): PeersOperation => ({
  ...common,
  f: 'sync',
  lowerBound,
  members,
  isStored: false,
  invokedMs: atMs,
  answeredMs: atMs + 1,
});

const allowed = (operations: readonly PeersOperation[]): number[] =>
  Array.from({ length: 120 }, (_, value) => value).filter(
    (value) => judgePeers(history(operations, value)).length === 0,
  );

test("a lower bound must include the members' earlier increments, and later increments must add to it", () => {
  expect(allowed([increment(1, 2), sync(5, 100), increment(8, 9)])).toEqual([103]);
});

test('a lower bound may include or omit a concurrent increment, and one of a server that is not a member', () => {
  expect(allowed([sync(5, 100), increment(5, 9)])).toEqual([100, 101, 102, 103]);
  expect(allowed([increment(1, 2), sync(5, 100, ['n1'])])).toEqual([100, 101, 102, 103]);
});

test('a stored lower bound may take in later increments, but only until a member has counted on top of it', () => {
  const stored = { ...sync(5, 100), isStored: true };
  expect(allowed([stored, increment(8, 9)])[0]).toBe(100);
  expect(allowed([stored, { ...increment(8, 9), value: 103 }, increment(10, 11)])).toEqual([106]);
});
