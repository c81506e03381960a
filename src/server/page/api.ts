/**
 * Sends the page's requests to the server, with the user's token if there is one.
 *
 * Responses are parsed with `parseJson`, because in some versions of V8, `response.json()` misreads property names that
 * contain escapes.
 */
import { integer, list, members } from '../../common/runtime/decode.ts';
import { parseJson } from '../../common/runtime/json.ts';
import { ClusterReply, CounterPage, SlotsReply } from './replies.ts';
import { authorization } from './token.ts';
import { urlOf } from './urls.ts';

/** The timeout for polling requests. It can be short, because the next poll follows soon. */
const POLL_TIMEOUT_MS = 4000;

/** An error response from the server. Any other error means that no valid response arrived. */
export class ApiError extends Error {
  override readonly name = 'ApiError';
  /** The HTTP status. */
  readonly status: number;

  constructor(message: string, status: number) {
    super(message);
    this.status = status;
  }
}

export const isUnauthorized = (error: unknown): boolean => error instanceof ApiError && error.status === 401;

/** Whether the server's store does not support the request. */
export const isNotSupported = (error: unknown): boolean => error instanceof ApiError && error.status === 501;

export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

interface RequestOptions {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  readonly signal?: AbortSignal;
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
  return CounterPage(await request(`counters?${query}`, { signal }));
}

/**
 * Increments a counter and resolves with its new value. If there is no response, it retries once with the same
 * idempotency key, so that the server does not count the increment twice.
 */
export async function increment(key: string, amount: number): Promise<number> {
  const headers = { 'Content-Type': 'application/json', 'Idempotency-Key': newIdempotencyKey() };
  // Send the key in the body, because a URL path could alter it: browsers resolve `..`, and some proxies decode
  // slashes.
  const body = JSON.stringify({ increments: [{ key, amount }] });
  const send = (): Promise<unknown> => request('counters/incr', { method: 'POST', headers, body });
  const reply = await send().catch((error: unknown) => {
    if (error instanceof ApiError) throw error;
    return send();
  });
  const [result] = list(members(reply)['results'], 1);
  return integer(members(result)['new_value']);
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

async function request(path: string, options: RequestOptions): Promise<unknown> {
  const headers = { ...options.headers, ...authorization() };
  const response = await fetch(urlOf(path), { ...options, headers, cache: 'no-store' }).catch(
    () => undefined,
  );
  const body = await response
    ?.text()
    .then(parseJson)
    .catch(() => undefined);
  if (response === undefined || body === undefined) throw new Error('no answer from the server');
  if (!response.ok)
    throw new ApiError(messageIn(body) ?? `the server answered ${response.status}`, response.status);
  return body;
}

function messageIn(body: unknown): string | undefined {
  const { message } = members(members(body)['error'] ?? {});
  return typeof message === 'string' ? message : undefined;
}

function newIdempotencyKey(): string {
  // `crypto.randomUUID` exists only in secure contexts, which excludes plain HTTP to another machine.
  if (isSecureContext) return crypto.randomUUID();
  return Array.from(crypto.getRandomValues(new Uint32Array(4)), (word) => word.toString(16)).join('-');
}
