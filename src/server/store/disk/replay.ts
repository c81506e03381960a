/**
 * Rebuilds the server's state from the log and the snapshot, and checks that no file is damaged or missing.
 *
 * Totals are merged by taking the larger value. So it does not matter that the log is read before the snapshot, or that
 * both contain some of the same changes.
 */
import { type Identity, noteOutgrown } from '../../../common/crdt/replica-id.ts';
import { HOUR_MS } from '../../../common/runtime/clock.ts';
import { DecodeError, NewerVersionError } from '../../../common/runtime/decode.ts';
import type { Files } from '../../../common/runtime/files.ts';
import { Counters } from '../counters.ts';
import { IdempotencyRecords } from '../idempotency.ts';
import type { IdempotencyLimits } from '../store.ts';
import { latestVisitMs } from '../visit-entry.ts';
import { type VisitorLimits, Visitors } from '../visitors.ts';
import { CorruptFile, DamagedDirectory, scanFrames } from './frame.ts';
import {
  decodeRecord,
  FORMAT,
  type LogRecord,
  type Snapshot,
  type StoredIdentity,
  visitorsOf,
} from './record.ts';
import { bytesOf, readSnapshot, SNAPSHOT_FILE } from './snapshot.ts';
import { contentWith, emptyContent, type Segment, segmentName, segmentNumber } from './segment.ts';
import { latestSnapshots } from './write-ahead-log.ts';

/** The state that was rebuilt by reading the write-ahead log. */
export interface Replayed {
  readonly counters: Counters;
  readonly idempotencyRecords: IdempotencyRecords;
  readonly visitors: Visitors;
  /** The latest time recorded in the log, on the log's own clock. It is 0 if no record has a time. */
  readonly latestMs: number;
  /** The server's node id and replica ids as stored in the log, or undefined if there is no log yet. */
  readonly identity: StoredIdentity | undefined;
  /** The last two snapshots that the log has recorded, oldest first. `counters.json` must match one of them. */
  readonly snapshots: readonly Snapshot[];
  /** The segments of the log, oldest first. */
  readonly segments: readonly ReadSegment[];
  readonly hasTotals: boolean;
}

export interface ReadSegment extends Segment {
  /** The length of the segment's file in bytes. */
  readonly bytes: number;
  /** The byte offset at which the last complete record ends. It is less than `bytes` after an interrupted append. */
  readonly end: number;
}

type Writable<Type> = { -readonly [Key in keyof Type]: Type[Key] };

interface OpenSegment extends Writable<ReadSegment> {
  records: number;
  /** Whether the segment's last record says that the log continues in the next segment. */
  isContinued: boolean;
}

/**
 * The log's clock continues from the latest time in the log, unless that time has reached this limit of 150 years.
 * Releases before 1.1.8 began a log at the time of the system clock, which may have been far in the future, and the time
 * of their visits only had room for 191 years. The clock of such a log steps back to 0, which gives each of
 * its idempotency records and visitors a whole new window.
 */
export const MAX_START_MS = 150 * 365 * 86_400_000;

/** Replay yields to the event loop after this many bytes, which take a few milliseconds to process. */
const PAUSE_BYTES = 2 ** 18;

/**
 * Replays the log without changing any file. `names` lists the files in the data directory. Idempotency records that
 * have expired are dropped. Their age is measured against the latest time in the log. Rejects if a segment is damaged,
 * missing or in a newer format.
 */
export async function replayLog(
  files: Files,
  names: readonly string[],
  limits: IdempotencyLimits & VisitorLimits,
  pause: () => Promise<void>,
): Promise<Replayed> {
  const replay = new Replay(limits);
  const numbers = names
    .map(segmentNumber)
    .filter((number) => number !== undefined)
    .toSorted((a, b) => a - b);
  for (const [index, number] of numbers.entries()) {
    const name = segmentName(number);
    const isLast = index === numbers.length - 1;
    const segment = replay.begin(number);
    let pausedAt = 0;
    const { end, bytes } = await scanFrames(files.pieces(name), name, (frame) => {
      try {
        replay.take(decodeRecord(frame.payload), frame.bytes);
      } catch (error) {
        if (!(error instanceof DecodeError)) throw error;
        if (error instanceof NewerVersionError)
          throw new Error(`${name} cannot be read: ${error.message}`, { cause: error });
        throw new CorruptFile(name, frame.start, `the record is invalid: ${error.message}`);
      }
      if (frame.start - pausedAt < PAUSE_BYTES) return undefined;
      pausedAt = frame.start;
      return pause();
    });
    segment.bytes = bytes;
    segment.end = end;
    if (segment.records > 0) continue;
    // The segment has no complete record. A crash while the newest segment was being created can explain that. But if
    // it is the only segment, the directory must be new: this must be segment 1, and there must be no snapshot.
    const isInterruptedCreation = isLast && (index > 0 || (number === 1 && !names.includes(SNAPSHOT_FILE)));
    if (!isInterruptedCreation) throw new CorruptFile(name, 0, 'the first record of the segment is missing');
    replay.undoBegin();
  }
  replay.checkComplete();
  return replay;
}

/** The snapshot in the log that `counters.json` turned out to match, and the size of that file. */
export interface Placed {
  readonly snapshot: Snapshot;
  readonly bytes: number;
}

/**
 * Merges `counters.json` into the counters that were replayed from the log. Resolves with the snapshot in the log that
 * the file matches, or with undefined if there is no such file. Rejects with a CorruptFile if the file matches none,
 * and with a DamagedDirectory if a required file is missing.
 */
export async function replaySnapshot(
  files: Files,
  names: readonly string[],
  { counters, segments, snapshots }: Replayed,
  identity: Identity,
  pause: () => Promise<void>,
): Promise<Placed | undefined> {
  const oldest = segments[0]?.head.number ?? 1;
  if (!names.includes(SNAPSHOT_FILE)) {
    // Without a snapshot, the log is only complete if it still begins with segment 1.
    if (oldest > 1) throw missing(SNAPSHOT_FILE);
    return undefined;
  }
  let corruption: CorruptFile | undefined;
  for (const snapshot of snapshots.toReversed()) {
    try {
      for await (const totals of readSnapshot(files.pieces(SNAPSHOT_FILE), snapshot)) {
        counters.restore(identity, totals);
        await pause();
      }
    } catch (error) {
      if (!(error instanceof CorruptFile)) throw error;
      // The file may still be the previous snapshot, so try that next. The slices that were already merged passed their
      // checksums, so they are valid data either way.
      corruption ??= error;
      continue;
    }
    if (oldest > snapshot.logFrom) throw missing(segmentName(oldest - 1));
    return { snapshot, bytes: bytesOf(snapshot) };
  }
  throw corruption ?? missing(`the log that belongs to ${SNAPSHOT_FILE} (${segmentName(oldest)} or later)`);
}

const missing = (what: string): Error => new DamagedDirectory(`${what} is missing from the data directory`);

/** Returns the error for two segments that have consecutive numbers, but were not written one after the other. */
const unrelated = ({ head: before }: Segment, { head: after }: Segment): Error =>
  new DamagedDirectory(
    `${segmentName(before.number)} and ${segmentName(after.number)} do not belong together: one of them comes from ${
      before.directory === after.directory
        ? 'an older or newer copy of this directory'
        : 'another data directory'
    }`,
    'Put the original file back if you still have it',
  );

class Replay implements Replayed {
  readonly counters = new Counters();
  readonly idempotencyRecords: IdempotencyRecords;
  readonly visitors: Visitors;
  identity: StoredIdentity | undefined;
  snapshots: readonly Snapshot[] = [];
  segments: OpenSegment[] = [];
  hasTotals = false;
  latestMs = 0;
  readonly #windowMs: number;
  /** The time after which the idempotency records have to be sorted, or Infinity if they are in order. */
  #sortAtMs = Infinity;
  /** The identity and snapshots as they were before the newest segment, so that `undoBegin` can restore them. */
  #before: Pick<Replay, 'identity' | 'snapshots'> = { identity: undefined, snapshots: [] };

  constructor(limits: IdempotencyLimits & VisitorLimits) {
    this.idempotencyRecords = new IdempotencyRecords(limits);
    this.visitors = new Visitors(limits);
    this.#windowMs = limits.windowMs;
  }

  /** Starts a segment: the records that follow belong to it. */
  begin(number: number): OpenSegment {
    const before = this.segments.at(-1);
    if (before !== undefined && number !== before.head.number + 1) throw missing(segmentName(number - 1));
    this.#before = { identity: this.identity, snapshots: this.snapshots };
    const segment = {
      head: { format: FORMAT, number, file: '', snapshots: [] },
      headBytes: 0,
      content: emptyContent,
      bytes: 0,
      end: 0,
      records: 0,
      isContinued: false,
    };
    this.segments.push(segment);
    return segment;
  }

  /** Discards the newest segment. Use this only if the segment is empty or has nothing but its head. */
  undoBegin(): void {
    this.segments.pop();
    this.identity = this.#before.identity;
    this.snapshots = this.#before.snapshots;
  }

  take(record: LogRecord, frame: Buffer): void {
    const segment = this.segments.at(-1);
    if (segment === undefined || (record.segment === undefined) !== segment.records > 0) {
      throw new DecodeError('a segment must have exactly one head, as its first record');
    }
    segment.records++;
    if (record.segment !== undefined) {
      if (record.segment.number !== segment.head.number)
        throw new DecodeError('the segment number in the file differs from the number in its name');
      segment.head = record.segment;
      segment.headBytes = frame.length;
    }
    segment.isContinued = record.isContinued ?? false;
    if (!segment.isContinued) segment.content = contentWith(segment.content, frame);
    this.identity = record.identity ?? this.identity;
    this.snapshots = latestSnapshots(this.snapshots, record);
    this.#takeTimes(record, segment.head.number);
    if (record.totals === undefined) return;
    if (this.identity === undefined)
      throw new DecodeError('it has counter totals, but no earlier record names the server');
    noteOutgrown(this.identity, record.outgrown ?? []);
    this.hasTotals = true;
    this.counters.restore(this.identity, record.totals);
  }

  #takeTimes(logRecord: LogRecord, segment: number): void {
    const { idempotencyRecords, totals, timeMs: nowMs } = logRecord;
    const visitors = visitorsOf(logRecord);
    let recordMs = 0;
    if (visitors !== undefined) {
      this.visitors.add(visitors);
      recordMs = latestVisitMs(visitors);
    }
    for (const { timeMs } of idempotencyRecords?.values() ?? []) recordMs = Math.max(recordMs, timeMs);
    // Releases before 1.1.8 set the log's clock back if the system clock was behind it, and did not always record that.
    // A record with totals reveals such a step, because its times are those of new requests, and not of copies.
    // A visit only has an hour, so it only shows that the clock was not past the end of that hour.
    if (totals !== undefined) {
      if (idempotencyRecords?.size) this.#stepBackTo(recordMs);
      else if (visitors) this.#stepBackTo(recordMs + HOUR_MS - 1);
    }
    // An idempotency key can be reused after it expires, and the snapshotter copies old records forward. So an older
    // record can follow a newer one with the same id, and `restore` keeps the newer of the two.
    for (const [id, record] of idempotencyRecords ?? []) this.idempotencyRecords.restore(id, record, segment);
    if (nowMs !== undefined) this.#stepBackTo(nowMs);
    this.latestMs = nowMs ?? Math.max(this.latestMs, recordMs);
    this.#dropExpired(logRecord);
  }

  /** Drops what has expired after each record, because a log can have three times as much as the server had in memory. */
  #dropExpired({ idempotencyRecords, totals, visitors }: LogRecord): void {
    // Idempotency records are dropped in the order of the log, in which their copies follow newer records. So they are
    // sorted soon after the last copy. Sorting after each copy would take too long.
    if (totals === undefined && idempotencyRecords !== undefined) {
      this.#sortAtMs = this.latestMs + this.#windowMs / 10;
    } else if (totals !== undefined && this.latestMs > this.#sortAtMs) {
      this.#sortAtMs = Infinity;
      this.idempotencyRecords.sort(this.latestMs);
    }
    this.idempotencyRecords.dropExpired(this.latestMs);
    // A table that has forgotten an hour ignores all further visits up to that hour, so trimming is only safe if the clock
    // cannot step back later. That is certain after a record in the current format, if the clock is decades from its limit.
    if (visitors !== undefined && this.latestMs < MAX_START_MS / 2) this.visitors.trim(this.latestMs);
  }

  /** Sets the log's clock and the times of the idempotency records back to `timeMs`, if they are later. */
  #stepBackTo(timeMs: number): void {
    if (timeMs >= this.latestMs) return;
    this.idempotencyRecords.endAt(timeMs);
    this.latestMs = timeMs;
  }

  /**
   * Throws if records or segments are missing, or if two segments do not belong together. Every segment but the newest
   * must end with a complete record that marks it as continued. A newest segment that has only a head is discarded,
   * because a crash may have happened before the previous segment was marked.
   */
  checkComplete(): void {
    const [newest, before] = [this.segments.at(-1), this.segments.at(-2)];
    if (newest?.records === 1 && before !== undefined) {
      if (before.isContinued && !isFollowedBy(before, newest)) throw unrelated(before, newest);
      this.undoBegin();
    } else if (newest?.isContinued === true) {
      throw missing(segmentName(newest.head.number + 1));
    }
    for (const [index, segment] of this.segments.slice(0, -1).entries()) {
      const name = segmentName(segment.head.number);
      if (segment.end < segment.bytes)
        throw new CorruptFile(name, segment.end, 'its last record is incomplete');
      if (!segment.isContinued)
        throw new CorruptFile(name, segment.end, 'the record that links to the next segment is missing');
      const after = this.segments[index + 1];
      if (after !== undefined && !isFollowedBy(segment, after)) throw unrelated(segment, after);
    }
  }
}

/**
 * Whether the second segment directly follows the first, according to the checksum in its head. Older versions did not
 * write that checksum, so a segment without it is accepted if the first segment is also from such a version.
 */
function isFollowedBy({ head, content }: Segment, { head: { after } }: Segment): boolean {
  if (after === undefined) return head.directory === undefined;
  return after.bytes === content.bytes && after.crc32 === content.crc32;
}
