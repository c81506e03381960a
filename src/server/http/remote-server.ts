/**
 * The HTTP client with which `import` and `export` list and merge the counters of a running server.
 *
 * Listing and merging are idempotent, so requests are retried while the server is busy or temporarily unreachable.
 */
import { Agent } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { urlToHttpOptions } from 'node:url';
import { encodeParts } from '../../common/crdt/encode.ts';
import type { GCounter } from '../../common/crdt/g-counter.ts';
import { backoffMs } from '../../common/runtime/backoff.ts';
import { type Clock, pause } from '../../common/runtime/clock.ts';
import { as, listOf, nullable, object } from '../../common/runtime/codec.ts';
import { DecodeError, decodeJson, entries, integer, text } from '../../common/runtime/decode.ts';
import { asError } from '../../common/runtime/error.ts';
import { exchange, type HttpResponse } from '../../common/runtime/http-exchange.ts';
import type { Random } from '../../common/runtime/random.ts';
import type { NamedCounter } from '../store/store.ts';
import { MAX_BODY_BYTES } from './body.ts';
import { MAX_MERGES } from './counter-routes.ts';

interface RemoteOptions {
  /** The server's base URL. It can include a path if the server is behind a proxy that adds a path prefix. */
  readonly url: URL;
  readonly token: string | undefined;
  readonly clock: Clock;
  readonly random: Random;
}

const LIMITS = { timeoutMs: 30_000, maxBytes: 2 ** 27 };
/** A proxy may leave `/health` unanswered, which must not hold up an export for long. */
const HEALTH_LIMITS = { ...LIMITS, timeoutMs: 5000 };
const BACKOFF = { firstMs: 100, longestMs: 2000 };
/** How long to keep retrying a request: `busy` if the server answers 429, and `failing` for other temporary errors. */
const RETRY_TIMEOUT_MS = { failing: 60_000, busy: 600_000 };

/**
 * The size of merge batches adapts to the server's speed. It starts at `FIRST_BATCH` counters, doubles after a request
 * that took less than `QUICK_MS`, and halves after a slower one.
 */
const QUICK_MS = 1000;
const FIRST_BATCH = 50;

const CounterPage = object({
  counters: listOf(
    object({
      key: text,
      value: integer,
      nodes: (json): GCounter => new Map(entries(json).map(([name, total]) => [name, integer(total)])),
      lowerBound: as('floor', (json) => (json === undefined ? 0 : integer(json))),
    }),
  ),
  cursor: as('next_cursor', nullable(text)),
});
const Merged = object({ counters: listOf(object({ value: integer })) });
const Health = object({ status: text });
const Coded = object({ error: object({ code: text }) });
const Refusal = object({ error: object({ message: text }) });

/**
 * A client for one server. If a request fails for good, the method rejects with a message that is meant for the user.
 */
export class RemoteServer {
  /** The reason why the current request is being retried, for progress output. Empty if it is not being retried. */
  waitsFor = '';
  readonly #options: RemoteOptions;
  readonly #agent: Agent;
  #hasResponded = false;

  constructor(options: RemoteOptions) {
    this.#options = options;
    this.#agent = new (options.url.protocol === 'https:' ? TlsAgent : Agent)({ keepAlive: true });
  }

  /**
   * Waits while `/health` says `starting` or `joining`, because a server that is joining lists only the counters that it
   * has received so far. Calls `onWait` before each pause, and rejects if the time for retries runs out.
   *
   * Any other answer ends the wait: proxies can hide `/health`, and a server whose disk has failed can still list its
   * counters. A request without a response neither begins the wait nor ends it, so the wait outlasts a restart of the
   * server.
   */
  async untilStarted(onWait: (status: string) => void): Promise<void> {
    const { url, clock, random } = this.#options;
    const timeoutMs = RETRY_TIMEOUT_MS.failing;
    const untilMs = clock.nowMs() + timeoutMs;
    let status: string | undefined;
    for (let failures = 0; ; failures++) {
      const response = await this.#send('/health', '', HEALTH_LIMITS).catch(() => undefined);
      // A proxy that answers in place of the server may then drop the connection. The listing must not reuse that
      // connection, because its failure would be taken for a wrong URL.
      this.#agent.destroy();
      if (response !== undefined)
        status = response.status === 503 ? decoded(response, Health)?.status : undefined;
      if (status !== 'starting' && status !== 'joining') return;
      const waitMs = backoffMs(random, failures, BACKOFF);
      if (clock.nowMs() + waitMs > untilMs)
        throw new Error(
          `${url.host} has not finished ${status} after ${timeoutMs / 1000} s: try again when its /health says ok`,
        );
      onWait(status);
      await pause(clock, waitMs);
    }
  }

  /** Yields the counters with a prefix, page by page, in the order of their keys. */
  async *list(prefix: string): AsyncGenerator<readonly NamedCounter[], void, void> {
    const query = new URLSearchParams({ prefix, limit: '1000' });
    for (;;) {
      const { counters, cursor } = await this.#ask(`/counters?${query.toString()}`, '', CounterPage);
      yield counters;
      if (cursor === null) return;
      query.set('cursor', cursor);
    }
  }

  /**
   * Merges the totals into the server in batches, and yields the number of counters in each finished batch. If `totals`
   * is empty, it sends one empty batch, which checks that the token permits merging.
   */
  async *merge(
    totals: Iterable<readonly [key: string, nodes: GCounter]>,
  ): AsyncGenerator<number, void, void> {
    const { clock } = this.#options;
    const bodyOf = (counters: readonly string[]): string => `{"counters":[${counters.join(',')}]}`;
    let batch: string[] = [];
    let bytes = 0;
    let most = FIRST_BATCH;
    const send = async (): Promise<number> => {
      const startMs = clock.nowMs();
      const { counters } = await this.#ask('/counters/merge', bodyOf(batch), Merged);
      most =
        clock.nowMs() - startMs < QUICK_MS
          ? Math.min(2 * most, MAX_MERGES)
          : Math.max(most >> 1, FIRST_BATCH);
      batch = [];
      bytes = 0;
      return counters.length;
    };
    const room = MAX_BODY_BYTES - bodyOf([]).length;
    for (const [key, nodes] of totals) {
      const counter = `{"key":${JSON.stringify(key)},"nodes":${encodeParts(nodes)}}`;
      const length = Buffer.byteLength(counter) + 1;
      if (batch.length === most || bytes + length > room) yield await send();
      batch.push(counter);
      bytes += length;
    }
    yield await send();
  }

  /**
   * Sends a POST, or a GET if `body` is empty, and decodes the response. Retries temporary failures with backoff, but
   * fails at once if the server has never responded, because the URL is then probably wrong.
   */
  async #ask<T>(path: string, body: string, decode: (json: unknown) => T): Promise<T> {
    const { url, clock, random } = this.#options;
    const startMs = clock.nowMs();
    for (let failures = 0; ; failures++) {
      const response = await this.#send(path, body).catch(asError);
      let timeoutMs = RETRY_TIMEOUT_MS.failing;
      let waitMs = backoffMs(random, failures, BACKOFF);
      if (response instanceof Error) {
        // The error has no message if the host name has several addresses, as localhost does. Use its code in that
        // case.
        const reason = response.message || ('code' in response ? String(response.code) : '');
        this.waitsFor = `${url.host} does not respond (${reason.trim()})`;
        if (!this.#hasResponded)
          throw new Error(`${this.waitsFor}: check --url, and that the server is running`);
      } else {
        this.#hasResponded = true;
        this.waitsFor = '';
        const { status, headers } = response;
        const answer = status === 200 ? decoded(response, decode) : undefined;
        if (answer !== undefined) return answer;
        this.waitsFor = `${url.host} ${explained(response, this.#options.token !== undefined)}`;
        const isRemoved = decoded(response, Coded)?.error.code === 'removed';
        if (isRemoved || ![408, 429, 502, 503, 504].includes(status)) throw new Error(this.waitsFor);
        if (status === 429) timeoutMs = RETRY_TIMEOUT_MS.busy;
        waitMs = Math.max(waitMs, 1000 * (Number(headers['retry-after']) || 0));
      }
      if (clock.nowMs() + waitMs - startMs > timeoutMs) throw new Error(this.waitsFor);
      await pause(clock, waitMs);
    }
  }

  #send(path: string, body: string, limits = LIMITS): Promise<HttpResponse> {
    const { url, token } = this.#options;
    const request = {
      ...urlToHttpOptions(url),
      path: url.pathname.replace(/\/$/, '') + path,
      method: body === '' ? 'GET' : 'POST',
      headers: {
        ...(body !== '' && { 'content-type': 'application/json' }),
        ...(token !== undefined && { authorization: `Bearer ${token}` }),
      },
      agent: this.#agent,
    };
    return exchange(request, body, limits);
  }
}

/** Decodes a JSON response. Returns undefined if the body has an unexpected form, such as a proxy's error page. */
function decoded<T>(response: HttpResponse, decode: (json: unknown) => T): T | undefined {
  try {
    return decode(decodeJson(response.text));
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}

/** Describes an unexpected response and what to do about it. The caller puts the server's host name before the text. */
function explained(response: HttpResponse, hasToken: boolean): string {
  const { status, headers } = response;
  // The server's own message is about headers and its flags, which do not help the user of a command.
  if (status === 401 && !hasToken)
    return 'answers 401 because it requires a token: pass its main token with --token-file';
  const message = decoded(response, Refusal)?.error.message;
  const answer = `answers ${status}${message === undefined ? '' : ` (${message})`}`;
  if (status === 401 || status === 403) return `${answer}: pass the server's main token with --token-file`;
  if (status === 404) return `${answer}: check --url`;
  if (status === 200) return 'is not a g-counter-server: check --url';
  return headers.location === undefined ? answer : `redirects to ${headers.location}: correct --url`;
}
