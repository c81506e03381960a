/**
 * Reads counters as they were at one moment, while they change.
 *
 * Yields the counters with a prefix in the order of their keys. A counter that changes before it was read is kept as
 * it was, so a reader needs memory only for such changes.
 */
import { type CounterState, zero } from '../../common/crdt/counter-state.ts';

/** A counter that is on the disk, so readers can see it. */
export interface Counter extends CounterState {
  readonly key: string;
  /** The position of its latest change among all changes since the process started, counted from 1. */
  readonly changedAt: number;
}

/** The default number of counters in a chunk. */
const CHUNK_COUNTERS = 256;

export class PastCounters {
  readonly #list: (prefix: string, after?: string) => Iterable<Counter>;
  readonly #prefix: string;
  readonly #position: number;
  readonly #onEnd: (past: PastCounters) => void;
  /** The old states of counters that have changed before they were read; undefined for new counters. */
  readonly #kept = new Map<string, Counter | undefined>();
  #readUpTo = '';

  /** `position` is the one of the latest change. Calls `onEnd` when the reader has finished. */
  constructor(
    list: (prefix: string, after?: string) => Iterable<Counter>,
    prefix: string,
    position: number,
    onEnd: (past: PastCounters) => void,
  ) {
    this.#list = list;
    this.#prefix = prefix;
    this.#position = position;
    this.#onEnd = onEnd;
  }

  /** Call this before a counter changes, with its present state, or undefined if it is new. */
  willChange(key: string, before: Counter | undefined): void {
    if (key <= this.#readUpTo || this.#kept.has(key) || !key.startsWith(this.#prefix)) return;
    const { own, suffix, others, lowerBound, value } = before ?? zero;
    this.#kept.set(
      key,
      before && { key, changedAt: before.changedAt, own, suffix, others, lowerBound, value },
    );
  }

  /** The counters, in chunks. Time can pass between chunks. Use each counter at once: it can be the live object. */
  *chunks(chunkCounters = CHUNK_COUNTERS): Generator<Counter[]> {
    for (;;) {
      const chunk: Counter[] = [];
      let last: Counter | undefined;
      let count = 0;
      for (const counter of this.#list(this.#prefix, this.#readUpTo)) {
        last = counter;
        const past = counter.changedAt > this.#position ? this.#takeKept(counter.key) : counter;
        if (past !== undefined) chunk.push(past);
        if (++count === chunkCounters) break;
      }
      if (last === undefined) return;
      this.#readUpTo = last.key;
      yield chunk;
    }
  }

  #takeKept(key: string): Counter | undefined {
    const past = this.#kept.get(key);
    this.#kept.delete(key);
    return past;
  }

  /** Call this after the last read. */
  end(): void {
    this.#onEnd(this);
  }
}
