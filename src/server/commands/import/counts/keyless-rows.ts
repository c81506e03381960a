/**
 * Reports the counts in the rows that `--skip-empty` leaves out because they have no key.
 *
 * Such a row can be a grand total, which has to be left out. But it can also have most of the file's counts, as in a
 * report that lists folders without a URL. Only the user can tell which it is, and needs the sum for that.
 */
import { CountReader, looksLikeNumber, type Mark } from './numbers.ts';
import { BadFile, type Cell, shown, some } from './table.ts';

export class KeylessRows {
  readonly #thousands: Mark | undefined;
  readonly #mayHaveDecimalComma: boolean;
  #rows = 0;
  /** No limit of a counter applies to this sum, so it can exceed 2^53 - 1. */
  #sum = 0n;
  #firstLine: number | undefined;
  /** Names the first number that is not in the sum, because it is ambiguous or not a count. */
  #unread: string | undefined;

  constructor(thousands: Mark | undefined, mayHaveDecimalComma: boolean) {
    this.#thousands = thousands;
    this.#mayHaveDecimalComma = mayHaveDecimalComma;
  }

  /** Takes the count of a row without a key. Never refuses the file, whatever the cell has. */
  add(cell: Cell, line: number): void {
    this.#rows++;
    if (!looksLikeNumber(cell)) return;
    try {
      // A reader remembers the separators that it has seen. This row gets its own, so that it cannot make the count of
      // an imported row ambiguous.
      const count = new CountReader(this.#thousands, this.#mayHaveDecimalComma).read(cell, line);
      if (count === 0) return;
      this.#sum += BigInt(count);
    } catch (error) {
      if (!(error instanceof BadFile)) throw error;
      this.#unread ??= `${shown(cell)} in line ${line}`;
    }
    this.#firstLine ??= line;
  }

  /** Returns the warning to print, if any count was left out. */
  lines(): string[] {
    if (this.#firstLine === undefined) return [];
    const unread = this.#unread === undefined ? '' : `, plus unclear numbers such as ${this.#unread}`;
    return [
      `warning: left out a count of ${this.#sum} in ${some(this.#rows, 'row')} without a key${unread}. Unless such rows are totals, fill in their keys, starting in line ${this.#firstLine}, or choose another --key-column`,
    ];
  }
}
