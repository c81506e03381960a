/**
 * Appends a server's requests to the log in etcd, and answers them.
 *
 * One transaction is under way at a time. Requests that arrive meanwhile share the next entry, and reads share the next
 * transaction. An entry is sent until its place is seen to be taken: by itself, which answers its requests, or by another,
 * after which they go into a new entry. So each request is in the log at most once.
 */
import { type Clock, type Timer, within } from '../../../common/runtime/clock.ts';
import type { Log } from '../../../common/runtime/log.ts';
import { type Random, uniqueIntegers } from '../../../common/runtime/random.ts';
import { TimeoutQueue } from '../../../common/runtime/timeout-queue.ts';
import { ApiError } from '../api-error.ts';
import type { Counted, NamedCounter } from '../store.ts';
import type { Connection } from './endpoints.ts';
import { encodeEntry, encodeRequest, type EntryHead, MAX_REQUESTS, type Request } from './entry.ts';
import { apiErrorOf, EtcdError, isIndefinite } from './errors.ts';
import { Follower, MAX_LANES } from './follower.ts';
import { type LogState, type Outcome, type Place, type Stored, TIME_SLACK_MS } from './log-state.ts';
import { writeSnapshot } from './snapshots.ts';

interface SharedLogOptions extends Connection {
  readonly clock: Clock;
  readonly random: Random;
  /** Runs a task after all received requests have been handled. */
  readonly afterThisTurn: (task: () => void) => void;
  /** How long a request waits before it gets an error. */
  readonly patienceMs: number;
  /** The log is cut only from this length on. */
  readonly minLogBytes?: number | undefined;
  readonly warn: Log;
  /** Returns the name that increments are answered with. */
  readonly slot?: () => string;
  /** Called after each commit, with its number of increments and its duration. */
  readonly onCommit?: (increments: number, durationMs: number) => void;
  /** Called after each transaction that reads have waited for, with its duration. */
  readonly onRead?: (durationMs: number) => void;
  /** Called while an upgrade is needed, and when etcd has gone back to an earlier state. */
  readonly onNeed?: (need: 'upgrade' | 'limits') => void;
  /** Called with the error that has ended the log. */
  readonly onFailure?: (error: unknown) => void;
}

const MAX_ENTRY_BYTES = 256 * 1024;
const MIN_LOG_BYTES = 8 * 2 ** 20;
/** How often an idle server reads the log, which feeds its watchers. */
const POLL_MS = 100;
/** How long a lane is left to the server that has used it. */
const LANE_MS = 1000;

type Answer = Exclude<Outcome, ApiError>;

/** A request, or the reads that share a transaction, until the answer. */
class Task<Result> {
  resolve: (result: Result) => void = () => {};
  reject: (error: unknown) => void = () => {};
  readonly done = new Promise<Result>((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });
  /** Its ticket among the unanswered. */
  ticket = -1;
}

class Write extends Task<Answer> {
  readonly request: Request;
  /** The number of the first transaction that begins after its arrival. */
  readonly firstStep: number;
  /** Whether it is in the entry that is being sent. */
  isSent = false;
  /** Whether an earlier entry with it may be in the log. */
  isRepeated = false;

  constructor(request: Request, firstStep: number) {
    super();
    this.firstStep = firstStep;
    this.request = request;
  }
}

/** The entry that is being sent. */
interface Pending {
  readonly head: EntryHead;
  readonly lane: number;
  readonly number: number;
  readonly value: string;
  readonly writes: readonly Write[];
  readonly startMs: number;
  /** Whether an attempt has had no answer, so it can still take effect. */
  isUncertain: boolean;
}

export class SharedLog {
  /** Figures since the start. */
  snapshots = 0;
  answersRecovered = 0;
  readonly #options: SharedLogOptions;
  readonly #follower: Follower;
  readonly #writer: string;
  readonly #unanswered: TimeoutQueue<Write>;
  readonly #unread: TimeoutQueue<Task<void>>;
  #waiting: Write[] = [];
  #pending: Pending | undefined;
  /** The reads that wait for a transaction to begin. */
  #nextRead: Task<void> | undefined;
  /** The reads that arrived before the latest one began. */
  #begun: Task<void>[] = [];
  /** Why the last transaction failed, until the log has been read to its end. */
  #refusal: 'compared' | EtcdError | undefined;
  /** The numbers of the latest transaction, and of the latest whose entry etcd has refused. */
  #steps = 0;
  #refusedStep = 0;
  #lastWarning = '';
  #serial = 0;
  #lane = 0;
  /** When other servers were last seen in each lane. */
  readonly #usedMs: number[] = [];
  /** How far the log's time is ahead of this process's clock. */
  #aheadMs = -Infinity;
  #snapshot: Promise<void> | undefined;
  #poll: Timer | undefined;
  #isRunning = false;
  #isClosing = false;
  /** What requests are rejected with once the log has ended. */
  #end: { readonly error: unknown } | undefined;

  constructor(options: SharedLogOptions) {
    const { clock, random, patienceMs } = options;
    this.#options = options;
    this.#writer = uniqueIntegers(random)().toString(36);
    this.#unanswered = new TimeoutQueue(clock, patienceMs, (write) =>
      write.reject(
        write.isSent || write.isRepeated ? unknownOutcome() : unavailable(`${LATE}: this does not count`),
      ),
    );
    this.#unread = new TimeoutQueue(clock, patienceMs, (read) => {
      if (read === this.#nextRead) this.#nextRead = undefined;
      this.#begun = this.#begun.filter((other) => other !== read);
      read.reject(unavailable(LATE));
    });
    this.#follower = new Follower({
      ...this.#options,
      onEntry: (value, outcomes, before) => this.#applied(value, outcomes, before),
      onLoaded: (isRestored) => this.#loaded(isRestored),
    });
  }

  /** The state as far as this server has read the log. Another object can take its place. */
  get state(): LogState {
    return this.#follower.state;
  }

  /** Whether the log lacks what earlier versions have stored, or may store. It then refuses increments and merges. */
  get needsUpgrade(): boolean {
    return this.#follower.needsUpgrade;
  }

  /** The length of the log after the latest snapshot. */
  get bytes(): number {
    return Math.max(0, this.state.place.bytes - (this.#follower.head?.place.bytes ?? 0));
  }

  /** The number of unanswered writes. */
  get waiting(): number {
    return this.#unanswered.size;
  }

  /** Resolves with the outcome of a request, once it is in the log. Rejects with an ApiError. */
  append(request: Request & { readonly type: 'increment' }): Promise<Counted>;
  append(request: Request & { readonly type: 'merge' }): Promise<NamedCounter>;
  append(request: Request): Promise<Stored>;
  append(request: Request): Promise<Answer> {
    if (this.#isClosing) return Promise.reject(stopping());
    if (this.#unanswered.size >= MAX_REQUESTS) {
      return Promise.reject(
        new ApiError('too_many_requests', 'too many requests wait for etcd; try again later'),
      );
    }
    const write = new Write(request, this.#steps + 1);
    write.ticket = this.#unanswered.add(write);
    this.#waiting.push(write);
    this.#wake();
    return write.done;
  }

  /** Resolves when the state has all entries from before the call. Rejects with an ApiError. */
  catchUp(): Promise<void> {
    if (this.#end !== undefined) return Promise.reject(this.#end.error);
    if (this.#nextRead === undefined) {
      this.#nextRead = new Task();
      this.#nextRead.ticket = this.#unread.add(this.#nextRead);
      this.#wake();
    }
    return this.#nextRead.done;
  }

  /** Resolves when all requests are answered, and a snapshot is written or has taken too long. */
  async close(): Promise<void> {
    const { clock, patienceMs } = this.#options;
    this.#isClosing = true;
    await Promise.allSettled([...(this.#pending?.writes ?? []), ...this.#waiting].map(({ done }) => done));
    if (this.#snapshot !== undefined)
      await within(clock, Math.min(patienceMs, 5000), this.#snapshot, () => {});
    this.#stop(stopping());
  }

  #stop(error: unknown): void {
    this.#isClosing = true;
    this.#end ??= { error };
    this.#poll?.cancel();
    for (const read of this.#unread.drain()) read.reject(error);
    for (const write of this.#unanswered.drain())
      write.reject(write.isSent || write.isRepeated ? unknownOutcome() : error);
  }

  readonly #fail = (error: unknown): void => {
    this.#options.onFailure?.(error);
    this.#stop(unavailable(error instanceof Error ? error.message : String(error)));
  };

  #wake(): void {
    if (this.#isRunning || this.#end !== undefined) return;
    this.#isRunning = true;
    this.#poll?.cancel();
    this.#options.afterThisTurn(() => void this.#run().catch(this.#fail));
  }

  async #run(): Promise<void> {
    const { endpoints, clock, afterThisTurn } = this.#options;
    for (let failures = 0; this.#end === undefined;) {
      try {
        const isAtEnd = await this.#step();
        failures = 0;
        if (!isAtEnd) continue;
        if (this.#unanswered.size + this.#unread.size === 0) break;
        await new Promise<void>(afterThisTurn);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        await endpoints.pause(failures++);
      }
    }
    this.#isRunning = false;
    if (this.#end === undefined) this.#poll = clock.after(POLL_MS, () => this.#wake());
  }

  /** Sends one transaction. Resolves with whether the state has reached the end of the log. */
  async #step(): Promise<boolean> {
    const { clock, onRead, onNeed } = this.#options;
    const startMs = clock.nowMs();
    this.#steps++;
    if (this.#nextRead !== undefined) this.#begun.push(this.#nextRead);
    this.#nextRead = undefined;
    const own = this.#refusal === undefined && this.#follower.hasReachedEnd ? this.#entryToSend() : undefined;
    const isInspection = own === undefined && (this.#refusal !== undefined || this.needsUpgrade);
    const result = await (isInspection ? this.#follower.inspect() : this.#follower.exchange(own)).catch(
      (error: unknown) => {
        if (error instanceof EtcdError) this.#failed(error, own);
        throw error;
      },
    );
    // An entry that is in the log, behind more than a page, need not be sent again either.
    if (result === 'refused' || (result === 'more' && own !== undefined)) this.#refusal = 'compared';
    if (result !== 'end') return false;
    if (own !== undefined) this.#lastWarning = '';
    this.#settleRefusal();
    // Only an inspection tells whether the upgrade is complete.
    if (this.needsUpgrade && !isInspection) {
      this.#refusal = 'compared';
      return false;
    }
    const reads = this.#takeReads();
    for (const read of reads) read.resolve();
    if (reads.length > 0) onRead?.(clock.nowMs() - startMs);
    if (this.needsUpgrade) onNeed?.('upgrade');
    return true;
  }

  /** Removes the reads that arrived before the latest transaction began. */
  #takeReads(): Task<void>[] {
    const reads = this.#begun.splice(0);
    for (const { ticket } of reads) this.#unread.delete(ticket);
    return reads;
  }

  #failed(error: EtcdError, own: Pending | undefined): void {
    if (isIndefinite(error)) {
      if (own !== undefined) own.isUncertain = true;
    } else if (own !== undefined) {
      // After `no_space`, etcd may have put the entry all the same. Only the log tells.
      this.#refusal = error;
      this.#refusedStep = this.#steps;
    } else {
      for (const read of this.#takeReads()) read.reject(apiErrorOf(error));
      // Without the log, only a refusal of the entry itself shows that it is not there.
      const isRefused = this.#refusal instanceof EtcdError && this.#refusal.code !== 'no_space';
      if (this.#pending !== undefined && !isRefused) this.#pending.isUncertain = true;
      this.#refuseUpTo(this.#steps, error);
    }
  }

  /** At the end of the log, an entry that is still pending has not got in. */
  #settleRefusal(): void {
    const refusal = this.#refusal;
    this.#refusal = undefined;
    if (refusal === 'compared' || this.needsUpgrade) this.#takeBack();
    if (refusal instanceof EtcdError) this.#refuseUpTo(this.#refusedStep, refusal);
  }

  /**
   * Refuses the writes that arrived before a refused transaction began, and cannot take effect any more. Later ones get an
   * attempt of their own: an operator may have removed the reason meanwhile.
   */
  #refuseUpTo(step: number, cause: EtcdError): void {
    const error = apiErrorOf(cause);
    if (this.#pending?.isUncertain === false) this.#takeBack();
    const refused = this.#waiting.filter(({ firstStep }) => firstStep <= step);
    this.#waiting = this.#waiting.filter(({ firstStep }) => firstStep > step);
    if (refused.length > 0 && error.message !== this.#lastWarning) {
      this.#options.warn(`increments fail: ${error.message}`);
      this.#lastWarning = error.message;
    }
    // A refusal means "not counted", so a retry gets its answer.
    for (const write of refused)
      this.#answer(write, this.state.answerTo(write.request) ?? refusalOf(write, error));
  }

  /** Lets the writes of the pending entry, which will never be in the log, wait for another. */
  #takeBack(): void {
    const writes = this.#pending?.writes ?? [];
    this.#pending = undefined;
    for (const write of writes) write.isSent = false;
    this.#waiting = [...writes, ...this.#waiting];
  }

  #answer(write: Write, outcome: Outcome): void {
    this.#unanswered.delete(write.ticket);
    if (outcome instanceof ApiError) write.reject(outcome);
    else write.resolve(outcome);
  }

  #entryToSend(): Pending | undefined {
    const isOpen = ({ ticket }: Write): boolean => this.#unanswered.has(ticket);
    // An entry whose clients have all got `unknown_outcome` may count or not.
    if (this.#pending?.writes.some(isOpen) === true) return this.#pending;
    this.#pending = undefined;
    if (this.needsUpgrade) {
      for (const write of this.#waiting.filter(isOfClient))
        this.#answer(write, refusalOf(write, unavailable(UPGRADING)));
    }
    // The clients of expired writes were told that they do not count.
    this.#waiting = this.#waiting.filter(isOpen);
    const texts: string[] = [];
    let bytes = 0;
    for (const { request } of this.#waiting) {
      const text = encodeRequest(request);
      bytes += Buffer.byteLength(text);
      if (bytes > MAX_ENTRY_BYTES && texts.length > 0) break;
      texts.push(text);
    }
    if (texts.length === 0) return undefined;
    const writes = this.#waiting.splice(0, texts.length);
    for (const write of writes) write.isSent = true;
    const { place, checksum, nowMs } = this.state;
    const startMs = this.#options.clock.nowMs();
    this.#aheadMs = Math.max(this.#aheadMs, nowMs - startMs);
    const head = {
      writer: this.#writer,
      serial: ++this.#serial,
      slot: this.#options.slot?.() ?? '',
      timeMs: Math.max(nowMs, Math.floor(startMs + this.#aheadMs)),
      position: place.position,
      checksum,
    };
    const lane = this.#chooseLane(startMs);
    const value = encodeEntry(head, texts);
    return (this.#pending = {
      head,
      lane,
      number: place.next[lane] ?? 0,
      value,
      writes,
      startMs,
      isUncertain: false,
    });
  }

  /** The same lane as before, or the lowest that no other server is using. A wrong guess costs two transactions. */
  #chooseLane(nowMs: number): number {
    const isUsed = (lane: number): boolean => nowMs - (this.#usedMs[lane] ?? -Infinity) < LANE_MS;
    if (isUsed(this.#lane)) {
      for (this.#lane = 0; isUsed(this.#lane);) this.#lane++;
      if (this.#lane === MAX_LANES) this.#lane = Math.floor(this.#options.random.next() * MAX_LANES);
    }
    return (this.#lane = Math.min(this.#lane, this.state.place.next.length));
  }

  #applied(value: string, outcomes: readonly Outcome[], before: Place): void {
    const { clock, onCommit } = this.#options;
    const { lane } = this.state.place;
    const own = this.#pending;
    if (own?.value !== value) {
      if (own?.lane === lane) this.#takeBack();
      if (this.#follower.hasReachedEnd) this.#usedMs[lane] = clock.nowMs();
      return this.#followTime();
    }
    this.#pending = undefined;
    if (own.isUncertain) this.answersRecovered++;
    let increments = 0;
    for (const [index, write] of own.writes.entries()) {
      const outcome = outcomes[index] ?? unknownOutcome();
      if ('values' in outcome) increments += outcome.values.length;
      this.#answer(write, outcome);
    }
    if (own.writes.some(isOfClient)) onCommit?.(increments, clock.nowMs() - own.startMs);
    this.#snapshotIfDue(before);
  }

  /**
   * Sets this server's estimate of the log's time after another has written. It must not be far ahead: that server may have
   * started since, from the time of the last entry, and its records would expire early.
   */
  #followTime(): void {
    const aheadMs = this.state.nowMs - this.#options.clock.nowMs();
    this.#aheadMs = Math.min(Math.max(this.#aheadMs, aheadMs), aheadMs + TIME_SLACK_MS);
  }

  #loaded(isRestored: boolean): void {
    const { warn, onNeed } = this.#options;
    this.#followTime();
    if (isRestored) {
      warn(
        'etcd has gone back to an earlier state, as after restoring a snapshot: what was counted since then is lost, and this server goes on from there',
      );
      onNeed?.('limits');
    }
    const own = this.#pending;
    if (own === undefined) return;
    // Its place is still to come.
    if (!isRestored && own.number === (this.state.place.next[own.lane] ?? 0)) return;
    this.#takeBack();
    if (!(isRestored ? own.isUncertain : this.state.mayInclude(own.head))) return;
    // The outcomes are gone with the entry. All but increments without an idempotency key can be repeated.
    for (const write of own.writes) {
      write.isRepeated = true;
      const { request } = write;
      if (request.type === 'increment' && request.idempotency === undefined)
        this.#answer(write, unknownOutcome());
    }
  }

  /** The writer of the entry that fills the log writes the snapshot. If it dies, the log fills once more. */
  #snapshotIfDue(before: Place): void {
    const { head } = this.#follower;
    // So snapshots at most double what is written, and a start replays no more than it loads.
    const interval = Math.max(this.#options.minLogBytes ?? MIN_LOG_BYTES, head?.bytes ?? 0);
    const filled = ({ bytes }: Place): number =>
      Math.max(0, Math.floor((bytes - (head?.place.bytes ?? 0)) / interval));
    if (this.#snapshot !== undefined || filled(this.state.place) === filled(before)) return;
    this.#snapshot = writeSnapshot(this.#options, this.state, head)
      .then(
        (isWritten) => void (this.snapshots += Number(isWritten)),
        (error: unknown) => {
          if (!(error instanceof EtcdError)) return this.#fail(error);
          if (this.#end === undefined)
            this.#options.warn(`a snapshot was not written: ${apiErrorOf(error).message}`);
        },
      )
      .finally(() => (this.#snapshot = undefined));
  }
}

const LATE = 'etcd did not answer in time';
export const UPGRADING = 'a server of an earlier version has used this etcd: its counts are being taken over';

const isOfClient = ({ request: { type } }: Write): boolean => type === 'increment' || type === 'merge';

const refusalOf = ({ isRepeated }: Write, error: ApiError): ApiError =>
  isRepeated ? unknownOutcome() : error;

const unavailable = (message: string): ApiError => new ApiError('unavailable', message);

const stopping = (): ApiError => unavailable('the server is stopping');

const unknownOutcome = (): ApiError =>
  new ApiError(
    'unknown_outcome',
    `${LATE}: this may count or not; with an Idempotency-Key, a retry settles it`,
  );
