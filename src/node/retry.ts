/**
 * Repeats requests to the key-value store until one gets a reply.
 *
 * All of them are safe to repeat. It backs off with jitter, gives up once nobody wants the reply, and accepts a late
 * reply to an earlier try as readily as one to the last.
 */
import type { Clock } from '../common/runtime/clock.ts';
import type { Log } from '../common/runtime/log.ts';
import type { Random } from '../common/runtime/random.ts';
import { TimeoutQueue } from '../common/runtime/timeout-queue.ts';
import { backoffMs } from '../common/runtime/backoff.ts';
import { CounterError } from './interface.ts';

const BACKOFF = { firstMs: 50, longestMs: 1000 };

/** Nobody wants the result any more: all requests that waited for it have failed at their deadlines. */
export class Abandoned extends Error {}

export interface RetrierOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** How long to wait for a reply before trying again. */
  readonly retryMs: number;
}

export class Retrier {
  readonly #options: RetrierOptions;
  readonly #patience: TimeoutQueue<(reason: string) => void>;

  constructor(options: RetrierOptions) {
    this.#options = options;
    const { clock, retryMs } = options;
    this.#patience = new TimeoutQueue(clock, retryMs, (tryAgain) =>
      tryAgain(`no reply within ${retryMs} ms`),
    );
  }

  /**
   * Tries until one attempt resolves, and takes the first result of any attempt: the store may be slow rather than
   * unreachable. A CounterError is final. Rejects with Abandoned once the result is no longer wanted.
   */
  persist<T>(attempt: () => Promise<T>, wanted: () => boolean): Promise<T> {
    const { clock, random, log } = this.#options;
    return new Promise((resolve, reject) => {
      let settled = false;
      const tryOnce = (tries: number): void => {
        let current = true;
        const tryAgain = (reason: string): void => {
          if (settled || !current) return;
          current = false;
          log(reason);
          clock.after(backoffMs(random, tries, BACKOFF), () => {
            if (settled) return;
            if (wanted()) tryOnce(tries + 1);
            else reject(new Abandoned());
          });
        };
        const ticket = this.#patience.add(tryAgain);
        attempt().then(
          (result) => {
            this.#patience.delete(ticket);
            settled = true;
            resolve(result);
          },
          (error: unknown) => {
            this.#patience.delete(ticket);
            if (error instanceof CounterError) {
              settled = true;
              reject(error);
            } else {
              tryAgain(String(error));
            }
          },
        );
      };
      tryOnce(0);
    });
  }
}
