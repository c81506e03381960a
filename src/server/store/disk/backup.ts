/**
 * Writes and restores backups. A backup is a consistent copy of a running store at one moment.
 *
 * A backup has the format of a log segment that contains the whole state. It ends with an extra frame that has the
 * length and checksum of everything before it, so a truncated, extended or modified backup is detected. Restoring a
 * backup writes it into an empty directory as segment 1. A server that starts there sees that the directory is a copy
 * and takes a new replica id, so the original server can keep running.
 */
import { pipeline } from 'node:stream';
import { crc32, createGunzip } from 'node:zlib';
import { partsOf } from '../../../common/crdt/counter-state.ts';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import type { Identity } from '../../../common/crdt/replica-id.ts';
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import { DecodeError, decodeJson, fields, integer } from '../../../common/runtime/decode.ts';
import { encodingOf } from '../../../common/runtime/file-text.ts';
import type { Files } from '../../../common/runtime/files.ts';
import { excerpt, printable } from '../../../common/runtime/quoting.ts';
import type { Counters } from '../counters.ts';
import type { IdempotencyRecord, IdempotencyRecords } from '../idempotency.ts';
import type { Visitors } from '../visitors.ts';
import { encodeFrame, HEAD_BYTES, isIntact, lengthFrom, payloadStartsWith } from './frame.ts';
import { LINE_FEED, PieceReader } from './piece-reader.ts';
import { decodeRecord, encodeRecord, FORMAT, type LogRecord } from './record.ts';
import { segmentName } from './segment.ts';

interface Original {
  readonly identity: Identity;
  readonly counters: Counters;
  readonly idempotencyRecords: IdempotencyRecords;
  readonly visitors: Visitors;
  /** Returns the time in milliseconds on the log's clock, which only advances while the server is running. */
  readonly nowMs: () => number;
}

/** A backup is produced in pieces of about this size. Each takes about a millisecond to encode. */
const PIECE_BYTES = 65_536;
/** The pause between two pieces of a backup, which leaves most of the processor time for requests. */
const PAUSE_MS = 2;
/** The maximum number of idempotency records in one frame of a backup. */
const RECORDS = 256;
/** The maximum number of visitors in one frame of a backup. */
const VISITORS = 4096;

/**
 * The file fingerprint in a backup's head. It matches no real file, so a restored directory is always seen as a copy.
 */
const NO_FILE = 'a backup';

/**
 * Yields a backup in pieces. It shows the state at the moment when the first piece is requested, even if counters
 * change while the rest is read. If `clock` is given, the backup pauses after each piece.
 */
export async function* backupOf(original: Original, clock?: Clock): AsyncGenerator<Buffer, void, void> {
  let bytes = 0;
  let checksum = 0;
  let held: Buffer[] = [];
  let heldBytes = 0;
  for (const record of recordsOf(original)) {
    const frame = encodeFrame(encodeRecord(record));
    bytes += frame.length;
    checksum = crc32(frame, checksum);
    held.push(frame);
    heldBytes += frame.length;
    if (heldBytes < PIECE_BYTES) continue;
    yield Buffer.concat(held);
    held = [];
    heldBytes = 0;
    if (clock !== undefined) await pause(clock, PAUSE_MS);
  }
  held.push(encodeFrame(JSON.stringify({ backup: { format: FORMAT, bytes, crc32: checksum } })));
  yield Buffer.concat(held);
}

function* recordsOf({
  identity,
  counters,
  idempotencyRecords,
  visitors,
  nowMs,
}: Original): Generator<LogRecord> {
  const past = counters.asOfNow();
  const beginMs = nowMs();
  const ids = idempotencyRecords.ids();
  const entries = visitors.entries(VISITORS);
  try {
    yield { segment: { format: FORMAT, number: 1, file: NO_FILE, snapshots: [] }, identity };
    for (const chunk of past.chunks()) {
      const totals = chunk.map((counter): [string, GCounter] => [counter.key, partsOf(identity, counter)]);
      yield { totals: new Map(totals) };
    }
    for (let at = 0; at < ids.length; at += RECORDS) {
      const some = ids.slice(at, at + RECORDS).flatMap((id): [string, IdempotencyRecord][] => {
        const record = idempotencyRecords.get(id, nowMs());
        // Skip a record that is newer than the backup. The original expired, and another request reused its key.
        return record === undefined || record.timeMs > beginMs ? [] : [[id, record]];
      });
      yield { idempotencyRecords: new Map(some) };
    }
    for (const some of entries) yield { visitors: some };
    yield { timeMs: beginMs };
  } finally {
    past.end();
  }
}

interface Restored {
  readonly nodeId: string;
  readonly counters: number;
}

/**
 * The maximum length of a record in a backup. No server can write a longer one, whatever its flags: a record is encoded
 * as one string, V8 limits a string to fewer than 2^29 characters, and each of those takes at most three bytes.
 */
const MAX_RECORD_MIB = 1536;

const NOT_A_BACKUP =
  'this is not a backup: use a file from GET /backup, or g-counter-server import for counts in CSV or JSON';
const TRUNCATED = 'the backup is truncated: download it again';
const CHANGED = 'the backup has changed since it was written';

/** How the first and the last record of a backup begin. */
const FIRST_RECORD = Buffer.from('{"segment":');
const LAST_RECORD = Buffer.from('{"backup":');

/**
 * Verifies a backup and writes it into an empty directory. Rejects with a RestoreError if the input is not a complete
 * backup. The caller must then delete the partly written file.
 */
export async function restoreBackup(pieces: AsyncIterable<Buffer>, files: Files): Promise<Restored> {
  const file = await files.open(segmentName(1));
  const input = new PieceReader(asServed(pieces));
  let checksum = 0;
  let nodeId: string | undefined;
  const counters = new Set<string>();
  try {
    const start = await input.peek(HEAD_BYTES + FIRST_RECORD.length);
    if (start === undefined || !payloadStartsWith(start, FIRST_RECORD)) throw new RestoreError(NOT_A_BACKUP);
    let frame = await peekFrame(input);
    for (; !payloadStartsWith(frame, LAST_RECORD); frame = await peekFrame(input)) {
      const record = decodeRecord(frame.subarray(HEAD_BYTES, -1));
      if ((input.position === 0) !== (record.segment?.file === NO_FILE)) throw new RestoreError(NOT_A_BACKUP);
      nodeId ??= record.identity?.nodeId;
      for (const key of record.totals?.keys() ?? []) counters.add(key);
      checksum = crc32(frame, checksum);
      await file.append(frame);
      input.skip(frame.length);
    }
    checkEnd(frame, input.position, checksum);
    if ((await input.peek(frame.length + 1)) !== undefined)
      throw new RestoreError('the file has extra data after the end of the backup');
    if (nodeId === undefined) throw new RestoreError(NOT_A_BACKUP);
    await file.sync();
  } catch (error) {
    throw asRestoreError(error);
  } finally {
    await input.close();
    await file.close();
  }
  await files.syncDirectory();
  return { nodeId, counters: counters.size };
}

/**
 * Resolves with the next frame without consuming it, and rejects with a RestoreError if there is no intact frame. Unlike
 * `scanFrames`, this never reads past a damaged frame, because a backup cannot end with an interrupted append.
 */
async function peekFrame(input: PieceReader): Promise<Buffer> {
  const at = `at byte ${input.position}`;
  const head = await input.peek(HEAD_BYTES);
  if (head === undefined) throw new RestoreError(TRUNCATED);
  const length = lengthFrom(head);
  if (length === undefined) throw new RestoreError(`${CHANGED}: ${at}, the record has no valid header`);
  if (length > MAX_RECORD_MIB * 2 ** 20)
    throw new RestoreError(`the record ${at} is larger than the limit of ${MAX_RECORD_MIB} MiB`);
  const frame = await input.peek(HEAD_BYTES + length + 1);
  if (frame === undefined) throw new RestoreError(TRUNCATED);
  if (!isIntact(frame)) throw new RestoreError(`${CHANGED}: ${at}, the record does not match its checksum`);
  return frame;
}

/** Throws unless the last frame of a backup has the length and the checksum of everything before that frame. */
function checkEnd(frame: Buffer, bytes: number, checksum: number): void {
  const { backup } = fields(decodeJson(frame.toString('utf8', HEAD_BYTES)), 'the end', ['backup']);
  const end = fields(backup, 'the end', ['format', 'bytes', 'crc32']);
  if (integer(end['bytes']) !== bytes || integer(end['crc32']) !== checksum)
    throw new RestoreError(`${CHANGED}: its length or checksum does not match`);
}

/** The error for input that is not a complete, undamaged backup. */
export class RestoreError extends Error {}

function asRestoreError(error: unknown): unknown {
  if (error instanceof DecodeError)
    return new RestoreError(`the backup cannot be read: ${printable(excerpt(error.message))}`);
  if (error instanceof Error && 'syscall' in error && error.syscall === 'read')
    return new RestoreError(`the backup cannot be read: ${error.message}`);
  const isUnpacking = error instanceof Error && 'code' in error && String(error.code).startsWith('Z_');
  return isUnpacking ? new RestoreError(`the backup cannot be decompressed: ${error.message}`) : error;
}

/**
 * Yields the bytes of a backup as the server sent them, by undoing what tools commonly do when they save it: gzip, a
 * byte-order mark, UTF-16 (PowerShell's `>`), CRLF line endings (a terminal) and empty lines (`curl -w`). This is
 * lossless, because a backup contains neither carriage returns nor empty lines. Throws a RestoreError if the input is
 * empty, or at the first zero byte, which no backup contains either.
 */
async function* asServed(pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const iterator = pieces[Symbol.asyncIterator]();
  const first = await beginningOf(iterator);
  if (first.length === 0) throw new RestoreError('the backup is empty');
  const all = followedBy(first, iterator);
  if (first.indexOf(GZIP) === 0) {
    // `pipeline` passes a read error on to the last stream, whose reader then throws it.
    yield* asServed(pipeline(all, createGunzip(), () => {}));
    return;
  }
  const encoding = encodingOf(first, '');
  const decoder = encoding === '' ? undefined : new TextDecoder(encoding);
  let isAtLineStart = true;
  for await (const piece of all) {
    const bytes = decoder === undefined ? piece : Buffer.from(decoder.decode(piece, { stream: true }));
    if (bytes.includes(0)) throw new RestoreError('this is not an intact backup: it contains zero bytes');
    const isChanged: boolean =
      bytes.includes('\r') || bytes.includes('\n\n') || (isAtLineStart && bytes[0] === LINE_FEED);
    // Latin-1 maps each byte to one character, so the replacements leave all other bytes unchanged.
    const clean: Buffer = isChanged
      ? Buffer.from(
          bytes
            .toString('latin1')
            .replaceAll('\r', '')
            .replaceAll(/(?<=\n)\n+/g, ''),
          'latin1',
        )
      : bytes;
    yield isAtLineStart && clean[0] === LINE_FEED ? clean.subarray(1) : clean;
    if (clean.length > 0) isAtLineStart = clean.at(-1) === LINE_FEED;
  }
}

const GZIP = Buffer.from([0x1f, 0x8b]);

/** Reads pieces until they are long enough to show any byte order mark, because a pipe or gzip can yield a single byte. */
async function beginningOf(pieces: AsyncIterator<Buffer>): Promise<Buffer> {
  let bytes = Buffer.alloc(0);
  while (bytes.length < 3) {
    const next = await pieces.next();
    if (next.done === true) break;
    bytes = Buffer.concat([bytes, next.value]);
  }
  return bytes;
}

async function* followedBy(first: Buffer, rest: AsyncIterator<Buffer>): AsyncGenerator<Buffer> {
  yield first;
  for (let next = await rest.next(); next.done !== true; next = await rest.next()) yield next.value;
}
