/**
 * The store for `--store memory`, which lets a node run without Maelstrom. Its values are lost when the process ends.
 */
import { isDeepStrictEqual } from 'node:util';
import type { KeyValueStore, SwapOutcome } from './seq-kv-client.ts';

export class MemoryKeyValueStore implements KeyValueStore {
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
