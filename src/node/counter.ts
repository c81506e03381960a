/**
 * The counter. Each node keeps its own total in `seq-kv` under `counter-<node id>`, and no other node writes that key.
 * An add raises the node's total with a compare-and-swap (CAS). A read returns the sum of all nodes' totals.
 *
 * **Reads are fresh.** `seq-kv` may answer a read from an old state, but never from a state older than the reader's own
 * last change to the store. So before a node sums the totals, it changes the store: with its next CAS if adds are
 * waiting, and otherwise with a *barrier*, which writes a value that has never been written before. That write is sent
 * after the read arrived, so the sum includes every add that was acknowledged before the read. This relies on how
 * Maelstrom implements `seq-kv`: a write that changes the store acts on its newest state. Sequential consistency alone
 * does not promise that.
 *
 * **A lost reply counts once.** If a CAS gets no reply, the node sends the same CAS again, with the same `from` and
 * `to`. Totals only grow, so the key never holds `from` again once the CAS has been applied, and at most one copy can
 * succeed. If the store refuses a copy, the node reads its key to find out what happened (see `#commit`).
 *
 * **A restart loses nothing.** A node keeps nothing on disk, and acknowledges an add only when the store has it. A new
 * process reads its total from the store before its first CAS. A CAS of the previous process may still be in flight,
 * so the node does not rely on its own copy of the total until it has seen the key change from the value that it read.
 *
 * The node works on one write at a time, and all requests that arrive in the meantime share the next one.
 * docs/how-it-works.md has the proof.
 */
import type { CounterType } from '../common/crdt/counter-type.ts';
import { pause } from '../common/runtime/clock.ts';
import { excerpt } from '../common/runtime/quoting.ts';
import { type Random, uniqueIntegers } from '../common/runtime/random.ts';
import type { Counter } from './message-loop.ts';
import { type OpenRequest, OpenRequests, RequestError } from './requests.ts';
import { retry, type RetryOptions } from './retry.ts';
import type { KeyValueStore } from './seq-kv-client.ts';

/** The maximum number of groups of reads that may be fetching the totals at the same time. */
const MAX_READ_GROUPS = 16;
/** The longest pause between two writes. See `gatherMs`. */
export const MAX_GATHER_MS = 10;

export interface CounterOptions<Total> extends RetryOptions {
  /** The arithmetic of totals. A total is a plain number, except with `--workload pn-counter`. */
  readonly arithmetic: CounterType<Total>;
  readonly store: KeyValueStore;
  readonly nodeId: string;
  /** The ids of all nodes, including this one. */
  readonly nodeIds: readonly string[];
  /** How long a client's request may take before it fails. */
  readonly deadlineMs: number;
  /** True with `--store memory`. Writes then take no time, so there is no reason to pause between them. */
  readonly isInMemory?: boolean;
}

/** Unanswered adds with their deltas, in order of arrival. */
type Adds = Map<OpenRequest<void>, number>;
/** A group of unanswered reads that share one write to the store, and then one sum. */
type Reads = Set<OpenRequest<number>>;

export class PerNodeCounter<Total> implements Counter {
  readonly #options: CounterOptions<Total>;
  readonly #arithmetic: CounterType<Total>;
  readonly #ownKey: string;
  readonly #otherKeys: readonly string[];
  readonly #barrier: () => Promise<void>;
  readonly #requests: OpenRequests;
  /** All unanswered adds, including those in the CAS that is in flight. An add leaves when it succeeds or fails. */
  readonly #adds: Adds = new Map();
  /** The reads that are waiting for the next write to the store. */
  #waitingReads: Reads = new Set();
  /** The number of groups of reads that are fetching the totals. */
  #readGroups = 0;
  #isWriting = false;
  /**
   * This node's total, if the key is known to hold the `to` of the latest CAS. No older CAS can change the key after
   * that, because the total that it expects is gone. Undefined after a start, while a CAS is in flight, and after a CAS
   * was given up.
   */
  #ownTotal: Total | undefined;
  /**
   * The largest total that this node has seen under each key. Reads sum these, so that a group of reads that finishes
   * late cannot return less than a group that finished earlier.
   */
  readonly #largestTotals = new Map<string, Total>();

  constructor(options: CounterOptions<Total>) {
    const { arithmetic, store, nodeId, nodeIds, clock, random, deadlineMs } = options;
    this.#options = options;
    this.#arithmetic = arithmetic;
    this.#ownKey = `counter-${nodeId}`;
    this.#otherKeys = nodeIds.filter((id) => id !== nodeId).map((id) => `counter-${id}`);
    this.#barrier = barrierOf(store, nodeId, random);
    this.#requests = new OpenRequests(clock, deadlineMs);
  }

  add(delta: number): Promise<void> {
    if (delta === 0) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const add = this.#requests.open(resolve, reject, () => this.#adds.delete(add));
      this.#adds.set(add, delta);
      this.#startWriting();
    });
  }

  read(): Promise<number> {
    return new Promise((resolve, reject) => {
      const reads = this.#waitingReads;
      const read = this.#requests.open(resolve, reject, () => reads.delete(read));
      reads.add(read);
      this.#startWriting();
    });
  }

  close(): void {
    this.#requests.close();
  }

  #startWriting(): void {
    if (!this.#isWriting) void this.#writeLoop();
  }

  /** Writes to the store, one write at a time, for as long as requests are waiting. */
  async #writeLoop(): Promise<void> {
    const { clock, isInMemory = false } = this.#options;
    this.#isWriting = true;
    for (;;) {
      // Only reads that arrived before a write was sent may rely on it. Later reads wait for the next write.
      const reads = this.#takeWaitingReads();
      if (reads.size === 0 && this.#adds.size === 0) break;
      const startedMs = clock.nowMs();
      try {
        await this.#write(reads);
        if (reads.size > 0) void this.#answerReads(reads);
      } catch (error) {
        // Retries only end in an error if nobody is waiting any more, or if the key holds something other than a total.
        for (const request of [...this.#adds.keys(), ...reads]) request.reject(error);
      }
      const pauseMs = isInMemory ? 0 : gatherMs(clock.nowMs() - startedMs);
      if (pauseMs > 0 && this.#adds.size + this.#waitingReads.size > 0) await pause(clock, pauseMs);
    }
    this.#isWriting = false;
  }

  /** Removes and returns the waiting reads. Returns an empty group if too many groups are already fetching totals. */
  #takeWaitingReads(): Reads {
    if (this.#readGroups >= MAX_READ_GROUPS) return new Set();
    const reads = this.#waitingReads;
    this.#waitingReads = new Set();
    return reads;
  }

  /**
   * Changes the store, so that `reads` cannot see a stale state: with a CAS if adds are waiting, or else with a
   * barrier. A refused CAS changes nothing, but `#swap` then writes a barrier anyway.
   */
  async #write(reads: Reads): Promise<void> {
    const isNeeded = (): boolean => this.#adds.size > 0 || reads.size > 0;
    if (this.#adds.size > 0) {
      const from = this.#ownTotal ?? (await this.#fetchOwnTotal(isNeeded));
      const { batch, to } = this.#nextBatch(from);
      if (batch.length > 0) return this.#commit(batch, from, to, isNeeded);
    }
    if (reads.size > 0) await retry(this.#barrier, isNeeded, this.#options);
  }

  /** Reads this node's total from the store, after a barrier so that it is not stale. */
  async #fetchOwnTotal(isNeeded: () => boolean): Promise<Total> {
    await retry(this.#barrier, isNeeded, this.#options);
    return retry(() => this.#readOwnTotal(), isNeeded, this.#options);
  }

  /**
   * Returns the adds for the next CAS, and the total that they lead to. Rejects any add that would overflow the total.
   */
  #nextBatch(from: Total): { batch: OpenRequest<void>[]; to: Total } {
    const batch: OpenRequest<void>[] = [];
    let to = from;
    for (const [add, delta] of this.#adds) {
      const raised = this.#arithmetic.increment(to, delta);
      if (raised === undefined) {
        add.reject(totalOverflowError(delta));
      } else {
        batch.push(add);
        to = raised;
      }
    }
    return { batch, to };
  }

  /** Raises this node's total from `from` to `to`, and answers the adds in `batch` according to the outcome. */
  async #commit(
    batch: readonly OpenRequest<void>[],
    from: Total,
    to: Total,
    isNeeded: () => boolean,
  ): Promise<void> {
    // If `from` was only read from the store, an older CAS with the same `from` may still be in flight.
    const isOnlyCas = this.#ownTotal !== undefined;
    this.#ownTotal = undefined;
    for (const add of batch) add.mayTakeEffect = true;
    const { isConfirmed, total } = await retry(() => this.#swap(from, to), isNeeded, this.#options);

    if (!this.#arithmetic.equals(total, to)) {
      // An older CAS changed the key first, so this one can never succeed. Its adds stay queued for the next CAS.
      for (const add of batch) add.mayTakeEffect = false;
      return;
    }
    this.#ownTotal = to;
    if (isConfirmed || isOnlyCas) {
      // Either the store confirmed the CAS, or its reply was lost and nothing else can have written `to`.
      for (const add of batch) add.resolve();
    } else {
      // An older CAS may have written the same total. Acknowledging could lose these adds, and sending them again could
      // count them twice, so their clients get an indefinite error.
      const text = `${this.#ownKey} now holds ${JSON.stringify(to)}, but an earlier add may have written that instead of this one`;
      for (const add of batch) add.reject(new RequestError('timeout', text));
    }
  }

  /**
   * Sends the CAS once. Resolves with this node's total afterwards, and with whether the store confirmed the CAS. A
   * refusal does not prove that the CAS failed, because an earlier copy may have succeeded, so the key is then read.
   */
  async #swap(from: Total, to: Total): Promise<{ isConfirmed: boolean; total: Total }> {
    const isFirstAdd = this.#arithmetic.equals(from, this.#arithmetic.zero);
    const outcome = await this.#options.store.compareAndSwap(this.#ownKey, from, to, isFirstAdd);
    if (outcome === 'ok') return { isConfirmed: true, total: to };
    await this.#barrier();
    const total = await this.#readOwnTotal();
    if (this.#isAtLeast(total, from) && !this.#arithmetic.equals(total, from))
      return { isConfirmed: false, total };
    // The key has not grown, so the store compared `from` with a stale state. Throwing makes `retry` send the CAS
    // again.
    throw new Error(
      `the store refused to swap ${JSON.stringify(from)} in a key that holds ${JSON.stringify(total)}`,
    );
  }

  /** Fetches the totals in parallel, and answers `reads` with their sum. Call this only after a write to the store. */
  async #answerReads(reads: Reads): Promise<void> {
    this.#readGroups++;
    try {
      const ownTotal = this.#ownTotal;
      const fetchTotal = async (key: string): Promise<void> => {
        const isKnown = key === this.#ownKey && ownTotal !== undefined;
        const total = isKnown
          ? ownTotal
          : await retry(
              () => this.#readTotal(key),
              () => reads.size > 0,
              this.#options,
            );
        this.#largestTotals.set(key, this.#arithmetic.merge(this.#largestTotal(key), total));
      };
      await Promise.all([this.#ownKey, ...this.#otherKeys].map(fetchTotal));
      const value = this.#arithmetic.value(this.#largestTotals.values());
      if (value === undefined) throw sumOverflowError();
      for (const read of reads) read.resolve(value);
    } catch (error) {
      for (const read of reads) read.reject(error);
    }
    this.#readGroups--;
    this.#startWriting();
  }

  /**
   * Reads this node's total. Throws if it is smaller than a total seen earlier, which means that the store lost data.
   */
  async #readOwnTotal(): Promise<Total> {
    const total = await this.#readTotal(this.#ownKey);
    const largest = this.#largestTotal(this.#ownKey);
    if (this.#isAtLeast(total, largest)) return total;
    throw new Error(`${this.#ownKey} fell from ${JSON.stringify(largest)} to ${JSON.stringify(total)}`);
  }

  /** Reads the total under `key`. A missing key means that its node has not added anything yet. */
  async #readTotal(key: string): Promise<Total> {
    const json = await this.#options.store.read(key);
    if (json === undefined) return this.#arithmetic.zero;
    if (this.#arithmetic.isTotal(json)) return json;
    throw new RequestError(
      'abort',
      `${key} holds ${excerpt(JSON.stringify(json))}, which is not a counter's total`,
    );
  }

  #largestTotal(key: string): Total {
    return this.#largestTotals.get(key) ?? this.#arithmetic.zero;
  }

  #isAtLeast(total: Total, minimum: Total): boolean {
    return this.#arithmetic.equals(this.#arithmetic.merge(total, minimum), total);
  }
}

/**
 * Returns a function that writes a barrier: a new value under the key `barrier-<node id>`. Once the write is confirmed,
 * this node's reads cannot return a state from before it. Each call writes a different value, also across restarts,
 * because writing a value that the key already holds is not a change, and `seq-kv` may apply it to a stale state.
 */
export function barrierOf(store: KeyValueStore, nodeId: string, random: Random): () => Promise<void> {
  const nextValue = uniqueIntegers(random);
  return () => store.write(`barrier-${nodeId}`, nextValue());
}

/**
 * Returns how long to pause after a write that took `writeMs`: a sixteenth of that time, or 0 if that is under 1 ms.
 * The clients that the write has answered are about to send new requests. Without the pause, those would just miss the
 * next write and have to wait for all of it. The pause only improves latency, and correctness does not depend on it.
 */
export const gatherMs = (writeMs: number): number =>
  writeMs < 16 ? 0 : Math.min(writeMs / 16, MAX_GATHER_MS);

export const totalOverflowError = (delta: number): RequestError =>
  new RequestError('abort', `adding ${delta} would take this node's total past the limit of 2^53 - 1`);

export const sumOverflowError = (): RequestError =>
  new RequestError('abort', 'the sum of all totals exceeds the limit of 2^53 - 1');
