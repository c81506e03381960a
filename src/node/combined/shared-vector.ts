/**
 * Reads and updates the vector: the value under the store's key `totals`, which holds the totals of all nodes.
 *
 * It remembers the newest vector that this node has seen. If a compare-and-swap from that vector succeeds, the vector
 * was up to date.
 */
import { type CounterType, mergeTotals } from '../../common/crdt/counter-type.ts';
import { excerpt } from '../../common/runtime/quoting.ts';
import { barrierOf } from '../counter.ts';
import { RequestError } from '../requests.ts';
import type { KeyValueStore } from '../seq-kv-client.ts';
import { retry, type RetryOptions } from '../retry.ts';
import { decodeVector, emptyVector, encodeVector, type Totals, type Vector } from './vector.ts';

const KEY = 'totals';

export interface SharedVectorOptions<Total> extends RetryOptions {
  readonly arithmetic: CounterType<Total>;
  readonly store: KeyValueStore;
  readonly nodeId: string;
}

/**
 * Accesses the shared key in the store. Each method retries its request until there is a reply, and rejects if
 * `isNeeded` returns false before then.
 */
export class SharedVector<Total> {
  readonly #options: SharedVectorOptions<Total>;
  readonly #barrier: () => Promise<void>;
  #latest: Vector<Total> = emptyVector;

  constructor(options: SharedVectorOptions<Total>) {
    this.#options = options;
    this.#barrier = barrierOf(options.store, options.nodeId, options.random);
  }

  /** The newest vector that this node has seen. */
  get latest(): Vector<Total> {
    return this.#latest;
  }

  /**
   * Merges new totals into the stored vector with a compare-and-swap from `latest`. Resolves with whether the store
   * confirmed the swap. After false, the totals may still have been stored, by an earlier attempt whose reply was lost.
   */
  async swap(claims: Totals<Total>, isNeeded: () => boolean): Promise<boolean> {
    const { arithmetic, store } = this.#options;
    const from = this.#latest;
    const to = { version: from.version + 1, totals: mergeTotals(arithmetic, from.totals, claims) };
    const outcome = await retry(
      () => store.compareAndSwap(KEY, encodeVector(from), encodeVector(to), from.version === 0),
      isNeeded,
      this.#options,
    );
    if (outcome !== 'ok') return false;
    this.#see(to);
    return true;
  }

  /**
   * Reads the vector from the store, which may return a stale value. If it is newer than `latest`, updates `latest` and
   * resolves with true.
   */
  async read(isNeeded: () => boolean): Promise<boolean> {
    const { arithmetic, store } = this.#options;
    const found = await retry(() => store.read(KEY), isNeeded, this.#options);
    const vector = found === undefined ? emptyVector : decodeVector(arithmetic, found);
    if (vector === undefined) {
      const shown = excerpt(JSON.stringify(found));
      throw new RequestError('abort', `${KEY} holds ${shown}, which is not a vector of totals`);
    }
    return this.#see(vector);
  }

  /** Writes a unique value to the store, so that this node's next read cannot return a state from before that write. */
  barrier(isNeeded: () => boolean): Promise<void> {
    return retry(this.#barrier, isNeeded, this.#options);
  }

  #see(vector: Vector<Total>): boolean {
    const isNewer = vector.version > this.#latest.version;
    if (isNewer) this.#latest = vector;
    return isNewer;
  }
}
