/**
 * A buffered reader for a file that arrives in pieces of arbitrary length. The caller looks at the next bytes with
 * `peek`, and consumes them with `skip`. Only the requested bytes and one more piece are held in memory.
 */
export class PieceReader {
  readonly #pieces: AsyncIterator<Buffer>;
  /** The bytes that have been read from the file but not consumed yet. `peek` concatenates them when necessary. */
  #held: Buffer[] = [];
  #heldBytes = 0;
  #position = 0;

  constructor(pieces: AsyncIterable<Buffer>) {
    this.#pieces = pieces[Symbol.asyncIterator]();
  }

  /** The current offset in the file, which is the number of bytes that `skip` has consumed. */
  get position(): number {
    return this.#position;
  }

  /** The number of bytes read from the file so far. After a `peek` past the end, this is the length of the file. */
  get end(): number {
    return this.#position + this.#heldBytes;
  }

  /** A synchronous `peek`: returns the next `length` bytes if they are already in one buffer, or else undefined. */
  peekHeld(length: number): Buffer | undefined {
    const [first] = this.#held;
    return first !== undefined && first.length >= length ? first.subarray(0, length) : undefined;
  }

  /** Resolves with the next `length` bytes without consuming them, or with undefined if the file ends before that. */
  async peek(length: number): Promise<Buffer | undefined> {
    while (this.#heldBytes < length) {
      const piece = await this.#next();
      if (piece === undefined) return undefined;
      this.#held.push(piece);
      this.#heldBytes += piece.length;
    }
    const held = this.peekHeld(length);
    if (held !== undefined) return held;
    // This copies only the requested bytes of the last piece.
    const next = Buffer.concat(this.#held, length);
    const rest = this.#held.at(-1)?.subarray(length - this.#heldBytes);
    this.#held = rest === undefined || this.#heldBytes === length ? [next] : [next, rest];
    return next;
  }

  /** Consumes `length` bytes, which `peek` or `peekHeld` must have returned. */
  skip(length: number): void {
    const [first = Buffer.alloc(0)] = this.#held;
    if (length < first.length) this.#held[0] = first.subarray(length);
    else this.#held.shift();
    this.#heldBytes -= length;
    this.#position += length;
  }

  /**
   * Resolves with the rest of the file if that is a single line, or with undefined if there is data after the next line
   * feed. The reader cannot be used afterward, except to get `end`.
   */
  async lastLine(): Promise<Buffer | undefined> {
    const pieces = this.#held.splice(0);
    let isEnded = false;
    for (let index = 0; ; index++) {
      const piece = pieces[index] ?? (await this.#next());
      if (piece === undefined) return Buffer.concat(pieces);
      const end = piece.indexOf(LINE_FEED);
      if (isEnded || (end >= 0 && end < piece.length - 1)) return undefined;
      isEnded = end >= 0;
      if (index < pieces.length) continue;
      pieces.push(piece);
      this.#heldBytes += piece.length;
    }
  }

  /** Closes the file, which otherwise stays open unless it has been read to its end. */
  async close(): Promise<void> {
    await this.#pieces.return?.();
  }

  async #next(): Promise<Buffer | undefined> {
    const next = await this.#pieces.next();
    return next.done === true ? undefined : next.value;
  }
}

export const LINE_FEED = 0x0a;
