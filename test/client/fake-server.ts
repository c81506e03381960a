/**
 * Fake servers for tests of the client in virtual time. Like real servers, they count each idempotency key once, and
 * refuse a different request with a key that has counted. A test chooses the fate of each request.
 */
import type { HttpResponse, Platform } from '../../src/client/platform.ts';
import { parseJson } from '../../src/common/runtime/json.ts';
import { streams } from '../../src/common/sim/random.ts';
import type { VirtualClock } from '../../src/common/sim/virtual-clock.ts';
import { listFrom, numberFrom, objectFrom, textFrom } from '../support/json.ts';

/**
 * What happens to a request:
 *
 * - `whole`: the server carries it out and responds.
 * - `no answer`: the server carries it out, but the response is lost.
 * - `no request`: it never reaches the server.
 * - `no connection`: the connection is refused, with the error that Node.js reports for that.
 * - `silence`: the server carries it out, and never responds.
 * - a `Refusal`: the client gets this response. The server does not carry the request out, unless `isCounted` is set.
 */
export type Fate = 'whole' | 'no answer' | 'no request' | 'no connection' | 'silence' | Refusal;

export interface Refusal {
  readonly status: number;
  /** The error code. Without a code, the body is not JSON, like a response that does not come from g-counter. */
  readonly code?: string;
  readonly message?: string;
  /** The field `keys` of the error, which names the counters that have to wait. */
  readonly keys?: readonly string[];
  /** The body, if there is no error code. */
  readonly body?: string;
  /** The header `Retry-After`, in seconds or as a date. The virtual clock starts on 1 January 1970. */
  readonly retryAfterS?: number | string;
  /** Whether the server carries the request out all the same, as when a proxy replaces the server's response. */
  readonly isCounted?: boolean;
}

/** The record of one increment request. */
export interface Asked {
  readonly atMs: number;
  readonly id: string;
  readonly keys: readonly string[];
  readonly isKeptAlive: boolean;
}

export interface FakeSettings {
  readonly scope?: 'server' | 'store';
  /** The idempotency window. With NaN, the server does not report its window. */
  readonly windowS?: number;
  /** The name of the server in idempotency keys, which has twelve characters. */
  readonly name?: string;
  /**
   * The most that one request may add to a counter. The server reports this limit in `/health`, unless
   * `isSilentOnAmounts` leaves it out, like a proxy that answers `/health` itself.
   */
  readonly maxAmount?: number;
  readonly isSilentOnAmounts?: boolean;
  /** Servers with the same store share their counters and idempotency records. */
  readonly store?: FakeStore;
}

/** Holds the counters, the visitors, and the request and response of each idempotency key. */
export class FakeStore {
  readonly values = new Map<string, number>();
  readonly visitors = new Set<string>();
  readonly answers = new Map<
    string,
    { readonly atMs: number; readonly request: string; readonly text: string }
  >();
}

export class FakeServer {
  readonly url: string;
  readonly store: FakeStore;
  /** All increment requests, including those that were not carried out. */
  readonly asked: Asked[] = [];
  /** The fate of every health check. A test can set it to make the server look unhealthy or unreachable. */
  health: Fate = 'whole';
  /** The fates of the next increment requests. Once the list is empty, requests succeed. Servers can share one list. */
  fates: Fate[] = [];
  /** If this is set, it is the fate of every request, including health checks. */
  outage: Fate | undefined;
  /** How long a request takes to reach the server. */
  delayMs = 1;
  /** The counters that wait for the conversion of their lower bounds. */
  readonly waiting = new Set<string>();
  /** The number of health checks that have been sent to the server. */
  checks = 0;
  /** Returns the server that gets the next request to this address. Tests replace it to simulate a load balancer. */
  reached: () => FakeServer = () => this;
  readonly #clock: VirtualClock;
  readonly #settings: FakeSettings;

  constructor(name: string, clock: VirtualClock, settings: FakeSettings = {}) {
    this.url = `http://${name}`;
    this.store = settings.store ?? new FakeStore();
    this.#clock = clock;
    this.#settings = settings;
  }

  value(key: string): number {
    return this.store.values.get(key) ?? 0;
  }

  async take(path: string, init: RequestInit): Promise<HttpResponse> {
    if (path === '/health') this.checks++;
    const ownFate = path === '/health' ? this.health : this.#fateOf(path, init);
    const fate = this.outage ?? ownFate;
    await this.#pass(this.delayMs);
    if (fate === 'no request') throw new TypeError('the request was lost');
    if (fate === 'no connection') throw new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } });
    if (typeof fate === 'object' && fate.isCounted !== true) return refused(fate);
    const { name } = this.#settings;
    const [, named = name] =
      /;at=(.{12});/.exec(new Headers(init.headers).get('idempotency-key') ?? '') ?? [];
    if (named !== name) return refused({ status: 421, code: 'other_server' });
    const answer = path === '/health' ? response(200, this.#healthText()) : this.#increment(path, init);
    if (fate === 'no answer') throw new TypeError('the connection broke');
    if (fate === 'silence') await aborted(init.signal);
    return typeof fate === 'object' ? refused(fate) : answer;
  }

  #fateOf(path: string, init: RequestInit): Fate {
    const { id, increments } = requestFrom(path, init);
    const keys = increments.map(({ key }) => key);
    this.asked.push({ atMs: this.#clock.nowMs(), id, keys, isKeptAlive: init.keepalive ?? false });
    return this.fates.shift() ?? 'whole';
  }

  #isTooMuch(path: string, init: RequestInit): boolean {
    const sums = new Map<string, number>();
    const visits = new Set<string>();
    for (const { key, amount, once } of requestFrom(path, init).increments) {
      const visit = JSON.stringify([key, once]);
      if (once === undefined || !visits.has(visit)) sums.set(key, (sums.get(key) ?? 0) + amount);
      visits.add(visit);
    }
    return Math.max(...sums.values()) > (this.#settings.maxAmount ?? Infinity);
  }

  #healthText(): string {
    const { scope = 'server', windowS = 600, name, maxAmount, isSilentOnAmounts } = this.#settings;
    return JSON.stringify({
      status: 'ok',
      idempotency_scope: scope,
      idempotency_window_s: Number.isNaN(windowS) ? undefined : windowS,
      idempotency_at: name,
      max_amount: isSilentOnAmounts ? undefined : (maxAmount ?? Number.MAX_SAFE_INTEGER),
    });
  }

  #increment(path: string, init: RequestInit): HttpResponse {
    const { id, increments } = requestFrom(path, init);
    // A real server also checks keys and permissions before it looks up the idempotency key.
    if (increments.some(({ key }) => key.includes('\n')))
      return refused({ status: 400, code: 'invalid_key' });
    if (this.#isTooMuch(path, init)) return refused({ status: 403, code: 'forbidden' });
    const request = JSON.stringify([path, increments]);
    const { values, answers, visitors } = this.store;
    const atMs = this.#clock.nowMs();
    const earlier = answers.get(id);
    const windowMs = 1000 * (this.#settings.windowS || 600);
    if (earlier !== undefined && atMs - earlier.atMs < windowMs) {
      if (earlier.request === request) return response(200, earlier.text);
      return refused({ status: 422, code: 'idempotency_key_reused' });
    }
    const keys = increments.map(({ key }) => key).filter((key) => this.waiting.has(key));
    if (keys.length > 0) return refused({ status: 503, code: 'unavailable', keys, retryAfterS: 1 });
    const results = increments.map(({ key, amount, once }) => {
      const visitor = JSON.stringify([key, once]);
      if (once === undefined || !visitors.has(visitor)) values.set(key, this.value(key) + amount);
      visitors.add(visitor);
      return { key, node_id: 'node-1', new_value: this.value(key) };
    });
    const text = JSON.stringify(path === '/counters/incr' ? { results } : results[0]);
    if (id !== '') answers.set(id, { atMs, request, text });
    return response(200, text);
  }

  #pass(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.#clock.after(durationMs, resolve));
  }
}

/** A `Platform` in virtual time, which passes the client's requests to fake servers. */
export class FakePlatform implements Platform {
  hasPreflights = false;
  /** A test calls this to simulate that the visitor leaves the page. */
  pageHide: () => void = () => {};
  readonly #clock: VirtualClock;
  readonly #servers: readonly FakeServer[];
  readonly #random = streams(1)('client');

  constructor(clock: VirtualClock, servers: readonly FakeServer[]) {
    this.#clock = clock;
    this.#servers = servers;
  }

  async request(url: string, init: RequestInit): Promise<HttpResponse> {
    const server = this.#servers.find((each) => url.startsWith(`${each.url}/`));
    if (server === undefined) throw new TypeError(`there is nothing at ${url}`);
    return server.reached().take(url.slice(server.url.length), init);
  }

  nowMs(): number {
    return this.#clock.nowMs();
  }

  untilMs(date: string): number {
    return Date.parse(date) - this.nowMs();
  }

  after(delayMs: number, task: () => void): () => void {
    // As on the real platform, a timer with a delay of Infinity or NaN never fires.
    const timer = delayMs < 2 ** 31 ? this.#clock.after(delayMs, task) : undefined;
    return () => timer?.cancel();
  }

  random(): number {
    return this.#random.next();
  }

  uniqueId(): string {
    return 'client';
  }

  onPageHide(task: () => void): () => void {
    this.pageHide = task;
    return () => (this.pageHide = () => {});
  }
}

interface IncrementRequest {
  readonly id: string;
  readonly increments: readonly { readonly key: string; readonly amount: number; readonly once: unknown }[];
}

export function requestFrom(path: string, { headers, body }: RequestInit): IncrementRequest {
  const id = new Headers(headers).get('idempotency-key') ?? '';
  const [, one] = /^\/counter\/incr\/([^?]+)$/.exec(path) ?? [];
  const json = objectFrom(parseJson(textFrom(body)));
  const listed =
    one === undefined ? listFrom(json['increments']) : [{ ...json, key: decodeURIComponent(one) }];
  const increments = listed.map((each) => {
    const { key, amount, once } = objectFrom(each);
    return { key: textFrom(key), amount: numberFrom(amount), once };
  });
  return { id, increments };
}

function refused({ status, code, message = 'no', keys, body = 'no', retryAfterS }: Refusal): HttpResponse {
  const text = code === undefined ? body : JSON.stringify({ error: { code, message, keys } });
  return response(status, text, retryAfterS === undefined ? {} : { 'retry-after': `${retryAfterS}` });
}

export const response = (
  status: number,
  text: string,
  headers: Record<string, string> = {},
): HttpResponse => ({
  status,
  headers: new Headers(headers),
  body: null,
  text: async () => text,
});

/** Rejects when the client aborts the request. */
export const aborted = (signal: AbortSignal | null | undefined): Promise<never> =>
  new Promise((_, reject) => {
    if (signal?.aborted) reject(new TypeError('aborted'));
    signal?.addEventListener('abort', () => reject(new TypeError('aborted')));
  });
