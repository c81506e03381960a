/** An in-memory terminal, which shows what would be on the screen after all output that has been written to it. */
import { Writable } from 'node:stream';

const ERASE = '\x1b[K';

export class TestScreen extends Writable {
  readonly isTTY: boolean;
  columns: number | undefined;
  /** Called with each written text, after the screen has been updated. */
  onText: (text: string) => void = () => {};
  /** Everything that has been written, including control sequences. */
  text = '';
  #rows = [''];
  #column = 0;

  constructor(columns?: number) {
    super();
    this.isTTY = columns !== undefined;
    this.columns = columns;
  }

  /** The rows that a user would see. */
  get rows(): readonly string[] {
    return this.#rows.map((row) => row.trimEnd());
  }

  override _write(chunk: Buffer, _: BufferEncoding, done: () => void): void {
    const text = chunk.toString();
    this.text += text;
    for (const [index, part] of text.split(ERASE).entries()) {
      if (index > 0) this.#put(ERASE);
      for (const character of part) this.#put(character);
    }
    this.onText(text);
    done();
  }

  #put(token: string): void {
    if (token === '\n') {
      this.#rows.push('');
      this.#column = 0;
    } else if (token === '\r') {
      this.#column = 0;
    } else {
      if (this.#column >= (this.columns ?? Infinity)) this.#put('\n');
      const row = this.#rows.pop() ?? '';
      const before = row.slice(0, this.#column).padEnd(this.#column);
      const isErase = token === ERASE;
      this.#rows.push(isErase ? before : before + token + row.slice(this.#column + 1));
      if (!isErase) this.#column++;
    }
  }
}
