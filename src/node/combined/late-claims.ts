/**
 * Stores the claims of nodes whose swaps always come too late.
 *
 * A node that swaps without a pause never has to read the vector. A node that cannot reach it has to, so its own
 * swaps come too late every time. It leaves its claims under another key. Nodes that swap often check this key now
 * and then, and store the claims that they find.
 */
import { type CounterType, mergeTotals } from '../../common/crdt/counter-type.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { KeyValueStore } from '../seq-kv-client.ts';
import { decodeTotals, encodeTotals, includes, none, type Totals } from './vector.ts';

const KEY = 'late-claims';
/** How long swaps are refused before a node leaves its claims, and before it does so again. */
const LATE_MS = 300;
/** How often it tries, since other nodes can leave their claims at the same time. */
const MAX_TRIES = 20;
/** How often a node reads the claims: after so many swaps, and no sooner than this. */
const READ_SWAPS = 10;
const READ_MS = 500;

export interface LateClaimsOptions<Total> {
  readonly arithmetic: CounterType<Total>;
  readonly store: KeyValueStore;
  readonly clock: Clock;
  /** Called with claims that others have left. */
  readonly onLateClaims: (claims: Totals<Total>) => void;
}

export class LateClaims<Total> {
  readonly #options: LateClaimsOptions<Total>;
  /** The claims that this node found last. */
  #found: Totals<Total> = none;
  /** Successful swaps since this node last read the claims. */
  #swaps = 0;
  #nextReadMs = 0;
  /** When to leave claims, if swaps are refused until then. */
  #leaveMs: number | undefined;

  constructor(options: LateClaimsOptions<Total>) {
    this.#options = options;
  }

  /** Call this when no claims wait to be stored. */
  stored(): void {
    this.#leaveMs = undefined;
  }

  /** Call this after each successful swap. */
  swapped(): void {
    const nowMs = this.#options.clock.nowMs();
    this.#leaveMs = undefined;
    if (++this.#swaps < READ_SWAPS || nowMs < this.#nextReadMs) return;
    this.#swaps = 0;
    this.#nextReadMs = nowMs + READ_MS;
    // If the store does not answer, the next read will do.
    this.#readClaims().catch(() => {});
  }

  /** Call this after each refused swap, with the claims that it was to store. */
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
