/**
 * Group commit: writes concurrent operations to the log in batches, so that they share one disk sync.
 *
 * While one batch is being written and synced (the committing batch), new operations are added to the next one (the
 * open batch). When the sync completes, the batch's changes become visible to readers, its requests are acknowledged,
 * and the next batch is written. A slow disk therefore costs one sync per batch, not one per increment. If the open
 * batch gets full, it waits in a queue and another batch is opened behind it.
 *
 * Each operation must see the effects of all earlier operations, even if they are not on disk yet. So the lookups in
 * this file search the pending (waiting or committing) batches first, and then the committed state.
 */
import assert from 'node:assert';
import { type CounterState, ownPartsOf, type Totals } from '../../../common/crdt/counter-state.ts';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import type { Identity, Outgrown } from '../../../common/crdt/replica-id.ts';
import type { Clock } from '../../../common/runtime/clock.ts';
import { ApiError } from '../api-error.ts';
import { bytesOfRecord, type IdempotencyRecord } from '../idempotency.ts';
import type { Incremented } from '../state-machine.ts';
import type { LogRecord } from './record.ts';
import type { Committed } from './recovery.ts';
import type { WriteAheadLog } from './write-ahead-log.ts';

interface GroupCommitOptions extends Committed {
  readonly log: WriteAheadLog;
  /** Returns the time in milliseconds on the log's clock, which only advances while the server is running. */
  readonly nowMs: () => number;
  readonly clock: Clock;
  /** Runs a task after the requests that have already arrived are handled, like `setImmediate`. */
  readonly afterThisTurn: (task: () => void) => void;
  /** Called after a batch has been acknowledged, with the duration of the write and sync. */
  readonly onCommit: (batch: Batch, durationMs: number) => void;
  /** Called when a write to the log has failed. The callback must call `GroupCommit.fail`. */
  readonly onFailure: (error: unknown) => void;
  /** Called when a write has been running for `DISK_TIMEOUT_MS`. The callback must call `GroupCommit.fail`. */
  readonly onStall: () => void;
  /** Called when a write succeeds after `onStall` reported it. The callback must call `GroupCommit.resume`. */
  readonly onResponse: () => void;
}

/** If a write takes longer than this, the disk is considered unresponsive, and increments are refused. */
export const DISK_TIMEOUT_MS = 5000;

export class GroupCommit {
  readonly #options: GroupCommitOptions;
  /** The batches that wait to be written, oldest first. New operations join the last batch unless it is full. */
  #waiting: Batch[] = [];
  /** The batch that is being written. After a failure, it stays here, and may or may not be on disk. */
  #committing: Batch | undefined;
  #failure: ApiError | undefined;
  #isStalled = false;

  constructor(options: GroupCommitOptions) {
    this.#options = options;
  }

  /** The error that new operations are refused with after a disk failure, or undefined if the disk works. */
  get failure(): ApiError | undefined {
    return this.#failure;
  }

  /** Whether `onStall` has reported a write that is still running. */
  get isStalled(): boolean {
    return this.#isStalled;
  }

  /** The number of counters, including those that uncommitted batches will create. */
  get counters(): number {
    return this.#options.counters.size + this.#sum(({ newCounters }) => newCounters);
  }

  /** The number of visitors without those of views, including the visitors of uncommitted batches. */
  get keptVisitors(): number {
    return this.#options.visitors.keptSize + this.#sum(({ keptVisitors }) => keptVisitors);
  }

  hasRoomForIdempotencyRecord(): boolean {
    const records = this.#sum(({ idempotencyRecords }) => idempotencyRecords.size);
    const bytes = this.#sum(({ idempotencyBytes }) => idempotencyBytes);
    return this.#options.idempotencyRecords.hasRoomFor(records + 1, this.#options.nowMs(), bytes);
  }

  pendingKeys(): string[] {
    return [this.#committing, ...this.#waiting].flatMap((batch) => [...(batch?.states.keys() ?? [])]);
  }

  /** Returns a counter's latest state, including uncommitted changes, or undefined if the counter does not exist. */
  stateOf(key: string): CounterState | undefined {
    return this.batchOf(key)?.states.get(key) ?? this.#options.counters.get(key);
  }

  /** Returns the newest uncommitted batch that changes this counter, or undefined if there is none. */
  batchOf(key: string): Batch | undefined {
    return this.#latest(({ states }) => states.has(key));
  }

  /** The newest uncommitted batch, if any. Batches commit in order, so waiting for this batch waits for all of them. */
  get newestBatch(): Batch | undefined {
    return this.#waiting.at(-1) ?? this.#committing;
  }

  /** Looks up an idempotency record. If the record is not on disk yet, `batch` is the batch that will store it. */
  idempotencyRecordOf(id: string): { record: IdempotencyRecord; batch: Batch | undefined } | undefined {
    const batch = this.#latest(({ idempotencyRecords }) => idempotencyRecords.has(id));
    const record =
      batch?.idempotencyRecords.get(id) ?? this.#options.idempotencyRecords.get(id, this.#options.nowMs());
    return record && { record, batch };
  }

  /** Whether the visitor with this hash has already been counted, either on disk or in an uncommitted batch. */
  hasVisitor(hash: string): boolean {
    const { visitors, nowMs } = this.#options;
    return (
      visitors.has(hash, nowMs()) ||
      this.#latest(({ visitorHashes }) => visitorHashes.has(hash)) !== undefined
    );
  }

  /**
   * Returns the batch that new operations join, and creates it if necessary. The caller must add its operation before
   * it awaits anything, because the write can start at that point. Throws `failure` if the disk has failed.
   */
  openBatch(): Batch {
    if (this.#failure !== undefined) throw this.#failure;
    const newest = this.#waiting.at(-1);
    if (newest !== undefined && !newest.isFull) return newest;
    const batch = new Batch(this.#options.log.identity.nodeId);
    this.#waiting.push(batch);
    if (newest === undefined && this.#committing === undefined) {
      this.#options.afterThisTurn(() => void this.#commit());
    }
    return batch;
  }

  /** Resolves when no batch is pending, or after a failure. */
  async idle(): Promise<void> {
    while (this.#failure === undefined) {
      const batch = this.#committing ?? this.#waiting[0];
      if (batch === undefined) return;
      await batch.committed.catch(() => {});
    }
  }

  /**
   * Stops committing. The batch that is being written is rejected with `unknown_outcome`, because it may have reached
   * the disk. Waiting batches and all later operations are rejected with `reason`.
   */
  fail(reason: ApiError): void {
    this.#failure = reason;
    this.#committing?.reject(
      new ApiError(
        'unknown_outcome',
        'the disk or the log failed while this request was being stored, so it may or may not have been counted: try again later with the same idempotency key',
      ),
    );
    for (const batch of this.#waiting.splice(0)) batch.reject(reason);
  }

  /**
   * Accepts operations again after `fail`. By now, the batch that was being written at the time of the failure must
   * either be on disk and visible to readers, or have been removed from the log for good.
   */
  resume(): void {
    this.#committing = undefined;
    this.#failure = undefined;
  }

  /** The newest pending batch for which `holds` is true. */
  #latest(holds: (batch: Batch) => boolean): Batch | undefined {
    const waiting = this.#waiting.findLast(holds);
    if (waiting !== undefined) return waiting;
    return this.#committing !== undefined && holds(this.#committing) ? this.#committing : undefined;
  }

  #sum(count: (batch: Batch) => number): number {
    let sum = this.#committing === undefined ? 0 : count(this.#committing);
    for (const batch of this.#waiting) sum += count(batch);
    return sum;
  }

  /** Commits batch after batch until none is waiting. */
  async #commit(): Promise<void> {
    const { log, clock, afterThisTurn, onCommit, onFailure, onStall, onResponse } = this.#options;
    for (let batch = this.#waiting.shift(); batch !== undefined; batch = this.#waiting.shift()) {
      assert(this.#committing === undefined, 'only one batch commits at a time');
      assert(this.#failure === undefined, 'no batch commits after a failure');
      this.#committing = batch;
      const startMs = clock.nowMs();
      // If the whole process was paused, the timer can fire although the write has finished. So let pending I/O
      // callbacks run before reporting a stall.
      const stall = clock.after(DISK_TIMEOUT_MS, () =>
        afterThisTurn(() => {
          if (this.#committing !== batch || this.#failure !== undefined) return;
          this.#isStalled = true;
          onStall();
          assert(this.#failure !== undefined, 'onStall calls fail');
        }),
      );
      // Note which segment will hold the batch's idempotency records. The append may start a newer segment, but a
      // number that is too low only makes a truncation copy the records forward earlier than necessary.
      const segment = log.newest;
      try {
        await log.commit(batch);
      } catch (error) {
        onFailure(error);
        assert(this.#failure !== undefined, 'onFailure calls fail');
        return;
      } finally {
        stall.cancel();
        this.#isStalled = false;
      }
      this.#publish(batch, segment);
      this.#committing = undefined;
      batch.resolve();
      if (this.#failure !== undefined) onResponse();
      assert(this.#failure === undefined, 'onResponse calls resume');
      onCommit(batch, clock.nowMs() - startMs);
    }
  }

  /** Applies a batch that is now on disk to the in-memory state, which makes its changes visible to readers. */
  #publish(batch: Batch, segment: number): void {
    const { counters, idempotencyRecords, visitors, nowMs } = this.#options;
    for (const [key, state] of batch.states) counters.set(key, state);
    if (batch.visitors !== undefined) {
      visitors.add(batch.visitors);
      visitors.trim(nowMs());
    }
    for (const [id, record] of batch.idempotencyRecords) idempotencyRecords.set(id, record, segment);
  }
}

/** A group of operations that are written as one log record. They take effect and are acknowledged together. */
export class Batch implements LogRecord {
  readonly nodeId: string;
  /** The new states of the changed counters. */
  readonly states = new Map<string, CounterState>();
  /**
   * The changed parts (totals by replica id, and the lower bound) of each counter that was merged in this batch, or
   * whose replica id changed during the batch. Counters that were only incremented are not in this map.
   */
  readonly #merged = new Map<string, GCounter>();
  readonly idempotencyRecords = new Map<string, IdempotencyRecord>();
  idempotencyBytes = 0;
  /** The concatenated log entries of the visitors that this batch counts for the first time (see visit-entry.ts). */
  visitors?: string;
  readonly visitorHashes = new Set<string>();
  /** How many of those visitors are not visitors of views. */
  keptVisitors = 0;
  /** The server's new identity, if the server switches to a new replica id in this batch. */
  identity?: Identity;
  /**
   * The pairs of an earlier replica id of this server and a counter key for which this batch merges a larger total from
   * another server. This server's own share of such a total has moved to its current replica id.
   */
  readonly outgrown: Outgrown[number][] = [];
  increments = 0;
  /** The number of counters that this batch creates. */
  newCounters = 0;
  /** Resolves when the batch is on the disk. Rejects with an ApiError if it is not, or might not be. */
  readonly committed: Promise<void>;
  #bytes = 0;
  resolve: () => void = () => {};
  reject: (reason: Error) => void = () => {};

  constructor(nodeId: string) {
    this.nodeId = nodeId;
    this.committed = new Promise((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    });
    // It is possible that no caller awaits this promise, so prevent an unhandled rejection.
    this.committed.catch(() => {});
  }

  get isFull(): boolean {
    return this.#bytes + this.idempotencyBytes >= FULL_BYTES;
  }

  /**
   * Records the new state of a counter. For a merge, `merged` holds the totals that changed. For an increment, omit it:
   * the changed total is derived from `state` when the batch is written, which saves allocating a map per increment.
   */
  set(key: string, state: CounterState, merged?: GCounter): void {
    const before = this.states.get(key);
    this.states.set(key, state);
    this.#bytes += key.length + this.nodeId.length + TOTAL_BYTES;
    for (const name of merged?.keys() ?? []) this.#bytes += name.length + TOTAL_BYTES;
    const earlier = this.#merged.get(key);
    const hasOnlyGrown = merged === undefined && (before?.suffix ?? state.suffix) === state.suffix;
    if (hasOnlyGrown && earlier === undefined) return;
    const own = before === undefined ? [] : ownPartsOf(this, before);
    this.#merged.set(key, new Map([...(earlier ?? own), ...(merged ?? ownPartsOf(this, state))]));
  }

  /** The data for the log record: for each changed counter, the new values of the totals that changed. */
  get totals(): Totals {
    const totals = new Map<string, GCounter>();
    for (const [key, state] of this.states) totals.set(key, this.#merged.get(key) ?? ownPartsOf(this, state));
    return totals;
  }

  /** Records the effects of a request, of whose increments `counted` have counted. */
  add({ states, added, visits, keptVisitors }: Incremented, counted: number): void {
    for (const [key, state] of states) this.set(key, state);
    for (const [hash, entry] of visits) {
      this.visitorHashes.add(hash);
      this.visitors = (this.visitors ?? '') + entry;
    }
    this.increments += counted;
    this.newCounters += added;
    this.keptVisitors += keptVisitors;
  }

  remember(id: string, record: IdempotencyRecord): void {
    this.idempotencyRecords.set(id, record);
    this.idempotencyBytes += bytesOfRecord(id, record);
  }
}

/** A batch is full at about this many bytes. The limit is needed because its log record is built as one string. */
const FULL_BYTES = 4 * 2 ** 20;
/** The estimated number of bytes that one total takes in a log record, not counting its key and replica id. */
const TOTAL_BYTES = 20;
