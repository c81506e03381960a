/**
 * Turns a server's writes into entries of the log, and answers them.
 *
 * One entry is pending at a time, and writes that arrive meanwhile share the next. An entry is sent until its place is seen
 * to be taken: by itself, which answers its writes, or by another, after which they go into a new entry. So each write is in
 * the log at most once. This file sends nothing: shared-log.ts tells it what has happened.
 */
import assert from 'node:assert';
import type { Clock } from '../../../common/runtime/clock.ts';
import { type Random, uniqueIntegers } from '../../../common/runtime/random.ts';
import { TimeoutQueue } from '../../../common/runtime/timeout-queue.ts';
import { ApiError } from '../api-error.ts';
import { encodeEntry, encodeRequest, type EntryHead, MAX_REQUESTS, type Request } from './entry.ts';
import { LATE, unavailable, unknownOutcome } from './errors.ts';
import { type Follower, MAX_LANES } from './follower.ts';
import { type Outcome, TIME_SLACK_MS } from './log-state.ts';
import { Task } from './reads.ts';

interface AppenderOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** How long a request waits before it gets an error. */
  readonly patienceMs: number;
  /** Returns the name that increments are answered with. */
  readonly slot?: () => string;
  /** Called after each commit, with its number of increments and its duration. */
  readonly onCommit?: (increments: number, durationMs: number) => void;
}

const MAX_ENTRY_BYTES = 256 * 1024;
/** How long a lane is left to the server that has used it. */
const LANE_MS = 1000;
/** However short the window of idempotency keys, a request with one can wait for a slow commit before it. */
const MIN_KEYED_WAIT_MS = 1000;

export type Answer = Exclude<Outcome, ApiError>;

class Write extends Task<Answer> {
  readonly request: Request;
  /** It is not sent after this time. */
  readonly sendByMs: number;

  constructor(request: Request, sendByMs: number) {
    super();
    this.request = request;
    this.sendByMs = sendByMs;
  }

  get isOfClient(): boolean {
    return this.request.type === 'increment' || this.request.type === 'merge';
  }
}

/** An entry that may be in the log. Its writes are the oldest unanswered ones. */
interface Pending {
  /**
   * `sent`: it is in the log by the time that etcd answers the attempt, or never.
   * `in doubt`: an attempt has had no answer, and can still take effect while the place is free.
   */
  status: 'sent' | 'in doubt';
  readonly lane: number;
  readonly number: number;
  /** The serial of its first attempt. */
  readonly serial: number;
  readonly writes: readonly Write[];
  /** The encoded request of each write. */
  readonly texts: readonly string[];
  /** The writes that each attempt contained, by the attempt's serial. Later attempts leave out expired writes. */
  readonly attempts: Map<number, readonly Write[]>;
  readonly startMs: number;
}

/** A value for one place of the log. */
export interface Attempt {
  readonly lane: number;
  readonly number: number;
  readonly value: string;
}

export class Appender {
  /** How many entries were in the log although an attempt had no answer. */
  answersRecovered = 0;
  /** The number of writes so far, which is the ticket of the next. */
  arrivals = 0;
  readonly #options: AppenderOptions;
  readonly #log: Pick<Follower, 'state' | 'hasReachedEnd'>;
  readonly #writer: string;
  /** The only list of writes, so one that has expired is gone, whatever etcd does. */
  readonly #unanswered: TimeoutQueue<Write>;
  #pending: Pending | undefined;
  #serial = 0;
  #lane = 0;
  /** When other servers were last seen in each lane. */
  readonly #usedMs: number[] = [];
  /** How far the log's time is ahead of this process's clock. */
  #aheadMs = -Infinity;

  constructor(options: AppenderOptions, log: Pick<Follower, 'state' | 'hasReachedEnd'>) {
    this.#options = options;
    this.#log = log;
    this.#writer = uniqueIntegers(options.random)().toString(36);
    this.#unanswered = new TimeoutQueue(options.clock, options.patienceMs, (write) =>
      this.#giveUp(write, tooLate()),
    );
  }

  /** The number of unanswered writes. */
  get size(): number {
    return this.#unanswered.size;
  }

  /** This server's estimate of the log's time. The time of the state only advances with entries, so it lags in an idle log. */
  get logTimeMs(): number {
    return Math.max(this.#log.state.nowMs, Math.floor(this.#options.clock.nowMs() + this.#aheadMs));
  }

  /** `arrivedMs` is for a request that has waited elsewhere. */
  add(request: Request, arrivedMs?: number): Promise<Answer> {
    if (this.#unanswered.size >= MAX_REQUESTS) {
      return Promise.reject(
        new ApiError('too_many_requests', 'too many requests wait for etcd; try again later'),
      );
    }
    const write = new Write(request, this.#sendByMs(request, arrivedMs));
    write.ticket = this.#unanswered.add(write);
    this.arrivals = write.ticket + 1;
    return write.done;
  }

  /** Resolves when all present writes are answered. */
  async answered(): Promise<void> {
    await Promise.allSettled(Array.from(this.#unanswered, ({ done }) => done));
  }

  stop(error: ApiError): void {
    for (const write of this.#unanswered.drain()) this.#giveUp(write, error);
  }

  /** Refuses those of the chosen writes that cannot be in the log. Returns how many. */
  refuse(isChosen: (write: Write) => boolean, error: ApiError): number {
    const refused = [...this.#unanswered].filter((write) => !this.#isPending(write) && isChosen(write));
    // A refusal means "not counted", so a retry gets its answer.
    for (const write of refused) this.#answer(write, this.#log.state.answerTo(write.request) ?? error);
    return refused.length;
  }

  /**
   * Returns what to send next, if anything. Each attempt has a serial of its own, so a writer and a serial occur in only one
   * history of etcd, and servers can recognize their log by its last entry.
   */
  nextAttempt(): Attempt | undefined {
    const { clock, slot } = this.#options;
    const nowMs = clock.nowMs();
    if (this.#pending !== undefined && !this.#canRepeat(this.#pending, nowMs)) this.#abandon(this.#pending);
    this.#pending ??= this.#nextEntry(nowMs);
    if (this.#pending === undefined) return undefined;
    const { lane, number, writes, texts, attempts } = this.#pending;
    const { state } = this.#log;
    assert(this.#isNext(this.#pending), 'an entry is sent only to the next place of its lane');
    this.#aheadMs = Math.max(this.#aheadMs, state.nowMs - nowMs);
    const head = {
      writer: this.#writer,
      serial: ++this.#serial,
      slot: slot?.() ?? '',
      timeMs: this.logTimeMs,
      position: state.place.position,
      checksum: state.checksum,
    };
    // A write that is past its deadline is left out, and the others are sent again without it. All attempts go to the
    // same key, so at most one of them gets into the log, and its serial shows which writes it contained.
    const isInTime = writes.map(({ sendByMs }) => nowMs <= sendByMs);
    attempts.set(
      head.serial,
      writes.filter((_, index) => isInTime[index]),
    );
    return {
      lane,
      number,
      value: encodeEntry(
        head,
        texts.filter((_, index) => isInTime[index]),
      ),
    };
  }

  /** etcd has not answered the latest attempt. */
  onNoAnswer(): void {
    if (this.#pending !== undefined) this.#pending.status = 'in doubt';
  }

  /** etcd has not executed the latest attempt. */
  onRefused(): void {
    if (this.#pending?.status === 'sent') this.#pending = undefined;
  }

  /** The log has been read to its end without the pending entry. `isFenced`: no attempt so far can take effect. */
  onEnd({ isFenced }: { readonly isFenced: boolean }): void {
    const own = this.#pending;
    if (own?.status !== 'in doubt' || isFenced || !this.#isNext(own)) this.#pending = undefined;
  }

  /** An entry has been applied; undefined if it was skipped. Returns whether it is the pending one. */
  onEntry(entry: EntryHead | undefined, outcomes: readonly Outcome[]): boolean {
    const { clock, onCommit } = this.#options;
    const { lane, next } = this.#log.state.place;
    const own = this.#pending;
    const isOwnPlace = own?.lane === lane && own.number + 1 === next[lane];
    if (isOwnPlace) this.#pending = undefined;
    const writes = isOwnPlace && entry?.writer === this.#writer ? own.attempts.get(entry.serial) : undefined;
    if (own === undefined || writes === undefined) {
      if (this.#log.hasReachedEnd) this.#usedMs[lane] = clock.nowMs();
      this.#followTime();
      return false;
    }
    if (own.status === 'in doubt') this.answersRecovered++;
    let increments = 0;
    for (const [index, write] of writes.entries()) {
      const outcome = outcomes[index];
      assert(outcome !== undefined, 'each write of an entry has an outcome');
      if ('values' in outcome) increments += outcome.values.length;
      this.#answer(write, outcome);
    }
    if (writes.some(({ isOfClient }) => isOfClient)) onCommit?.(increments, clock.nowMs() - own.startMs);
    return true;
  }

  /** The state has been replaced. If the new one includes the pending entry, its outcomes are gone. */
  onLoaded(): void {
    const { state } = this.#log;
    this.#followTime();
    const own = this.#pending;
    if (own !== undefined && own.number < (state.place.next[own.lane] ?? 0)) {
      if (state.mayInclude({ writer: this.#writer, serial: own.serial })) this.#abandon(own);
      else this.#pending = undefined;
    }
    // After a restore, the log can lack the totals that such a write vouches for.
    if (this.#pending?.writes.some(endsUpgrade) === true) this.#abandon(this.#pending);
    this.refuse(endsUpgrade, unavailable('the log was loaded anew during the upgrade'));
  }

  /**
   * Another copy of a request with a key may have counted, and its record must still be there when this one is applied. The
   * client leaves the last quarter of the window for that.
   */
  #sendByMs(request: Request, arrivedMs: number | undefined): number {
    if (request.type !== 'increment' || request.idempotency === undefined) return Infinity;
    const waitMs = Math.max(this.#log.state.limits.windowMs / 4, MIN_KEYED_WAIT_MS);
    return (arrivedMs ?? this.#options.clock.nowMs()) + waitMs;
  }

  #canRepeat({ writes }: Pending, nowMs: number): boolean {
    return writes.some(({ ticket, sendByMs }) => this.#unanswered.has(ticket) && nowMs <= sendByMs);
  }

  /** Ends an entry that may count or not. Its writes are never sent again: their records may have expired. */
  #abandon({ writes }: Pending): void {
    this.#pending = undefined;
    for (const write of writes)
      this.#answer(write, this.#log.state.answerTo(write.request) ?? unknownOutcome());
  }

  #nextEntry(nowMs: number): Pending | undefined {
    const writes: Write[] = [];
    const texts: string[] = [];
    let bytes = 0;
    for (const write of this.#unanswered) {
      if (nowMs > write.sendByMs) {
        this.#answer(write, tooLate());
        continue;
      }
      const text = encodeRequest(write.request);
      bytes += Buffer.byteLength(text);
      if (bytes > MAX_ENTRY_BYTES && texts.length > 0) break;
      writes.push(write);
      texts.push(text);
    }
    if (writes.length === 0) return undefined;
    const lane = this.#chooseLane(nowMs);
    const number = this.#log.state.place.next[lane] ?? 0;
    const serial = this.#serial + 1;
    return { status: 'sent', lane, number, serial, writes, texts, attempts: new Map(), startMs: nowMs };
  }

  /** The same lane as before, or the lowest that no other server is using. A wrong guess costs two transactions. */
  #chooseLane(nowMs: number): number {
    const isUsed = (lane: number): boolean => nowMs - (this.#usedMs[lane] ?? -Infinity) < LANE_MS;
    if (isUsed(this.#lane)) {
      for (this.#lane = 0; isUsed(this.#lane);) this.#lane++;
      if (this.#lane === MAX_LANES) this.#lane = Math.floor(this.#options.random.next() * MAX_LANES);
    }
    return (this.#lane = Math.min(this.#lane, this.#log.state.place.next.length));
  }

  /** After a restore, the log can end before the place of an entry, or have too few lanes for it. */
  #isNext({ lane, number }: Pending): boolean {
    const { next } = this.#log.state.place;
    return lane <= next.length && number === (next[lane] ?? 0);
  }

  #isPending({ ticket }: Write): boolean {
    return ticket <= (this.#pending?.writes.at(-1)?.ticket ?? -1);
  }

  #giveUp(write: Write, error: ApiError): void {
    write.reject(this.#isPending(write) ? unknownOutcome() : error);
  }

  #answer(write: Write, outcome: Outcome): void {
    this.#unanswered.delete(write.ticket);
    if (outcome instanceof ApiError) write.reject(outcome);
    else write.resolve(outcome);
  }

  /**
   * Sets this server's estimate of the log's time after another has written. It must not be far ahead: that server may have
   * started since, from the time of the last entry, and its records would expire early.
   */
  #followTime(): void {
    const aheadMs = this.#log.state.nowMs - this.#options.clock.nowMs();
    this.#aheadMs = Math.min(Math.max(this.#aheadMs, aheadMs), aheadMs + TIME_SLACK_MS);
  }
}

const endsUpgrade = ({ request }: Write): boolean => request.type === 'upgraded';

const tooLate = (): ApiError => unavailable(`${LATE}: this does not count`);
