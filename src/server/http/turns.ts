/**
 * Shares the event loop between requests, and bounds the writes that wait.
 *
 * Requests get a slice of each turn of the loop, in the order of their arrival, and slow ones get one turn each. However
 * many wait, turns stay short, so liveness checks and peers, which need no turn, are answered at once.
 *
 * New connections are accepted before all else, since a liveness check can be among them. So that clients without keep-alive
 * gain nothing by that, the first request of each connection waits in a queue of its own, which gets a small share of a turn.
 */
import type { Clock } from '../../common/runtime/clock.ts';
import { ApiError } from '../store/api-error.ts';

/** How long requests may work in one turn. */
const SLICE_MS = 5;
/** How long new connections may go before the requests that wait. */
const ACCEPT_MS = 250;
/** A turn serves one new connection for each millisecond of other work, and enough that none waits more turns than this. */
const MAX_TURNS_OF_NEW = 250;
/** The most that the writes which wait for a turn or for the store can have: 128 full batches, about a second of work. */
const MAX_WAITING_BYTES = 8 * 2 ** 20;
/** What a write counts besides its body. So 10,000 connections with a single increment each stay below the bound. */
const WRITE_BYTES = 512;

const OVERLOADED = new ApiError(
  'too_many_requests',
  'the server is overloaded: repeat this request in a second',
);

export class Turns {
  readonly #clock: Clock;
  readonly #afterThisTurn: (task: () => void) => void;
  readonly #waiting: (() => void)[] = [];
  /** The first requests of new connections. */
  readonly #new: (() => void)[] = [];
  readonly #slow: (() => void)[] = [];
  #waitingBytes = 0;
  /** How long requests have worked in this turn. */
  #spentMs = 0;
  /** How much of that was for the queue of new connections. */
  #newMs = 0;
  #isSlowTaken = false;
  #isNewTaken = false;
  #hasAccepted = false;
  /** When waiting requests last got a slice. */
  #servedMs = 0;
  #isEndPlanned = false;

  constructor(clock: Clock, afterThisTurn: (task: () => void) => void) {
    this.#clock = clock;
    this.#afterThisTurn = afterThisTurn;
  }

  /** Calls `work` at once if the slice of this turn has room, and else in a later turn. `isNew` is of its connection. */
  run<T>(isNew: boolean, work: () => T | Promise<T>): T | Promise<T> {
    const queue = isNew ? this.#new : this.#waiting;
    if (queue.length === 0 && this.#spentMs < SLICE_MS && !(isNew && this.#isNewTaken)) {
      this.#isNewTaken ||= isNew;
      return this.#timed(work);
    }
    this.#planEnd();
    return new Promise((resolve, reject) => {
      queue.push(() => {
        try {
          resolve(this.#timed(work));
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** Runs a write with a body of this length like `run`. Rejects with an ApiError, without running it, if too many wait. */
  async write<T>(isNew: boolean, bodyBytes: number, work: () => T | Promise<T>): Promise<T> {
    if (this.#waitingBytes >= MAX_WAITING_BYTES) throw OVERLOADED;
    this.#waitingBytes += WRITE_BYTES + bodyBytes;
    try {
      return await this.run(isNew, work);
    } finally {
      this.#waitingBytes -= WRITE_BYTES + bodyBytes;
    }
  }

  /** Resolves when it is the turn of a slow request. */
  next(): Promise<void> {
    return new Promise((resolve) => {
      this.#slow.push(resolve);
      if (!this.#isSlowTaken) this.#grantSlow();
    });
  }

  /**
   * Notes a new connection. Node accepts only one in each turn, so the next turn stays short: a liveness check can be behind
   * hundreds of others.
   */
  accepted(): void {
    this.#hasAccepted = true;
  }

  #timed<T>(work: () => T): T {
    this.#planEnd();
    const startMs = this.#clock.nowMs();
    try {
      return work();
    } finally {
      this.#spentMs += this.#clock.nowMs() - startMs;
    }
  }

  #grantSlow(): void {
    const resolve = this.#slow.shift();
    this.#isSlowTaken = resolve !== undefined;
    if (resolve === undefined) return;
    resolve();
    this.#planEnd();
  }

  #planEnd(): void {
    if (this.#isEndPlanned) return;
    this.#isEndPlanned = true;
    this.#afterThisTurn(this.#endTurn);
  }

  /** Runs the first requests of a queue, at most so many, for one slice. */
  #serve(queue: (() => void)[], most: number): void {
    const endMs = this.#spentMs + SLICE_MS;
    let count = 0;
    while (count < Math.min(most, queue.length) && this.#spentMs < endMs) queue[count++]?.();
    queue.splice(0, count);
  }

  readonly #endTurn = (): void => {
    const isAccepting = this.#hasAccepted && this.#clock.nowMs() - this.#servedMs < ACCEPT_MS;
    this.#isEndPlanned = this.#hasAccepted = false;
    if (isAccepting) return this.#planEnd();
    const share = Math.ceil(Math.max(this.#spentMs - this.#newMs, this.#new.length / MAX_TURNS_OF_NEW));
    this.#isNewTaken = this.#new.length > 0;
    this.#spentMs = 0;
    this.#serve(this.#new, share);
    this.#newMs = this.#spentMs;
    this.#serve(this.#waiting, Infinity);
    this.#grantSlow();
    this.#servedMs = this.#clock.nowMs();
  };
}
