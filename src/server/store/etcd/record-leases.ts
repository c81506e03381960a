/**
 * Manages the leases that expire this server's idempotency records.
 *
 * Each lease is used for a minute, and outlives the window of all its records. A lease can end a little early, so it
 * gets a margin. A record can therefore outlive its window by the sum of both.
 */
import type { Clock } from '../../../common/runtime/clock.ts';
import type { IdempotencyLimits } from '../store.ts';
import type { Endpoints } from './endpoints.ts';

/** How long a lease takes new records. */
const USE_MS = 60_000;
const MARGIN_MS = 15_000;

export class RecordLeases {
  readonly #endpoints: Endpoints;
  readonly #clock: Clock;
  readonly #limits: IdempotencyLimits;
  #present: { readonly id: string; readonly startMs: number; records: number } | undefined;
  /** The records under earlier leases, and when they stop counting. */
  readonly #earlier: { readonly endMs: number; readonly records: number }[] = [];

  constructor(endpoints: Endpoints, clock: Clock, limits: IdempotencyLimits) {
    this.#endpoints = endpoints;
    this.#clock = clock;
    this.#limits = limits;
  }

  /** The number of this server's records that may still be in their window. */
  get records(): number {
    const nowMs = this.#clock.nowMs();
    if (this.#present !== undefined && nowMs - this.#present.startMs >= USE_MS) this.drop();
    while ((this.#earlier[0]?.endMs ?? Infinity) <= nowMs) this.#earlier.shift();
    return this.#earlier.reduce((sum, { records }) => sum + records, this.#present?.records ?? 0);
  }

  /** The number of records that can still be put. */
  get room(): number {
    return this.#limits.maxIdempotencyRecords - this.records;
  }

  /** Resolves with the id of the lease for new records. Rejects with an EtcdError after `untilMs`. */
  async present(untilMs: number): Promise<string> {
    const nowMs = this.#clock.nowMs();
    if (this.#present !== undefined && nowMs - this.#present.startMs < USE_MS) return this.#present.id;
    this.drop();
    const ttlMs = this.#limits.windowMs + USE_MS + MARGIN_MS;
    const { id } = await this.#endpoints.grantLease(Math.ceil(ttlMs / 1000), untilMs);
    this.#present = { id, startMs: nowMs, records: 0 };
    return id;
  }

  /** Counts new records under the present lease. */
  put(records: number): void {
    if (this.#present !== undefined) this.#present.records += records;
  }

  /** Stops using the present lease, for example because it has ended. */
  drop(): void {
    if (this.#present === undefined) return;
    const { startMs, records } = this.#present;
    this.#earlier.push({ endMs: startMs + USE_MS + this.#limits.windowMs, records });
    this.#present = undefined;
  }
}
