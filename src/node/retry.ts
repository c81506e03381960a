/** Repeats a request to the key-value store until it succeeds, or until no client is waiting for it. */
import { backoffMs } from '../common/runtime/backoff.ts';
import type { Clock, Timer } from '../common/runtime/clock.ts';
import type { Log } from '../common/runtime/log.ts';
import type { Random } from '../common/runtime/random.ts';
import { RequestError } from './requests.ts';

const BACKOFF = { firstMs: 50, longestMs: 1000 };

export interface RetryOptions {
  /** How long to wait for an attempt to finish before starting another one. */
  readonly retryMs: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/**
 * Calls `attempt`, which must be safe to repeat, and calls it again after a backoff if it fails or takes too long.
 * Resolves with the first result of any attempt, even a late one, because the store may only be slow.
 *
 * Rejects if an attempt throws a RequestError, which no retry can fix, or if `isNeeded` returns false when the next
 * attempt is due.
 */
export function retry<T>(
  attempt: () => Promise<T>,
  isNeeded: () => boolean,
  options: RetryOptions,
): Promise<T> {
  const { retryMs, clock, random, log } = options;
  return new Promise((resolve, reject) => {
    let isFinished = false;
    let failures = 0;
    /** Either the timeout of the latest attempt, or the backoff before the next attempt. */
    let timer: Timer;

    function start(): void {
      const number = failures;
      timer = clock.after(retryMs, () => backOff(`no reply within ${retryMs} ms`));
      attempt().then(
        (result) => finish(() => resolve(result)),
        (error: unknown) => {
          if (error instanceof RequestError) finish(() => reject(error));
          // An attempt that has timed out was already counted as a failure.
          else if (!isFinished && number === failures) backOff(String(error));
        },
      );
    }

    function backOff(reason: string): void {
      log(reason);
      timer.cancel();
      timer = clock.after(backoffMs(random, failures++, BACKOFF), () => {
        if (isNeeded()) start();
        else reject(new RequestError('temporarily-unavailable', reason));
      });
    }

    function finish(settle: () => void): void {
      isFinished = true;
      timer.cancel();
      settle();
    }

    start();
  });
}
