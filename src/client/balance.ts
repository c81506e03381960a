/**
 * Counts up and down, such as likes that visitors take back.
 *
 * Counters on servers only grow, so what is taken back has a counter of its own. The value is the difference.
 */
import { UNDONE } from '../common/crdt/undone.ts';
import type { CallOptions, IncrementOptions } from './call-options.ts';

/** What a balance needs of a `CounterClient`. */
interface Client {
  increment(key: string, amount?: number, options?: IncrementOptions): Promise<number>;
  read(key: string, options?: CallOptions): Promise<number>;
  readMany(keys: readonly string[], options?: CallOptions): Promise<Map<string, number>>;
}

export class Balance {
  readonly #client: Client;
  readonly #key: string;
  readonly #undone: string;

  constructor(client: Client, key: string) {
    this.#client = client;
    this.#key = key;
    this.#undone = key + UNDONE;
  }

  /** Adds to the value. Resolves with the value afterwards; rejects like `CounterClient.increment`. */
  async increment(amount = 1, options: IncrementOptions = {}): Promise<number> {
    // Reading first keeps a failed read from hiding that the increment counts.
    const undone = await this.#client.read(this.#undone, options);
    return (await this.#client.increment(this.#key, amount, options)) - undone;
  }

  /** Subtracts from the value, which can fall below 0. Resolves and rejects like `increment`. */
  async decrement(amount = 1, options: IncrementOptions = {}): Promise<number> {
    const counted = await this.#client.read(this.#key, options);
    return counted - (await this.#client.increment(this.#undone, amount, options));
  }

  async read(options: Omit<IncrementOptions, 'once' | 'idempotencyKey'> = {}): Promise<number> {
    const values = await this.#client.readMany([this.#key, this.#undone], options);
    return (values.get(this.#key) ?? 0) - (values.get(this.#undone) ?? 0);
  }
}
