/**
 * Reads and swaps the vector of all totals in the store.
 *
 * It remembers the newest vector that this node has seen. A swap that succeeds proves that this was the store's
 * newest.
 */
import { type CounterType, mergeTotals } from '../../common/crdt/counter-type.ts';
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

/** Each method repeats its request until there is a reply, or rejects once `isNeeded` returns false. */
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
   * Merges claims into the vector, if it is still as this node knows it. Resolves with whether the store says so; if
   * its first reply was lost, the claims may be stored all the same.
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

  /** Reads the vector, in the state that the store shows this node. Resolves with whether it is newer than `latest` was. */
  async read(isNeeded: () => boolean): Promise<boolean> {
    const { arithmetic, store } = this.#options;
    const found = await retry(() => store.read(KEY), isNeeded, this.#options);
    const vector = found === undefined ? emptyVector : decodeVector(arithmetic, found);
    if (vector === undefined) {
      const shown = JSON.stringify(found).slice(0, 100);
      throw new RequestError('abort', `${KEY} holds ${shown}, which is not a vector of totals`);
    }
    return this.#see(vector);
  }

  /** Brings this node to the store's newest state. */
  barrier(isNeeded: () => boolean): Promise<void> {
    return retry(this.#barrier, isNeeded, this.#options);
  }

  #see(vector: Vector<Total>): boolean {
    const isNewer = vector.version > this.#latest.version;
    if (isNewer) this.#latest = vector;
    return isNewer;
  }
}
