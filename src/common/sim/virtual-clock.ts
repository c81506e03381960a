/**
 * Simulates time: the clock jumps to the next timer.
 *
 * It jumps only when no promise is left to settle. A simulated minute takes a fraction of a second, and timers always
 * run in the same order: by time, and timers for the same moment in the order in which they were set.
 */
import type { Clock, Timer } from '../runtime/clock.ts';
import { afterPromises, afterThisTurn } from '../runtime/system.ts';

/**
 * Time moves in ticks of 2^-10 ms, just under a microsecond, so that sums and differences of times are exact. With
 * arbitrary fractions, a timer could fire a rounding error too early and be set again for no time at all, for ever.
 */
const TICKS_PER_MS = 2 ** 10;

/**
 * After this many simulated timers, the clock yields to the real event loop, so that I/O and signals are still handled.
 */
const EVENTS_PER_TURN = 1000;

class Scheduled implements Due, Timer {
  readonly atMs: number;
  readonly order: number;
  task: (() => void) | undefined;

  constructor(atMs: number, order: number, task: () => void) {
    this.atMs = atMs;
    this.order = order;
    this.task = task;
  }

  cancel(): void {
    this.task = undefined;
  }
}

export class VirtualClock implements Clock {
  #nowMs = 0;
  #order = 0;
  readonly #scheduled = new DueHeap<Scheduled>();

  nowMs(): number {
    return this.#nowMs;
  }

  after(delayMs: number, task: () => void): Timer {
    const ticks = Math.ceil(Math.max(0, delayMs) * TICKS_PER_MS);
    const scheduled = new Scheduled(this.#nowMs + ticks / TICKS_PER_MS, this.#order++, task);
    this.#scheduled.push(scheduled);
    return scheduled;
  }

  /**
   * Advances virtual time until `work` settles, and returns its result. Rejects if `work` is still pending when no
   * timer is left. If `settle` is passed, it is called before each advance, to let external processes do their pending
   * work. Time advances only when it resolves with false, which means that they had nothing to do.
   */
  async run<T>(work: Promise<T>, settle?: () => Promise<boolean>): Promise<T> {
    let settled = false;
    const watched = work.finally(() => (settled = true));
    // The caller gets a rejection through `watched`; here it only ends the loop.
    watched.catch(() => {});
    for (let events = 0; ; events++) {
      // Let all pending promise callbacks run before the next timer. Occasionally, also yield to the real event loop.
      await new Promise<void>(events % EVENTS_PER_TURN === 0 ? afterThisTurn : afterPromises);
      if (settled) return watched;
      if (settle !== undefined && (await settle())) continue;
      const task = this.#next();
      if (task === undefined) throw new Error(`nothing is left to happen at ${this.#nowMs} ms`);
      task();
    }
  }

  /** Jumps to the next timer that was not cancelled. Returns its task. */
  #next(): (() => void) | undefined {
    for (let next = this.#scheduled.pop(); next !== undefined; next = this.#scheduled.pop()) {
      this.#nowMs = next.atMs;
      if (next.task !== undefined) return next.task;
    }
    return undefined;
  }
}

export interface Due {
  readonly atMs: number;
  /** A unique sequence number, which orders items that are due at the same time. */
  readonly order: number;
}

/** A binary heap: returns the earliest item first, and items for the same time by `order`. */
export class DueHeap<T extends Due> {
  readonly #heap: T[] = [];

  push(due: T): void {
    const heap = this.#heap;
    let at = heap.push(due) - 1;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const above = heap[parent];
      if (above === undefined || !isEarlier(due, above)) break;
      heap[at] = above;
      at = parent;
    }
    heap[at] = due;
  }

  /** Removes and returns the earliest item; undefined if there is none. */
  pop(): T | undefined {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return first;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      let below = heap[child];
      const right = heap[child + 1];
      if (below === undefined) break;
      if (right !== undefined && isEarlier(right, below)) {
        child++;
        below = right;
      }
      if (!isEarlier(below, last)) break;
      heap[at] = below;
      at = child;
    }
    heap[at] = last;
    return first;
  }
}

const isEarlier = (a: Due, b: Due): boolean => a.atMs < b.atMs || (a.atMs === b.atMs && a.order < b.order);
