/**
 * Delivers increments to servers, exactly once.
 *
 * Calls of one turn share a batch, and so do calls that arrive while another batch is under way. A batch is repeated
 * under its idempotency key until its outcome is known.
 *
 * One rule keeps this exact: a batch that a server may have received stays with its server, whatever that answers, unless all
 * servers on the same store know its key. A request can arrive twice, so even a temporary refusal does not prove that
 * the batch will not count. The client gives up before the server can forget the first attempt.
 */
import { onAbort } from './abort.ts';
import {
  Batch,
  type Call,
  type Entry,
  MAX_ENTRIES,
  addTo,
  callersKeyOf,
  entryOf,
  idempotencyKeyFrom,
  keyFrom,
  removeFrom,
  withinLimit,
} from './batch.ts';
import { CounterError } from './counter-error.ts';
import { type Answer, type Endpoint, retryDelayMs } from './endpoint.ts';
import { listFrom, membersOf } from './json.ts';
import type { Limits, Pool } from './pool.ts';

/**
 * How long calls collect at most while batches are under way. If the server keeps a record of each batch for the whole
 * window, this is also the time between two batches.
 */
const LINGER_MS = 3;
/** The most concurrent batches for a server. Later calls are summed meanwhile. */
const MAX_BATCHES = 4;
/** How often other servers behind an address may answer before the client gives up on the one that may have counted. */
const MAX_MISSES = 8;
/**
 * The longest body that the browser must deliver even after the page is left. Browsers allow 64 KiB at a time, enough
 * for MAX_BATCHES of these at three bytes a character.
 */
const MAX_KEEPALIVE_CHARS = 5000;
/**
 * How many requests share the increments when the page is left. A refused batch cannot be divided afterwards, so few increments
 * share one.
 */
const LAST_BATCHES = 8;

export class Sender {
  readonly #pool: Pool;
  readonly #maxWaiting: number;
  readonly #clientId: string;
  readonly #ignorePage: () => void;
  /** Entries without a batch, by key, in the order of their first calls. */
  readonly #unsent = new Map<string, Entry>();
  /** Further entries without a batch, in groups that each become one. */
  readonly #groups: Entry[][] = [];
  readonly #onIdle: (() => void)[] = [];
  /** The number of batches so far. */
  #batches = 0;
  /** The numbers of the batches under way, in ascending order. */
  readonly #underWay = new Set<number>();
  /** When the last batch was sent. */
  #sentMs = -Infinity;
  /** The number of unsettled calls. */
  #waiting = 0;
  /** Whether the time-out for closing has passed. */
  #isLate = false;
  /** Aborted when closing has finished: nothing is sent afterwards. */
  readonly #over = new AbortController();
  /** The delay of the planned `#pump`; Infinity if none is planned. */
  #pumpAfterMs = Infinity;
  #cancelPump: () => void = () => {};
  /**
   * Whether the page is about to be left. Its listeners can still increment, and those calls must not wait for a
   * timer.
   */
  #isLeaving = false;
  #isRechecking = false;

  constructor(pool: Pool, maxWaiting: number) {
    this.#pool = pool;
    this.#maxWaiting = maxWaiting;
    this.#clientId = pool.platform.uniqueId();
    this.#ignorePage = pool.platform.onPageHide(() => {
      this.#isLeaving = true;
      // Timers stop until the page returns, if it does.
      pool.platform.after(0, () => (this.#isLeaving = false));
      pool.wake();
      this.#pump(true);
    });
  }

  /** Implements `CounterClient.increment`. */
  increment(
    key: string,
    amount: number,
    limits: Limits & { readonly once?: string; readonly idempotencyKey?: string },
  ): Promise<number> {
    return new Promise((resolve, reject) => {
      const { signal, once } = limits;
      const timeoutMs = this.#pool.timeoutOf(limits);
      if (!Number.isSafeInteger(amount) || amount < 1) {
        throw new CounterError('invalid_amount', 'the amount must be a whole number from 1');
      }
      signal?.throwIfAborted();
      if (this.#isClosed) throw new CounterError('closed', 'the client is closed');
      if (this.#waiting >= this.#maxWaiting) {
        throw new CounterError('too_many_waiting', `${this.#waiting} increments wait`);
      }
      const idempotencyKey = idempotencyKeyFrom(limits);
      const call: Call = {
        amount,
        idempotencyKey,
        isSettled: false,
        entry: undefined,
        resolve,
        reject,
        forget: undefined,
      };
      this.#add(keyFrom(key), call, once);
      if (signal !== undefined || timeoutMs < Infinity) this.#limit(call, timeoutMs, signal);
      this.#pumpSoon();
    });
  }

  /**
   * Sends all waiting calls. Resolves when the pool is closed and every outcome is known, or after the time-out when
   * no call is waiting.
   */
  flush(): Promise<void> {
    this.#pump();
    void this.#pool.sleep(this.#pool.timeoutOf({}), this.#over.signal).then(() => {
      this.#isLate = true;
      this.#endIfIdle();
    });
    return new Promise((resolve) => {
      this.#onIdle.push(resolve);
      this.#endIfIdle();
    });
  }

  get #isClosed(): boolean {
    return this.#pool.closing.signal.aborted;
  }

  get #hasUnsent(): boolean {
    return this.#unsent.size > 0 || this.#groups.some((group) => group.some(({ calls }) => calls.size > 0));
  }

  #add(key: string, call: Call, once: string | undefined): void {
    this.#waiting++;
    if (call.idempotencyKey !== undefined) return void this.#groups.push([entryOf(key, [call], once)]);
    if (once !== undefined) {
      // Older servers refuse requests with such entries, so these get batches of their own.
      const last = this.#groups.at(-1);
      const isOpen = last?.[0]?.once !== undefined && callersKeyOf(last[0].calls) === undefined;
      const group = isOpen && last.length < MAX_ENTRIES ? last : [];
      if (group !== last) this.#groups.push(group);
      const same = group.find(
        (each) => each.key === key && each.once === once && each.amount === call.amount,
      );
      if (same === undefined) group.push(entryOf(key, [call], once));
      else addTo(same, call);
      return;
    }
    let entry = this.#unsent.get(key);
    if (entry !== undefined && entry.amount + call.amount > Number.MAX_SAFE_INTEGER) {
      this.#groups.push([entry]);
      entry = undefined;
    }
    if (entry === undefined) this.#unsent.set(key, (entry = entryOf(key)));
    addTo(entry, call);
  }

  #limit(call: Call, timeoutMs: number, signal: AbortSignal | undefined): void {
    const abort = (): void => this.#giveUp(call, 'aborted', signal?.reason);
    const ignore = onAbort(signal, abort);
    const cancel = this.#pool.platform.after(timeoutMs, () =>
      this.#giveUp(call, `no answer within ${timeoutMs} ms`),
    );
    call.forget = () => {
      cancel();
      ignore();
    };
  }

  /** Settles a call without its outcome. If it was sent, its batch continues. */
  #giveUp(call: Call, why: string, reason?: unknown): void {
    const { entry } = call;
    if (entry === undefined || entry.isSent) {
      const text = `${why}: it was sent, and may count`;
      return this.#settle(call, new CounterError('unknown', text, { cause: reason }));
    }
    removeFrom(entry, call);
    if (entry.calls.size === 0 && this.#unsent.get(entry.key) === entry) this.#unsent.delete(entry.key);
    const text = `${why}: it was not sent, and does not count`;
    const { error: cause } = this.#pool.inTurn[0] ?? {};
    this.#settle(call, reason ?? new CounterError('unavailable', text, { cause }));
  }

  /** Sends waiting calls after this turn, or after `delayMs` if batches are under way. */
  #pumpSoon(delayMs = LINGER_MS): void {
    if (this.#isLeaving) return this.#pump(true);
    if (this.#pumpAfterMs === 0) return;
    const { platform, freesNumbered } = this.#pool;
    const pauseMs = freesNumbered ? 0 : this.#sentMs + LINGER_MS - platform.nowMs();
    const afterMs = Math.max(0, pauseMs, this.#underWay.size > 0 ? delayMs : 0);
    if (afterMs >= this.#pumpAfterMs) return;
    this.#cancelPump();
    this.#pumpAfterMs = afterMs;
    this.#cancelPump = platform.after(afterMs, () => {
      this.#pumpAfterMs = Infinity;
      this.#pump();
    });
  }

  /** Sends as many calls as possible, or all of them if the page is being left. */
  #pump(isLast = false): void {
    const most = isLast
      ? Math.ceil((this.#unsent.size + this.#groups.flat().length) / LAST_BATCHES)
      : MAX_ENTRIES;
    while (this.#hasUnsent && !this.#over.signal.aborted) {
      const endpoint = this.#pool.choose() ?? (isLast ? this.#pool.inTurn[0] : undefined);
      if (endpoint === undefined) return this.#lookForServer();
      if (endpoint.batches >= MAX_BATCHES && !isLast) return;
      const entries = this.#nextEntries(most, endpoint.maxSum);
      if (entries.length === 0) continue;
      void this.#deliver(this.#batchOf(entries), endpoint);
    }
  }

  /** Takes at most `most` entries, which add at most `limit` to a counter. */
  #nextEntries(most = MAX_ENTRIES, limit = Infinity): Entry[] {
    const group: Entry[] = this.#groups.shift() ?? [];
    if (group[0] === undefined) {
      for (const [key, entry] of this.#unsent) {
        group.push(entry);
        this.#unsent.delete(key);
        if (group.length === MAX_ENTRIES) break;
      }
    }
    const waiting = group.filter(({ calls }) => calls.size > 0);
    const [now, later] =
      limit < Number.MAX_SAFE_INTEGER
        ? withinLimit(waiting.slice(0, most), limit)
        : [waiting.slice(0, most), []];
    const rest = [...later, ...waiting.slice(most)];
    if (rest.length > 0) this.#groups.unshift(rest);
    return now;
  }

  /**
   * Checks the health of the servers as soon as their waits end. Rejects all unsent calls if every server refuses the
   * check.
   */
  #lookForServer(): void {
    const { endpoints, platform } = this.#pool;
    const [{ error } = {}] = endpoints;
    if (error !== undefined && endpoints.every(({ isRefusing }) => isRefusing)) {
      for (const endpoint of endpoints) endpoint.isRefusing = false;
      while (this.#hasUnsent) this.#settleAll(this.#batchOf(this.#nextEntries()), error);
      return;
    }
    let waitMs = Infinity;
    for (const endpoint of endpoints) {
      if (endpoint.isBeingChecked) continue;
      const leftMs = endpoint.retryAtMs - platform.nowMs();
      if (leftMs <= 0) void endpoint.check(this.#over.signal).then(() => this.#pump());
      else waitMs = Math.min(waitMs, leftMs);
    }
    if (waitMs === Infinity || this.#isRechecking) return;
    this.#isRechecking = true;
    void this.#pool.sleep(waitMs, this.#over.signal).then(() => {
      this.#isRechecking = false;
      this.#pump();
    });
  }

  #batchOf(entries: readonly Entry[]): Batch {
    const number = ++this.#batches;
    const [oldest = number] = this.#underWay;
    return new Batch(entries, this.#clientId, number, oldest - 1, this.#pool.platform.hasPreflights);
  }

  async #deliver(batch: Batch, first: Endpoint): Promise<void> {
    let endpoint = first;
    this.#underWay.add(batch.number);
    this.#sentMs = this.#pool.platform.nowMs();
    endpoint.batches++;
    for (;;) {
      const answer = await endpoint.send(batch, batch.body.length <= MAX_KEEPALIVE_CHARS);
      if (this.#settleIfKnown(batch, answer)) break;
      if (this.#isForOthers(batch, answer, endpoint)) {
        this.#groups.push(batch.unsent());
        break;
      }
      if (batch.isLost || batch.misses > MAX_MISSES || !(await this.#mayRepeat(batch, answer))) {
        const { error: cause } = answer;
        const text = 'the server may not remember it any more: it may count';
        const isKnown = cause !== undefined && !batch.isOpen;
        this.#settleAll(batch, isKnown ? cause : new CounterError('unknown', text, { cause }));
        break;
      }
      const { inTurn } = this.#pool;
      const other = inTurn.find((each) => each !== endpoint && each.isShared && each.isReady);
      if (!endpoint.isShared || other === undefined) continue;
      endpoint.batches--;
      endpoint = other;
      endpoint.batches++;
    }
    this.#underWay.delete(batch.number);
    endpoint.batches--;
    this.#endIfIdle();
    this.#pumpSoon(0);
  }

  /** Whether a batch has certainly not been counted, and is better sent to another server. */
  #isForOthers(batch: Batch, { is, error }: Answer, endpoint: Endpoint): boolean {
    if (is === 'unsent') return !batch.isOpen;
    if (error?.code === 'other_server') {
      endpoint.name = '';
      batch.misses++;
      return !batch.hasArrived;
    }
    batch.hasArrived = true;
    // The server has looked for an earlier attempt before it says this, and will not count any more.
    return error?.code === 'removed' && !batch.isLost;
  }

  /** Settles a batch if the answer tells its outcome. Returns whether it did. */
  #settleIfKnown(batch: Batch, answer: Answer): boolean {
    if (answer.is === 'done') {
      const values = valuesFrom(answer.json);
      if (values.length === batch.entries.length && values.every(Number.isSafeInteger)) {
        this.#settleAll(batch, undefined, values);
        return true;
      }
    }
    if (answer.is === 'open' || answer.is === 'done') batch.isOpen = true;
    if (answer.error?.code === 'other_server') return false;
    // A server can refuse before it looks up the idempotency key, and an earlier attempt may have been counted.
    if (answer.is !== 'refused' || (batch.isOpen && answer.status !== CONFLICT)) return false;
    // A server that does not know `once` refuses it so.
    const isOlder = batch.isOnce && answer.error.message.includes('unknown member');
    const halves = SPLIT.has(answer.status) && !isOlder ? batch.halves() : [];
    this.#groups.push(...halves);
    if (halves.length === 0) this.#settleAll(batch, isOlder ? cannotCountOnce() : answer.error);
    return true;
  }

  /** Waits before the next attempt. Resolves with whether the server still remembers the first one then. */
  async #mayRepeat(batch: Batch, { retryAfterMs }: Answer): Promise<boolean> {
    const { platform } = this.#pool;
    const leftMs = (): number => Math.max(0, batch.untilMs - platform.nowMs());
    const waitMs = Math.max(retryAfterMs, retryDelayMs(platform, ++batch.failures));
    await this.#pool.sleep(Math.min(waitMs, leftMs()), this.#over.signal);
    return leftMs() > 0 && !this.#over.signal.aborted;
  }

  /** Settles the remaining calls of a batch with the values of their counters, or with an error. */
  #settleAll({ entries }: Batch, error: unknown, values: readonly number[] = []): void {
    for (const [index, { calls }] of entries.entries()) {
      for (const call of calls) this.#settle(call, error, values[index]);
    }
  }

  #settle(call: Call, error: unknown, value?: number): void {
    if (call.isSettled) return;
    call.isSettled = true;
    this.#waiting--;
    call.forget?.();
    if (value === undefined) call.reject(error);
    else call.resolve(value);
    this.#endIfIdle();
  }

  /** Finishes closing when no call is waiting, and no batch is pending or the time-out has passed. */
  #endIfIdle(): void {
    if (!this.#isClosed || this.#waiting > 0) return;
    const isUnderWay = this.#hasUnsent || this.#pool.endpoints.some(({ batches }) => batches > 0);
    if (isUnderWay && !this.#isLate) return;
    this.#ignorePage();
    this.#over.abort();
    for (const resolve of this.#onIdle.splice(0)) resolve();
  }
}

const cannotCountOnce = (): CounterError =>
  new CounterError('not_supported', 'this server cannot count once for each visitor');

/** The store refuses with this status only after it has looked up the idempotency key. */
const CONFLICT = 409;
/** Refusals with these statuses can be the fault of one counter, or of their number. */
const SPLIT: ReadonlySet<number> = new Set([400, 403, CONFLICT, 413]);

/** The values in the answer to a batch; NaN for anything but numbers. */
function valuesFrom(json: unknown): readonly number[] {
  const { results = [json] } = membersOf(json);
  return listFrom(results).map((result) => Number(membersOf(result)['new_value']));
}
