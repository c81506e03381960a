/**
 * Helps to notice a wrong `--encoding`, mainly by choosing the keys that the preview shows.
 *
 * Most bytes are valid in several encodings, so only the user can see that `/łódź` has become `/³ódŸ`. Similar
 * encodings differ in only a few letters, so each chosen key has a letter that the keys before it lack.
 */
import { printable } from '../../../../common/runtime/quoting.ts';

const MAX_KEYS = 10;

/**
 * Whether a name has a character from U+0080 to U+009F, although the encoding is not a form of Unicode. Such encodings
 * turn the letters of other encodings into these control characters: `è` in `macintosh` is U+008F in `windows-1252`.
 */
export const isMisread = (name: string, encoding: string): boolean =>
  /[\u0080-\u009f]/.test(name) && !/^(?:utf-|gb18030)/.test(encoding);

export class EncodedKeys {
  readonly #encoding: string;
  readonly #keys: string[] = [];
  /** The characters outside ASCII that the chosen keys show. */
  readonly #characters = new Set<string>();

  constructor(encoding: string) {
    this.#encoding = encoding;
  }

  /** `name` is the key as the file has it, and `key` is the key of the counter that it is imported into. */
  add(name: string, key: string): void {
    if (this.#keys.length === MAX_KEYS) return;
    // Characters from `--prefix` or from percent-encoding are only in `key`, and those of a dropped query only in `name`.
    const characters = name.match(/\P{ASCII}/gu)?.filter((character) => key.includes(character)) ?? [];
    if (characters.every((character) => this.#characters.has(character))) return;
    this.#keys.push(key);
    for (const character of characters) this.#characters.add(character);
  }

  /** Returns the lines to print. The keys are not shortened, because that could hide the wrong letter. */
  lines(): string[] {
    if (this.#keys.length === 0) return [`read as ${this.#encoding}; all keys in the file are ASCII`];
    return [
      `read as ${this.#encoding}; if these keys look wrong, choose another --encoding:`,
      ...this.#keys.map((key) => `  "${printable(key)}"`),
    ];
  }
}
