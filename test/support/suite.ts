/**
 * Decides how much work a randomized test does.
 *
 * A test can do more work in the long suites, `soak` and `simulation`, for which vitest.config.ts sets `SUITE` to
 * `soak`. To run a test file at both lengths, import it from a file with the suffix `.soak.test.ts` or
 * `.simulation.test.ts`. For example, `seeds.simulation.test.ts` imports `seeds.heavy.test.ts`.
 *
 * `TEST_SCALE` reduces the long amounts to a fraction, such as 0.1, so that CI can check every commit quickly. It only
 * changes the number of seeds, rounds and generated cases, and the amount of load. Every claim is still tested.
 */
import { shuffled, streams } from '../../src/common/sim/random.ts';

const SCALE = Number(process.env['TEST_SCALE'] ?? 1);
if (!(SCALE > 0 && SCALE <= 1)) throw new Error('TEST_SCALE must be above 0 and at most 1, such as 0.1');

export const isScaled = SCALE < 1;
export const isLongSuite = process.env['SUITE'] === 'soak';

/** Returns the share of `full` that `TEST_SCALE` asks for, but not less than `least`. */
export const scaled = (full: number, least = 1): number => Math.max(least, Math.ceil(full * SCALE));

/** Returns a repeatable random sample of `all`, in the original order. Without `TEST_SCALE`, returns all items. */
export function scaledSample<T>(all: readonly T[]): T[] {
  const chosen = new Set(shuffled(streams(1)('sample'), [...all.keys()]).slice(0, scaled(all.length)));
  return all.filter((_, index) => chosen.has(index));
}

/** Returns the scaled `counts.soak` in the suites `soak` and `simulation`, and `counts.test` in every other suite. */
export const bySuite = (counts: { readonly test: number; readonly soak: number }): number =>
  isLongSuite ? scaled(counts.soak, counts.test) : counts.test;
