/**
 * Provides the client of a counter server, for browsers and Node.
 *
 * It is `g-counter/client`. Each increment counts once, even if messages are lost or repeated, and resolves when it
 * is durable.
 */
import { Balance } from './balance.ts';
import { keyFrom, PLAIN_KEY } from './batch.ts';
import type { CallOptions, IncrementOptions } from './call-options.ts';
import { CounterError } from './counter-error.ts';
import { type Counter, counterFrom } from './json.ts';
import { type HttpResponse, systemPlatform } from './platform.ts';
import { Pool } from './pool.ts';
import { pages, readJson, readValues } from './reader.ts';
import { Sender } from './sender.ts';
import { watchCounters } from './watch.ts';

export { type Balance, type CallOptions, type Counter, type IncrementOptions, CounterError };

export interface ClientOptions {
  /**
   * The URLs of the servers, such as `http://127.0.0.1:8080`: one server, those of a cluster, or those on one etcd.
   * The client uses the first healthy one. In a page, URLs can be relative to it. List servers that keep their
   * counters on disk one by one, not behind one address.
   */
  readonly endpoints: string | readonly string[];
  /** Sent to the servers as `Authorization: Bearer TOKEN`. */
  readonly token?: string;
  /**
   * The most increments that can wait for their outcome; further ones reject with `too_many_waiting`. 100,000 by
   * default.
   */
  readonly maxWaiting?: number;
  /**
   * The time-out in milliseconds for `increment`, `read`, each page of `list`, the first event of `watch`, and
   * `close`. By default, increments wait until a server accepts them.
   */
  readonly timeoutMs?: number;
  /** Replaces the global `fetch`, for example by `nodeFetch` of `g-counter/node`. */
  readonly fetch?: (url: string, init: RequestInit) => Promise<HttpResponse>;
}

export class CounterClient {
  readonly #pool: Pool;
  readonly #sender: Sender;

  /** Throws a TypeError if an option is invalid. Does not connect yet. */
  constructor(options: ClientOptions) {
    const { endpoints, token, maxWaiting = 100_000, timeoutMs, fetch: own }: ClientOptions = Object(options);
    const isList = Array.isArray(endpoints) && endpoints.length > 0;
    const urls = isList ? endpoints.map(urlFrom) : [urlFrom(endpoints)];
    const system = systemPlatform();
    // `window.fetch` refuses to be called as a method.
    const platform =
      own === undefined
        ? system
        : { ...system, request: (...asked: Parameters<typeof own>) => own(...asked) };
    this.#pool = new Pool(urls, token, platform, timeoutMs);
    this.#sender = new Sender(this.#pool, maxWaiting);
  }

  /**
   * Adds to a counter. When the increment is durable, resolves with the counter's value after the batch that carried
   * it. Waits until a server accepts it, unless `timeoutMs` or a signal ends the wait.
   *
   * Rejects with a CounterError. After the code `unknown`, the increment may count: it was sent, but its outcome did
   * not become known in time, or before the server forgot it. After every other code it does not count; `unavailable`
   * means that no server accepted it in time. If a signal aborts it before it is sent, it does not count, and rejects
   * with the signal's reason.
   *
   *  @param key 1 to 256 bytes of UTF-8, without control characters
   *  @param amount a whole number from 1 to 2^53 − 1
   */
  increment(key: string, amount = 1, options: IncrementOptions = {}): Promise<number> {
    return this.#sender.increment(key, amount, options);
  }

  /**
   * Resolves with the value of a counter: 0 if it was never incremented. Rejects with the signal's reason or a
   * CounterError: `unavailable` if no server responds in time, or after several attempts.
   */
  async read(key: string, options: CallOptions = {}): Promise<number> {
    const text = keyFrom(key);
    if (PLAIN_KEY.test(text)) return this.#readAlone(text, options);
    return (await this.readMany([text], options)).get(text) ?? 0;
  }

  /** A value that goes up and down: what the counter has, less what `KEY/undone` has. */
  balance(key: string): Balance {
    return new Balance(this, keyFrom(key));
  }

  /** Resolves with the values of several counters, by key. Rejects like `read`. */
  async readMany(keys: readonly string[], options: CallOptions = {}): Promise<Map<string, number>> {
    try {
      return await readValues(this.#pool, keys, options);
    } catch (error) {
      if (!(error instanceof CounterError && error.code === 'not_found')) throw error;
    }
    // An older server has no such path.
    const values = new Map<string, number>();
    for (const key of new Set(keys)) values.set(key, await this.#readAlone(key, options));
    return values;
  }

  async #readAlone(key: string, options: CallOptions): Promise<number> {
    if (/^\.\.?$/.test(key)) {
      // A path cannot contain such a segment. Of the counters that begin with this key, its own comes first.
      for await (const first of pages(this.#pool, key, options)) return first.key === key ? first.value : 0;
      return 0;
    }
    const path = `/counter/${encodeURIComponent(key)}`;
    return counterFrom(await readJson(this.#pool, path, options)).value;
  }

  /** Yields the counters whose keys begin with a prefix, sorted by key. Throws what `read` rejects with. */
  list(prefix = '', options: CallOptions = {}): AsyncGenerator<Counter, void, void> {
    return pages(this.#pool, prefix, options);
  }

  /**
   * Yields the counters whose keys begin with a prefix, and each again when it changes, until the loop ends or the
   * client is closed. Skips intermediate values of counters that change faster than they are read, but never the last
   * one. A value can be repeated, and in a cluster an earlier one can follow after a change of server. Throws the
   * signal's reason, or a CounterError if a server refuses, or if none responds in time at the start; it recovers
   * from other failures.
   */
  watch(prefix = '', options: CallOptions = {}): AsyncGenerator<Counter, void, void> {
    return watchCounters(this.#pool, prefix, options);
  }

  /**
   * Sends waiting increments, refuses further ones with `closed`, and ends all watches. Resolves when every outcome
   * is known or, after the time-out, when every increment is settled. Not needed when a page is left: waiting
   * increments are sent anyway.
   */
  close(): Promise<void> {
    this.#pool.closing.abort();
    return this.#sender.flush();
  }
}

/**
 * Mistakes that `fetch` cannot reach or would take for a relative path: a query or fragment, a user, several URLs in
 * one, and an address without `http://`.
 */
const NO_ENDPOINT = /[?#]|\/\/[^/]*[@,]|^[^/:]*:\d/;

/** Checks and normalizes the URL of an endpoint. Throws a TypeError that shows the right form. */
function urlFrom(endpoint: unknown): string {
  const { location }: object & { readonly location?: { readonly href: string } } = globalThis;
  const text = endpoint instanceof URL ? endpoint.href : endpoint;
  try {
    const { protocol, origin, pathname } = new URL(String(text), location?.href);
    if (typeof text === 'string' && /^https?:$/.test(protocol) && !NO_ENDPOINT.test(text))
      return origin + pathname;
  } catch {}
  const shown = JSON.stringify(text)?.replace(/\/\/.*@/, '//...@');
  throw new TypeError(`endpoints must be URLs such as http://localhost:8080, not ${shown}`);
}
