/**
 * Decides when the write-ahead log is truncated, and truncates it.
 *
 * A snapshot has the counters, but neither the visitors nor the idempotency records. Before a truncation deletes the
 * older segments, it therefore copies those that have not expired to the end of the log. With ten million visitors, the
 * copies take 160 MB, whereas a snapshot of a few counters is due after every increment. So a running server only
 * truncates its log at a snapshot in three cases:
 *
 * - The log has outgrown the snapshot and the copies. The cost of copying is then proportional to what has been written
 *   since the last truncation.
 * - There is little to copy.
 * - An older segment may be lost or damaged, so that memory may have the only copy of its visitors and idempotency records.
 *
 * In the first two cases, and at a stop, a truncation only begins if the disk has room for the copy of the visitors. A
 * copy that fails stays in the log, and the next attempt starts over, so the attempts would take all the room that the
 * operator frees. Idempotency records need no such check, because they are copied one segment at a time, and a later
 * attempt continues with the rest.
 *
 * Recovery requires all segments from the `logFrom` of a snapshot on. A new snapshot names the oldest segment there, and
 * only a truncation raises that number, after it has copied what a segment holds. Without that order, a server could
 * start without a segment, and count the repeats of its visitors again.
 */
import type { Clock } from '../../../common/runtime/clock.ts';
import type { Files } from '../../../common/runtime/files.ts';
import { atMostHourly, type Log } from '../../../common/runtime/log.ts';
import { bytesOfRecord, type IdempotencyRecord } from '../idempotency.ts';
import { ENTRY_CHARS } from '../visit-entry.ts';
import { areOlderSegmentsInDoubt } from './damage.ts';
import type { Snapshot } from './record.ts';
import type { Committed } from './recovery.ts';
import type { WriteAheadLog } from './write-ahead-log.ts';

export interface TruncationOptions extends Committed {
  readonly log: WriteAheadLog;
  readonly files: Files;
  readonly clock: Clock;
  /** Logs an event that is unusual but not an error. */
  readonly warn: Log;
  /** Returns the time in milliseconds on the log's clock, which only advances while the server is running. */
  readonly nowMs: () => number;
  /** The log must be larger than this many bytes before its size triggers a snapshot and a truncation. */
  readonly minLogBytes: number;
}

/** The default for `minLogBytes`. A segment is full at twice this size. */
export const MIN_LOG_BYTES = 16 * 2 ** 20;

/**
 * The copies are written in log records of about this many bytes. An increment can wait for one such record, so they are
 * small while the server is running. At a stop no increment waits, and larger records need fewer syncs.
 */
const RECORD_BYTES = { running: 65_536, stopping: 2 ** 20 };
/** The typical number of bytes that an idempotency record takes in the log, in addition to its size in memory. */
const ENCODING_BYTES = 30;
/** After the disk had too little room, the server does not ask for its free space again for this long. */
export const ROOM_INTERVAL_MS = 5000;

export class Truncation {
  readonly #options: TruncationOptions;
  readonly #warnOfRoom: Log;
  #recordBytes = RECORD_BYTES.running;
  /** When the disk last had too little room. */
  #lackedRoomMs = -Infinity;

  constructor(options: TruncationOptions) {
    this.#options = options;
    this.#warnOfRoom = atMostHourly(options.clock, options.warn);
  }

  /**
   * Whether the log should be truncated now, without waiting for the next snapshot. Every commit calls this. After a
   * lack of room, it asks the file system again every `ROOM_INTERVAL_MS`, because the next snapshot can be hours away.
   */
  isUrgent(snapshotBytes: number): boolean {
    if (this.#options.clock.nowMs() - this.#lackedRoomMs < ROOM_INTERVAL_MS) return false;
    return this.#hasOutgrown(snapshotBytes) && this.checkRoom();
  }

  /**
   * Whether a truncation follows the snapshot that has just been written. `isWanted` says that the truncation was urgent
   * when the snapshot began, or that the server is stopping. The room can have changed since then.
   */
  followsSnapshot(isWanted: boolean): boolean {
    if (areOlderSegmentsInDoubt(this.#options)) return true;
    return (isWanted || this.#isCheap()) && this.checkRoom();
  }

  /** Returns whether the disk may have room for the copy of the visitors. Warns if it has not. */
  checkRoom(): boolean {
    const { files, clock, visitors, minLogBytes } = this.#options;
    const copyBytes = ENTRY_CHARS * visitors.size;
    // The margin is for the increments that are written during the copy.
    const neededBytes = copyBytes + Math.min(copyBytes, minLogBytes);
    if (mayHaveRoom(files, neededBytes)) return true;
    this.#lackedRoomMs = clock.nowMs();
    this.#warnOfRoom(
      `the disk is nearly full, and the log cannot shrink until ${Math.ceil(neededBytes / 1e6)} MB are free: make room, but do not delete the .log files or counters.json in the data directory, which hold counts`,
    );
    return false;
  }

  /** Switches to large records, also in a truncation that has already begun. Call this when the server stops. */
  hurry(): void {
    this.#recordBytes = RECORD_BYTES.stopping;
  }

  /**
   * Deletes the segments before `end`, whose counts must all be in the snapshot that is now `counters.json`. Each segment
   * is deleted as soon as its idempotency records are copied, so that the progress survives a crash.
   */
  async removeBefore(end: number, { slices }: Snapshot): Promise<void> {
    const { idempotencyRecords, log } = this.#options;
    await this.#copyVisitors();
    const ids = idempotencyRecords.idsBefore(end);
    for (let segment = log.oldest; segment < end; segment++) {
      await this.#copyIdempotencyRecords(ids.get(segment) ?? []);
      await log.append({ snapshot: { logFrom: segment + 1, slices } });
      // Copying can take seconds, and another log can have segments with the same names.
      await log.checkDirectory();
      await log.removeBefore(segment + 1);
    }
  }

  /**
   * Whether a truncation would free more than `minLogBytes`, and more than twice what it has to write for the snapshot
   * and the copies.
   */
  #hasOutgrown(snapshotBytes: number): boolean {
    const { log, minLogBytes } = this.#options;
    const copiedBytes = this.#bytesToCopy();
    return log.bytes - copiedBytes > Math.max(minLogBytes, 2 * (snapshotBytes + copiedBytes));
  }

  /**
   * Whether the copies take less than a quarter of a segment. They must fit into one segment even if the estimate is too
   * low, or else they would leave an older segment behind, and every snapshot would truncate the log again.
   */
  #isCheap(): boolean {
    return this.#bytesToCopy() < this.#options.minLogBytes / 2;
  }

  /**
   * Estimates the size of the copies from the tables. The figure for idempotency records can be as low as a third of
   * their real size, if each has a list of large values.
   */
  #bytesToCopy(): number {
    const { idempotencyRecords, visitors, nowMs } = this.#options;
    return ENTRY_CHARS * visitors.size + idempotencyRecords.bytesAt(nowMs(), ENCODING_BYTES);
  }

  async #copyVisitors(): Promise<void> {
    const { visitors, log } = this.#options;
    let copies = '';
    for (const some of visitors.entries(RECORD_BYTES.running / ENTRY_CHARS)) {
      copies += some;
      if (copies.length < this.#recordBytes) continue;
      await log.append({ visitors: copies });
      copies = '';
    }
    if (copies !== '') await log.append({ visitors: copies });
  }

  async #copyIdempotencyRecords(ids: readonly string[]): Promise<void> {
    const { idempotencyRecords, log, nowMs } = this.#options;
    let copies = new Map<string, IdempotencyRecord>();
    let bytes = 0;
    const append = async (): Promise<void> => {
      const segment = log.newest;
      await log.append({ idempotencyRecords: copies });
      for (const id of copies.keys()) idempotencyRecords.moveTo(id, segment);
      copies = new Map();
      bytes = 0;
    };
    for (const id of ids) {
      const record = idempotencyRecords.get(id, nowMs());
      if (record === undefined) continue;
      copies.set(id, record);
      bytes += bytesOfRecord(id, record);
      if (bytes > this.#recordBytes) await append();
    }
    if (copies.size > 0) await append();
  }
}

/**
 * Returns false only if the file system reports some free space, but less than `bytes`. A report of none proves nothing,
 * because some file systems always report that, and root may still have reserved blocks, as in a container's own file
 * system. On a disk that is really full, an attempt wastes nothing.
 */
function mayHaveRoom(files: Files, bytes: number): boolean {
  try {
    const freeBytes = files.freeBytes();
    return freeBytes === 0 || freeBytes >= bytes;
  } catch {
    return true;
  }
}
