/**
 * Declares the key-value store that the counter needs.
 *
 * Keys are strings, values any JSON. Every method rejects with an `Error` if there is no reply or the store reports a
 * failure of its own; whether a change took effect is then unknown.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Random, uniqueIntegers } from '../common/runtime/random.ts';

export interface KeyValueStore {
  /** Whether a write takes no time. Requests then need not wait to share one. */
  readonly isImmediate?: boolean;
  /** Resolves with the value of `key`, or undefined if it has none. It may be stale, if the store is. */
  read(key: string): Promise<unknown>;
  write(key: string, value: unknown): Promise<void>;
  /**
   * Replaces the value `from` by `to`. If `createIfNotExists` is true, a missing key is created with `to`, whatever `from`
   * is. A stale store may also report a mismatch or a missing key because of a past state.
   */
  compareAndSwap(key: string, from: unknown, to: unknown, createIfNotExists: boolean): Promise<SwapOutcome>;
}

export type SwapOutcome = 'ok' | 'mismatch' | 'missing';

/**
 * Returns a function that makes a *barrier*: a write that changes the store, whatever it holds. It acts on the
 * store's newest state and brings this client there, so the next read is not stale.
 *
 * Each attempt writes a value never written before, under a key of this node: writing one that the store already
 * holds would change nothing.
 */
export function barrierOf(store: KeyValueStore, nodeId: string, random: Random): () => Promise<void> {
  const key = `barrier-${nodeId}`;
  const nextUnique = uniqueIntegers(random);
  return () => store.write(key, nextUnique());
}

/**
 * A key-value store in this process's memory: linearizable, and gone with the process. With it, a node works without a network.
 */
export class MemoryKeyValueStore implements KeyValueStore {
  readonly isImmediate = true;
  readonly #values = new Map<string, unknown>();

  async read(key: string): Promise<unknown> {
    return this.#values.get(key);
  }

  async write(key: string, value: unknown): Promise<void> {
    this.#values.set(key, value);
  }

  async compareAndSwap(
    key: string,
    from: unknown,
    to: unknown,
    createIfNotExists: boolean,
  ): Promise<SwapOutcome> {
    if (!this.#values.has(key)) {
      if (!createIfNotExists) return 'missing';
    } else if (!isDeepStrictEqual(this.#values.get(key), from)) {
      return 'mismatch';
    }
    this.#values.set(key, to);
    return 'ok';
  }
}
