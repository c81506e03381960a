/**
 * Queues requests and serves them in rounds until they are answered.
 *
 * Requests that arrive during a round are part of the next.
 */
import { type CounterType, mergeTotals } from '../../common/crdt/counter-type.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import { type Client, CounterError } from '../interface.ts';
import type { KeyValueStore } from '../memory-store.ts';
import type { OpenRequest, OpenRequests } from '../requests.ts';
import { Abandoned } from '../retry.ts';
import { Rounds } from './rounds.ts';
import { none, type Totals } from './vector.ts';

export interface QueueOptions<Total> {
  readonly clock: Clock;
  readonly store: KeyValueStore;
  /** The requests that have not been answered yet. */
  readonly open: OpenRequests<Request<Total>>;
}

export class Queue<Total> {
  readonly #open: OpenRequests<Request<Total>>;
  readonly #serve: () => Promise<void>;
  readonly #rounds: Rounds;
  readonly #waiting = new Set<Request<Total>>();

  /** `serve` makes one attempt to answer requests. Requests that it does not remove wait for the next. */
  constructor({ clock, store, open }: QueueOptions<Total>, serve: () => Promise<void>) {
    this.#open = open;
    this.#serve = serve;
    this.#rounds = new Rounds({
      clock,
      isNeeded: this.isWaiting,
      serve: () => this.#attempt(),
      areImmediate: store.isImmediate === true,
    });
  }

  /** Whether any request waits. */
  readonly isWaiting = (): boolean => this.#waiting.size > 0;

  /** The waiting requests, in order of arrival. */
  get requests(): readonly Request<Total>[] {
    return [...this.#waiting];
  }

  add(requests: readonly Request<Total>[]): void {
    for (const request of requests) if (this.#open.has(request)) this.#waiting.add(request);
    this.#rounds.wake();
  }

  delete(request: Request<Total>): void {
    this.#waiting.delete(request);
  }

  async #attempt(): Promise<void> {
    try {
      await this.#serve();
    } catch (error) {
      if (error instanceof Abandoned) return;
      if (!(error instanceof CounterError)) throw error;
      this.#open.fail(this.requests, error);
      this.#waiting.clear();
    }
  }
}

/** A request to the combined counter: an add, a read, or claims that another node wants stored. */
export interface Request<Total> extends OpenRequest {
  /** The amount of an add; 0 for other requests. */
  readonly delta: number;
  /** The claims to store: none for a read, and for an add the node's total with it, once it is sent. */
  claims: Totals<Total>;
  /** A read gets all totals. For other requests, any value will do. */
  readonly client: Client<Totals<Total>>;
}

export const isRead = ({ delta, claims }: Pick<Request<unknown>, 'claims' | 'delta'>): boolean =>
  delta === 0 && claims.size === 0;

/** Returns the claims of all requests. */
export const mergedClaims = <Total>(
  kind: CounterType<Total>,
  requests: readonly Request<Total>[],
): Totals<Total> =>
  mergeTotals(
    kind,
    none,
    requests.flatMap(({ claims }) => [...claims]),
  );
