/**
 * Shares the event loop between requests, and limits the writes that wait.
 *
 * Requests run in the order of a single queue, for one short slice in each turn of the event loop. Turns therefore stay short
 * however many requests wait, and liveness checks and peers, which skip the queue, are answered at once. Costly requests such
 * as lists have a queue of their own, from which one request runs in each turn.
 *
 * New connections follow one rule: for each millisecond that requests have worked, the first request of one new connection
 * joins the queue, and no first request is held back for longer than `MAX_DELAY_MS`.
 *
 * The first half of the rule protects established connections. A new connection costs several times as much as a request, so
 * a few hundred clients without keep-alive would otherwise take most of the time. At least one first request joins in each
 * turn, and an idle server has very short turns, so it delays nobody. The second half protects new connections. When
 * thousands of clients reconnect after a restart, the clients that are already served make the turns long with I/O that does
 * not count as work, and the rest would otherwise wait for many seconds.
 */
import type { Clock } from '../../common/runtime/clock.ts';
import { ApiError } from '../store/api-error.ts';

/** How long requests may work in one turn. */
const SLICE_MS = 5;
/** The longest that first requests are held back for the queue, and that the queue is paused for accepting connections. */
const MAX_DELAY_MS = 400;

/** The limit on the size of all writes that wait for a turn or for the store: 128 full batches, about a second of work. */
const MAX_WAITING_BYTES = 8 * 2 ** 20;
/** The size that is added to the body of each write. 10,000 connections with a single increment each stay below the limit. */
const WRITE_BYTES = 512;

const OVERLOADED = new ApiError(
  'too_many_requests',
  'the server is overloaded: repeat this request in a second',
);

type Task = () => void;

export class Turns {
  readonly #clock: Clock;
  readonly #afterThisTurn: (task: Task) => void;
  readonly #queue: Task[] = [];
  /** The first requests of new connections that have not joined the queue yet, oldest first. */
  readonly #heldBack: { readonly task: Task; readonly untilMs: number }[] = [];
  readonly #costly: Task[] = [];
  #waitingBytes = 0;
  /** How long requests have worked in this turn. */
  #spentMs = 0;
  #hasCostlyRun = false;
  #hasAccepted = false;
  /** When the queue last got a slice. */
  #servedMs = 0;
  #isEndPlanned = false;

  constructor(clock: Clock, afterThisTurn: (task: Task) => void) {
    this.#clock = clock;
    this.#afterThisTurn = afterThisTurn;
  }

  /** Calls `work` when it is the request's turn, which can be at once. `isFirst` marks the first request of a connection. */
  run<T>(isFirst: boolean, work: () => T | Promise<T>): T | Promise<T> {
    this.#planEnd();
    if (!isFirst && this.#queue.length === 0 && this.#spentMs < SLICE_MS) return this.#timed(work);
    return new Promise((resolve, reject) => {
      const task = (): void => {
        try {
          resolve(this.#timed(work));
        } catch (error) {
          reject(error);
        }
      };
      if (isFirst) this.#heldBack.push({ task, untilMs: this.#clock.nowMs() + MAX_DELAY_MS });
      else this.#queue.push(task);
    });
  }

  /** Runs a write in the same way as `run`. If too many writes wait, it rejects with an ApiError and does not call `work`. */
  async write<T>(isFirst: boolean, bodyBytes: number, work: () => T | Promise<T>): Promise<T> {
    if (this.#waitingBytes >= MAX_WAITING_BYTES) throw OVERLOADED;
    this.#waitingBytes += WRITE_BYTES + bodyBytes;
    try {
      return await this.run(isFirst, work);
    } finally {
      this.#waitingBytes -= WRITE_BYTES + bodyBytes;
    }
  }

  /** Resolves when a costly request may run. */
  next(): Promise<void> {
    return new Promise((resolve) => {
      this.#costly.push(resolve);
      if (!this.#hasCostlyRun) this.#runCostly();
    });
  }

  /**
   * Notes that a connection was accepted. Node accepts only one connection in each turn, and a liveness check can be behind
   * hundreds of others in the system's backlog. The queue therefore pauses until a turn passes without a new connection.
   */
  accepted(): void {
    this.#hasAccepted = true;
  }

  #timed<T>(work: () => T): T {
    const startMs = this.#clock.nowMs();
    try {
      return work();
    } finally {
      this.#spentMs += this.#clock.nowMs() - startMs;
    }
  }

  #runCostly(): void {
    const resolve = this.#costly.shift();
    this.#hasCostlyRun = resolve !== undefined;
    if (resolve === undefined) return;
    resolve();
    this.#planEnd();
  }

  #planEnd(): void {
    if (this.#isEndPlanned) return;
    this.#isEndPlanned = true;
    this.#afterThisTurn(this.#endTurn);
  }

  /** Moves first requests to the queue: their share for this turn, and all that have been held back for long enough. */
  #admitFirstRequests(nowMs: number): void {
    const share = Math.max(1, this.#spentMs);
    const end = this.#heldBack.findIndex(({ untilMs }, index) => index >= share && untilMs > nowMs);
    for (const { task } of this.#heldBack.splice(0, end === -1 ? Infinity : end)) this.#queue.push(task);
  }

  #runSlice(): void {
    this.#spentMs = 0;
    let count = 0;
    while (count < this.#queue.length && this.#spentMs < SLICE_MS) this.#queue[count++]?.();
    this.#queue.splice(0, count);
  }

  readonly #endTurn = (): void => {
    const nowMs = this.#clock.nowMs();
    const isAccepting = this.#hasAccepted && nowMs - this.#servedMs < MAX_DELAY_MS;
    this.#isEndPlanned = this.#hasAccepted = false;
    if (isAccepting) return this.#planEnd();
    this.#admitFirstRequests(nowMs);
    this.#runSlice();
    this.#runCostly();
    this.#servedMs = this.#clock.nowMs();
    // The next turn needs a fresh slice if this one has used time, and must continue if requests still wait.
    if (this.#spentMs > 0 || this.#queue.length > 0 || this.#heldBack.length > 0) this.#planEnd();
  };
}
