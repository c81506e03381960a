/**
 * Recognizes the rows of a history, such as an export with one row for each page and day. Summing such rows is what the
 * user wants, so import does not warn about them.
 */
import { isCalendarName } from './column-names.ts';
import { type Column, isDate } from './columns.ts';
import { looksLikeNumber } from './numbers.ts';
import type { Cell } from './table.ts';

const MONTH =
  /\b(?:jan(?:uary)?|feb(?:ruary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?|sep(?:t|tember)?|oct(?:ober)?|(?:nov|dec)(?:ember)?)\b/gi;

export class History {
  /** The columns that hold neither the keys nor the counts. */
  readonly #columns: readonly Column[];
  /** The columns in which a plain number is a date, as in `2026`, `20260131` or the column `month`. */
  readonly #withNumericDates: ReadonlySet<Column>;

  constructor(columns: readonly Column[]) {
    this.#columns = columns;
    this.#withNumericDates = new Set(
      columns.filter(({ name, cells }) => isCalendarName(name) || cells.every(isDate)),
    );
  }

  /** Returns the dates in a row as one text, which is the same for all rows of the same period. */
  periodOf(row: readonly Cell[]): string {
    const dated = this.#columns.filter((column) => this.#formOfDate(row, column) !== undefined);
    return dated.map((column) => textIn(row, column)).join('\t');
  }

  /**
   * Whether two rows differ in a date, and otherwise only in numbers. The dates must have the same form, because a row
   * for `2026` next to a row for `2026-01` is a subtotal. An empty cell counts as a missing number.
   */
  includes(row: readonly Cell[], other: readonly Cell[]): boolean {
    let differInDate = false;
    for (const column of this.#columns) {
      const texts = [textIn(row, column), textIn(other, column)];
      if (texts[0] === texts[1]) continue;
      const form = this.#formOfDate(row, column);
      if (form !== this.#formOfDate(other, column)) return false;
      if (form !== undefined) differInDate = true;
      else if (!texts.every((text) => text === '' || looksLikeNumber(text) || isDuration(text))) return false;
    }
    return differInDate;
  }

  /** Returns a pattern that all dates of one form have in common, or undefined if the cell is not a date. */
  #formOfDate(row: readonly Cell[], column: Column): string | undefined {
    const text = textIn(row, column);
    const withoutMonth = text.replaceAll(MONTH, '0');
    const hasMonth = withoutMonth !== text && !/\p{L}/u.test(withoutMonth);
    if (/^\d+$/.test(text)) {
      if (!this.#withNumericDates.has(column)) return undefined;
    } else if (isDuration(text)) {
      // `03:15` is more often a duration, such as the time on a page, than a time of day.
      if (!isCalendarName(column.name)) return undefined;
    } else if (!isDate(text) && !hasMonth) {
      return undefined;
    }
    // Days and months have a varying number of digits, and a moment may or may not have fractions of a second.
    return text.includes(':')
      ? 'moment'
      : withoutMonth.replaceAll(/\b\d{1,3}\b/g, '0').replaceAll(/\d/g, '0');
  }
}

const textIn = (row: readonly Cell[], { index }: Column): string => String(row[index] ?? '').trim();

const isDuration = (text: string): boolean => /^\d+(?::\d\d){1,2}$/.test(text);
