/**
 * Sends the transactions that read the log in etcd and append to it.
 *
 * One is under way at a time. follower.ts applies what it reads, appender.ts decides what it appends, reads.ts holds the
 * reads that wait for it, and fence.ts notices versions without the log.
 */
import { type Clock, type Timer, within } from '../../../common/runtime/clock.ts';
import type { Log } from '../../../common/runtime/log.ts';
import type { Random } from '../../../common/runtime/random.ts';
import type { ApiError } from '../api-error.ts';
import type { Counted, NamedCounter } from '../store.ts';
import { type Answer, Appender, type Attempt } from './appender.ts';
import type { Connection } from './endpoints.ts';
import type { EntryHead, Request } from './entry.ts';
import { apiErrorOf, EtcdError, isIndefinite, unavailable } from './errors.ts';
import { Fence, UPGRADING } from './fence.ts';
import { Follower } from './follower.ts';
import type { LogState, Stored } from './log-state.ts';
import { Reads } from './reads.ts';
import { Snapshotter } from './snapshots.ts';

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
  /** Called with each entry, and the state after it. */
  readonly onApplied?: ((entry: EntryHead, state: LogState) => void) | undefined;
  /** Called while an upgrade is needed, and when etcd has gone back to an earlier state. */
  readonly onNeed?: (need: 'upgrade' | 'limits') => void;
  /** Called with the error that has ended the log. */
  readonly onFailure?: (error: unknown) => void;
}

/** How often an idle server reads the log, which feeds its watchers. */
const POLL_MS = 100;

/** What the next transaction does. */
type Mode =
  /** It reads what is new and appends an entry, if the log goes on from the state. Whatever else happens leads to `inspect`. */
  | { readonly kind: 'exchange' }
  /** It only reads, and loads a snapshot if it must. The end of the log leads to `exchange`. */
  | { readonly kind: 'inspect'; readonly refusal?: Refusal };

/** An error of etcd, which holds for the writes that had arrived when its transaction began. */
interface Refusal {
  readonly error: EtcdError;
  readonly arrivals: number;
}

export class SharedLog {
  readonly #options: SharedLogOptions;
  readonly #follower: Follower;
  readonly #appender: Appender;
  readonly #reads: Reads;
  readonly #fence: Fence;
  readonly #snapshotter: Snapshotter;
  #mode: Mode = { kind: 'inspect' };
  #lastWarning = '';
  #poll: Timer | undefined;
  #isRunning = false;
  #isClosing = false;
  /** What requests are rejected with once the log has ended. */
  #end: ApiError | undefined;

  constructor(options: SharedLogOptions) {
    this.#options = options;
    this.#follower = new Follower({
      ...options,
      onEntry: (entry, outcomes, before) => {
        if (this.#appender.onEntry(entry, outcomes)) this.#snapshotter.writeIfDue(this.#follower, before);
        if (entry !== undefined) options.onApplied?.(entry, this.state);
      },
      onLoaded: (isRestored) => this.#loaded(isRestored),
    });
    options.endpoints.location.ownState = () => this.state;
    this.#appender = new Appender(options, this.#follower);
    this.#reads = new Reads(options.clock, options.patienceMs);
    this.#fence = new Fence(options.keys);
    this.#snapshotter = new Snapshotter(options, (error) => {
      if (!(error instanceof EtcdError)) this.#fail(error);
      else if (this.#end === undefined)
        options.warn(`a snapshot was not written: ${apiErrorOf(error).message}`);
    });
  }

  /** The state as far as this server has read the log. Another object can take its place. */
  get state(): LogState {
    return this.#follower.state;
  }

  /** Whether the log lacks what earlier versions have stored, or may store. It then refuses increments and merges. */
  get needsUpgrade(): boolean {
    return this.#fence.isCrossed;
  }

  /** The length of the log after the latest snapshot. */
  get bytes(): number {
    return Math.max(0, this.state.place.bytes - (this.#follower.head?.place.bytes ?? 0));
  }

  /** The time that an entry would have if this server appended it now. */
  get timeMs(): number {
    return this.#appender.logTimeMs;
  }

  get statistics(): { snapshots: number; answersRecovered: number; waiting: number } {
    const { answersRecovered, size: waiting } = this.#appender;
    return { snapshots: this.#snapshotter.written, answersRecovered, waiting };
  }

  /** Resolves with the outcome of a request, once it is in the log. Rejects with an ApiError. */
  append(request: Request & { readonly type: 'increment' }, arrivedMs?: number): Promise<Counted>;
  append(request: Request & { readonly type: 'merge' }): Promise<NamedCounter>;
  append(request: Request): Promise<Stored>;
  append(request: Request, arrivedMs?: number): Promise<Answer> {
    if (this.#isClosing) return Promise.reject(stopping());
    this.#wake();
    return this.#appender.add(request, arrivedMs);
  }

  /** Resolves when the state has all entries from before the call. Rejects with an ApiError. */
  catchUp(): Promise<void> {
    if (this.#end !== undefined) return Promise.reject(this.#end);
    this.#wake();
    return this.#reads.add();
  }

  /** Resolves when all requests are answered, and a snapshot is written or has taken too long. */
  async close(): Promise<void> {
    const { clock, patienceMs } = this.#options;
    this.#isClosing = true;
    await this.#appender.answered();
    const { writing } = this.#snapshotter;
    if (writing !== undefined) await within(clock, Math.min(patienceMs, 5000), writing, () => {});
    this.#stop(stopping());
  }

  #stop(error: ApiError): void {
    this.#isClosing = true;
    this.#end ??= error;
    this.#poll?.cancel();
    this.#reads.stop(error);
    this.#appender.stop(error);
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

  /** Sends transactions until the state is at the end of the log, and nobody waits. */
  async #run(): Promise<void> {
    const { endpoints, clock, afterThisTurn, patienceMs, warn } = this.#options;
    let failures = 0;
    let warnAtMs = clock.nowMs() + patienceMs;
    while (this.#end === undefined) {
      try {
        await this.#step();
        failures = 0;
        warnAtMs = clock.nowMs() + patienceMs;
        if (this.#mode.kind === 'inspect') continue;
        if (this.#appender.size === 0 && this.#reads.isEmpty) break;
        await new Promise<void>(afterThisTurn);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        if (clock.nowMs() >= warnAtMs && this.#end === undefined) {
          warn(`the log in etcd cannot be read, trying again: ${error.message}`);
          warnAtMs = Infinity;
        }
        await endpoints.pause(failures++);
      }
    }
    this.#isRunning = false;
    if (this.#end === undefined) this.#poll = clock.after(POLL_MS, () => this.#wake());
  }

  /** Sends one transaction, and answers the reads if it has reached the end of the log. */
  async #step(): Promise<void> {
    const { clock, onRead } = this.#options;
    const startMs = clock.nowMs();
    const { arrivals } = this.#appender;
    this.#reads.onTransaction();
    if (this.needsUpgrade) this.#appender.refuse(({ isOfClient }) => isOfClient, unavailable(UPGRADING));
    const mode = this.#mode;
    const attempt = mode.kind === 'exchange' ? this.#appender.nextAttempt() : undefined;
    try {
      this.#mode = await (mode.kind === 'exchange' ? this.#exchange(attempt) : this.#inspect(mode));
    } catch (error) {
      if (error instanceof EtcdError) this.#failed({ error, arrivals }, attempt);
      throw error;
    }
    if (this.#mode.kind === 'inspect') return;
    const due = this.#reads.takeDue();
    for (const reads of due) reads.resolve();
    if (due.length > 0) onRead?.(clock.nowMs() - startMs);
  }

  async #exchange(attempt: Attempt | undefined): Promise<Mode> {
    const { keys, endpoints } = this.#options;
    const compare = [...this.#follower.continues, ...this.#fence.holds(this.state)];
    const ranges = this.#follower.ranges();
    const own = attempt && { ...attempt, key: keys.entry(attempt.lane, attempt.number) };
    const { succeeded, results, revision } = await endpoints.txn({
      compare: own ? [...compare, { key: own.key, isAbsent: true }] : compare,
      success: own ? [...ranges, { put: own.key, value: own.value }] : ranges,
      failure: [],
    });
    // The place can be taken by this very attempt, if a proxy has sent it twice.
    if (!succeeded) return { kind: 'inspect' };
    // Behind more than a page, the inspection will come to the own entry too.
    if (!(await this.#follower.follow(results.slice(0, ranges.length)))) return { kind: 'inspect' };
    if (own !== undefined) {
      await this.#follower.apply(own.lane, { ...own, modRevision: revision });
      this.#lastWarning = '';
    }
    // Only an inspection tells whether the upgrade is complete.
    return { kind: this.needsUpgrade ? 'inspect' : 'exchange' };
  }

  async #inspect(mode: Mode & { readonly kind: 'inspect' }): Promise<Mode> {
    const { endpoints, onNeed } = this.#options;
    const fenceRanges = this.#fence.ranges();
    const { succeeded, results } = await endpoints.txn({
      compare: this.#follower.continues,
      success: [...fenceRanges, ...this.#follower.ranges()],
      failure: [],
    });
    if (!succeeded) {
      await this.#follower.load();
      return mode;
    }
    if (!(await this.#follower.follow(results.slice(fenceRanges.length)))) return mode;
    this.#fence.learn(results.slice(0, fenceRanges.length), this.state);
    this.#appender.onEnd({ isFenced: this.needsUpgrade });
    if (mode.refusal !== undefined) this.#refuseWrites(mode.refusal);
    if (this.needsUpgrade) onNeed?.('upgrade');
    return { kind: 'exchange' };
  }

  #failed(refusal: Refusal, attempt: Attempt | undefined): void {
    const { error } = refusal;
    this.#follower.askForLess();
    if (isIndefinite(error)) {
      if (attempt !== undefined) this.#appender.onNoAnswer();
      // The entry may be in the log. And writes that are not sent during an outage can be told that they do not count.
      if (this.#mode.kind === 'exchange') this.#mode = { kind: 'inspect' };
    } else if (attempt === undefined) {
      // Without the log, only a refusal of the entry itself shows that it is not there.
      const before = this.#mode.kind === 'inspect' ? this.#mode.refusal : undefined;
      if (before !== undefined && before.error.code !== 'no_space') this.#appender.onRefused();
      for (const reads of this.#reads.takeDue()) reads.reject(apiErrorOf(error));
      this.#refuseWrites(refusal);
    } else {
      // After `no_space`, etcd may have put the entry all the same. Only the log tells.
      this.#mode = { kind: 'inspect', refusal };
    }
  }

  /** Later writes get an attempt of their own: an operator may have removed the reason meanwhile. */
  #refuseWrites({ error: cause, arrivals }: Refusal): void {
    const error = apiErrorOf(cause);
    const refused = this.#appender.refuse(({ ticket }) => ticket < arrivals, error);
    if (refused === 0 || error.message === this.#lastWarning) return;
    this.#options.warn(`increments fail: ${error.message}`);
    this.#lastWarning = error.message;
  }

  #loaded(isRestored: boolean): void {
    const { warn, onNeed } = this.#options;
    this.#appender.onLoaded();
    if (!isRestored) return;
    warn(
      'etcd has gone back to an earlier state, as after restoring a snapshot: what was counted since then is lost, and this server goes on from there',
    );
    onNeed?.('limits');
  }
}

const stopping = (): ApiError => unavailable('the server is stopping');
