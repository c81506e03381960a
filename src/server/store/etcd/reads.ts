/**
 * Queues reads until this server has caught up with the log.
 *
 * To be linearizable, a read must wait for a transaction that began after the read arrived. All reads that wait for the
 * same transaction share one promise.
 */
import type { Clock } from '../../../common/runtime/clock.ts';
import { TimeoutQueue } from '../../../common/runtime/timeout-queue.ts';
import { unavailable } from './errors.ts';

/**
 * A promise together with the functions that settle it. It stands for one waiting write, or for a group of waiting
 * reads.
 */
export class Task<Result> {
  resolve: (result: Result) => void = () => {};
  reject: (error: unknown) => void = () => {};
  readonly done = new Promise<Result>((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });
  /** The number that identifies this task in its `TimeoutQueue`. */
  ticket = -1;
}

export class Reads {
  readonly #unanswered: TimeoutQueue<Task<void>>;
  /** The reads that have arrived since the latest transaction began. */
  #latest: Task<void> | undefined;

  /** `whyUnserved` returns the message for the reads that time out. */
  constructor(clock: Clock, requestTimeoutMs: number, whyUnserved: () => string) {
    this.#unanswered = new TimeoutQueue(clock, requestTimeoutMs, (reads) => {
      if (reads === this.#latest) this.#latest = undefined;
      reads.reject(unavailable(whyUnserved()));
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
