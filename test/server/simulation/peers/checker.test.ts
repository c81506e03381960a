/** Tests the checker of the cluster simulation on small histories. */
import { expect, test } from 'vitest';
import {
  judgePeers,
  type PeersHistory,
  type PeersOperation,
} from '../../../../src/server/simulation/peers/checker.ts';

const common = { node: 'n0', disk: 'n0#0', key: 'default' };

const increment = (invokedMs: number, answeredMs?: number): PeersOperation => ({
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

test('reports a read that misses an increment that was acknowledged earlier on the same disk', () => {
  expect(judgePeers(history([increment(1, 5), read(6, 0)], 3))).toEqual([
    'the read of 0 from default on n0#0 at 0.006 s is less than the 3 that was acknowledged there',
  ]);
});

test('allows a read to include or omit an increment that is acknowledged at the same instant', () => {
  for (const value of [0, 3]) {
    expect(judgePeers(history([increment(1, 5), read(5, value)], 3))).toEqual([]);
    expect(judgePeers(history([read(5, value), increment(5, 5)], 3))).toEqual([]);
  }
});

test('reports a read that returns less than the previous read, even at the same instant', () => {
  expect(judgePeers(history([increment(1, 5), read(5, 3), read(5, 0)], 3))).toHaveLength(1);
});

test('allows the final value to include or omit an unanswered increment, but not a part of it', () => {
  for (const value of [0, 3]) expect(judgePeers(history([increment(1)], value))).toEqual([]);
  expect(judgePeers(history([increment(1)], 2))).toHaveLength(1);
});

test('lists the failures of servers before a wrong final value', () => {
  const failures = ['n0 does not start: the snapshot is damaged'];
  expect(judgePeers({ ...history([increment(1, 5)], 0), failures })).toEqual([
    ...failures,
    'default is 0 in the end; acceptable is [3 3]',
  ]);
});
