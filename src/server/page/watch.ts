/**
 * Receives changes of counters from the server's event stream.
 *
 * This uses `fetch` instead of `EventSource`, which can neither send a token nor detect a dead connection, for example
 * after a laptop has slept. It does not reconnect by itself: when the stream ends, `isClosed` is true until `open` is
 * called again.
 */
import { parseJson } from '../../common/runtime/json.ts';
import { Counter } from './replies.ts';
import { authorization, tokenState } from './token.ts';
import { urlOf } from './urls.ts';

interface WatchEvents {
  /** Called when changes may have been missed, so that the list must be reloaded. */
  readonly onStale: () => void;
  readonly onChange: (counter: Counter) => void;
  readonly onState: () => void;
}

/** The stream counts as dead after this long without data. Servers send a heartbeat every 15 s. */
const SILENCE_MS = 40_000;
/**
 * A stream is given up if its first data takes longer than this. Servers begin every stream with an event, so late data
 * means that a proxy passes the events on in batches, and that later events would be late too.
 */
const MAX_START_MS = 10_000;

export class CounterWatch {
  readonly #events: WatchEvents;
  #stream: AbortController | undefined;
  #isOpen = false;
  /**
   * When data last arrived, or when the stream was requested if none has. This is wall-clock time, because that keeps
   * advancing while the machine sleeps.
   */
  #lastDataMs = 0;

  constructor(events: WatchEvents) {
    this.#events = events;
  }

  /** Whether events are arriving. The headers do not show that, because a proxy can send them and hold back the rest. */
  get isOpen(): boolean {
    return this.#isOpen && Date.now() - this.#lastDataMs < SILENCE_MS;
  }

  get isClosed(): boolean {
    return this.#stream === undefined || Date.now() - this.#lastDataMs >= SILENCE_MS;
  }

  close(): void {
    this.#stream?.abort();
    this.#stream = undefined;
    this.#isOpen = false;
  }

  /** Closes any previous stream, and starts to watch the counters whose keys begin with `prefix`. */
  open(prefix: string): void {
    this.close();
    const stream = new AbortController();
    this.#stream = stream;
    this.#lastDataMs = Date.now();
    void this.#read(prefix, stream.signal)
      .catch(() => {})
      .then(() => {
        if (this.#stream !== stream) return;
        this.close();
        this.#events.onState();
        this.#events.onStale();
      });
  }

  async #read(prefix: string, signal: AbortSignal): Promise<void> {
    const url = urlOf(`counters/watch?${new URLSearchParams({ prefix })}`);
    const { ok, body } = await fetch(url, {
      headers: authorization(tokenState()),
      signal,
      cache: 'no-store',
    });
    const reader = ok ? body?.getReader() : undefined;
    if (reader === undefined) return;
    const decoder = new TextDecoder();
    let text = '';
    for (;;) {
      const { done, value } = await reader.read();
      if (done || signal.aborted) return;
      const isFirst = !this.#isOpen;
      if (isFirst && Date.now() - this.#lastDataMs > MAX_START_MS) return;
      this.#lastDataMs = Date.now();
      this.#isOpen = true;
      if (isFirst) this.#events.onState();
      const events = (text + decoder.decode(value, { stream: true })).split('\n\n');
      text = events.pop() ?? '';
      for (const event of events) {
        // Match `\n` explicitly. `.` and a multiline `^` would also treat U+2028 as a line break, and a key may contain
        // it.
        const [, data] = /(?:^|\n)data: ([^\n]*)/.exec(event) ?? [];
        if (event.startsWith('event: reset')) this.#events.onStale();
        else if (data !== undefined) this.#events.onChange(Counter(parseJson(data)));
      }
    }
  }
}
