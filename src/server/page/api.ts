/**
 * Sends the page's requests to the server, with the user's token if there is one, and reports to token.ts what the
 * responses reveal about that token.
 *
 * Responses are parsed with `parseJson`, because in some versions of V8, `response.json()` misreads property names that
 * contain escapes.
 */
import { integer, list, members } from '../../common/runtime/decode.ts';
import { parseJson } from '../../common/runtime/json.ts';
import { ApiError, codeOf } from './api-error.ts';
import { ClusterReply, CounterPage, SlotsReply } from './replies.ts';
import {
  authorization,
  reportAccepted,
  reportListed,
  reportRefused,
  type TokenState,
  tokenState,
} from './token.ts';
import { urlOf } from './urls.ts';

/** The timeout for polling requests. It can be short, because the next poll follows soon. */
const POLL_TIMEOUT_MS = 4000;
/** How long after its first attempt began an increment may be retried. Later, the server may have forgotten its key. */
const RETRY_FOR_MS = 5000;
/**
 * The timeout for an increment, including its retry. When a reused connection breaks, a browser repeats the request
 * without telling the page, however old the request is. Only aborting the request prevents that.
 */
const INCREMENT_TIMEOUT_MS = 60_000;
/** The timeout for checking a token. It is long, so that the user of a slow server still gets a verdict. */
const CHECK_TIMEOUT_MS = 30_000;

interface RequestOptions {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  readonly signal?: AbortSignal;
  /** The state whose token is sent. The default is the current state. */
  readonly sent?: TokenState;
  /**
   * The flags to set in the token's state if the response has status 401. A refused list sets `isLocked`, which hides
   * the counters. A refused increment sets `isWanted`, which only opens the form for the token. If this is
   * undefined, status 401 leaves the token's state alone.
   */
  readonly ifRefused?: Parameters<typeof reportRefused>[1];
}

/** The order of a list of counters: by key, or by value with the largest first. */
export type Order = 'key' | 'value';

/**
 * Lists at most `limit` counters whose keys begin with `prefix`. `cursor` comes from the previous page, or is null for
 * the first page.
 */
export async function listCounters(
  prefix: string,
  order: Order,
  limit: number,
  cursor: string | null,
  signal: AbortSignal,
): Promise<CounterPage> {
  const query = new URLSearchParams({ prefix, order, limit: `${limit}`, ...(cursor !== null && { cursor }) });
  const sent = tokenState();
  const reply = await request(`counters?${query}`, { signal, sent, ifRefused: { isLocked: true } });
  reportListed(sent);
  return CounterPage(reply);
}

/**
 * Increments a counter and resolves with its new value. If the response is lost within `RETRY_FOR_MS`, it retries once
 * with the same idempotency key, so that the server does not count the increment twice.
 *
 * Only the first attempt can reject with an ApiError. The error for a retry may say that the request has not counted,
 * although the first attempt has, so that error is only passed on as a `cause`.
 */
export async function increment(key: string, amount: number): Promise<number> {
  const headers = { 'Content-Type': 'application/json', 'Idempotency-Key': newIdempotencyKey() };
  // Send the key in the body, because a URL path could alter it: browsers resolve `..`, and some proxies decode
  // slashes.
  const body = JSON.stringify({ increments: [{ key, amount }] });
  const signal = AbortSignal.timeout(INCREMENT_TIMEOUT_MS);
  const elapsedMs = startStopwatch();
  // The server remembers idempotency keys for each token, so a retry with another token could count again.
  const sent = tokenState();
  const send = (): Promise<unknown> =>
    request('counters/incr', { method: 'POST', headers, body, signal, sent, ifRefused: { isWanted: true } });
  const reply = await send().catch((error: unknown) => {
    if (error instanceof ApiError || elapsedMs() > RETRY_FOR_MS) throw error;
    return send().catch((cause: unknown) => {
      throw new Error('the retry failed', { cause });
    });
  });
  reportAccepted(sent);
  const [result] = list(members(reply)['results'], 1);
  return integer(members(result)['new_value']);
}

/**
 * Asks the server about the token, unless there is none or it is already accepted. Never rejects: without an answer,
 * the verdict stays as it is.
 *
 * The request is `GET /counter/sync/KEY`, because that route changes nothing and requires a token even on a public
 * server. The key does not matter, so this uses `default`, the key of the shared counter of `/count`.
 *
 * The server checks the token before anything else, and answers `unauthorized` if the token is wrong. So every other
 * answer from the server means that the token works, including `forbidden`, which a restricted token gets.
 */
export async function checkToken(): Promise<void> {
  const sent = tokenState();
  if (sent.verdict === 'missing' || sent.verdict === 'accepted') return;
  try {
    const signal = AbortSignal.timeout(CHECK_TIMEOUT_MS);
    await request('counter/sync/default', { signal, sent, ifRefused: {} });
  } catch (error) {
    const code = codeOf(error);
    if (code === undefined || code === 'unauthorized') return;
  }
  reportAccepted(sent);
}

export const describeCluster = async (): Promise<ClusterReply> =>
  ClusterReply(await request('discovery', { signal: AbortSignal.timeout(POLL_TIMEOUT_MS) }));

export const describeSlots = async (): Promise<SlotsReply> =>
  SlotsReply(await request('slots', { signal: AbortSignal.timeout(POLL_TIMEOUT_MS) }));

/**
 * Fetches the server's health status and node id. An unhealthy server answers with status 503 and a normal body, so
 * this rejects only if there is no valid response.
 */
export async function checkHealth(): Promise<{ status: string; nodeId: string | undefined }> {
  const response = await fetch(urlOf('health'), {
    signal: AbortSignal.timeout(POLL_TIMEOUT_MS),
    cache: 'no-store',
  });
  const { status, node_id: nodeId } = members(parseJson(await response.text()));
  return { status: String(status), nodeId: typeof nodeId === 'string' ? nodeId : undefined };
}

async function request(
  path: string,
  { sent = tokenState(), ifRefused, ...options }: RequestOptions,
): Promise<unknown> {
  const headers = { ...options.headers, ...authorization(sent) };
  const response = await fetch(urlOf(path), { ...options, headers, cache: 'no-store' }).catch(
    () => undefined,
  );
  const body = await response
    ?.text()
    .then(parseJson)
    .catch(() => undefined);
  if (response === undefined || body === undefined) throw new Error('no answer');
  if (response.ok) return body;
  const error = new ApiError(body, response.status);
  if (error.code === 'unauthorized' && ifRefused !== undefined) reportRefused(sent, ifRefused);
  throw error;
}

/**
 * Returns a function that gives the time since this call. It reads two clocks, because the monotonic clock can stand
 * still while the machine sleeps, and the system clock can be set back.
 */
function startStopwatch(): () => number {
  const [systemMs, monotonicMs] = [Date.now(), performance.now()];
  return () => Math.max(Date.now() - systemMs, performance.now() - monotonicMs);
}

function newIdempotencyKey(): string {
  // `crypto.randomUUID` exists only in secure contexts, which excludes plain HTTP to another machine.
  if (isSecureContext) return crypto.randomUUID();
  return Array.from(crypto.getRandomValues(new Uint32Array(4)), (word) => word.toString(16)).join('-');
}
