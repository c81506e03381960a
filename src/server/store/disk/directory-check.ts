/**
 * Decides whether the directory at the server's path is ours, missing or replaced.
 *
 * An open file stays writable after it has been deleted or moved, so appends notice nothing. But snapshots, rotations
 * and repairs open files by their path, which an operator or a deployment may have given to another directory. The rule:
 *
 * - The directory is *replaced* if a segment in it has a valid head that is not ours. A head is ours if this process has
 *   written it, or has found it in an older segment at its start, and has not deleted that segment since.
 * - Otherwise it is *missing* if it does not exist, or has no file with the name of our newest segment.
 * - Otherwise it is *ours*.
 *
 * A head contains the fingerprint of the file that it was written to, and every start rewrites the head of the newest
 * segment. So a restored backup, a copy from before our start, and a copy on which another server has started are all
 * other logs. Any of them can have counts that we lack. A plain copy of our present files has no such counts, and is
 * ours. We never compare a file's present inode, because some file systems do not keep inode numbers stable.
 *
 * Refusing a healthy server would be worse than missing a replacement, so these things prove nothing:
 *
 * - A segment whose head is incomplete or damaged.
 * - A segment after the first that has no complete record besides its head. An interrupted rotation of an earlier run
 *   leaves such a file, which recovery discards but does not delete. The file has no counts.
 * - An error such as EIO or EACCES. It does not show that our directory is back either, so an earlier finding stands.
 *
 * A missing or replaced directory makes the log fail until a repair finds our directory again. The server changes no
 * snapshot or segment in a replaced directory, and saves its counts beside them (see rescue.ts). A directory that only
 * lacks our log has no other log to protect, so the last snapshot of a clean stop saves the counts into it.
 */
import { hash } from 'node:crypto';
import { DecodeError, NewerVersionError } from '../../../common/runtime/decode.ts';
import type { Files } from '../../../common/runtime/files.ts';
import { CorruptFile, scanFrames } from './frame.ts';
import { decodeRecord, encodeRecord, type SegmentHead } from './record.ts';
import { segmentName, segmentNumber } from './segment.ts';

const ADVICE = {
  missing:
    'the data directory or its log file is missing: put it back, or if the server does not resume, take a backup with GET /backup before you stop it',
  replaced:
    'the data directory has been replaced: put the original back, or if the server does not resume, take a backup with GET /backup before you stop it',
};

/** The data directory is missing or replaced. Clients see the message, so it contains no path. */
export class DirectoryError extends Error {
  readonly kind: keyof typeof ADVICE;
  /** Says which file has shown the problem, for the server's log. */
  readonly evidence: string;

  constructor(kind: DirectoryError['kind'], segment: number) {
    super(ADVICE[kind]);
    this.kind = kind;
    this.evidence = `${segmentName(segment)} ${kind === 'missing' ? 'is missing from the data directory' : 'belongs to another log'}`;
  }
}

/** Segments are read in pieces of this size, because a check usually needs only the head. */
const PIECE_BYTES = 16_384;

export class DirectoryCheck {
  readonly #files: Files;
  /** The hashes of our heads, by segment number. A segment gets another head each time that it is rewritten. */
  readonly #heads = new Map<number, Set<string>>();

  constructor(files: Files) {
    this.#files = files;
  }

  /** Records that a head is ours. Call this before the rename of its file, which can take effect even if it fails. */
  claim(head: SegmentHead): void {
    this.#heads.set(head.number, (this.#heads.get(head.number) ?? new Set<string>()).add(hashOf(head)));
  }

  /** Forgets the heads of a segment that has been deleted. */
  release(number: number): void {
    this.#heads.delete(number);
  }

  /**
   * Resolves with undefined if the directory is ours, and never rejects. `newest` is the number of our newest segment.
   * `earlier` is the previous finding, which is returned again if it still stands.
   */
  async inspect(newest: number, earlier: DirectoryError | undefined): Promise<DirectoryError | undefined> {
    const finding = (kind: DirectoryError['kind'], segment: number): DirectoryError =>
      earlier?.kind === kind ? earlier : new DirectoryError(kind, segment);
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
    return numbers.includes(newest) ? undefined : finding('missing', newest);
  }

  /** Whether a segment proves that the directory holds another log. Rejects if the file cannot be read. */
  async #provesAnotherLog(number: number): Promise<boolean> {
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
      return head?.number === number && this.#heads.get(number)?.has(hashOf(head)) !== true;
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return error instanceof NewerVersionError;
    }
  }
}

const hashOf = (segment: SegmentHead): string => hash('sha256', encodeRecord({ segment }), 'base64');

const isAbsent = (error: unknown): boolean =>
  error instanceof Error && 'code' in error && (error.code === 'ENOENT' || error.code === 'ENOTDIR');
