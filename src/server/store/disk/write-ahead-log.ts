/**
 * The write-ahead log, which makes changes to the counters durable.
 *
 * The server keeps all counters in memory. Before it acknowledges a change, it appends a record of the change to this
 * log and syncs it, so a record survives any crash once `append` has resolved. At startup, recovery.ts rebuilds the
 * counters from the log and the latest snapshot. A record holds the new totals of the counters, not the amounts that
 * were added. Totals are merged by taking the larger value, so it does no harm to apply a record twice, or on top of a
 * snapshot that already includes it.
 *
 * This file only writes the log. record.ts defines the records, frame.ts adds a length and checksums to each record,
 * group-commit.ts combines concurrent requests into one record, and replay.ts reads the log back.
 *
 * The log is split into numbered files called segments, and only the newest segment is appended to. When a snapshot
 * covers the older segments, truncation.ts can delete them. The segments are linked in both directions:
 *
 *   counters-000007.log:   head   record   record   "continued"
 *   counters-000008.log:   head   record
 *
 * The head, which is the first record of a segment, has the length and checksum of the previous segment. This reveals a
 * file from another directory or from another point in time. The "continued" record says that a next segment exists.
 * Without it, a log whose newest file was lost would look complete. To start a new segment (a rotation), we write its
 * head under a temporary name, sync and rename the file, and only then append "continued" to the old segment. Recovery
 * ignores a newest segment that has only a head, so a crash between any two steps is harmless.
 *
 * Operations run one at a time, in the order of the calls, and each append is synced before the next begins. A crash
 * can therefore only damage the last record of the newest segment, and that record was never acknowledged. Recovery
 * drops such a record. It treats any other damage as corruption, and refuses to start.
 *
 * A failed write needs more care than a crash. After a failed sync, the page cache can hold data that never reached the
 * disk, and a second sync can succeed without writing that data. The file can also end in a record that was never
 * acknowledged. So we never append to that file again. The log rejects every operation until `renew` has copied the
 * acknowledged records into a new file and renamed it over the old one. The server also calls `renew` at every start,
 * because it cannot know whether the last write of the previous process failed.
 */
import assert from 'node:assert';
import { type Identity, noteOutgrown } from '../../../common/crdt/replica-id.ts';
import { asError } from '../../../common/runtime/error.ts';
import { type AppendFile, type Files, orClose } from '../../../common/runtime/files.ts';
import { DirectoryCheck, DirectoryError } from './directory-check.ts';
import { encodeFrame } from './frame.ts';
import { encodeRecord, FORMAT, type LogRecord, type SegmentHead, type Snapshot } from './record.ts';
import { contentWith, emptyContent, type Segment, segmentName } from './segment.ts';

/** What the server knows about the log on disk. Recovery builds this, and `WriteAheadLog` keeps it up to date. */
export interface Log {
  readonly newest: Segment;
  /** The head and the length in bytes of each segment except the newest, oldest first. */
  readonly older: readonly { readonly head: SegmentHead; readonly bytes: number }[];
  /** The server's current and earlier replica ids, from the latest record that has an `identity`. */
  readonly identity: Identity;
  /** The last two snapshots that the log has recorded, oldest first. `counters.json` must match one of them. */
  readonly snapshots: readonly Snapshot[];
  /**
   * Records that recovery has created and that `renew` still has to append, such as a new replica id for a copied
   * directory. The other fields already reflect these records.
   */
  readonly missing: readonly LogRecord[];
  /**
   * The names of older segments and of the snapshot if the directory is a copy. The program that copied them may not
   * have synced them, so `renew` rewrites and syncs them.
   */
  readonly unsynced: readonly string[];
}

/** Returns the state of the log in an empty data directory, before the first segment has been written. */
export const emptyLog = (identity: Identity): Log => ({
  newest: {
    head: { format: FORMAT, number: 1, file: '', snapshots: [] },
    headBytes: 0,
    content: emptyContent,
  },
  older: [],
  identity,
  snapshots: [],
  missing: [],
  unsynced: [],
});

/** A new file is written under this temporary name, and renamed when it is complete and synced. */
const INCOMPLETE = 'counters.log.tmp';

/** While a long file is written, a background sync starts after this many bytes, so that the final sync is short. */
const SYNC_BYTES = 16 * 2 ** 20;

type ContentOf = (fingerprint: string) => Iterable<Buffer> | AsyncIterable<Buffer>;

/**
 * Writes and syncs a new file under the temporary name, and resolves with the open file. `contentOf` receives the
 * fingerprint that identifies the new file, and yields the bytes to write.
 */
async function writeIncomplete(files: Files, contentOf: ContentOf): Promise<AppendFile> {
  if ((await files.list()).includes(INCOMPLETE)) await files.remove(INCOMPLETE);
  const file = await files.open(INCOMPLETE);
  const write = async (): Promise<void> => {
    let earlier = Promise.resolve();
    let unsynced = 0;
    for await (const bytes of contentOf(file.fingerprint)) {
      await file.append(bytes);
      unsynced += bytes.length;
      if (unsynced < SYNC_BYTES) continue;
      unsynced = 0;
      await earlier;
      earlier = file.sync();
      earlier.catch(() => {});
    }
    // Check the result of the background sync too, because a later sync can succeed although an earlier one failed.
    await earlier;
    await file.sync();
  };
  try {
    await orClose(file, write());
  } catch (error) {
    // The fragment may have filled the disk, and a rescue may need that room.
    await files.remove(INCOMPLETE).catch(() => {});
    throw error;
  }
  return file;
}

interface OpenSegment {
  readonly segment: Segment;
  readonly file: AppendFile;
}

/**
 * Writes a segment to the temporary file: first its head, then the frames that `rest` yields. The caller must rename
 * the file afterward.
 */
async function writeSegment(
  files: Files,
  { directory, ...others }: SegmentHead,
  identity: Identity,
  rest: () => AsyncIterable<Buffer> | readonly Buffer[],
): Promise<OpenSegment> {
  let head: SegmentHead = others;
  let headBytes = 0;
  let content = emptyContent;
  const file = await writeIncomplete(files, async function* (fingerprint) {
    head = { ...others, format: FORMAT, file: fingerprint, directory: directory ?? fingerprint };
    const frame = encodeFrame(encodeRecord({ segment: head, identity }));
    headBytes = frame.length;
    content = contentWith(content, frame);
    yield frame;
    for await (const bytes of rest()) {
      content = contentWith(content, bytes);
      yield bytes;
    }
  });
  return { segment: { head, headBytes, content }, file };
}

/**
 * Reads a segment's file, and yields the frames after its head, up to the last record that was successfully appended.
 * If `isChecked` is true, rejects with a DirectoryError when the file's checksum differs from that of what was written.
 */
async function* restOf(
  files: Files,
  { head, headBytes, content }: Segment,
  isChecked: boolean,
): AsyncGenerator<Buffer> {
  const name = segmentName(head.number);
  let read = emptyContent;
  for await (const piece of headBytes === 0 ? [] : files.pieces(name)) {
    const bytes = piece.subarray(0, content.bytes - read.bytes);
    yield bytes.subarray(Math.max(0, headBytes - read.bytes));
    read = isChecked ? contentWith(read, bytes) : { ...read, bytes: read.bytes + bytes.length };
    if (read.bytes === content.bytes) break;
  }
  if (isChecked && read.crc32 !== content.crc32)
    throw new DirectoryError('missing', head.number, 'does not match what was written to it');
}

/**
 * After a failed write, `renew` writes this buffer to test for free space before the log accepts records again. The
 * size is enough for a few batches and a small snapshot.
 */
const SPARE_ROOM = Buffer.alloc(2 ** 20);

/** The record that ends every segment except the newest. It lets recovery notice that the next segment is missing. */
const CONTINUED = encodeFrame(encodeRecord({ isContinued: true }));

/**
 * The log's file is in one of three states:
 *
 * - Not open yet, before the first successful `renew`: `#file` is undefined, and `#failure` is set.
 * - Open: `#file` can be appended to, and `#failure` is undefined.
 * - Given up, after a failed append or because `renew` is replacing it: `#file` is closed, and `#failure` is set.
 *
 * `#renewed` is only set while `#failure` is set. `#directoryError` can be set in the second and the third state, and
 * blocks appends in both. A successful `renew` leads to the second state, and clears `#renewed` and `#directoryError`.
 */
export class WriteAheadLog {
  readonly #files: Files;
  readonly #directory: DirectoryCheck;
  readonly #segmentBytes: number;
  #log: Log;
  /**
   * The state that `renew` was about to switch to when its final rename failed. A rename can take effect although it
   * reports an error, so the next call to `renew` checks whether it has to adopt this state.
   */
  #renewed: Log | undefined;
  /** The file of the newest segment, or undefined until the first `renew` has succeeded. */
  #file: AppendFile | undefined;
  #last: Promise<unknown> = Promise.resolve();
  /** Why `#file` must not be appended to, or undefined if it may be. */
  #failure: Error | undefined = new Error('the log is not open');
  /** Set when the directory is found missing or replaced. Unlike `#failure`, this leaves `#file` open and intact. */
  #directoryError: DirectoryError | undefined;
  /** The segments before this number have not been verified since the directory was last missing or replaced. */
  #putBackBefore = 0;
  #fullAtBytes: number;

  /**
   * The log rejects all operations until `renew` has succeeded. It starts a new segment when the newest one has reached
   * `segmentBytes` bytes.
   */
  constructor(files: Files, log: Log, segmentBytes: number) {
    this.#files = files;
    this.#directory = new DirectoryCheck(files);
    for (const { head } of log.older) this.#directory.claim(head);
    this.#log = log;
    this.#segmentBytes = segmentBytes;
    // Treat a segment in an older format as full, so that the first append starts a segment in the current format.
    this.#fullAtBytes = log.newest.head.format < FORMAT ? 0 : segmentBytes;
  }

  get identity(): Identity {
    return this.#log.identity;
  }

  /** The id of the data directory (see `SegmentHead.directory`). Undefined until the first `renew` has succeeded. */
  get directory(): string | undefined {
    return this.#log.newest.head.directory;
  }

  /** The total size of all segments, in bytes. */
  get bytes(): number {
    return this.#log.older.reduce((sum, { bytes }) => sum + bytes, this.#log.newest.content.bytes);
  }

  /** The number of the newest segment. */
  get newest(): number {
    return this.#log.newest.head.number;
  }

  /** The number of the oldest segment. */
  get oldest(): number {
    return this.newest - this.#log.older.length;
  }

  /** The name and the length in bytes of each segment except the newest, oldest first. */
  get olderSegments(): { readonly name: string; readonly bytes: number }[] {
    return this.#log.older.map(({ head, bytes }) => ({ name: segmentName(head.number), bytes }));
  }

  /** Whether a segment has been put back after the directory was missing or replaced, and has not been verified. */
  get hasPutBackSegments(): boolean {
    return this.oldest < this.#putBackBefore;
  }

  /** The snapshots that `counters.json` may match. */
  get snapshots(): readonly Snapshot[] {
    return this.#log.snapshots;
  }

  /**
   * The error that every operation currently rejects with, or undefined if the log is writable. It is set before the
   * first `renew`, after a failed append, and when the directory is found missing or replaced. `renew` clears it.
   */
  get failure(): Error | undefined {
    return this.#directoryError ?? this.#failure;
  }

  /**
   * Makes the log writable, at startup or after a failed write. Copies the acknowledged records of the newest segment
   * into a new file, and renames that file over the old one. If this rejects, it is safe to call it again.
   *
   * The old file cannot be trusted: the page cache may hold data that never reached the disk, and the file may end in a
   * record that was never acknowledged. Neither another sync nor overwriting the data in place is sure to fix that.
   * This also applies at startup, because the last write of the previous process may have failed.
   */
  async renew(): Promise<void> {
    const files = this.#files;
    await this.#last;
    // Only a repair after a failed write has to verify the old file. At startup, recovery has just checked it.
    const isRepair = this.#file !== undefined;
    // A repair cannot succeed without the old file, and must not touch the files of another log.
    if (isRepair) await this.checkDirectory();
    if (this.#renewed !== undefined && !(await files.list()).includes(INCOMPLETE)) this.#log = this.#renewed;
    this.#renewed = undefined;
    if (isRepair) await (await writeIncomplete(files, () => [SPARE_ROOM])).close();
    for (const name of this.#log.unsynced) {
      await (await writeIncomplete(files, () => files.pieces(name))).close();
      await files.rename(INCOMPLETE, name);
    }
    const { newest, identity, missing } = this.#log;
    const written = await writeSegment(files, newest.head, identity, async function* () {
      yield* restOf(files, newest, isRepair);
      for (const record of missing) yield encodeFrame(encodeRecord(record));
    });
    if (this.#failure === undefined) {
      // The old file is still open, and is about to be replaced. The last snapshot must not append to it.
      this.#failure = new Error('the log is not open');
      await this.#file?.close().catch(() => {});
    }
    this.#renewed = { ...this.#log, newest: written.segment, missing: [], unsynced: [] };
    await this.#renameIntoPlace(written);
    this.#log = this.#renewed;
    this.#renewed = undefined;
    await orClose(written.file, files.syncDirectory());
    this.#file = written.file;
    this.#failure = undefined;
    // A repair only verifies the newest segment.
    if (this.#directoryError !== undefined) this.#putBackBefore = this.newest;
    this.#directoryError = undefined;
  }

  #renameIntoPlace({ segment: { head }, file }: OpenSegment): Promise<void> {
    this.#directory.claim(head);
    return orClose(file, this.#files.rename(INCOMPLETE, segmentName(head.number)));
  }

  /**
   * Appends a record, and resolves once it is synced. If the newest segment is full, this first tries to start a new
   * segment. If the new file cannot be created, the record goes into the full segment.
   */
  append(record: LogRecord): Promise<void> {
    return this.#appendRecord(record, false);
  }

  /**
   * Appends a record whose changes are then acknowledged. Unlike `append`, this makes the log fail, and rejects with a
   * DirectoryError, if the record has gone into a file that is no longer the log. A snapshot has to get past such a
   * file, because it saves the counts in a directory that has been emptied.
   */
  commit(record: LogRecord): Promise<void> {
    return this.#appendRecord(record, true);
  }

  #appendRecord(record: LogRecord, isCommit: boolean): Promise<void> {
    return this.#inTurn(async () => {
      if (this.#log.newest.content.bytes >= this.#fullAtBytes) {
        await this.#rotate().catch((error: unknown) => {
          if (this.failure !== undefined) throw error;
          this.#fullAtBytes = this.#log.newest.content.bytes + this.#segmentBytes;
        });
      }
      const frame = encodeFrame(encodeRecord(record));
      await this.#append(frame);
      if (isCommit) await this.#checkCommit(this.#log.newest.content.bytes + frame.length);
      const { newest, identity, snapshots } = this.#log;
      const present = record.identity ?? identity;
      noteOutgrown(present, record.outgrown ?? []);
      this.#log = {
        ...this.#log,
        newest: { ...newest, content: contentWith(newest.content, frame) },
        identity: present,
        snapshots: latestSnapshots(snapshots, record),
      };
    });
  }

  /** A record that fails this check does not become part of `#log`, so a repair leaves it out. */
  async #checkCommit(bytes: number): Promise<void> {
    this.#directoryError = await this.#directory.inspectCommit(this.newest, bytes);
    if (this.#directoryError !== undefined) throw this.#directoryError;
  }

  /** Starts a new segment once all earlier appends have finished. If that fails, rejects without losing any record. */
  rotate(): Promise<void> {
    return this.#inTurn(() => this.#rotate());
  }

  /**
   * Deletes the segments whose numbers are lower than `number`, but never the newest. It deletes the oldest first, and
   * syncs the directory after each, so that a crash cannot leave a gap in the numbers.
   */
  removeBefore(number: number): Promise<void> {
    return this.#inTurn(async () => {
      while (this.oldest < Math.min(number, this.newest)) {
        const name = segmentName(this.oldest);
        await this.#files.remove(name).catch(async (error: unknown) => {
          // The segment is already gone if the directory has been emptied, and a deletion can take effect although it fails.
          if ((await this.#files.list()).includes(name)) throw error;
        });
        this.#directory.release(this.oldest);
        this.#log = { ...this.#log, older: this.#log.older.slice(1) };
        await this.#files.syncDirectory();
      }
    });
  }

  /**
   * Makes the log fail, and rejects with a DirectoryError, if the data directory is missing or replaced. If `only` is
   * given, a missing directory is tolerated. The check also runs if the log has already failed, because the operator must
   * then learn that a restart would lose the counts.
   */
  async checkDirectory(only?: 'replaced'): Promise<void> {
    // The first look runs beside the appends, so that it does not delay them. A finding is confirmed between two
    // operations, so that the log never fails during a write, or because it was changing its own files.
    if ((await this.#inspect()) !== undefined) await this.#afterEarlier(() => this.#checkDirectory(only));
  }

  /** Whether the data directory is neither missing nor replaced. Unlike `checkDirectory`, this changes nothing. */
  async isInPlace(): Promise<boolean> {
    return (await this.#inspect()) === undefined;
  }

  async #checkDirectory(only?: 'replaced'): Promise<void> {
    const found = await this.#inspect();
    if (found === undefined || (only !== undefined && found.kind !== only)) return;
    this.#directoryError = found;
    throw found;
  }

  /**
   * Lets the last snapshot use any directory that holds no other log, and resolves with what is wrong with the directory,
   * if anything. A log that has also had a failed write stays unwritable.
   */
  prepareLastSnapshot(): Promise<DirectoryError | undefined> {
    return this.#afterEarlier(async () => {
      const found = await this.#inspect();
      // No repair has verified the files since they were found missing or replaced, so even the newest is in doubt.
      if (this.#directoryError !== undefined) this.#putBackBefore = this.newest + 1;
      this.#directoryError = found?.kind === 'replaced' ? found : undefined;
      return found;
    });
  }

  #inspect(): Promise<DirectoryError | undefined> {
    // While `#renewed` is set, the file can be the old one or its copy, whose head can have another length.
    const bytes = Math.min(this.#log.newest.content.bytes, this.#renewed?.newest.content.bytes ?? Infinity);
    return this.#directory.inspect(this.newest, bytes, this.#directoryError);
  }

  /** Closes the newest segment, even if the log has failed. */
  close(): Promise<void> {
    return this.#afterEarlier(async () => this.#file?.close());
  }

  /**
   * Creates the next segment, and then appends the `CONTINUED` record to the old one, so that recovery can notice if
   * the new file is ever lost. Recovery ignores a segment that has only a head, so a failure halfway is harmless.
   */
  async #rotate(): Promise<void> {
    if (!(await this.#directory.isSafeToRotate(this.newest))) await this.#checkDirectory('replaced');
    const { newest, older, identity, snapshots } = this.#log;
    const head = { ...newest.head, number: this.newest + 1, after: newest.content, snapshots };
    const written = await writeSegment(this.#files, head, identity, () => []);
    await this.#renameIntoPlace(written);
    const { segment, file } = written;
    await orClose(
      file,
      this.#files.syncDirectory().then(() => this.#append(CONTINUED)),
    );
    const last = this.#file;
    this.#file = file;
    const ended = { head: newest.head, bytes: newest.content.bytes + CONTINUED.length };
    this.#log = { ...this.#log, newest: segment, older: [...older, ended] };
    // The head does not count toward the size limit. Otherwise a very long head would fill each segment at once.
    this.#fullAtBytes = segment.headBytes + this.#segmentBytes;
    await last?.close();
  }

  /** Appends and syncs a frame. If this rejects, the frame may or may not be on disk, and the log needs `renew`. */
  async #append(frame: Buffer): Promise<void> {
    const file = this.#file;
    assert(file !== undefined, 'the log is renewed before its first append');
    try {
      await file.appendSynced(frame);
    } catch (error) {
      this.#failure = asError(error);
      // The write may have hit a limit on the size of a file, so start a new segment after the repair.
      this.#fullAtBytes = 0;
      await file.close();
      throw error;
    }
  }

  /** Runs `task` after all earlier operations have finished. Rejects without running it if the log has failed. */
  #inTurn<Result>(task: () => Promise<Result>): Promise<Result> {
    return this.#afterEarlier(() => {
      if (this.failure !== undefined) throw this.failure;
      return task();
    });
  }

  #afterEarlier<Result>(task: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(task);
    this.#last = result.catch(() => {});
    return result;
  }
}

/**
 * Returns the snapshots that `counters.json` may match once `record` is in the log, oldest first. There can be two,
 * because the log records a new snapshot before the file is renamed, and a crash can happen in between.
 */
export function latestSnapshots(before: readonly Snapshot[], record: LogRecord): readonly Snapshot[] {
  if (record.segment !== undefined) return record.segment.snapshots;
  return record.snapshot === undefined ? before : [...before, record.snapshot].slice(-2);
}
