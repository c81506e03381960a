/**
 * Computes exponential backoff with jitter.
 *
 * The maximum delay doubles with each failure, up to a limit. The actual delay is random, between half of that maximum
 * and all of it, so that processes which failed together do not retry together.
 */
import type { Random } from './random.ts';

export interface BackoffBounds {
  readonly firstMs: number;
  readonly longestMs: number;
}

/**
 * Returns the delay before the next retry. `failures` is 0 after the first failure, 1 after the second in a row, and so
 * on.
 */
export function backoffMs(random: Random, failures: number, { firstMs, longestMs }: BackoffBounds): number {
  const boundMs = Math.min(longestMs, firstMs * 2 ** Math.min(failures, 10));
  return boundMs * (0.5 + random.next() / 2);
}
