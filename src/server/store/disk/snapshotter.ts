/**
 * Writes snapshots and cuts the log behind them.
 *
 * It writes a snapshot slice by slice, while requests continue, under a temporary name. One rename replaces the last
 * snapshot, and only then are the covered log segments removed. The log has everything, so a failed snapshot is
 * retried, and nothing else stops.
 */
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import { type Clock, type Timer, pause } from '../../../common/runtime/clock.ts';
import { type IdempotencyRecord, bytesOfRecord } from '../idempotency.ts';
import type { Counter } from '../counters.ts';
import { partsOf } from '../../../common/crdt/counter-state.ts';
import { asError } from '../../../common/runtime/error.ts';
import type { Files } from '../../../common/runtime/files.ts';
import type { Log } from '../../../common/runtime/log.ts';
import type { Snapshot } from './record.ts';
import type { Committed } from './recovery.ts';
import type { WriteAheadLog } from './write-ahead-log.ts';
import {
  SNAPSHOT_TEMPORARY,
  SNAPSHOT_FILE,
  bytesOf,
  snapshotSlices,
  writeTemporarySnapshot,
} from './snapshot.ts';

interface SnapshotterOptions extends Committed {
  readonly files: Files;
  readonly log: WriteAheadLog;
  readonly clock: Clock;
  /** The time by the log's clock. */
  readonly nowMs: () => number;
  /** The length of the present snapshot in bytes; undefined if there is none. */
  readonly snapshotBytes: number | undefined;
  /** The log is cut only from this length on. */
  readonly minLogBytes: number;
  /** Logs when snapshots fail, and when they succeed again. */
  readonly warn: Log;
  /** Called when the log has failed. */
  readonly onFailure: (error: unknown) => void;
}

/** How long changes collect before the next snapshot, at least. */
const FOLLOW_MS = 500;
/** After a snapshot, the time for each of its bytes until the next one: half an hour for a megabyte. */
const FOLLOW_MS_PER_BYTE = 1_800_000 / 2 ** 20;
/** The longest such time: timers of the system end at 25 days. */
const LAST_FOLLOW_MS = 20 * 86_400_000;
/** The shortest log that a server cuts. */
export const MIN_LOG_BYTES = 16 * 2 ** 20;
/** The size of a log record with carried-over idempotency records; one record can exceed it. */
const CARRIED_BYTES = 65_536;
/** The number of visitors in such a record. */
const CARRIED_VISITORS = 4096;
/** The number of counters that are read at a time. */
const CHUNK_COUNTERS = 256;
/** The wait after a failure, doubled with each further one, and its limit. */
const FIRST_RETRY_MS = 1000;
const LAST_RETRY_MS = 30_000;
/** The pause between two slices leaves most of the time to requests. */
const PAUSE_MS = 2;

export class Snapshotter {
  readonly #options: SnapshotterOptions;
  /** Whether the snapshot lacks changes. */
  #behind: boolean;
  /** Whether the newest segment contains changes. */
  #hasLogged = false;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #snapshotBytes = 0;
  /** The next snapshot comes at this time, or when the log has outgrown this one. */
  #nextMs = 0;
  /** The bytes of idempotency records that were carried over into the newest segment. */
  #carriedBytes = 0;
  /** The latest snapshot, while the log has it but its rename might have failed. */
  #unplaced: Snapshot | undefined;
  /** Failed attempts in a row. */
  #failures = 0;
  #hasWarned = false;
  #closing = false;
  #written = 0;

  constructor(options: SnapshotterOptions) {
    this.#options = options;
    this.#behind = options.snapshotBytes === undefined;
    this.#hasWritten(options.snapshotBytes ?? 0);
  }

  get written(): number {
    return this.#written;
  }

  #hasWritten(bytes: number): void {
    this.#snapshotBytes = bytes;
    this.#nextMs = this.#options.clock.nowMs() + Math.min(bytes * FOLLOW_MS_PER_BYTE, LAST_FOLLOW_MS);
  }

  /** Call this when counters have changed. */
  changed(): void {
    this.#behind = true;
    this.#hasLogged = true;
    if (this.#running !== undefined || this.#closing) return;
    if (this.#failures === 0 && this.#hasOutgrown()) this.#start();
    else if (this.#timer === undefined)
      this.#startIn(Math.max(FOLLOW_MS, this.#nextMs - this.#options.clock.nowMs()));
  }

  #startIn(delayMs: number): void {
    this.#timer = this.#options.clock.after(delayMs, () => this.#start());
  }

  /** Writes a last snapshot if anything has changed. Resolves when all writes have ended. */
  async close(): Promise<void> {
    this.#closing = true;
    this.#timer?.cancel();
    await this.#running;
    if (this.#behind || this.#hasLogged) this.#start();
    await this.#running;
  }

  /** Whether the log is long enough to cut. Carried-over records count as part of the snapshot. */
  #hasOutgrown(): boolean {
    const grown = this.#options.log.bytes - this.#carriedBytes;
    return grown > Math.max(this.#options.minLogBytes, 2 * (this.#snapshotBytes + this.#carriedBytes));
  }

  #start(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    const { log, onFailure } = this.#options;
    const earlier = log.failure;
    this.#running = this.#write().then(
      () => {
        this.#running = undefined;
        if (this.#hasWarned) this.#options.warn(`${SNAPSHOT_FILE} can be written again`);
        this.#failures = 0;
        this.#hasWarned = false;
        if (this.#behind) this.changed();
      },
      (error: unknown) => {
        this.#running = undefined;
        this.#behind = true;
        this.#hasLogged = true;
        if (log.failure !== undefined) onFailure(log.failure);
        // A snapshot that fills the disk can make the log fail too, and must not come back soon.
        if (error !== earlier) this.#failures++;
        // A failure of the log has a message of its own.
        if (error !== log.failure) this.#warnOf(error);
        if (!this.#closing) this.#startIn(Math.min(LAST_RETRY_MS, FIRST_RETRY_MS * 2 ** this.#failures));
      },
    );
  }

  #warnOf(error: unknown): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.#options.warn(
      `${SNAPSHOT_FILE} cannot be written (${asError(error).message}): trying again; the log has everything, and grows until then`,
    );
  }

  /**
   * Writes a snapshot. The counters include all changes in older segments before it begins. The log records the
   * snapshot before the rename, so counters.json can be checked at any moment.
   */
  async #write(): Promise<void> {
    const { files, log } = this.#options;
    if (this.#unplaced !== undefined) await this.#place(this.#unplaced);
    // A failed attempt can have left one. If the disk is full, the log needs that room for its repair.
    if ((await files.list()).includes(SNAPSHOT_TEMPORARY)) await files.remove(SNAPSHOT_TEMPORARY);
    if (log.failure !== undefined) throw log.failure;
    this.#behind = false;
    // A rotation before closing makes the next start fast, and reveals an older copy put over these files.
    if (this.#closing || this.#hasOutgrown()) {
      this.#hasLogged = false;
      await log.rotate();
    }
    const logFrom = log.newest;
    const slices = await writeTemporarySnapshot(files, snapshotSlices(this.#entries()), () => this.#pause());
    const snapshot = { logFrom, slices };
    await log.append({ snapshot });
    await this.#place(snapshot);
    if (log.oldest < logFrom) await this.#cut(logFrom);
  }

  /**
   * Renames the temporary snapshot. The log knows two snapshots, the one in place and the next one, so this one must
   * be in place before another is written.
   */
  async #place(snapshot: Snapshot): Promise<void> {
    const { files } = this.#options;
    this.#unplaced = snapshot;
    if ((await files.list()).includes(SNAPSHOT_TEMPORARY)) {
      await files.rename(SNAPSHOT_TEMPORARY, SNAPSHOT_FILE);
    }
    await files.syncDirectory();
    this.#unplaced = undefined;
    this.#hasWritten(bytesOf(snapshot));
    this.#written++;
  }

  /** All counters, read in chunks, since counters can be added between two slices. */
  *#entries(): Generator<[string, GCounter]> {
    const { identity } = this.#options.log;
    for (let chunk = this.#next(); chunk.length > 0; chunk = this.#next(chunk.at(-1)?.key)) {
      for (const counter of chunk) yield [counter.key, partsOf(identity, counter)];
    }
  }

  #next(after?: string): Counter[] {
    const chunk: Counter[] = [];
    for (const counter of this.#options.counters.list('', after)) {
      if (chunk.push(counter) === CHUNK_COUNTERS) break;
    }
    return chunk;
  }

  /**
   * Removes the segments before `logFrom`. Snapshots contain neither visitors nor idempotency records, so those still
   * needed first move to the remaining segments; the records from one segment after the other, so that a crash in
   * between leaves less to do, however long the log was.
   */
  async #cut(logFrom: number): Promise<void> {
    const { idempotencyRecords, visitors, log } = this.#options;
    this.#carriedBytes = 0;
    for (const some of visitors.entries(CARRIED_VISITORS)) {
      this.#carriedBytes += await log.append({ visitors: some });
    }
    const ids = idempotencyRecords.idsBefore(logFrom);
    for (let segment = log.oldest; segment < logFrom; segment++) {
      await this.#carry(ids.get(segment) ?? []);
      await log.removeBefore(segment + 1);
    }
  }

  async #carry(ids: readonly string[]): Promise<void> {
    const { idempotencyRecords, log, nowMs } = this.#options;
    let carried = new Map<string, IdempotencyRecord>();
    let bytes = 0;
    const append = async (): Promise<void> => {
      const segment = log.newest;
      this.#carriedBytes += await log.append({ idempotencyRecords: carried });
      for (const id of carried.keys()) idempotencyRecords.moveTo(id, segment);
      carried = new Map();
      bytes = 0;
    };
    for (const id of ids) {
      const record = idempotencyRecords.get(id, nowMs());
      if (record === undefined) continue;
      carried.set(id, record);
      bytes += bytesOfRecord(id, record);
      if (bytes > CARRIED_BYTES) await append();
    }
    if (carried.size > 0) await append();
  }

  #pause(): Promise<void> {
    if (this.#closing) return Promise.resolve();
    return pause(this.#options.clock, PAUSE_MS);
  }
}
