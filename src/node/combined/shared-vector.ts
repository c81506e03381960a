/**
 * Reads and swaps the vector of all totals in the store.
 *
 * It remembers the newest vector that this node has seen. A swap that succeeds proves that this was the store's
 * newest.
 */
import { type CounterType, mergeTotals } from '../../common/crdt/counter-type.ts';
import { CounterError } from '../interface.ts';
import { barrierOf, type KeyValueStore } from '../memory-store.ts';
import { Retrier, type RetrierOptions } from '../retry.ts';
import { decodeVector, emptyVector, encodeVector, type Totals, type Vector } from './vector.ts';

const KEY = 'totals';

export interface SharedVectorOptions<Total> extends RetrierOptions {
  readonly kind: CounterType<Total>;
  readonly store: KeyValueStore;
  readonly nodeId: string;
}

/** Each method repeats its request until there is a reply, or rejects with Abandoned once `isWanted` returns false. */
export class SharedVector<Total> {
  readonly #options: SharedVectorOptions<Total>;
  readonly #retrier: Retrier;
  readonly #barrier: () => Promise<void>;
  #latest: Vector<Total> = emptyVector;

  constructor(options: SharedVectorOptions<Total>) {
    this.#options = options;
    this.#retrier = new Retrier(options);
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
  async swap(claims: Totals<Total>, isWanted: () => boolean): Promise<boolean> {
    const { kind, store } = this.#options;
    const from = this.#latest;
    const to = { version: from.version + 1, totals: mergeTotals(kind, from.totals, claims) };
    const outcome = await this.#retrier.persist(
      () => store.compareAndSwap(KEY, encodeVector(from), encodeVector(to), from.version === 0),
      isWanted,
    );
    if (outcome !== 'ok') return false;
    this.#see(to);
    return true;
  }

  /** Reads the vector, in the state that the store shows this node. Resolves with whether it is newer than `latest` was. */
  async read(isWanted: () => boolean): Promise<boolean> {
    const { kind, store } = this.#options;
    const found = await this.#retrier.persist(() => store.read(KEY), isWanted);
    const vector = found === undefined ? emptyVector : decodeVector(kind, found);
    if (vector === undefined) {
      const shown = JSON.stringify(found).slice(0, 100);
      throw new CounterError('abort', `${KEY} holds ${shown}, which is not a vector of totals`);
    }
    return this.#see(vector);
  }

  /** Brings this node to the store's newest state. */
  barrier(isWanted: () => boolean): Promise<void> {
    return this.#retrier.persist(this.#barrier, isWanted);
  }

  #see(vector: Vector<Total>): boolean {
    const isNewer = vector.version > this.#latest.version;
    if (isNewer) this.#latest = vector;
    return isNewer;
  }
}
