import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { Counters, RECENT } from '../../../src/server/store/counters.ts';
import { type CounterState, LOWER_BOUND, restored, zero } from '../../../src/common/crdt/counter-state.ts';
import { firstIdentity } from '../../../src/common/crdt/replica-id.ts';

const stateOf = (value: number): CounterState => ({ ...zero, own: value, value });

const countersOf = (...keys: string[]): Counters => {
  const counters = new Counters();
  for (const [at, key] of keys.entries()) counters.set(key, stateOf(at + 1));
  return counters;
};

const keysOf = (counters: Iterable<{ readonly key: string }>): string[] =>
  [...counters].map(({ key }) => key);

test('get returns the state that was last set for a key, or undefined for an unknown key', () => {
  const counters = countersOf('a', 'b', 'a');
  expect(counters.get('a')).toMatchObject({ key: 'a', value: 3, own: 3, changedAt: 3 });
  expect(counters.get('b')).toMatchObject({ key: 'b', value: 2 });
  expect(counters.get('c')).toBeUndefined();
  expect([counters.size, counters.position]).toEqual([2, 3]);
  expect(keysOf(counters.list(''))).toEqual(['a', 'b']);
});

test('__proto__, constructor and the empty string are ordinary counter keys', () => {
  const counters = countersOf('__proto__', 'constructor', '');
  expect(['__proto__', 'constructor', ''].map((key) => counters.get(key)?.value)).toEqual([1, 2, 3]);
  expect(counters.get('toString')).toBeUndefined();
});

test('list yields the counters with the given prefix, sorted by key', () => {
  const counters = countersOf('b', 'ab', 'abc', 'a', 'ac', 'aba', 'B');
  expect(keysOf(counters.list('ab'))).toEqual(['ab', 'aba', 'abc']);
  expect(keysOf(counters.list(''))).toEqual(['B', 'a', 'ab', 'aba', 'abc', 'ac', 'b']);
  expect(keysOf(counters.list('abd'))).toEqual([]);
});

test('list starts after the given key, whether or not that key exists', () => {
  const counters = countersOf('a1', 'a2', 'a4', 'b');
  expect(keysOf(counters.list('a', 'a2'))).toEqual(['a4']);
  expect(keysOf(counters.list('a', 'a3'))).toEqual(['a4']);
  expect(keysOf(counters.list('a', 'a4'))).toEqual([]);
  expect(keysOf(counters.list('a', 'c'))).toEqual([]);
  expect(keysOf(counters.list('b', 'a1'))).toEqual(['b']);
  expect(keysOf(counters.list('a', ''))).toEqual(['a1', 'a2', 'a4']);
});

test('list includes a key that equals the prefix, and can start after that key', () => {
  const counters = countersOf('a', 'a1', '', 'b');
  expect(keysOf(counters.list('a'))).toEqual(['a', 'a1']);
  expect(keysOf(counters.list('a', 'a'))).toEqual(['a1']);
  expect(keysOf(counters.list('', ''))).toEqual(['a', 'a1', 'b']);
});

test('listing page by page yields every counter exactly once', () => {
  const keys = Array.from({ length: 1200 }, (_, number) => `key-${number}`);
  const counters = countersOf(...keys);
  const seen: string[] = [];
  for (let page: string[] = []; seen.length === 0 || page.length > 0; seen.push(...page)) {
    page = keysOf(counters.list('key-', seen.at(-1))).slice(0, 100);
  }
  expect(seen).toEqual(keys.toSorted());
});

test('counters that changed after a position are listed once, in the order of their latest changes', () => {
  const counters = countersOf('a', 'b', 'c', 'a', 'd', 'b');
  expect(keysOf(counters.changedAfter(0))).toEqual(['c', 'a', 'd', 'b']);
  expect(keysOf(counters.changedAfter(3))).toEqual(['a', 'd', 'b']);
  expect(keysOf(counters.changedAfter(4))).toEqual(['d', 'b']);
  expect(keysOf(counters.changedAfter(6))).toEqual([]);
});

test('remembers() is false for a position that is too old for the list of recent changes, or is in the future', () => {
  const counters = countersOf('a');
  expect([0, 1, 2].map((position) => counters.remembers(position))).toEqual([true, true, false]);
  for (let change = 0; change < RECENT; change++) counters.set(`b${change % 7}`, stateOf(change));
  expect(counters.position).toBe(RECENT + 1);
  expect([0, 1].map((position) => counters.remembers(position))).toEqual([false, true]);
});

test('changedAfter yields every change after the oldest position that is still remembered', () => {
  const counters = countersOf('forgotten');
  for (let change = 0; change < RECENT; change++) counters.set(`b${change}`, stateOf(change));
  expect(new Set(keysOf(counters.changedAfter(1))).size).toBe(RECENT);
  expect(keysOf(counters.changedAfter(1))).not.toContain('forgotten');
});

test('restoring a counter from disk records keeps the largest value of each total and of the lower bound, in any order', () => {
  const identities = [firstIdentity('a'), firstIdentity('a', 7)];
  const id = fc.constantFrom('a', 'a~7', 'b', 'c', LOWER_BOUND);
  const parts = fc
    .array(fc.tuple(id, fc.integer({ min: 1, max: 3 })), { maxLength: 4 })
    .map((entries) => new Map(entries));
  const read = fc.tuple(fc.constantFrom(...identities), parts);
  fc.assert(
    fc.property(fc.array(read, { minLength: 1, maxLength: 4 }), (reads) => {
      const counters = new Counters();
      let expected: CounterState | undefined = zero;
      for (const [identity, some] of reads) {
        counters.restore(identity, new Map([['likes', some]]));
        expected = restored(identity, expected ?? zero, some);
      }
      const { own, others, lowerBound, value } = counters.get('likes') ?? zero;
      expect({ ...expected, own, others, lowerBound, value }).toEqual(expected);
    }),
    { seed: 1 },
  );
});

test('a counter whose only total is 0 is restored from disk', () => {
  const counters = new Counters();
  counters.restore(firstIdentity('a'), new Map([['likes', new Map([['a', 0]])]]));
  expect(counters.get('likes')).toMatchObject({ value: 0, own: 0, others: new Map() });
});

test.each([
  ['new', []],
  ['already loaded', [['likes', new Map([['b', 1]])]]],
] as const)(
  'restoring a counter that is %s throws a RangeError if its value would exceed 2^53 - 1',
  (_, before) => {
    const counters = new Counters();
    counters.restore(firstIdentity('a'), new Map(before));
    const tooLarge = new Map([
      ['a', Number.MAX_SAFE_INTEGER],
      ['b', 1],
    ]);
    expect(() => counters.restore(firstIdentity('a'), new Map([['likes', tooLarge]]))).toThrow(
      new RangeError('the counter "likes" passes 2^53 - 1'),
    );
  },
);
