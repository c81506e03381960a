/**
 * Reads counters and pages of counters from any server.
 *
 * Reads are safe to repeat, so they are retried for a few seconds.
 */
import { keyFrom } from './batch.ts';
import { type Endpoint, retryDelayMs } from './endpoint.ts';
import { type Counter, counterFrom, listFrom, membersOf } from './json.ts';
import type { Limits, Pool } from './pool.ts';

const MAX_ATTEMPTS = 8;
const PAGE = 1000;

/**
 * Sends a GET request to each server in turn until one answers, for up to MAX_ATTEMPTS rounds. Resolves with the
 * response's JSON. Rejects with a CounterError, or with the reason of an aborted signal.
 */
export async function readJson(
  pool: Pool,
  path: string,
  limits: Limits,
  endpoints: readonly Endpoint[] = pool.inTurn,
): Promise<unknown> {
  const { signal } = limits;
  const untilMs = pool.platform.nowMs() + pool.timeoutOf(limits);
  for (let attempt = 1; ; attempt++) {
    let retryAfterMs = 0;
    let cause: unknown;
    for (const endpoint of endpoints) {
      const answer = await endpoint.ask(path, { signal: signal ?? null }, pool.shareMs(untilMs));
      signal?.throwIfAborted();
      if (answer.is === 'done') return answer.json;
      if (answer.is === 'refused') throw answer.error;
      const { cause: reason } = answer.error;
      // Next.js uses errors with a `digest` for its own control flow, and throws them from `fetch`. They must propagate
      // unchanged.
      if (typeof membersOf(reason)['digest'] === 'string') throw reason;
      ({ retryAfterMs, error: cause } = answer);
    }
    const waitMs = Math.max(retryAfterMs, retryDelayMs(pool.platform, attempt));
    await pool.pause(attempt < MAX_ATTEMPTS ? waitMs : Infinity, untilMs, cause, signal);
    signal?.throwIfAborted();
  }
}

/**
 * The maximum length of the query string in one request for several counters. Proxies commonly limit request headers to
 * 8 KiB.
 */
const MAX_QUERY_CHARS = 4000;

/**
 * Resolves with the values of several counters, by key, using as few requests as the length of a URL allows. Rejects
 * with a CounterError, or with the reason of an aborted signal.
 */
export async function readValues(
  pool: Pool,
  keys: readonly string[],
  limits: Limits,
): Promise<Map<string, number>> {
  const values = new Map<string, number>();
  const read = async (query: string): Promise<void> => {
    const page = membersOf(await readJson(pool, `/counters/values?${query}`, limits));
    for (const counter of listFrom(page['counters']).map(counterFrom)) values.set(counter.key, counter.value);
  };
  let query = '';
  for (const key of new Set(keys.map(keyFrom))) {
    const parameter = `key=${encodeURIComponent(key)}`;
    if (query.length + parameter.length > MAX_QUERY_CHARS) {
      await read(query);
      query = '';
    }
    query += query === '' ? parameter : `&${parameter}`;
  }
  if (query !== '') await read(query);
  return values;
}

/**
 * Yields the counters whose keys begin with `prefix`, fetching one page at a time. Throws a CounterError, or the reason
 * of an aborted signal.
 */
export async function* pages(
  pool: Pool,
  prefix: string,
  limits: Limits,
  endpoints?: readonly Endpoint[],
): AsyncGenerator<Counter, void, void> {
  let cursor: unknown;
  do {
    const query = new URLSearchParams({ prefix, limit: `${PAGE}` });
    if (typeof cursor === 'string') query.set('cursor', cursor);
    const page = membersOf(await readJson(pool, `/counters?${query}`, limits, endpoints));
    for (const counter of listFrom(page['counters'])) yield counterFrom(counter);
    cursor = page['next_cursor'];
  } while (typeof cursor === 'string');
}
