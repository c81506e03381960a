/**
 * Shares the event loop between requests, and bounds the writes that wait.
 *
 * Requests get a slice of each turn of the loop, in the order of their arrival, and slow ones get one turn each. However
 * many wait, turns stay short, so liveness checks and peers, which need no turn, are answered at once.
 */
import type { Clock } from '../../common/runtime/clock.ts';
import { ApiError } from '../store/api-error.ts';

/** How long requests may work in one turn. */
const SLICE_MS = 10;
/** How long new connections may go before the requests that wait. */
const ACCEPT_MS = 250;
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
  readonly #slow: (() => void)[] = [];
  #waitingBytes = 0;
  /** How long requests have worked in this turn. */
  #spentMs = 0;
  #isSlowTaken = false;
  #hasAccepted = false;
  /** When waiting requests last got a slice. */
  #servedMs = 0;
  #isEndPlanned = false;

  constructor(clock: Clock, afterThisTurn: (task: () => void) => void) {
    this.#clock = clock;
    this.#afterThisTurn = afterThisTurn;
  }

  /** Calls `work` at once if the slice of this turn has room, and else in a later turn. */
  run<T>(work: () => T | Promise<T>): T | Promise<T> {
    if (this.#waiting.length === 0 && this.#spentMs < SLICE_MS) return this.#timed(work);
    return new Promise((resolve, reject) => {
      this.#waiting.push(() => {
        try {
          resolve(this.#timed(work));
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** Runs a write with a body of this length like `run`. Rejects with an ApiError, without running it, if too many wait. */
  async write<T>(bodyBytes: number, work: () => T | Promise<T>): Promise<T> {
    if (this.#waitingBytes >= MAX_WAITING_BYTES) throw OVERLOADED;
    this.#waitingBytes += WRITE_BYTES + bodyBytes;
    try {
      return await this.run(work);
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

  readonly #endTurn = (): void => {
    const isAccepting = this.#hasAccepted && this.#clock.nowMs() - this.#servedMs < ACCEPT_MS;
    this.#isEndPlanned = this.#hasAccepted = false;
    if (isAccepting) return this.#planEnd();
    this.#spentMs = 0;
    let count = 0;
    while (count < this.#waiting.length && this.#spentMs < SLICE_MS) this.#waiting[count++]?.();
    this.#waiting.splice(0, count);
    this.#grantSlow();
    this.#servedMs = this.#clock.nowMs();
  };
}
