/**
 * Commits concurrent operations in batches that share a sync.
 *
 * Operations collect in the open batch while the committing batch is written and synced. A synced batch is published
 * and acknowledged, and the next one follows. So a slow disk does one sync per batch, not per increment. Full batches
 * wait for their turn while new ones open behind them; only one batch is committing at a time.
 *
 * An operation builds on all before it, so each look-up here covers the pending batches and what is committed.
 */
import assert from 'node:assert';
import { type CounterState, ownPartsOf, type Totals } from '../../../common/crdt/counter-state.ts';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import type { Identity, Outgrown } from '../../../common/crdt/replica-id.ts';
import type { Clock } from '../../../common/runtime/clock.ts';
import { ApiError } from '../api-error.ts';
import { bytesOfRecord, type IdempotencyRecord } from '../idempotency.ts';
import type { LogRecord } from './record.ts';
import type { Committed } from './recovery.ts';
import type { WriteAheadLog } from './write-ahead-log.ts';

interface GroupCommitOptions extends Committed {
  readonly log: WriteAheadLog;
  /** The time by the log's clock. */
  readonly nowMs: () => number;
  readonly clock: Clock;
  /** Runs a task after all received requests have been handled. */
  readonly afterThisTurn: (task: () => void) => void;
  /** Called after a batch has been acknowledged, with the duration of the write and sync. */
  readonly onCommit: (batch: Batch, durationMs: number) => void;
  /** Called when a write has failed. It must call `fail`. */
  readonly onFailure: (error: unknown) => void;
  /** Called when a write takes very long. It must call `fail`. */
  readonly onStall: () => void;
  /** Called when such a write has succeeded. It must call `resume`. */
  readonly onResponse: () => void;
}

/** How long a write can take before the disk counts as one that does not respond. */
export const PATIENCE_MS = 5000;

export class GroupCommit {
  readonly #options: GroupCommitOptions;
  /** The waiting batches, oldest first. The last is open unless it is full. */
  #waiting: Batch[] = [];
  /** After a failure, this is the batch that may or may not be on the disk. */
  #committing: Batch | undefined;
  #failure: ApiError | undefined;

  constructor(options: GroupCommitOptions) {
    this.#options = options;
  }

  /** The reason why commits have stopped. */
  get failure(): ApiError | undefined {
    return this.#failure;
  }

  /** The number of counters, with the new ones of pending batches. */
  get counters(): number {
    return this.#options.counters.size + this.#sum(({ newCounters }) => newCounters);
  }

  hasRoomForIdempotencyRecord(): boolean {
    const records = this.#sum(({ idempotencyRecords }) => idempotencyRecords.size);
    const bytes = this.#sum(({ idempotencyBytes }) => idempotencyBytes);
    return this.#options.idempotencyRecords.hasRoomFor(records + 1, this.#options.nowMs(), bytes);
  }

  pendingKeys(): string[] {
    return [this.#committing, ...this.#waiting].flatMap((batch) => [...(batch?.states.keys() ?? [])]);
  }

  /** The newest state of a counter. */
  stateOf(key: string): CounterState | undefined {
    return this.batchOf(key)?.states.get(key) ?? this.#options.counters.get(key);
  }

  /** The pending batch with the latest change of a counter. */
  batchOf(key: string): Batch | undefined {
    return this.#latest(({ states }) => states.has(key));
  }

  /** The last pending batch. When it is on the disk, all others are too. */
  get newestBatch(): Batch | undefined {
    return this.#waiting.at(-1) ?? this.#committing;
  }

  /** The idempotency record with an id, and its batch while that is pending. */
  idempotencyRecordOf(id: string): { record: IdempotencyRecord; batch: Batch | undefined } | undefined {
    const batch = this.#latest(({ idempotencyRecords }) => idempotencyRecords.has(id));
    const record =
      batch?.idempotencyRecords.get(id) ?? this.#options.idempotencyRecords.get(id, this.#options.nowMs());
    return record && { record, batch };
  }

  /** Whether a visitor has counted. */
  hasVisitor(hash: string): boolean {
    const { visitors, nowMs } = this.#options;
    return (
      visitors.has(hash, nowMs()) ||
      this.#latest(({ visitorHashes }) => visitorHashes.has(hash)) !== undefined
    );
  }

  /** The open batch. Add the operation to it in the same turn. Throws the failure if there is one. */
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

  /** Stops committing: rejects the pending batches and all later operations. */
  fail(reason: ApiError): void {
    this.#failure = reason;
    this.#committing?.reject(
      new ApiError(
        'unknown_outcome',
        'the disk failed while this was being stored: try again later with the same idempotency key',
      ),
    );
    for (const batch of this.#waiting.splice(0)) batch.reject(reason);
  }

  /** Accepts operations again. What was committing when it failed is on the disk and visible, or never will be. */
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
      // If the whole process has been paused, the disk may have responded meanwhile.
      const stall = clock.after(PATIENCE_MS, () =>
        afterThisTurn(() => {
          if (this.#committing !== batch || this.#failure !== undefined) return;
          onStall();
          assert(this.#failure !== undefined, 'onStall calls fail');
        }),
      );
      // The append can start a new segment; treating a record as older than it is does no harm.
      const segment = log.newest;
      try {
        await log.append(batch);
      } catch (error) {
        onFailure(error);
        assert(this.#failure !== undefined, 'onFailure calls fail');
        return;
      } finally {
        stall.cancel();
      }
      this.#publish(batch, segment);
      this.#committing = undefined;
      batch.resolve();
      if (this.#failure !== undefined) onResponse();
      assert(this.#failure === undefined, 'onResponse calls resume');
      onCommit(batch, clock.nowMs() - startMs);
    }
  }

  /** Makes a committed batch visible. */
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

/** Operations that share a log record, take effect together and are acknowledged together. */
export class Batch implements LogRecord {
  readonly nodeId: string;
  /** The new states of the changed counters. */
  readonly states = new Map<string, CounterState>();
  /** The changed parts of the counters that a merge or another replica id has changed. */
  readonly #merged = new Map<string, GCounter>();
  readonly idempotencyRecords = new Map<string, IdempotencyRecord>();
  idempotencyBytes = 0;
  /** Entries of the visitors who count with this batch. */
  visitors?: string;
  readonly visitorHashes = new Set<string>();
  /** Set if the disk changes to another replica id. */
  identity?: Identity;
  /** Totals under earlier replica ids that others outgrow with this batch. */
  readonly outgrown: Outgrown[number][] = [];
  increments = 0;
  /** How many of its counters no earlier batch has. */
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
    // Nobody may be waiting; avoid an unhandled rejection.
    this.committed.catch(() => {});
  }

  get isFull(): boolean {
    return this.#bytes + this.idempotencyBytes >= FULL_BYTES;
  }

  /**
   * Replaces the state of a counter. `merged` are its changed parts; without them, this is an increment. Its parts follow from the
   * state, so the thousands of increments that wait for a sync need no map each.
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

  /** The changed parts of the counters. */
  get totals(): Totals {
    const totals = new Map<string, GCounter>();
    for (const [key, state] of this.states) totals.set(key, this.#merged.get(key) ?? ownPartsOf(this, state));
    return totals;
  }

  addVisitor(hash: string, entry: string): void {
    this.visitorHashes.add(hash);
    this.visitors = (this.visitors ?? '') + entry;
  }

  remember(id: string, record: IdempotencyRecord): void {
    this.idempotencyRecords.set(id, record);
    this.idempotencyBytes += bytesOfRecord(id, record);
  }
}

/** A batch's record grows to about this length, and is one string in memory. */
const FULL_BYTES = 4 * 2 ** 20;
/** The size of a total in a record, without its name. */
const TOTAL_BYTES = 20;
