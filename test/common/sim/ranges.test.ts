import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Ranges, formatRanges, includes, subsetSums } from '../../../src/common/sim/ranges.ts';

const base = fc.nat(100);

/** Small deltas make the sums contiguous, and large deltas leave gaps between them. */
const deltas = fc.array(fc.oneof(fc.nat(6), fc.nat(6), fc.nat(1000)), { maxLength: 10, size: 'max' });

/** Computes the sums of all subsets by brute force. */
function allSums(start: number, choices: readonly number[]): Set<number> {
  let sums = new Set([start]);
  for (const choice of choices) sums = new Set([...sums, ...[...sums].map((sum) => sum + choice)]);
  return sums;
}

const members = (ranges: Ranges): number[] =>
  ranges.flatMap(([low, high]) => Array.from({ length: high - low + 1 }, (_, i) => low + i));

test('subsetSums covers exactly the sums of all subsets of the deltas, each once', () => {
  fc.assert(
    fc.property(base, deltas, (start, choices) => {
      const sums = members(subsetSums(start, choices));
      expect(sums).toEqual([...allSums(start, choices)].toSorted((a, b) => a - b));
    }),
  );
});

test('subsetSums returns ascending ranges that neither overlap nor touch', () => {
  fc.assert(
    fc.property(base, deltas, (start, choices) => {
      let end = -Infinity;
      for (const [low, high] of subsetSums(start, choices)) {
        expect(low).toBeGreaterThan(end + 1);
        expect(high).toBeGreaterThanOrEqual(low);
        end = high;
      }
    }),
  );
});

test('includes is true for exactly the integers in the ranges', () => {
  fc.assert(
    fc.property(base, deltas, fc.nat(2000), (start, choices, n) => {
      expect(includes(subsetSums(start, choices), n)).toBe(allSums(start, choices).has(n));
    }),
  );
});

test('subsetSums returns only the base if there are no deltas, or all deltas are zero', () => {
  expect(subsetSums(7, [])).toEqual([[7, 7]]);
  expect(subsetSums(7, [0, 0])).toEqual([[7, 7]]);
});

test('subsetSums joins consecutive sums into one range, and starts a new range after a gap', () => {
  expect(subsetSums(0, [1, 1, 1])).toEqual([[0, 3]]);
  expect(subsetSums(10, [5, 1])).toEqual([
    [10, 11],
    [15, 16],
  ]);
});

test('subsetSums handles 5,000 small deltas without an exponential blow-up, and returns a single range', () => {
  const many = Array.from({ length: 5000 }, (_, i) => i % 5);
  expect(subsetSums(3, many)).toEqual([[3, 3 + 10_000]]);
});

test('ranges are printed as Maelstrom prints them', () => {
  expect(formatRanges(subsetSums(10, [5, 1]))).toBe('[10 11] [15 16]');
  expect(formatRanges([])).toBe('');
});
