/**
 * Joins the pieces of a stream in one buffer, which is less than twice as large as its content.
 *
 * A list of pieces is no alternative, because the sender chooses their size, and a Buffer takes hundreds of bytes even
 * if it holds only one.
 */
const NOTHING = Buffer.alloc(0);

export class ByteCollector {
  readonly #expectedBytes: number;
  #buffer: Buffer = NOTHING;
  #length = 0;

  /** The buffer only grows beyond `expectedBytes` if the content does. */
  constructor(expectedBytes = Infinity) {
    this.#expectedBytes = expectedBytes;
  }

  get length(): number {
    return this.#length;
  }

  /** The number of bytes that are allocated. */
  get capacity(): number {
    return this.#buffer.length;
  }

  add(piece: Buffer): void {
    const length = this.#length + piece.length;
    // Nearly every body arrives in one piece, which needs no copy.
    if (this.#length === 0) {
      this.#buffer = piece;
    } else {
      if (length > this.capacity) this.#grow(length);
      piece.copy(this.#buffer, this.#length);
    }
    this.#length = length;
  }

  /** Returns the content, and leaves the collector empty. */
  take(): Buffer {
    const bytes = this.#length === this.capacity ? this.#buffer : this.#buffer.subarray(0, this.#length);
    this.#buffer = NOTHING;
    this.#length = 0;
    return bytes;
  }

  #grow(length: number): void {
    const doubled = Math.max(length, 2 * this.capacity);
    const larger = Buffer.alloc(
      length > this.#expectedBytes ? doubled : Math.min(doubled, this.#expectedBytes),
    );
    this.#buffer.copy(larger, 0, 0, this.#length);
    this.#buffer = larger;
  }
}
