/**
 * The client for `seq-kv`, Maelstrom's sequentially consistent key-value store. `lin-kv` has the same protocol.
 *
 * Each method sends exactly one request. Retrying is left to the counter, which knows what is safe to repeat.
 */
import { errorCodes } from '../common/error-codes.ts';
import type { Body } from '../common/message.ts';
import { excerpt } from '../common/runtime/quoting.ts';
import type { Call } from './rpc.ts';

/**
 * A key-value store whose values are JSON. Every method rejects if the store does not reply in time, or replies with
 * an unexpected error. A write or a compare-and-swap may then still have taken effect.
 */
export interface KeyValueStore {
  /** Resolves with the value of `key`, which may be stale, or with undefined if the key does not exist. */
  read(key: string): Promise<unknown>;
  write(key: string, value: unknown): Promise<void>;
  /**
   * Sets `key` to `to` if it holds `from`. With `createIfNotExists`, a missing key is set to `to` as well. The outcomes
   * `mismatch` and `missing` may be based on a stale state of the store.
   */
  compareAndSwap(key: string, from: unknown, to: unknown, createIfNotExists: boolean): Promise<SwapOutcome>;
}

export type SwapOutcome = 'ok' | 'mismatch' | 'missing';

const KEY_DOES_NOT_EXIST = errorCodes['key-does-not-exist'].code;
const PRECONDITION_FAILED = errorCodes['precondition-failed'].code;

export class KeyValueClient implements KeyValueStore {
  readonly #service: string;
  readonly #call: Call;

  /** `service` is the name of the store on Maelstrom's network, such as `seq-kv`. */
  constructor(service: string, call: Call) {
    this.#service = service;
    this.#call = call;
  }

  async read(key: string): Promise<unknown> {
    const reply = await this.#call(this.#service, { type: 'read', key });
    if (reply['type'] === 'read_ok') return reply['value'];
    if (reply['code'] === KEY_DOES_NOT_EXIST) return undefined;
    throw this.#unexpected('read', reply);
  }

  async write(key: string, value: unknown): Promise<void> {
    const reply = await this.#call(this.#service, { type: 'write', key, value });
    if (reply['type'] !== 'write_ok') throw this.#unexpected('write', reply);
  }

  async compareAndSwap(
    key: string,
    from: unknown,
    to: unknown,
    createIfNotExists: boolean,
  ): Promise<SwapOutcome> {
    const request = { type: 'cas', key, from, to, ...(createIfNotExists && { create_if_not_exists: true }) };
    const reply = await this.#call(this.#service, request);
    if (reply['type'] === 'cas_ok') return 'ok';
    if (reply['code'] === PRECONDITION_FAILED) return 'mismatch';
    if (reply['code'] === KEY_DOES_NOT_EXIST) return 'missing';
    throw this.#unexpected('cas', reply);
  }

  #unexpected(requestType: string, reply: Body): Error {
    return new Error(`${this.#service} replied to ${requestType} with ${excerpt(JSON.stringify(reply))}`);
  }
}
