/**
 * Iterates over counters as they were at one moment, while the live counters keep changing.
 *
 * Backups and scans use this to get a consistent view without copying all counters. It is copy-on-write: just before a
 * counter changes, its old state is saved if the reader has not passed that counter yet.
 */
import { type CounterState, zero } from '../../common/crdt/counter-state.ts';

/** A counter whose state is durably stored, and therefore visible to readers. */
export interface Counter extends CounterState {
  readonly key: string;
  /** The sequence number of this counter's latest change. The store numbers the changes of all counters in order. */
  readonly changedAt: number;
}

/** The default number of counters in a chunk. */
const CHUNK_COUNTERS = 256;

export class PastCounters {
  readonly #list: (prefix: string, after?: string) => Iterable<Counter>;
  readonly #prefix: string;
  readonly #position: number;
  readonly #onEnd: (past: PastCounters) => void;
  /**
   * The saved states of counters that changed before the reader reached them. Undefined marks a newly created counter.
   */
  readonly #kept = new Map<string, Counter | undefined>();
  #readUpTo = '';

  /** `position` is the sequence number of the last change that the view includes. `end()` calls `onEnd`. */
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

  /** Call this just before a counter changes. `before` is its current state, or undefined if it is being created. */
  willChange(key: string, before: Counter | undefined): void {
    if (key <= this.#readUpTo || this.#kept.has(key) || !key.startsWith(this.#prefix)) return;
    const { own, suffix, others, lowerBound, value } = before ?? zero;
    this.#kept.set(
      key,
      before && { key, changedAt: before.changedAt, own, suffix, others, lowerBound, value },
    );
  }

  /**
   * Yields the counters in chunks, in key order. The caller may await between chunks, but must finish with each chunk
   * first, because a chunk can contain live counters that change later.
   */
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

  /** Call this after the last read, so that the store stops saving old states for this view. */
  end(): void {
    this.#onEnd(this);
  }
}
