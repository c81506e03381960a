/**
 * Represents sets of integers as closed ranges.
 *
 * Checkers use them for the possible sums when the outcome of many adds is unknown: such adds have exponentially many
 * subsets, but their sums lie close together.
 */

/**
 * A set of integers as inclusive ranges in ascending order, which neither overlap nor touch: [[3, 5], [9, 9]] is {3, 4,
 * 5, 9}.
 */
export type Ranges = readonly (readonly [low: number, high: number])[];

/** Returns all sums of `base` and a subset of `deltas`. Adding deltas in ascending order keeps the ranges few. */
export function subsetSums(base: number, deltas: readonly number[]): Ranges {
  return deltas.toSorted((a, b) => a - b).reduce<Ranges>(withOptional, [[base, base]]);
}

/**
 * Returns the possible sums after an add that may or may not have happened: each of `sums`, with and without `delta`.
 */
export function withOptional(sums: Ranges, delta: number): Ranges {
  const [first] = sums;
  if (delta === 0 || first === undefined) return sums;
  const [low, high] = first;
  // Fast path for a single range that stays contiguous. That is the usual case, and the checker calls this for every
  // read.
  if (sums.length === 1 && Math.abs(delta) <= high - low + 1)
    return [[Math.min(low, low + delta), Math.max(high, high + delta)]];
  return union([...sums, ...shifted(sums, delta)]);
}

export const shifted = (ranges: Ranges, distance: number): Ranges =>
  ranges.map(([low, high]) => [low + distance, high + distance]);

export const includes = (ranges: Ranges, n: number): boolean =>
  ranges.some(([low, high]) => low <= n && n <= high);

/** Formats ranges in Maelstrom's notation, such as `[3 5] [9 9]`. */
export const formatRanges = (ranges: Ranges): string =>
  ranges.map(([low, high]) => `[${low} ${high}]`).join(' ');

function union(ranges: Ranges): Ranges {
  const merged: [number, number][] = [];
  for (const [low, high] of ranges.toSorted((a, b) => a[0] - b[0])) {
    const last = merged.at(-1);
    if (last !== undefined && low <= last[1] + 1) last[1] = Math.max(last[1], high);
    else merged.push([low, high]);
  }
  return merged;
}
