/**
 * The HTTP client with which `import`, `merge` and `export` list and merge the counters of a running server.
 *
 * Listing and merging are idempotent, so requests are retried while the server is busy or temporarily unreachable.
 */
import { Agent } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { urlToHttpOptions } from 'node:url';
import type { GCounter } from '../../common/crdt/g-counter.ts';
import { backoffMs } from '../../common/runtime/backoff.ts';
import { type Clock, pause } from '../../common/runtime/clock.ts';
import { as, listOf, nullable, object } from '../../common/runtime/codec.ts';
import { DecodeError, decodeJson, entries, integer, text } from '../../common/runtime/decode.ts';
import { asError } from '../../common/runtime/error.ts';
import { exchange, type HttpResponse } from '../../common/runtime/http-exchange.ts';
import type { Random } from '../../common/runtime/random.ts';
import type { NamedCounter } from '../store/store.ts';
import { errors } from './errors.ts';
import { batchBody, type CounterParts, MergeQueue } from './merge-queue.ts';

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

/** The statuses with which the server or a proxy refuses a request because of its size or its content. */
const REFUSALS = new Set([400, 403, 409, 413]);

/** A request has got one of the `REFUSALS`, so a smaller request may succeed. */
class Refused extends Error {}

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
const MergedOne = object({ value: integer });
const Merged = object({ counters: listOf(MergedOne) });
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

  /** Rejects unless the URL leads to a server that lets the token merge. This writes nothing. */
  async checkMerging(): Promise<void> {
    await this.#ask('/counters/merge', batchBody([]), Merged);
  }

  /**
   * Merges the counters into the server in their order, and yields the number of counters in each accepted request.
   *
   * A refused batch is sent again in smaller ones. That either passes a proxy's limit on bodies, or ends at a single
   * counter, which the error then names, because the response to a batch does not.
   */
  async *merge(counters: Iterable<CounterParts>): AsyncGenerator<number, void, void> {
    const queue = new MergeQueue(counters);
    for (let request = queue.next(); request !== undefined; request = queue.next()) {
      const { path, body, keys, isBatch } = request;
      try {
        const answer = this.#ask<unknown>(path, body, isBatch ? Merged : MergedOne);
        // The pause lets the request leave first, so that the next one is encoded while the server works.
        await Promise.all([answer, pause(this.#options.clock, 0).then(() => queue.encodeAfter(request))]);
      } catch (error) {
        if (!(error instanceof Refused)) throw error;
        if (keys.length === 1)
          throw new Error(`the counter ${JSON.stringify(keys[0])}: ${error.message}`, { cause: error });
        queue.refused(request);
        continue;
      }
      queue.accepted(request);
      yield keys.length;
    }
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
        if (REFUSALS.has(status)) throw new Refused(this.waitsFor);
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
  const code = decoded(response, Coded)?.error.code ?? '';
  if (status === 401 || code === 'forbidden')
    return `${answer}: pass the server's main token with --token-file`;
  if ((status === 403 || status === 413) && !Object.hasOwn(errors, code))
    return `${answer}, which comes from a proxy or a firewall: use an address that leads directly to the server`;
  if (status === 404) return `${answer}: check --url`;
  if (status === 200) return 'is not a g-counter-server: check --url';
  return headers.location === undefined ? answer : `redirects to ${headers.location}: correct --url`;
}
