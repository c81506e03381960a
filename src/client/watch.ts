/**
 * Implements `watch`, which reconnects as needed and never misses a counter's latest value.
 *
 * To resume a stream, the client sends the id of the last event, and the server continues after that event. If the
 * server does not know the event, it sends `reset`. The client then lists all counters from that same server, because
 * another server in a cluster might be further behind. The events for a restricted token have no ids, so such a watch
 * lists the counters after every reconnection.
 */
import { abortedWith } from './abort.ts';
import { CounterError } from './counter-error.ts';
import { type Endpoint, NOT_FROM_A_SERVER, answerFrom, retryDelayMs } from './endpoint.ts';
import { type Counter, counterFrom } from './json.ts';
import type { Limits, Pool, ReadRoute } from './pool.ts';
import { pages } from './reader.ts';

/** Servers send at least a heartbeat every 15 s, so a connection that is silent for this long is considered dead. */
const SILENCE_MS = 40_000;

/** Implements `CounterClient.watch`. */
export async function* watchCounters(
  pool: Pool,
  prefix: string,
  limits: Limits,
): AsyncGenerator<Counter, void, void> {
  const { controller, release } = abortedWith([pool.closing.signal, limits.signal]);
  try {
    yield* follow(pool, prefix, limits, controller.signal);
  } finally {
    release();
  }
  limits.signal?.throwIfAborted();
}

async function* follow(
  pool: Pool,
  prefix: string,
  limits: Limits,
  stop: AbortSignal,
): AsyncGenerator<Counter, void, void> {
  const { endpoints } = pool;
  /** Undefined after the first event, because only the start of a watch decides where further reads begin. */
  let route: ReadRoute | undefined = pool.routeForRead(limits);
  let [endpoint] = route.endpoints;
  let lastEventId = '';
  /** Whether the watch has yielded all counters, and has only been following their changes since. */
  let isFollowing = false;
  /** When each server's `Retry-After` ends. A server that is full must not delay the attempt at another server. */
  const notBeforeMs = new Map<Endpoint, number>();
  /** The deadline for the first event. */
  let untilMs = pool.platform.nowMs() + pool.timeoutOf(limits);
  for (let failures = 1; endpoint !== undefined && !stop.aborted; failures++) {
    const { controller: end, release: forget } = abortedWith([stop]);
    const ended = end.signal;
    const within = async <T>(work: Promise<T>): Promise<T> => {
      const cancel = pool.platform.after(Math.min(SILENCE_MS, pool.shareMs(untilMs)), () => end.abort());
      return work.finally(cancel);
    };
    let retryAfterMs = 0;
    let cause: unknown;
    try {
      const headers = lastEventId === '' ? {} : { 'last-event-id': lastEventId };
      const query = new URLSearchParams({ prefix });
      const response = await within(endpoint.open(`/counters/watch?${query}`, { headers, signal: ended }));
      if (response.status === 200 && response.body !== null) {
        for await (const { type, id, data } of eventsFrom(response.body, within)) {
          if (!stop.aborted) route?.onAnswer?.(endpoint);
          route = undefined;
          failures = 0;
          untilMs = Infinity;
          if (type === 'reset') {
            lastEventId = '';
            isFollowing = false;
            yield* pages(pool, prefix, { signal: ended, timeoutMs: Infinity }, { endpoints: [endpoint] });
          } else {
            const counter = counterFrom(JSON.parse(data));
            if (counter === undefined) throw new TypeError('the event does not contain a counter');
            yield counter;
          }
          lastEventId = id;
          isFollowing = true;
        }
        // A server begins every new watch with an event.
        if (route !== undefined) cause = new CounterError('http_200', NOT_FROM_A_SERVER);
      } else {
        const answer = answerFrom(response, await within(response.text()), pool.platform);
        if (answer.is === 'refused' && route?.onRefusal?.(endpoint, answer.error) !== 'continue')
          throw answer.error;
        ({ retryAfterMs, error: cause } = answer);
      }
    } catch (error) {
      if (error instanceof CounterError && error.code !== 'unavailable') throw error;
      cause = error;
    } finally {
      end.abort();
      forget();
    }
    const nowMs = pool.platform.nowMs();
    notBeforeMs.set(endpoint, nowMs + retryAfterMs);
    // The same server gets a second attempt, because another one cannot resume the stream, and can have older values.
    if (failures > 1 || !isFollowing)
      endpoint = endpoints[(endpoints.indexOf(endpoint) + 1) % endpoints.length] ?? endpoint;
    const requestedMs = Math.max(0, (notBeforeMs.get(endpoint) ?? nowMs) - nowMs);
    const backoffMs = retryDelayMs(pool.platform, Math.max(1, failures));
    await pool.pause(requestedMs + backoffMs, untilMs, cause, stop);
  }
}

/**
 * A server-sent event. We parse these ourselves, because `EventSource` cannot send a token and does not exist in
 * Node.js 20.
 */
interface ServerEvent {
  readonly type: string | undefined;
  readonly id: string;
  readonly data: string;
}

/** Yields the events of a stream. `within` wraps each wait for more data. Ends when the stream does. */
async function* eventsFrom(
  body: ReadableStream<Uint8Array>,
  within: <T>(reading: Promise<T>) => Promise<T>,
): AsyncGenerator<ServerEvent, void, void> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let text = '';
  for (;;) {
    const { done, value } = await within(reader.read());
    if (done) return;
    const parts = (text + decoder.decode(value, { stream: true })).split(/\r?\n\r?\n/);
    text = parts.pop() ?? '';
    for (const part of parts) {
      // This avoids `.` and the `m` flag, because both treat U+2028 as a line end, and a counter's key may contain that
      // character.
      const field = (name: string): string | undefined =>
        new RegExp(`(?:^|\\n)${name}: ?([^\\r\\n]*)`).exec(part)?.[1];
      // This server's events have one line of data. Blocks without data, such as comments, are not events.
      const data = field('data');
      if (data !== undefined) yield { type: field('event'), id: field('id') ?? '', data };
    }
  }
}
