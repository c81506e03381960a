/**
 * Reads counts as people write them: `1352`, `1,352`, `1 352`, `1352.0`.
 *
 * A comma or a point before three digits can mark thousands or decimals. The comma is taken for thousands unless the file
 * suggests a decimal comma; for the point, the user has to say so.
 */
import { isTotal } from '../../../../common/crdt/g-counter.ts';
import { BadFile, type Cell, shown } from './table.ts';

export const MARKS = ['comma', 'point'] as const;
export type Mark = (typeof MARKS)[number];

/** Whether a cell is meant as a number, valid or not: `1.2k`, `-3`, `12 %`. */
export const looksLikeNumber = (cell: Cell): boolean =>
  typeof cell === 'number' || /^[+\-−($€£]?\d[\d\s.,'’_]*(?:e[+-]?\d+|[km%)])?$/i.test(cell.trim());

/** Groups of three digits, or of two before the last, as in India. Spaces and apostrophes separate them everywhere. */
const numberWith = (thousands: string, decimal: string): RegExp =>
  new RegExp(
    String.raw`^\+?(\d+|[1-9]\d{0,2}([${thousands}\s'’_])(?:(?:\d{3}\2)*|(?:\d{2}\2)+)\d{3})(?:[${decimal}](\d*))?(?:e\+?(\d\d?))?$`,
    'i',
  );

/** By the mark for thousands. */
const PATTERNS: Readonly<Record<Mark, RegExp>> = { comma: numberWith(',', '.'), point: numberWith('.', ',') };

/** Returns the count that a text is with this mark for thousands, if it is one. */
function countWith(mark: Mark, text: string): number | undefined {
  const [, whole, , fraction = '', exponent = '0'] = PATTERNS[mark].exec(text) ?? [];
  const shift = Number(exponent);
  // A spreadsheet that writes 1.23457E+11 has dropped digits.
  if (whole === undefined || fraction.length < shift || /[^0]/.test(fraction.slice(shift))) return undefined;
  const count = Number(whole.replaceAll(/\D/g, '') + fraction.slice(0, shift));
  return isTotal(count) ? count : undefined;
}

/** Reads the counts of one file. */
export class CountReader {
  readonly #thousands: Mark | undefined;
  #mayHaveDecimalComma: boolean;
  /** The first count whose comma was taken for thousands. A later count can cast doubt on it. */
  #assumed: { readonly text: string; readonly line: number } | undefined;

  constructor(thousands: Mark | undefined, mayHaveDecimalComma: boolean) {
    this.#thousands = thousands;
    this.#mayHaveDecimalComma = mayHaveDecimalComma;
  }

  /** Throws a BadFile. */
  read(cell: Cell, line: number): number {
    const text = String(cell).trim();
    // JSON has no marks for thousands.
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
