/**
 * Parses counts in the forms that people and spreadsheets write: `1352`, `1,352`, `1 352`, `1352.0`.
 *
 * A comma or a point before three digits can be a thousands separator or a decimal mark. A comma is taken as a
 * thousands separator unless the file shows signs of using decimal commas. A number such as `1.352` always requires
 * `--thousands`.
 */
import { isTotal } from '../../../../common/crdt/g-counter.ts';
import { BadFile, type Cell, shown } from './table.ts';

export const MARKS = ['comma', 'point'] as const;
export type Mark = (typeof MARKS)[number];

/** Whether a cell looks like a number, even if it is not a valid count, such as `1.2k`, `-3` or `12 %`. */
export const looksLikeNumber = (cell: Cell): boolean =>
  typeof cell === 'number' || /^[+\-−($€£]?\d[\d\s.,'’_]*(?:e[+-]?\d+|[km%)])?$/i.test(cell.trim());

/**
 * Returns a pattern for a number with the given thousands separator and decimal mark. Spaces, apostrophes and
 * underscores are always accepted as separators too. Digits are grouped in threes, or in the Indian style:
 * `12,34,567`.
 */
const numberWith = (thousands: string, decimal: string): RegExp =>
  new RegExp(
    String.raw`^\+?(\d+|[1-9]\d{0,2}([${thousands}\s'’_])(?:(?:\d{3}\2)*|(?:\d{2}\2)+)\d{3})(?:[${decimal}](\d*))?(?:e\+?(\d\d?))?$`,
    'i',
  );

/** The pattern of a number for each choice of thousands separator. */
const PATTERNS: Readonly<Record<Mark, RegExp>> = { comma: numberWith(',', '.'), point: numberWith('.', ',') };

/**
 * Parses `text` with `mark` as the thousands separator. Returns undefined unless it is a whole number from 0 to 2^53
 * - 1.
 */
function countWith(mark: Mark, text: string): number | undefined {
  const [, whole, , fraction = '', exponent = '0'] = PATTERNS[mark].exec(text) ?? [];
  const shift = Number(exponent);
  // Reject fractions, and numbers such as 1.23457E+11, from which a spreadsheet has dropped digits.
  if (whole === undefined || fraction.length < shift || /[^0]/.test(fraction.slice(shift))) return undefined;
  const count = Number(whole.replaceAll(/\D/g, '') + fraction.slice(0, shift));
  return isTotal(count) ? count : undefined;
}

/** Whether a text is a count with either choice of thousands separator. */
export const canBeCount = (text: string): boolean =>
  MARKS.some((mark) => countWith(mark, text.trim()) !== undefined);

/** Parses the counts of one file. It keeps state, because one count can show that an earlier count was ambiguous. */
export class CountReader {
  readonly #thousands: Mark | undefined;
  #mayHaveDecimalComma: boolean;
  /**
   * The first count, such as `1,352`, whose comma was assumed to be a thousands separator. If a later count has a
   * decimal comma, this count is reported as ambiguous.
   */
  #assumed: { readonly text: string; readonly line: number } | undefined;

  constructor(thousands: Mark | undefined, mayHaveDecimalComma: boolean) {
    this.#thousands = thousands;
    this.#mayHaveDecimalComma = mayHaveDecimalComma;
  }

  /**
   * Returns the count in a cell. Throws a BadFile if the cell is not a valid count, or if its separators are
   * ambiguous.
   */
  read(cell: Cell, line: number): number {
    const text = String(cell).trim();
    // A JSON number or a string of digits has no separators to interpret.
    const isPlain = typeof cell === 'number' || /^\d+$/.test(text);
    const count = isPlain ? Number(cell) : this.#marked(text, line);
    if (isTotal(count)) return count;
    const what = Number.isNaN(cell) ? 'the number' : shown(text);
    throw new BadFile(
      `${what} is not a count: write a whole number from 0 to 2^53 - 1, with all its digits`,
      line,
    );
  }

  #marked(text: string, line: number): number | undefined {
    if (this.#thousands !== undefined) return countWith(this.#thousands, text);
    const [withComma, withPoint] = [countWith('comma', text), countWith('point', text)];
    if (/^[1-9]\d{0,2}\.\d{3}$/.test(text)) throw ambiguous(text, line);
    if (/^[1-9]\d{0,2},\d{3}$/.test(text)) this.#assumed ??= { text, line };
    if (withComma === undefined && withPoint !== undefined) this.#mayHaveDecimalComma = true;
    if (this.#assumed !== undefined && this.#mayHaveDecimalComma) {
      throw ambiguous(this.#assumed.text, this.#assumed.line);
    }
    return withComma ?? withPoint;
  }
}

function ambiguous(text: string, line: number): BadFile {
  const [mark, other] = text.includes(',') ? MARKS : MARKS.toReversed();
  const [thousands, decimal] = [text.replace(/\D/, ''), Number(text.replace(',', '.'))];
  const ifWhole = Number.isInteger(decimal) ? `, or --thousands ${other} if it is ${decimal}` : '';
  return new BadFile(
    `${shown(text)} is ambiguous: add --thousands ${mark} if it is ${thousands}${ifWhole}`,
    line,
  );
}
