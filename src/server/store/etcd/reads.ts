/**
 * Holds reads until the state has caught up with the log.
 *
 * A read may only use a transaction that began after it arrived. All reads that wait for the same one share a promise.
 */
import type { Clock } from '../../../common/runtime/clock.ts';
import { TimeoutQueue } from '../../../common/runtime/timeout-queue.ts';
import { LATE, unavailable } from './errors.ts';

/** A request, or the reads that share a transaction, until the answer. */
export class Task<Result> {
  resolve: (result: Result) => void = () => {};
  reject: (error: unknown) => void = () => {};
  readonly done = new Promise<Result>((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });
  /** Its ticket in the queue of the unanswered. */
  ticket = -1;
}

export class Reads {
  readonly #unanswered: TimeoutQueue<Task<void>>;
  /** The reads that have arrived since the latest transaction began. */
  #latest: Task<void> | undefined;

  constructor(clock: Clock, patienceMs: number) {
    this.#unanswered = new TimeoutQueue(clock, patienceMs, (reads) => {
      if (reads === this.#latest) this.#latest = undefined;
      reads.reject(unavailable(LATE));
    });
  }

  get isEmpty(): boolean {
    return this.#unanswered.size === 0;
  }

  add(): Promise<void> {
    if (this.#latest === undefined) {
      this.#latest = new Task();
      this.#latest.ticket = this.#unanswered.add(this.#latest);
    }
    return this.#latest.done;
  }

  onTransaction(): void {
    this.#latest = undefined;
  }

  /** Removes and returns the reads that arrived before the latest transaction began. */
  takeDue(): Task<void>[] {
    const due = [...this.#unanswered].filter((reads) => reads !== this.#latest);
    for (const { ticket } of due) this.#unanswered.delete(ticket);
    return due;
  }

  stop(error: unknown): void {
    for (const reads of this.#unanswered.drain()) reads.reject(error);
  }
}
