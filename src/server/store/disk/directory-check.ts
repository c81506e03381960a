/**
 * Decides whether the directory at the server's path is ours, missing or replaced.
 *
 * An open file stays writable after it has been deleted or moved, so an append does not fail. But snapshots, rotations
 * and repairs open files by their path, which an operator or a deployment may have given to another directory. The rule:
 *
 * - The directory is *replaced* if a segment in it has a valid head that is not ours. A head is ours if this process has
 *   written it, or has found it in an older segment at its start, and has not deleted that segment since.
 * - Otherwise it is *missing* if it does not exist, or has no file with the name of our newest segment, or that file is
 *   shorter than what we have written to it. A repair (see write-ahead-log.ts) reads the whole file, so a repair also
 *   notices if the file's bytes have changed.
 * - Otherwise it is *ours*.
 *
 * A head contains the fingerprint of the file that it was written to, and every start rewrites the head of the newest
 * segment. So a restored backup, a copy from before our start, and a copy on which another server has started are all
 * other logs. Any of them can have counts that we lack. A plain copy of our present files has no such counts, and is
 * ours. We never compare a file's present inode, because some file systems do not keep inode numbers stable.
 *
 * The first record of a segment can be many megabytes long, but its fingerprints and the checksum of the previous
 * segment come first. So we compare heads by their beginnings, and one small read recognizes a segment of ours. Only a
 * segment that begins differently is decoded.
 *
 * Snapshots and repairs check every segment. Increments wait for a rotation, so a rotation only checks that our newest
 * segment is in place, and that no file has the name of the next one. If either is in doubt, it checks every segment
 * too. A rotation can therefore add a segment beside those of another log, but does not overwrite any of them.
 *
 * A commit is only acknowledged if the data directory has a file with the name of the open segment, and that file is long
 * enough to hold the commit. Otherwise the log is *lost*, which counts as a missing directory. The open file itself proves
 * nothing, because it can have been moved, or be kept by a hard link elsewhere, and the next start looks for it by name.
 *
 * Refusing a healthy server would be worse than missing a replacement, so these things prove nothing:
 *
 * - A segment whose head is incomplete or damaged.
 * - A segment after the first that has no complete record besides its head. An interrupted rotation of an earlier run
 *   leaves such a file, which recovery discards but does not delete. The file has no counts.
 * - An error such as EIO or EACCES. It does not show that our directory is back either, so an earlier finding stands.
 *
 * A missing or replaced directory makes the log fail until a repair finds our directory again. Until then, the server
 * keeps its counts in a separate file in whichever directory is at its path (see rescue.ts). Once it has found its
 * directory replaced, it changes no snapshot or segment there. A directory that only lacks our log has no other log to
 * protect, so the last snapshot of a clean stop saves the counts into it.
 */
import { DecodeError, NewerVersionError } from '../../../common/runtime/decode.ts';
import type { Files } from '../../../common/runtime/files.ts';
import { CorruptFile, payloadStartsWith, scanFrames } from './frame.ts';
import { decodeRecord, encodeRecord, type SegmentHead } from './record.ts';
import { segmentName, segmentNumber } from './segment.ts';

const ADVICE = {
  missing:
    'the data directory or its log file is missing: put it back, or if the server does not resume, take a backup with GET /backup before you stop it',
  replaced:
    'the data directory has been replaced: put the original back, or if the server does not resume, take a backup with GET /backup before you stop it',
};

const FINDINGS = { missing: 'has been deleted, moved or truncated', replaced: 'belongs to another log' };

/** The data directory is missing or replaced. Clients see the message, so it contains no path. */
export class DirectoryError extends Error {
  readonly kind: keyof typeof ADVICE;
  /** Says which file has shown the problem, for the server's log. */
  readonly evidence: string;

  constructor(kind: DirectoryError['kind'], segment: number, finding = FINDINGS[kind]) {
    super(ADVICE[kind]);
    this.kind = kind;
    this.evidence = `${segmentName(segment)} ${finding}`;
  }
}

/** Segments are read in pieces of this size, because a check usually needs only the beginning. */
const PIECE_BYTES = 16_384;
/** Heads are compared up to this length. The fields before the list of snapshots take about half of it. */
const BEGINNING_LENGTH = 400;

export class DirectoryCheck {
  readonly #files: Files;
  /** The beginnings of our heads, by segment number. A segment gets another head each time that it is rewritten. */
  readonly #heads = new Map<number, readonly Buffer[]>();

  constructor(files: Files) {
    this.#files = files;
  }

  /** Records that a head is ours. Call this before the rename of its file, which can take effect even if it fails. */
  claim(head: SegmentHead): void {
    this.#heads.set(head.number, [...this.#headsOf(head.number), beginningOf(head)]);
  }

  /** Forgets the heads of a segment that has been deleted. */
  release(number: number): void {
    this.#heads.delete(number);
  }

  /**
   * Resolves with undefined if the directory is ours, and never rejects. `newest` is the number of our newest segment,
   * and `bytes` its length. `earlier` is the previous finding, which is returned again if it still stands.
   */
  async inspect(
    newest: number,
    bytes: number,
    earlier: DirectoryError | undefined,
  ): Promise<DirectoryError | undefined> {
    const finding = (kind: DirectoryError['kind'], segment: number): DirectoryError =>
      earlier?.kind === kind ? earlier : new DirectoryError(kind, segment);
    // The length is read before anything is awaited, because a repair can put a new file in the segment's place.
    const isShort = (this.#lengthOf(newest) ?? bytes) < bytes;
    let numbers: number[];
    try {
      numbers = (await this.#files.list()).map(segmentNumber).filter((number) => number !== undefined);
    } catch (error) {
      return isAbsent(error) ? finding('missing', newest) : earlier;
    }
    for (const number of numbers) {
      const isReplaced = await this.#provesAnotherLog(number).catch(() => earlier?.kind === 'replaced');
      if (isReplaced) return finding('replaced', number);
    }
    return numbers.includes(newest) && !isShort ? undefined : finding('missing', newest);
  }

  /**
   * Resolves with undefined if a commit that has brought the open segment to a length of `bytes` may be acknowledged.
   * `newest` is the number of that segment. Never rejects.
   */
  async inspectCommit(newest: number, bytes: number): Promise<DirectoryError | undefined> {
    const namedBytes = this.#lengthOf(newest) ?? bytes;
    if (namedBytes === bytes) return undefined;
    const found = await this.inspect(newest, bytes, undefined);
    if (found?.kind === 'replaced') return found;
    return namedBytes < bytes ? new DirectoryError('missing', newest) : undefined;
  }

  /** Whether a rotation can skip `inspect`. `newest` is the number of our newest segment. Never rejects. */
  async isSafeToRotate(newest: number): Promise<boolean> {
    try {
      const names = await this.#files.list();
      return !names.includes(segmentName(newest + 1)) && (await this.#beginsLikeOurs(newest));
    } catch {
      return false;
    }
  }

  /** Returns the length of the file with a segment's name: 0 if there is no such file, and undefined after an error. */
  #lengthOf(number: number): number | undefined {
    try {
      return this.#files.sizeOf(segmentName(number)) ?? 0;
    } catch {
      return undefined;
    }
  }

  /** Whether the first piece of a segment shows one of our heads. Rejects if the file cannot be read. */
  async #beginsLikeOurs(number: number): Promise<boolean> {
    for await (const piece of this.#files.pieces(segmentName(number), PIECE_BYTES))
      return this.#headsOf(number).some((ours) => payloadStartsWith(piece, ours));
    return false;
  }

  /** Whether a segment proves that the directory holds another log. Rejects if the file cannot be read. */
  async #provesAnotherLog(number: number): Promise<boolean> {
    if (await this.#beginsLikeOurs(number)) return false;
    const name = segmentName(number);
    const found = { hasOtherHead: false, hasRecord: false };
    try {
      await scanFrames(this.#files.pieces(name, PIECE_BYTES), name, ({ start, payload }) => {
        if (start === 0) found.hasOtherHead = this.#isOtherHead(number, payload);
        else found.hasRecord = true;
        return found.hasOtherHead && !found.hasRecord ? undefined : 'stop';
      });
    } catch (error) {
      if (!(error instanceof CorruptFile)) throw error;
      // Recovery does not discard a corrupt segment, whose later records may still have counts.
      return found.hasOtherHead;
    }
    return found.hasOtherHead && (found.hasRecord || number === 1);
  }

  /** Whether the first record of a segment is a valid head that is not ours. */
  #isOtherHead(number: number, payload: Buffer): boolean {
    try {
      const head = decodeRecord(payload).segment;
      return head?.number === number && !this.#headsOf(number).some((ours) => ours.equals(beginningOf(head)));
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return error instanceof NewerVersionError;
    }
  }

  #headsOf(number: number): readonly Buffer[] {
    return this.#heads.get(number) ?? [];
  }
}

/** Returns the first bytes of a head's record. The closing brace is left out, because the identity follows in the file. */
const beginningOf = (segment: SegmentHead): Buffer =>
  Buffer.from(encodeRecord({ segment }).slice(0, -1).slice(0, BEGINNING_LENGTH));

const isAbsent = (error: unknown): boolean =>
  error instanceof Error && 'code' in error && (error.code === 'ENOENT' || error.code === 'ENOTDIR');
