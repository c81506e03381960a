/**
 * Delivers increments to the servers, so that each one is counted at most once, and exactly once if its promise
 * resolves.
 *
 * **Batching.** A call to `increment` first waits in a queue, where calls for the same counter are summed. `#pump`
 * turns the queue into batches (see batch.ts), each of which is one HTTP request. It runs at the end of the current
 * turn of the event loop, or a few milliseconds later if other batches are in flight, so that concurrent calls share a
 * request.
 *
 * **Retries.** Every batch has an idempotency key, and a server counts each key once. `#deliver` sends the same batch
 * with the same key until a response shows whether it was counted. The hard part is to decide where and for how long a
 * retry is safe:
 *
 * 1. A server with its own disk only knows the keys that it has seen itself. If server A counts a batch and its
 *    response is lost, a retry at server B would count the batch again. So a batch that may have reached a server is
 *    retried only there, even after a temporary refusal, because a delayed copy of the request could still be counted.
 * 2. Servers on etcd share their keys, so a batch may be retried at any of them.
 * 3. A batch that has certainly not been counted goes back into the queue, and may go to any server under a new key.
 *    That is the case if no connection was made, or if the server has been removed from its cluster.
 * 4. A server forgets keys after its idempotency window. Retries stop before then, and the calls reject with `unknown`.
 *
 * **Rejections.** A server applies a batch atomically, so one invalid increment makes it reject the whole batch. The
 * batch is then split in halves, which are sent separately, until only the invalid calls fail. A proxy's 404 or 405 is
 * not a rejection, because it can replace the response to a batch that has counted. The calls reject with `unknown`.
 *
 * **Timeouts.** A call that times out or is aborted while it is still queued is withdrawn, and never counts. If it has
 * been sent, it rejects with `unknown`, and its batch is still retried.
 *
 * **Leaving a page.** Timers stop when a visitor leaves a page, so everything in the queue is then sent at once.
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
 * How long new calls are collected into the next batch while other batches are in flight. It is also the minimum time
 * between batches for a server that has to remember every batch for its whole idempotency window.
 */
const LINGER_MS = 3;
/** The maximum number of batches in flight to one server. Further calls stay in the queue, where they are summed. */
const MAX_BATCHES = 4;
/**
 * How many retries of a batch may reach the wrong server behind a load balancer before the client gives up on the
 * batch.
 */
const MAX_MISSES = 8;
/**
 * The longest body that is sent with `keepalive`, which makes the browser deliver it even after the page is left.
 * Browsers allow 64 KiB of such bodies at a time, which is enough for MAX_BATCHES of them at three bytes per character.
 */
const MAX_KEEPALIVE_CHARS = 5000;
/**
 * The number of requests over which the queued increments are spread when the visitor leaves the page. There is no time
 * to split and resend a rejected batch, so small batches limit how many increments one rejection takes with it.
 */
const LAST_BATCHES = 8;

export class Sender {
  readonly #pool: Pool;
  readonly #maxWaiting: number;
  readonly #clientId: string;
  readonly #ignorePage: () => void;
  /** The queue of ordinary increments that have not been sent: one entry for each counter, in order of arrival. */
  readonly #unsent = new Map<string, Entry>();
  /**
   * Queued entries that must not be summed with others. Each group becomes a batch of its own, and groups are sent
   * first.
   */
  readonly #groups: Entry[][] = [];
  readonly #onIdle: (() => void)[] = [];
  /** The number of batches created so far, which is also the sequence number of the latest batch. */
  #batches = 0;
  /** The sequence numbers of the batches that are being sent or retried, in ascending order. */
  readonly #inFlight = new Set<number>();
  /** When the last batch was sent. */
  #sentMs = -Infinity;
  /** The number of unsettled calls. */
  #waiting = 0;
  /**
   * Whether `close` was called longer ago than the client's timeout. Closing then stops waiting for batches in flight.
   */
  #isLate = false;
  /** Aborted when closing has finished: nothing is sent afterwards. */
  readonly #finished = new AbortController();
  /** The delay with which the next run of `#pump` was scheduled, or Infinity if none is scheduled. */
  #pumpAfterMs = Infinity;
  #cancelPump: () => void = () => {};
  /**
   * Whether the visitor is leaving the page. Other `pagehide` listeners may still call `increment`, and those calls
   * must be sent at once, because timers will not fire.
   */
  #isLeaving = false;
  #isRechecking = false;

  constructor(pool: Pool, maxWaiting: number) {
    this.#pool = pool;
    this.#maxWaiting = maxWaiting;
    this.#clientId = pool.platform.uniqueId();
    this.#ignorePage = pool.platform.onPageHide(() => {
      this.#isLeaving = true;
      // This timer fires only if the page keeps running or is restored from the back/forward cache.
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
        throw new CounterError('invalid_amount', 'the amount must be a whole number of at least 1');
      }
      signal?.throwIfAborted();
      if (this.#isClosed) throw new CounterError('closed', 'the client is closed');
      if (this.#waiting >= this.#maxWaiting) {
        throw new CounterError(
          'too_many_waiting',
          `${this.#waiting} increments are already waiting (see maxWaiting)`,
        );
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
   * Sends all queued calls, as part of closing the client. Resolves when every call is settled and no batch is in
   * flight. After the client's timeout, it no longer waits for batches whose calls have all been settled.
   */
  flush(): Promise<void> {
    this.#pump();
    void this.#pool.sleep(this.#pool.timeoutOf({}), this.#finished.signal).then(() => {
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
    if (call.idempotencyKey !== undefined) {
      this.#groups.push([entryOf(key, [call], once)]);
      return;
    }
    if (once !== undefined) {
      // Older servers reject any request that contains `once`, so these calls never share a batch with ordinary calls.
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
    if (entry === undefined) {
      entry = entryOf(key);
      this.#unsent.set(key, entry);
    }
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

  /**
   * Rejects a call that has timed out or was aborted. A queued call is withdrawn. If the call has been sent, it rejects
   * with `unknown`, and its batch is still retried.
   */
  #giveUp(call: Call, why: string, reason?: unknown): void {
    const { entry } = call;
    if (entry === undefined || entry.isSent) {
      const text = `${why}: the increment was sent, and may have been counted`;
      return this.#settle(call, new CounterError('unknown', text, { cause: reason }));
    }
    removeFrom(entry, call);
    if (entry.calls.size === 0 && this.#unsent.get(entry.key) === entry) this.#unsent.delete(entry.key);
    const text = `${why}: the increment was not sent, and does not count`;
    const { error: cause } = this.#pool.inTurn[0] ?? {};
    this.#settle(call, reason ?? new CounterError('unavailable', text, { cause }));
  }

  /**
   * Schedules the sending of queued calls: at the end of this turn of the event loop, or after `delayMs` if batches are
   * in flight.
   */
  #pumpSoon(delayMs = LINGER_MS): void {
    if (this.#isLeaving) return this.#pump(true);
    if (this.#pumpAfterMs === 0) return;
    const { platform, freesNumbered } = this.#pool;
    const pauseMs = freesNumbered ? 0 : this.#sentMs + LINGER_MS - platform.nowMs();
    const afterMs = Math.max(0, pauseMs, this.#inFlight.size > 0 ? delayMs : 0);
    if (afterMs >= this.#pumpAfterMs) return;
    this.#cancelPump();
    this.#pumpAfterMs = afterMs;
    this.#cancelPump = platform.after(afterMs, () => {
      this.#pumpAfterMs = Infinity;
      this.#pump();
    });
  }

  /**
   * Turns queued calls into batches and sends them, while a healthy server has room for more. `isLast` means that the
   * page is being left, so everything is sent regardless of health and room.
   */
  #pump(isLast = false): void {
    const most = isLast
      ? Math.ceil((this.#unsent.size + this.#groups.flat().length) / LAST_BATCHES)
      : MAX_ENTRIES;
    while (this.#hasUnsent && !this.#finished.signal.aborted) {
      const endpoint = this.#pool.choose() ?? (isLast ? this.#pool.inTurn[0] : undefined);
      if (endpoint === undefined) return this.#lookForServer();
      if (endpoint.batches >= MAX_BATCHES && !isLast) return;
      const entries = this.#nextEntries(most, endpoint.maxSum);
      if (entries.length === 0) continue;
      void this.#deliver(this.#batchOf(entries), endpoint);
    }
  }

  /**
   * Removes the entries for the next batch from the queue: at most `most` entries, adding at most `limit` to any one
   * counter.
   */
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
   * Called when no server is ready. Checks the health of each server whose backoff has ended, and schedules another
   * attempt. If every server has rejected its health check, for example because of a wrong token, all queued calls
   * fail.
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
      if (leftMs <= 0) void endpoint.check(this.#finished.signal).then(() => this.#pump());
      else waitMs = Math.min(waitMs, leftMs);
    }
    if (waitMs === Infinity || this.#isRechecking) return;
    this.#isRechecking = true;
    void this.#pool.sleep(waitMs, this.#finished.signal).then(() => {
      this.#isRechecking = false;
      this.#pump();
    });
  }

  #batchOf(entries: readonly Entry[]): Batch {
    const number = ++this.#batches;
    const [oldest = number] = this.#inFlight;
    return new Batch(entries, this.#clientId, number, oldest - 1, this.#pool.platform.hasPreflights);
  }

  async #deliver(batch: Batch, first: Endpoint): Promise<void> {
    let endpoint = first;
    this.#inFlight.add(batch.number);
    this.#sentMs = this.#pool.platform.nowMs();
    endpoint.batches++;
    for (;;) {
      const answer = await endpoint.send(batch, batch.body.length <= MAX_KEEPALIVE_CHARS);
      if (this.#settleIfKnown(batch, answer)) break;
      if (this.#canSendElsewhere(batch, answer, endpoint)) {
        this.#groups.push(batch.unsent());
        break;
      }
      if (batch.isLost || batch.misses > MAX_MISSES || !(await this.#mayRepeat(batch, answer))) {
        const { error: cause } = answer;
        const text = 'the increment may have been counted, and cannot be retried safely';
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
    this.#inFlight.delete(batch.number);
    endpoint.batches--;
    this.#endIfIdle();
    this.#pumpSoon(0);
  }

  /**
   * Whether the answer proves that the batch has not been counted and never will be, so that its calls can be queued
   * again for any server. Also records in the batch and the endpoint which server the attempt has reached.
   */
  #canSendElsewhere(batch: Batch, { is, error }: Answer, endpoint: Endpoint): boolean {
    if (is === 'unsent') return !batch.isOpen;
    if (error?.code === 'other_server') {
      endpoint.name = '';
      batch.misses++;
      return !batch.hasArrived;
    }
    batch.hasArrived = true;
    // A removed server checks for an earlier attempt of the batch before it answers `removed`, and never counts
    // anything again.
    return error?.code === 'removed' && !batch.isLost;
  }

  /**
   * Finishes a batch if the answer shows whether it was counted: settles its calls, or queues them again in two halves
   * after a rejection. Returns false if the batch still needs a retry.
   */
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
    // A rejection is not final if an earlier attempt may have been counted, because a server can reject a request
    // before it looks up the idempotency key. Only the errors in `CONFLICTS` come after that lookup.
    if (answer.is !== 'refused' || (batch.isOpen && !isOwnConflict(answer))) return false;
    if (mayBeErrorPage(answer)) {
      // There is no retry, because a proxy that blocks POST would make the calls wait for the whole idempotency window.
      const text = `a proxy answered with status ${answer.status}, so the increment may have been counted; check the proxy's routes and error pages`;
      this.#settleAll(batch, new CounterError('unknown', text, { cause: answer.error }));
      return true;
    }
    // This is how a server that does not support `once` rejects it.
    const isOlder = batch.isOnce && answer.error.message.includes('unknown member');
    const halves = SPLIT.has(answer.status) && !isOlder ? batch.halves() : [];
    this.#groups.push(...halves);
    if (halves.length === 0) this.#settleAll(batch, isOlder ? cannotCountOnce() : answer.error);
    return true;
  }

  /**
   * Waits for the backoff before a retry. Resolves with whether the retry is still allowed: the server must still
   * remember the batch's idempotency key, and the client must not have finished closing.
   */
  async #mayRepeat(batch: Batch, { retryAfterMs }: Answer): Promise<boolean> {
    const { platform } = this.#pool;
    const leftMs = (): number => Math.max(0, batch.untilMs - platform.nowMs());
    const waitMs = Math.max(retryAfterMs, retryDelayMs(platform, ++batch.failures));
    await this.#pool.sleep(Math.min(waitMs, leftMs()), this.#finished.signal);
    return leftMs() > 0 && !this.#finished.signal.aborted;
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

  /**
   * Completes `close` once every call is settled, and either no batch is in flight or the timeout for closing has
   * passed.
   */
  #endIfIdle(): void {
    if (!this.#isClosed || this.#waiting > 0) return;
    const isInFlight = this.#hasUnsent || this.#pool.endpoints.some(({ batches }) => batches > 0);
    if (isInFlight && !this.#isLate) return;
    this.#ignorePage();
    this.#finished.abort();
    for (const resolve of this.#onIdle.splice(0)) resolve();
  }
}

const cannotCountOnce = (): CounterError =>
  new CounterError('not_supported', 'the server does not support the option once; upgrade the server');

/**
 * A server sends these errors only after it has looked up the idempotency key, so they prove that no earlier attempt
 * counted. The status 409 alone proves nothing, because a gateway can answer a retry with a 409 of its own.
 */
const CONFLICTS: ReadonlySet<string> = new Set(['overflow', 'too_many_counters', 'too_many_nodes']);
const isOwnConflict = ({ status, error }: Answer): boolean =>
  status === 409 && CONFLICTS.has(error?.code ?? '');
/**
 * Whether a response is a 404 or 405 without the server's own error code. Such a response can hide a 502 for a request
 * that has counted: nginx sends 404 if its error page is missing, and 405 if it cannot serve that page for a POST.
 */
const mayBeErrorPage = ({ status, error }: Answer): boolean =>
  (status === 404 && error?.code !== 'not_found') || (status === 405 && error?.code !== 'method_not_allowed');
/**
 * The statuses after which a rejected batch is split and sent again, because a single counter or the batch's size may
 * be the cause.
 */
const SPLIT: ReadonlySet<number> = new Set([400, 403, 409, 413]);

/** Extracts each counter's new value from the response to a batch. A missing value becomes NaN. */
function valuesFrom(json: unknown): readonly number[] {
  const { results = [json] } = membersOf(json);
  return listFrom(results).map((result) => Number(membersOf(result)['new_value']));
}
