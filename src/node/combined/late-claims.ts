/**
 * Prevents starvation of a node whose compare-and-swap on the shared totals always loses.
 *
 * A node that swaps continuously always knows the current value, so its swaps keep succeeding. A node that cannot reach
 * that node must read the value before each swap, and by then the value has changed again. The losing node therefore
 * writes its claims (its new totals) to a separate key, `late-claims`. Nodes that swap often read that key from time to
 * time, and store the claims that they find.
 */
import { type CounterType, mergeTotals } from '../../common/crdt/counter-type.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { KeyValueStore } from '../seq-kv-client.ts';
import { decodeTotals, encodeTotals, includes, none, type Totals } from './vector.ts';

const KEY = 'late-claims';
/**
 * How long a node's swaps must keep failing before it writes its totals to the `late-claims` key, and before it does so
 * again.
 */
const LATE_MS = 300;
/**
 * The maximum number of attempts to update the `late-claims` key, which other nodes may be updating at the same time.
 */
const MAX_TRIES = 20;
/** A node reads the `late-claims` key after this many successful swaps, but at most once every `READ_MS`. */
const READ_SWAPS = 10;
const READ_MS = 500;

export interface LateClaimsOptions<Total> {
  readonly arithmetic: CounterType<Total>;
  readonly store: KeyValueStore;
  readonly clock: Clock;
  /** Called with the totals that other nodes have written to the `late-claims` key, so that this node stores them. */
  readonly onLateClaims: (claims: Totals<Total>) => void;
}

export class LateClaims<Total> {
  readonly #options: LateClaimsOptions<Total>;
  /** The totals that this node found in the `late-claims` key when it last saw a change there. */
  #found: Totals<Total> = none;
  /** The number of successful swaps since this node last read the `late-claims` key. */
  #swaps = 0;
  #nextReadMs = 0;
  /**
   * The time at which this node will write to the `late-claims` key if its swaps keep failing. Undefined while they
   * succeed.
   */
  #leaveMs: number | undefined;

  constructor(options: LateClaimsOptions<Total>) {
    this.#options = options;
  }

  /**
   * Call this when all of this node's pending totals are in the store. It cancels the planned write to the
   * `late-claims` key.
   */
  stored(): void {
    this.#leaveMs = undefined;
  }

  /**
   * Call this after each successful swap. From time to time, it checks the `late-claims` key for totals of other nodes.
   */
  swapped(): void {
    const nowMs = this.#options.clock.nowMs();
    this.#leaveMs = undefined;
    if (++this.#swaps < READ_SWAPS || nowMs < this.#nextReadMs) return;
    this.#swaps = 0;
    this.#nextReadMs = nowMs + READ_MS;
    // A failure can be ignored, because the key is read again later.
    this.#readClaims().catch(() => {});
  }

  /**
   * Call this after each refused swap, with the totals that it should have stored. If swaps have been failing for long
   * enough, it writes those totals to the `late-claims` key.
   */
  refused(claims: Totals<Total>): void {
    const nowMs = this.#options.clock.nowMs();
    this.#leaveMs ??= nowMs + LATE_MS;
    if (nowMs < this.#leaveMs) return;
    this.#leaveMs = nowMs + LATE_MS;
    this.#leave(claims).catch(() => {});
  }

  async #readClaims(): Promise<void> {
    const { arithmetic, store, onLateClaims } = this.#options;
    const claims = decodeTotals(arithmetic, await store.read(KEY));
    if (claims === undefined || includes(arithmetic, this.#found, claims)) return;
    this.#found = claims;
    onLateClaims(claims);
  }

  async #leave(claims: Totals<Total>): Promise<void> {
    const { arithmetic, store } = this.#options;
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      const left = await store.read(KEY);
      const before = decodeTotals(arithmetic, left) ?? none;
      if (includes(arithmetic, before, claims)) return;
      const totals = mergeTotals(arithmetic, before, claims);
      const outcome = await store.compareAndSwap(KEY, left, encodeTotals(totals), left === undefined);
      if (outcome === 'ok') return;
    }
  }
}
