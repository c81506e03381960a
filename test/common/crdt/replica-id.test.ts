import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  copyOf,
  firstIdentity,
  hasRandomSuffix,
  isRandom,
  nodeIdOf,
  noteOutgrown,
  outgrow,
  randomSuffix,
  replicaIdOf,
  withSuffix,
} from '../../../src/common/crdt/replica-id.ts';

const nodeId = fc.string({ minLength: 1 }).filter((id) => !id.includes('~'));
const random = fc.double({ min: 0, max: 1, maxExcluded: true, noNaN: true });

test('the suffix 1 gives the plain node id, and the small suffixes from earlier versions give ids such as node-1~2 and are not random', () => {
  expect([1, 2, 10].map((suffix) => replicaIdOf('node-1', suffix))).toEqual([
    'node-1',
    'node-1~2',
    'node-1~10',
  ]);
  expect([1, 2, 999_999].map(hasRandomSuffix)).toEqual([false, false, false]);
});

test('a random suffix is six characters, the first of them a letter', () => {
  fc.assert(
    fc.property(nodeId, random, (id, drawn) => {
      const suffix = randomSuffix(drawn);
      expect(hasRandomSuffix(suffix)).toBe(true);
      expect(suffix).toBeLessThan(2 ** 31);
      expect(replicaIdOf(id, suffix).slice(id.length)).toMatch(/^~[a-z][0-9a-z]{5}$/);
    }),
  );
});

test('random suffixes range from a00000 to zik0zj', () => {
  expect(replicaIdOf('a', randomSuffix(0))).toBe('a~a00000');
  expect(replicaIdOf('a', randomSuffix(1 - Number.EPSILON / 2))).toBe('a~zik0zj');
});

test('different suffixes give different replica ids for the same node', () => {
  const suffix = fc.oneof(fc.integer({ min: 1, max: 2_000_000 }), random.map(randomSuffix));
  fc.assert(
    fc.property(nodeId, suffix, suffix, (id, a, b) => {
      expect(replicaIdOf(id, a) === replicaIdOf(id, b)).toBe(a === b);
    }),
  );
});

test.each([
  ['node-1', 'node-1', false],
  ['node-1~2', 'node-1', false],
  ['node-1~12', 'node-1', false],
  ['node-1~k3f9qz', 'node-1', true],
  ['import~posts.csv', 'import~posts.csv', false],
  ['import~2025-visits', 'import~2025-visits', false],
  ['import~analytics', 'import~analytics', false],
])('the total %s belongs to %s (its id is random: %s)', (id, owner, hasRandomId) => {
  expect([nodeIdOf(id), isRandom(id)]).toEqual([owner, hasRandomId]);
});

test('a counter is outgrown only under an earlier replica id that is not random, and only once', () => {
  const first = firstIdentity('a');
  expect(outgrow(first, 'likes', ['a'])).toEqual([]);
  const identity = withSuffix(withSuffix(first, randomSuffix(0)), randomSuffix(0.5));
  const ids = ['a', 'a~a00000', 'b'];
  expect([outgrow(identity, 'likes', ids), outgrow(identity, 'likes', ids)]).toEqual([[['a', 'likes']], []]);
});

test('a record about a replica id that the disk no longer lists, as in the log of a copy, is ignored', () => {
  const identity = firstIdentity('a', randomSuffix(0));
  noteOutgrown(identity, [['a', 'likes']]);
  expect(identity.earlier.size).toBe(0);
});

test('noting an outgrown plain total in the copy of an identity does not change the original', () => {
  const plainOwner = { source: 'node-1~source', outgrown: new Set(['a']) };
  const copy = copyOf({ ...firstIdentity('node-1', 2), plainOwner });
  noteOutgrown(copy, [
    ['node-1', 'b'],
    ['node-2', 'c'],
  ]);
  expect([plainOwner.outgrown, copy.plainOwner?.outgrown]).toEqual([new Set(['a']), new Set(['a', 'b'])]);
});
