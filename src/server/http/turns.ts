/**
 * Shares the event loop between requests, and limits the requests that wait for the store.
 *
 * Requests run in the order of a single queue, for one short slice in each turn of the event loop. Turns therefore stay short
 * however many requests wait, and liveness checks and peers, which skip the queue, are answered at once. Costly requests such
 * as lists have a queue of their own, from which one request runs in each turn.
 *
 * New connections follow one rule: for each millisecond that the queue has worked, the first request of one new connection
 * runs, and a first request that has waited for `MAX_DELAY_MS` joins the queue.
 *
 * The first half of the rule protects established connections. A new connection costs several times as much as a request, so
 * a few hundred clients without keep-alive would otherwise take most of the time. At least one first request runs in each
 * turn, and an idle server has very short turns, so it delays nobody. The second half protects new connections. When
 * thousands of clients reconnect after a restart, the clients that are already served make the turns long with I/O that does
 * not count as work, and the rest would otherwise wait for many seconds.
 */
import type { Clock } from '../../common/runtime/clock.ts';
import type { NamedCounter } from '../store/store.ts';
import { OVERLOADED } from './errors.ts';

/** How long requests may work in one turn. */
const SLICE_MS = 5;
/** The longest that a first request is kept out of the queue, and that the queue is paused for accepting connections. */
const MAX_DELAY_MS = 500;

/** The limit on the size of all writes that wait for a turn or for the store: 128 full batches, about a second of work. */
const MAX_WAITING_BYTES = 8 * 2 ** 20;
/** The size that is added to the body of each write. 10,000 connections with a single increment each stay below the limit. */
const WRITE_BYTES = 512;

/** The limit on the memory of all reads of several counters that wait for the store, as they do while etcd is slow. */
const MAX_READING_BYTES = 256 * 2 ** 20;
/** The approximate memory for each counter of such a read: for a call of `Store.read`, and for an entry of a list. */
const COUNTER_BYTES = { keys: 1024, list: 256 };
/**
 * Each turn resumes costly requests until their results have this many counters together, so the last result can exceed the
 * limit. A counter with several totals counts once for each, because a response shows them all.
 */
const COUNTERS_PER_TURN = 10_000;

type Task = () => void;

interface WaitingRequest {
  readonly run: Task;
  readonly arrivedMs: number;
}

interface WaitingResult {
  readonly resolve: Task;
  readonly counters: number;
}

export class Turns {
  readonly #clock: Clock;
  readonly #afterThisTurn: (task: Task) => void;
  readonly #queue: WaitingRequest[] = [];
  /** The first requests of new connections that have not joined the queue yet, oldest first. */
  readonly #firstRequests: WaitingRequest[] = [];
  readonly #costly: Task[] = [];
  /** The costly requests that have their result from the store, and wait in `resume`. */
  readonly #resuming: WaitingResult[] = [];
  #waitingBytes = 0;
  #readingBytes = 0;
  /** How long requests have worked in this turn. */
  #spentMs = 0;
  /** How much of `COUNTERS_PER_TURN` this turn has used. */
  #resumedCounters = 0;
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
    if (!isFirst && this.#queue.length === 0 && this.#spentMs < SLICE_MS) return this.#timed(work);
    this.#planEnd();
    return new Promise((resolve, reject) => {
      const run = (): void => {
        try {
          resolve(this.#timed(work));
        } catch (error) {
          reject(error);
        }
      };
      (isFirst ? this.#firstRequests : this.#queue).push({ run, arrivedMs: this.#clock.nowMs() });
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

  /** Calls `work`, which reads several counters, at once. If too many such reads wait, it rejects with an ApiError instead. */
  async read<T>(kind: keyof typeof COUNTER_BYTES, counters: number, work: () => Promise<T>): Promise<T> {
    if (this.#readingBytes >= MAX_READING_BYTES) throw OVERLOADED;
    const bytes = counters * COUNTER_BYTES[kind];
    this.#readingBytes += bytes;
    try {
      return await work();
    } finally {
      this.#readingBytes -= bytes;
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
   * Resolves with the store's result for a costly request, as soon as `COUNTERS_PER_TURN` allows. Thousands of requests can
   * wait for the same scan or the same answer from etcd, and would otherwise all hold their responses at once. The limit is on
   * counters instead of requests, because a busy server has too few turns to give one to each short list.
   *
   * `extraCost` is added for each counter, by a caller that does more with the result than build a response.
   */
  async resume<T extends Pick<NamedCounter, 'nodeCount'>>(
    reading: Promise<readonly T[]>,
    extraCost = 0,
  ): Promise<readonly T[]> {
    const result = await reading;
    const counters = result.reduce((sum, { nodeCount = 1 }) => sum + Math.max(1, nodeCount) + extraCost, 0);
    await new Promise<void>((resolve) => {
      this.#resuming.push({ resolve, counters });
      this.#resumeResults();
    });
    return result;
  }

  /**
   * Notes that a connection was accepted. Node accepts only one connection in each turn, and a liveness check can be behind
   * hundreds of others in the system's backlog. The queue therefore pauses until a turn passes without a new connection.
   */
  accepted(): void {
    this.#hasAccepted = true;
  }

  /** Runs a request and adds its time to this turn. It also plans the end of the turn, at which waiting requests go on. */
  #timed<T>(work: () => T): T {
    this.#planEnd();
    const startMs = this.#clock.nowMs();
    try {
      return work();
    } finally {
      this.#spentMs += this.#clock.nowMs() - startMs;
    }
  }

  #resumeResults(): void {
    while (this.#resumedCounters < COUNTERS_PER_TURN) {
      const result = this.#resuming.shift();
      if (result === undefined) return;
      this.#resumedCounters += result.counters;
      result.resolve();
      this.#planEnd();
    }
  }

  #runCostly(): void {
    // Requests that hold a result go first, so that results do not pile up.
    if (this.#resuming.length > 0) return;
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

  /** Runs the oldest requests of a list for one slice, but not more than `most` of them. */
  #runSlice(requests: WaitingRequest[], most = Infinity): void {
    this.#spentMs = 0;
    let count = 0;
    while (count < Math.min(most, requests.length) && this.#spentMs < SLICE_MS) requests[count++]?.run();
    requests.splice(0, count);
  }

  #queueOverdueRequests(nowMs: number): void {
    const end = this.#firstRequests.findIndex(({ arrivedMs }) => nowMs - arrivedMs < MAX_DELAY_MS);
    for (const request of this.#firstRequests.splice(0, end === -1 ? Infinity : end))
      this.#queue.push(request);
  }

  readonly #endTurn = (): void => {
    const nowMs = this.#clock.nowMs();
    const isAccepting = this.#hasAccepted && nowMs - this.#servedMs < MAX_DELAY_MS;
    this.#isEndPlanned = this.#hasAccepted = false;
    if (isAccepting) return this.#planEnd();
    this.#runSlice(this.#firstRequests, Math.max(1, Math.floor(this.#spentMs)));
    this.#queueOverdueRequests(nowMs);
    this.#runSlice(this.#queue);
    this.#resumedCounters = 0;
    this.#resumeResults();
    this.#runCostly();
    this.#servedMs = this.#clock.nowMs();
  };
}
