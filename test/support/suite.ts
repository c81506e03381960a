/**
 * Decides how much work a randomized test does.
 *
 * `TEST_SCALE` reduces the work of the long randomized tests to a fraction, such as 0.1, so that CI can check every
 * commit quickly. It only changes the number of seeds, rounds and generated cases, and the amount of load.
 * Every claim is still tested.
 *
 * A test file of another suite can run again with larger amounts in the suite `soak`. For example, `json.soak.test.ts`
 * imports `json.test.ts`. Use this only if the short run has a purpose of its own, such as covering every version of
 * Node.js, because it repeats work.
 */
import { shuffled, streams } from '../../src/common/sim/random.ts';

const SCALE = Number(process.env['TEST_SCALE'] ?? 1);
if (!(SCALE > 0 && SCALE <= 1)) throw new Error('TEST_SCALE must be above 0 and at most 1, such as 0.1');

export const isScaled = SCALE < 1;
export const isLongSuite = process.env['SUITE'] === 'soak';

/** Returns the share of `full` that `TEST_SCALE` asks for, but not less than `least`. */
export const scaled = (full: number, least = 1): number => Math.max(least, Math.ceil(full * SCALE));

/**
 * Returns a repeatable random sample of `all`, in the original order. The sample has at least `least` items, if there
 * are that many. Without `TEST_SCALE`, returns all items.
 */
export function scaledSample<T>(all: readonly T[], least = 1): T[] {
  const chosen = new Set(shuffled(streams(1)('sample'), [...all.keys()]).slice(0, scaled(all.length, least)));
  return all.filter((_, index) => chosen.has(index));
}

/** Returns the scaled `counts.soak` in the suite `soak`, and `counts.test` in every other suite. */
export const bySuite = (counts: { readonly test: number; readonly soak: number }): number =>
  isLongSuite ? scaled(counts.soak, counts.test) : counts.test;
