/**
 * Reads the log and the snapshot, and checks that they are complete.
 *
 * Merging is idempotent and commutative, so overlaps and the order of reading do not matter.
 */
import { type Identity, noteOutgrown } from '../../../common/crdt/replica-id.ts';
import { DecodeError, NewerVersionError } from '../../../common/runtime/decode.ts';
import type { Files } from '../../../common/runtime/files.ts';
import { Counters } from '../counters.ts';
import { IdempotencyRecords } from '../idempotency.ts';
import type { IdempotencyLimits } from '../store.ts';
import { fromEarlier, latestVisitMs, type VisitorLimits, Visitors } from '../visitors.ts';
import { ADVICE, CorruptFile, scanFrames } from './frame.ts';
import { decodeRecord, FORMAT, type LogRecord, type Snapshot, type StoredIdentity } from './record.ts';
import { bytesOf, readSnapshot, SNAPSHOT_FILE } from './snapshot.ts';
import {
  contentWith,
  emptyContent,
  latestSnapshots,
  type Segment,
  segmentName,
  segmentNumber,
} from './write-ahead-log.ts';

/** What the log contains. */
export interface Replayed {
  readonly counters: Counters;
  readonly idempotencyRecords: IdempotencyRecords;
  readonly visitors: Visitors;
  /** The latest time by the clock of the log; undefined if it has none. */
  readonly latestMs: number | undefined;
  /** Undefined if there is no log. */
  readonly identity: StoredIdentity | undefined;
  /** The snapshots that counters.json may be, oldest first. */
  readonly snapshots: readonly Snapshot[];
  /** Oldest first. */
  readonly segments: readonly ReadSegment[];
  readonly hasTotals: boolean;
}

export interface ReadSegment extends Segment {
  /** The length of the file. */
  readonly bytes: number;
  /** Where its last complete record ends. */
  readonly end: number;
}

type Writable<Type> = { -readonly [Key in keyof Type]: Type[Key] };

interface OpenSegment extends Writable<ReadSegment> {
  records: number;
  /** Whether its last record says that the log continues in the next segment. */
  isContinued: boolean;
}

/** How much of a segment is read between two pauses: some milliseconds of work. */
const PAUSE_BYTES = 2 ** 18;

/**
 * Reads all segments among the files with these names. Drops idempotency records whose window has passed by the time of
 * the log, which is at most `wallClockMs`. Changes no file.
 */
export async function replayLog(
  files: Files,
  names: readonly string[],
  limits: IdempotencyLimits & VisitorLimits,
  wallClockMs: number,
  pause: () => Promise<void>,
): Promise<Replayed> {
  const replay = new Replay(limits, wallClockMs);
  const numbers = names
    .map((name) => segmentNumber(name) ?? 0)
    .filter((number) => number > 0)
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
        throw new CorruptFile(name, frame.start, `there is no valid record there: ${error.message}`);
      }
      if (frame.start - pausedAt < PAUSE_BYTES) return undefined;
      pausedAt = frame.start;
      return pause();
    });
    segment.bytes = bytes;
    segment.end = end;
    if (segment.records > 0) continue;
    // An interrupted creation leaves this. If it is all there is, it must be the very first segment.
    const isUnborn = isLast && (index > 0 || (number === 1 && !names.includes(SNAPSHOT_FILE)));
    if (!isUnborn) throw new CorruptFile(name, 0, 'it has no head');
    replay.undoBegin();
  }
  replay.checkWhole();
  return replay;
}

/** The snapshot that counters.json is. */
export interface Placed {
  readonly snapshot: Snapshot;
  readonly bytes: number;
}

/**
 * Merges the snapshot into what the log contains. Resolves with which one it is, or undefined if there is none. Rejects
 * with a CorruptFile if it is not one that the log knows.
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
    // A log that begins with the first segment contains everything.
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
      // The file may be the snapshot before. If it is, what has been merged is the beginning of that.
      corruption ??= error;
      continue;
    }
    if (oldest > snapshot.logFrom) throw missing(segmentName(oldest - 1));
    return { snapshot, bytes: bytesOf(snapshot) };
  }
  throw corruption ?? missing(`the log of ${SNAPSHOT_FILE} (${segmentName(oldest)} or later)`);
}

const missing = (what: string): Error =>
  new Error(`${what} is missing from the data directory. Nothing has been changed. ${ADVICE}`);

/** Two segments that were not written one after the other. */
const unrelated = ({ head: before }: Segment, { head: after }: Segment): Error =>
  new Error(
    `${segmentName(before.number)} and ${segmentName(after.number)} do not belong together: one of them is of ${
      before.directory === after.directory ? 'another time' : 'another data directory'
    }. Nothing has been changed. Put back the file that was there. ${ADVICE}`,
  );

class Replay implements Replayed {
  readonly counters = new Counters();
  readonly idempotencyRecords: IdempotencyRecords;
  readonly visitors: Visitors;
  identity: StoredIdentity | undefined;
  snapshots: readonly Snapshot[] = [];
  segments: OpenSegment[] = [];
  hasTotals = false;
  latestMs: number | undefined;
  readonly #wallClockMs: number;
  /** What the log contained before the newest segment. */
  #before: Pick<Replay, 'identity' | 'snapshots'> = { identity: undefined, snapshots: [] };

  constructor(limits: IdempotencyLimits & VisitorLimits, wallClockMs: number) {
    this.idempotencyRecords = new IdempotencyRecords(limits);
    this.visitors = new Visitors(limits);
    this.#wallClockMs = wallClockMs;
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

  /** Forgets the newest segment, of which there is no more than the head. */
  undoBegin(): void {
    this.segments.pop();
    this.identity = this.#before.identity;
    this.snapshots = this.#before.snapshots;
  }

  take(record: LogRecord, frame: Buffer): void {
    const segment = this.segments.at(-1);
    if (segment === undefined || (record.segment === undefined) !== segment.records > 0) {
      throw new DecodeError('the head is not the first record');
    }
    segment.records++;
    if (record.segment !== undefined) {
      if (record.segment.number !== segment.head.number) throw new DecodeError('this is another segment');
      segment.head = record.segment;
      segment.headBytes = frame.length;
    }
    segment.isContinued = record.isContinued ?? false;
    if (!segment.isContinued) segment.content = contentWith(segment.content, frame);
    this.identity = record.identity ?? this.identity;
    this.snapshots = latestSnapshots(this.snapshots, record);
    this.#takeTimes(record);
    if (record.totals === undefined) return;
    if (this.identity === undefined) throw new DecodeError('there are totals before an identity');
    noteOutgrown(this.identity, record.outgrown ?? []);
    this.hasTotals = true;
    this.counters.restore(this.identity, record.totals);
  }

  #takeTimes({ idempotencyRecords, earlierVisitors, timeMs: nowMs, ...rest }: LogRecord): void {
    const visitors = earlierVisitors === undefined ? rest.visitors : fromEarlier(earlierVisitors);
    if (visitors !== undefined) {
      this.visitors.add(visitors);
      this.latestMs = Math.max(this.latestMs ?? 0, latestVisitMs(visitors));
    }
    for (const [id, record] of idempotencyRecords ?? []) {
      // A record that was carried over may follow a later one under the same id, from after the first had expired.
      this.idempotencyRecords.restore(id, record, this.segments.at(-1)?.head.number ?? 0);
      this.latestMs = Math.max(this.latestMs ?? 0, record.timeMs);
    }
    if (nowMs !== undefined) {
      this.idempotencyRecords.endAt(nowMs);
      this.latestMs = nowMs;
    }
    // So that no more is in memory than will be needed.
    if (this.latestMs !== undefined) {
      this.idempotencyRecords.dropExpired(Math.min(this.latestMs, this.#wallClockMs));
    }
  }

  /**
   * Throws if records are missing, or if segments do not belong together. Only the newest segment may end in an incomplete
   * record or without saying that it is continued. A segment counts from its second record on: before that, the record that
   * says that the log continues there may not be on the disk.
   */
  checkWhole(): void {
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
      if (!segment.isContinued) throw new CorruptFile(name, segment.end, 'the log should continue there');
      const after = this.segments[index + 1];
      if (after !== undefined && !isFollowedBy(segment, after)) throw unrelated(segment, after);
    }
  }
}

/** Whether a segment was written after another. Those of earlier versions do not say. */
function isFollowedBy({ head, content }: Segment, { head: { after } }: Segment): boolean {
  if (after === undefined) return head.directory === undefined;
  return after.bytes === content.bytes && after.crc32 === content.crc32;
}
