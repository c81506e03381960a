/**
 * Queues the requests of the combined counter, and serves them in rounds. Requests that arrive during a round share the
 * next.
 */
import { type CounterType, mergeTotals } from '../../common/crdt/counter-type.ts';
import { pause } from '../../common/runtime/clock.ts';
import { type CounterOptions, gatherMs } from '../counter.ts';
import type { OpenRequest } from '../requests.ts';
import { none, type Totals } from './vector.ts';

export type QueueOptions = Pick<CounterOptions<unknown>, 'clock' | 'isInMemory'>;

export class Queue<Total> {
  readonly #options: QueueOptions;
  readonly #serve: () => Promise<void>;
  readonly #waiting = new Set<Request<Total>>();
  #isRunning = false;

  /**
   * `serve` runs one round. Requests that are still in the queue afterwards wait for the next round. If `serve`
   * rejects, all requests in the queue fail with its error.
   */
  constructor(options: QueueOptions, serve: () => Promise<void>) {
    this.#options = options;
    this.#serve = serve;
  }

  readonly isWaiting = (): boolean => this.#waiting.size > 0;

  /** The waiting requests, in order of arrival. */
  get requests(): readonly Request<Total>[] {
    return [...this.#waiting];
  }

  add(requests: readonly Request<Total>[]): void {
    for (const request of requests) if (!request.isSettled) this.#waiting.add(request);
    if (!this.#isRunning) void this.#run();
  }

  delete(request: Request<Total>): void {
    this.#waiting.delete(request);
  }

  async #run(): Promise<void> {
    const { clock, isInMemory = false } = this.#options;
    this.#isRunning = true;
    while (this.isWaiting()) {
      const startedMs = clock.nowMs();
      try {
        await this.#serve();
      } catch (error) {
        for (const { reply } of this.requests) reply.reject(error);
      }
      const pauseMs = isInMemory ? 0 : gatherMs(clock.nowMs() - startedMs);
      if (pauseMs > 0 && this.isWaiting()) await pause(clock, pauseMs);
    }
    this.#isRunning = false;
  }
}

/** A request to the combined counter: an add, a read, or another node's request to store its new totals. */
export interface Request<Total> {
  /** The amount of an add; 0 for other requests. */
  readonly delta: number;
  /**
   * The new totals that must be stored before the request is answered. Empty for a read, and for an add that has not
   * been sent yet.
   */
  claims: Totals<Total>;
  /** Resolved with all totals for a read. For other requests, the result is ignored. */
  readonly reply: OpenRequest<Totals<Total>>;
  isSettled: boolean;
}

export const isRead = ({ delta, claims }: Pick<Request<unknown>, 'claims' | 'delta'>): boolean =>
  delta === 0 && claims.size === 0;

/** Merges the new totals that the requests want to store into one map. */
export const mergedClaims = <Total>(
  arithmetic: CounterType<Total>,
  requests: readonly Request<Total>[],
): Totals<Total> =>
  mergeTotals(
    arithmetic,
    none,
    requests.flatMap(({ claims }) => [...claims]),
  );
