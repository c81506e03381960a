/**
 * Wraps each record of the write-ahead log in a frame with checksums, and detects corruption when frames are read.
 *
 *     0000001d cc98026f a1b4d355 {"totals":{"likes":{"n1":5}}}⏎
 *
 * A frame is one line. Its header has three numbers of eight hexadecimal digits: the length of the payload in bytes,
 * the checksum of the payload, and a checksum of the first two numbers. The header needs its own checksum because a
 * corrupt length could point past the end of the file, and would then be mistaken for an interrupted append.
 */
import { crc32 } from 'node:zlib';
import { LINE_FEED, PieceReader } from './piece-reader.ts';

/** Wraps a payload in a frame. The payload must not contain zero bytes, which recovery takes for unwritten sectors. */
export function encodeFrame(payload: string): Buffer {
  const length = Buffer.byteLength(payload);
  const frame = Buffer.allocUnsafe(HEAD_BYTES + length + 1);
  frame.write(payload, HEAD_BYTES);
  frame[HEAD_BYTES + length] = LINE_FEED;
  const head = `${hex(length)} ${hex(crc32(frame.subarray(HEAD_BYTES, HEAD_BYTES + length)))} `;
  frame.write(`${head}${hex(crc32(Buffer.from(head)))} `, 'latin1');
  return frame;
}

/** Whether the payload of the frame at the start of `bytes` begins with `prefix`. This verifies no checksum. */
export const payloadStartsWith = (bytes: Buffer, prefix: Buffer): boolean =>
  prefix.equals(bytes.subarray(HEAD_BYTES, HEAD_BYTES + prefix.length));

interface Frame {
  /** The byte offset of the frame in the file. */
  readonly start: number;
  readonly bytes: Buffer;
  readonly payload: Buffer;
}

interface Scanned {
  /** The byte offset at which the last complete frame ends. Anything after it is left from an interrupted append. */
  readonly end: number;
  /** The length of the file in bytes. */
  readonly bytes: number;
}

/**
 * Calls `onFrame` for each frame of a file, in order, without loading the whole file. An incomplete last frame is
 * ignored, because a crash during an append can leave one. Any other damage rejects with a CorruptFile. If `onFrame`
 * returns 'stop', the scan ends early, and the result only describes the part that has been read.
 */
export async function scanFrames(
  pieces: AsyncIterable<Buffer>,
  file: string,
  onFrame: (frame: Frame) => Promise<void> | 'stop' | void,
): Promise<Scanned> {
  const input = new PieceReader(pieces);
  try {
    for (;;) {
      const start = input.position;
      // Try the synchronous read first. With millions of frames, an `await` for each would take most of the time.
      const head = input.peekHeld(HEAD_BYTES) ?? (await input.peek(HEAD_BYTES));
      const length = head && lengthFrom(head);
      const size = length === undefined ? Infinity : HEAD_BYTES + length + 1;
      const bytes = length === undefined ? undefined : (input.peekHeld(size) ?? (await input.peek(size)));
      if (bytes === undefined || !isIntact(bytes)) {
        const isCut = length !== undefined && bytes === undefined;
        if (isCut || isTorn(start, size, await input.lastLine())) return { end: start, bytes: input.end };
        const what = bytes ? 'the record does not match its checksum' : 'the record has no valid header';
        throw new CorruptFile(file, start, what);
      }
      input.skip(size);
      const handling = onFrame({ start, bytes, payload: bytes.subarray(HEAD_BYTES, -1) });
      if (handling === 'stop') return { end: input.position, bytes: input.end };
      if (handling !== undefined) await handling;
    }
  } finally {
    await input.close();
  }
}

/** Whether a frame ends with a line feed, and its payload matches the checksum in its header. */
export const isIntact = (bytes: Buffer): boolean =>
  bytes.at(-1) === LINE_FEED &&
  hex(crc32(bytes.subarray(HEAD_BYTES, -1))) === bytes.toString('latin1', 9, 17);

/**
 * Whether a damaged frame is a torn write: an append that a power failure interrupted. The sectors of an append reach
 * the disk in any order, and unwritten sectors read as zeros, which an intact frame never contains.
 *
 * `start` is the frame's offset in the file, and `most` is its length, or Infinity if its header is unreadable. `line`
 * is the rest of the file, or undefined if more lines follow, in which case this was not the last append.
 */
function isTorn(start: number, most: number, line: Buffer | undefined): boolean {
  if (line === undefined || line.subarray(most).some((byte) => byte !== 0)) return false;
  if (line.length < HEAD_BYTES || line.at(-1) === 0) return true;
  for (let at = 0, end = 0; at < line.length; at = end) {
    end = at + SECTOR_BYTES - ((start + at) % SECTOR_BYTES);
    if (line.subarray(at, end).every((byte) => byte === 0)) return true;
  }
  return false;
}

/** Returns the payload length from a frame's header, or undefined if the bytes are not a valid header. */
export function lengthFrom(bytes: Buffer): number | undefined {
  const head = bytes.toString('latin1', 0, HEAD_BYTES);
  const isHead = HEAD.test(head) && hex(crc32(bytes.subarray(0, 18))) === head.slice(18, 26);
  return isHead ? Number.parseInt(head, 16) : undefined;
}

const hex = (number: number): string => number.toString(16).padStart(8, '0');

const HEAD = /^[0-9a-f]{8} [0-9a-f]{8} [0-9a-f]{8} $/;
export const HEAD_BYTES = 27;
const SECTOR_BYTES = 512;

/** Tells an operator what to do about a damaged data directory. recovery.ts adds how to merge `counters.json`. */
const ADVICE =
  'Restore the data directory from a backup. If you have none, start the server with a new, empty directory. A member of a cluster keeps its --node-id, and gets the counts from its peers. Give a standalone server a new --node-id that no server has had, or its new counts can hide the old ones';

/**
 * The error for damage to the data directory that a crash cannot have caused. The server refuses to start, and leaves
 * the files as they are.
 */
export class DamagedDirectory extends Error {
  /** `what` describes the damage. `remedy` is a sentence that comes before the general advice. */
  constructor(what: string, remedy?: string) {
    super([what, 'Nothing has been changed', ...(remedy === undefined ? [] : [remedy]), ADVICE].join('. '));
  }
}

export class CorruptFile extends DamagedDirectory {
  readonly file: string;

  /** `byte` is the offset at which the damage was detected, and `what` describes the damage for the message. */
  constructor(file: string, byte: number, what: string) {
    super(`${file} is corrupt at byte ${byte}: ${what}`);
    this.file = file;
  }
}
