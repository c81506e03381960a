import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { SortedByKey } from '../../../src/server/store/sorted-by-key.ts';

interface Keyed {
  readonly key: string;
}

const setOf = (keys: readonly string[]): SortedByKey<Keyed> => {
  const sorted = new SortedByKey<Keyed>();
  for (const key of keys) sorted.add({ key });
  return sorted;
};

const keysFrom = (sorted: SortedByKey<Keyed>, from: string): string[] =>
  [...sorted.from(from)].map(({ key }) => key);

/** Sorted keys, enough to fill several of the runs into which `SortedByKey` splits its items. */
const manyKeys = Array.from({ length: 3000 }, (_, number) => String(number).padStart(4, '0'));

test('iterating from any key yields the same keys as a sorted array does', () => {
  const key = fc.string({
    unit: fc.constantFrom('\0', 'A', 'a', 'b', '\uD800', '\u{1F511}', '\uFFFD'),
    maxLength: 4,
  });
  fc.assert(
    fc.property(fc.uniqueArray(key), key, (some, from) => {
      const sorted = some.toSorted((a, b) => (a < b ? -1 : 1));
      expect(keysFrom(setOf(some), '')).toEqual(sorted);
      expect(keysFrom(setOf(some), from)).toEqual(sorted.filter((other) => other >= from));
    }),
  );
});

test('get finds every item by its key, and returns undefined for any other key', () => {
  const odd = manyKeys.filter((_, at) => at % 2 === 1);
  const sorted = setOf(odd.toReversed());
  expect(sorted.size).toBe(odd.length);
  expect(manyKeys.filter((key) => sorted.get(key)?.key === key)).toEqual(odd);
  expect(['', '9999', ...manyKeys].filter((key) => sorted.get(key) !== undefined)).toEqual(odd);
  expect(setOf([]).get('')).toBeUndefined();
});

test('keys are sorted by UTF-16 code units, like strings compared with <', () => {
  const keys = ['\u{1F511}', '\uFFFD', 'b', 'B', '', 'a\u0000', 'a', '10', '9'];
  expect(keysFrom(setOf(keys), '')).toEqual(['', '10', '9', 'B', 'a', 'a\u0000', 'b', '\u{1F511}', '\uFFFD']);
});

test.each<[string, string[]]>([
  ['in ascending order', manyKeys],
  ['in descending order', manyKeys.toReversed()],
  ['alternately from both ends', manyKeys.map((key, at) => (at % 2 === 0 ? key : (manyKeys.at(-at) ?? key)))],
  [
    'with all even numbers before all odd numbers',
    [...manyKeys.filter((_, at) => at % 2 === 0), ...manyKeys.filter((_, at) => at % 2 === 1)],
  ],
])('3,000 keys that are added %s are each listed once, in sorted order', (_, arriving) => {
  expect(new Set(arriving).size).toBe(manyKeys.length);
  const keys = setOf(arriving);
  expect(keysFrom(keys, '')).toEqual(manyKeys);
  for (const at of [1, 511, 512, 513, 1024, 2999]) {
    expect(keysFrom(keys, manyKeys[at] ?? '')).toEqual(manyKeys.slice(at));
    expect(keysFrom(keys, `${manyKeys[at] ?? ''}!`)).toEqual(manyKeys.slice(at + 1));
  }
  expect(keysFrom(keys, '9999')).toEqual([]);
});
