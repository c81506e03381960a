/**
 * Reads and writes lines with bounded memory.
 *
 * Lines that are too long are cut, and input can be paused while the process that reads our output falls behind.
 */
import { createInterface } from 'node:readline';
import { type Readable, Transform, type TransformCallback, type Writable } from 'node:stream';
import { afterThisTurn } from './system.ts';

/**
 * The maximum length of a line. Parsed JSON can take 30 times as much memory as its text, so a line of this length still
 * fits into a small heap.
 */
export const MAX_LINE_CHARS = 10_000_000;

/**
 * Buffered output is flushed when it reaches this size, or at the end of the current turn of the event loop. A pipe
 * holds two such chunks, so a write seldom has to wait for the reader.
 */
const BATCH_CHARS = 2 ** 15;

/** When this much output is waiting to be written, `throttle` pauses the input. */
const MAX_UNWRITTEN_BYTES = 2 ** 20;

interface LineSource {
  pause(): void;
  resume(): void;
}

/**
 * Calls `onLine` for each line of `input`, in order, and `onEnd` after the last. Lines end with LF or CRLF and may
 * arrive in any chunks. To save memory, part of a line may be dropped once the line exceeds `MAX_LINE_CHARS`. What
 * `onLine` gets is then still longer than that limit, so the caller can recognize such a line by its length.
 */
export function readLines(input: Readable, onLine: (line: string) => void, onEnd: () => void): LineSource {
  const lines = createInterface({ input: guardLines(input), crlfDelay: Infinity });
  lines.on('line', onLine);
  lines.on('close', onEnd);
  return lines;
}

/**
 * Decodes `input` as UTF-8 and prepares it for `readline`, which has two problems. It buffers lines of any length, so
 * this cuts lines that are too long. It also ends a line at U+2028 and U+2029, which JSON allows inside strings, so
 * this replaces them with their JSON escapes.
 */
export const guardLines = (input: Readable): Readable => input.setEncoding('utf8').pipe(new LineGuard());

class LineGuard extends Transform {
  #unendedChars = 0;

  constructor() {
    super({ encoding: 'utf8', decodeStrings: false });
  }

  override _transform(piece: string, _encoding: string, done: TransformCallback): void {
    const text = escapeSeparators(piece);
    const afterLineFeed = text.slice(text.lastIndexOf('\n') + 1);
    // `readline` also ends a line at a carriage return.
    const unendedChars = afterLineFeed.length - afterLineFeed.lastIndexOf('\r') - 1;
    if (unendedChars < text.length) this.#unendedChars = unendedChars;
    else if (this.#unendedChars <= MAX_LINE_CHARS) this.#unendedChars += unendedChars;
    else return done();
    done(null, text);
  }
}

function escapeSeparators(text: string): string {
  if (!text.includes('\u2028') && !text.includes('\u2029')) return text;
  return text.replaceAll('\u2028', '\\u2028').replaceAll('\u2029', '\\u2029');
}

/** Buffers lines and writes them in batches, because one system call for each line would dominate the cost. */
export class LineWriter {
  readonly #output: Writable;
  #unwritten = '';
  #throttling = false;

  constructor(output: Writable) {
    this.#output = output;
  }

  /** Writes a line with the next batch. */
  write(line: string): void {
    if (this.#unwritten === '') afterThisTurn(() => this.flush());
    this.#unwritten += `${line}\n`;
    if (this.#unwritten.length >= BATCH_CHARS) this.flush();
  }

  /** Writes the waiting lines. Calls `onWritten` when all of them have left this process. */
  flush(onWritten?: () => void): void {
    const text = this.#unwritten;
    this.#unwritten = '';
    // Convert to a Buffer, because a concatenated string that waits in the stream keeps all of its pieces in memory.
    if (text !== '' || onWritten !== undefined) this.#output.write(Buffer.from(text), onWritten);
  }

  /** Pauses `source` while the reader of our output does not keep up. */
  throttle(source: LineSource): void {
    if (this.#throttling || this.#output.writableLength < MAX_UNWRITTEN_BYTES) return;
    this.#throttling = true;
    source.pause();
    this.#output.once('drain', () => {
      this.#throttling = false;
      source.resume();
    });
  }
}
