/**
 * Receives changed counters from the server's stream of events.
 *
 * An EventSource can neither send a token nor tell a silent connection from a dead one, as after a laptop has slept. When the
 * stream ends, `isClosed` is true until `open` is called again.
 */
import { parseJson } from '../../common/runtime/json.ts';
import { Counter } from './replies.ts';
import { authorization } from './token.ts';
import { urlOf } from './urls.ts';

interface WatchEvents {
  /** Changes may be missing: load the list. */
  readonly onStale: () => void;
  readonly onChange: (counter: Counter) => void;
  readonly onState: () => void;
}

/** Servers send something every 15 s. */
const SILENCE_MS = 40_000;

export class CounterWatch {
  readonly #events: WatchEvents;
  #stream: AbortController | undefined;
  #isOpen = false;
  /** By the time of day, which goes on while the machine sleeps. */
  #heardMs = 0;

  constructor(events: WatchEvents) {
    this.#events = events;
  }

  get isOpen(): boolean {
    return this.#isOpen && Date.now() - this.#heardMs < SILENCE_MS;
  }

  get isClosed(): boolean {
    return this.#stream === undefined || Date.now() - this.#heardMs >= SILENCE_MS;
  }

  close(): void {
    this.#stream?.abort();
    this.#stream = undefined;
    this.#isOpen = false;
  }

  /** Watches the counters whose keys begin with `prefix` instead of earlier ones. */
  open(prefix: string): void {
    this.close();
    const stream = new AbortController();
    this.#stream = stream;
    this.#heardMs = Date.now();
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
    const { ok, body } = await fetch(url, { headers: authorization(), signal, cache: 'no-store' });
    const reader = ok ? body?.getReader() : undefined;
    if (reader === undefined) return;
    this.#isOpen = true;
    this.#events.onState();
    const decoder = new TextDecoder();
    let text = '';
    for (;;) {
      const { done, value } = await reader.read();
      if (done || signal.aborted) return;
      this.#heardMs = Date.now();
      const events = (text + decoder.decode(value, { stream: true })).split('\n\n');
      text = events.pop() ?? '';
      for (const event of events) {
        // For `.` and `^`, U+2028 in a key would end the line too.
        const [, data] = /(?:^|\n)data: ([^\n]*)/.exec(event) ?? [];
        if (event.startsWith('event: reset')) this.#events.onStale();
        else if (data !== undefined) this.#events.onChange(Counter(parseJson(data)));
      }
    }
  }
}
