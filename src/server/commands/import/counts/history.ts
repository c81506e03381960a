/**
 * Recognizes the rows of a history, such as an export with one row for each page and day. Such rows are about the same
 * thing, so they are no sign of a wrong column of keys, or of a subtotal.
 */
import { isCalendarName, isCountedFromZero, isIdName } from './column-names.ts';
import { type Column, isDate } from './columns.ts';
import { looksLikeNumber } from './numbers.ts';
import type { Cell } from './table.ts';

const MONTH =
  /\b(?:jan(?:uary)?|feb(?:ruary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?|sep(?:t|tember)?|oct(?:ober)?|(?:nov|dec)(?:ember)?)\b/gi;

/** A date whose last part is 0, such as `0`, `2026-00` or `20260100`. */
const ZERO = /^(?:0|(?:(?:19|20)\d\d(?:[-/.]?\d\d)?[-/.]?)?00)$/;

/** The number of different cells per column whose form is remembered. A history repeats the same dates many times. */
const MAX_CACHED = 10_000;

/** Returns the form of the date in a cell, which all dates of one kind have in common, or '' if it has no date. */
type FormOfDate = (text: string) => string;

export class History {
  /** The columns that hold neither the keys nor the counts. */
  readonly #columns: readonly { readonly index: number; readonly formOf: FormOfDate }[];

  constructor(columns: readonly Column[]) {
    this.#columns = columns.map((column) => ({ index: column.index, formOf: formsIn(column) }));
  }

  /** Returns the dates in a row as one text, which is the same for all rows of the same period. */
  periodOf(row: readonly Cell[]): string {
    const dated = this.#columns.filter(({ index, formOf }) => formOf(textOf(row[index])) !== '');
    return dated.map(({ index }) => textOf(row[index])).join('\t');
  }

  /**
   * Whether two rows differ in a date, and otherwise only in numbers. The dates must have the same form, because a row
   * for `2026` next to a row for `2026-01` is a subtotal. An empty cell counts as a missing number.
   */
  includes(row: readonly Cell[], other: readonly Cell[]): boolean {
    let differInDate = false;
    for (const { index, formOf } of this.#columns) {
      const [text, otherText] = [textOf(row[index]), textOf(other[index])];
      if (text === otherText) continue;
      const form = formOf(text);
      if (form !== formOf(otherText)) return false;
      if (form !== '') differInDate = true;
      else if (!isMeasure(text) || !isMeasure(otherText)) return false;
    }
    return differInDate;
  }

  /** Whether one row has a date where the other has a date of another form or no date, as `2026-01` and `All` do. */
  mixesPeriods(row: readonly Cell[], other: readonly Cell[]): boolean {
    return this.#columns.some(
      ({ index, formOf }) => formOf(textOf(row[index])) !== formOf(textOf(other[index])),
    );
  }
}

function formsIn({ name, cells }: Column): FormOfDate {
  const isCalendar = isCalendarName(name);
  const mayBeZero = isCountedFromZero(name);
  const isMonthNumber = (cell: Cell): boolean => /^(?:19|20)\d\d[01]\d$/.test(String(cell));
  const hasOnlyDates = !isIdName(name) && cells.every((cell) => isDate(cell) || isMonthNumber(cell));
  const isDateHere = (text: string): boolean => {
    // A report with a month or a day of 0 uses it to mark a subtotal.
    if (!mayBeZero && ZERO.test(text)) return false;
    // Whether a number such as `12` or `20260131` is a date only shows in the name or the rest of its column.
    if (/^\d+(?:\.\d+)?$/.test(text)) return hasOnlyDates || (isCalendar && !text.includes('.'));
    // `03:15` is more often a duration, such as the time on a page, than a time of day.
    if (isDuration(text)) return isCalendar;
    // A time of day also occurs in titles such as `Breakfast at 7:30`, so it needs a year or a day beside it.
    if (isDate(text) && (isCalendar || /\d{4}|\d[-/.]\d/.test(text))) return true;
    // Single letters occur in dates such as `Q1 2026`, but words do not, as in `Last 7 days`.
    const withoutMonth = text.replaceAll(MONTH, '');
    if (/\p{L}{2}/u.test(withoutMonth)) return false;
    return withoutMonth !== text || (isCalendar && /\d/.test(text));
  };
  const forms = new Map<string, string>();
  return (text) => {
    const known = forms.get(text);
    if (known !== undefined) return known;
    // A full cache is emptied, because the same cell is looked up several times while its row is compared.
    if (forms.size === MAX_CACHED) forms.clear();
    const form = isDateHere(text) ? formOfDate(text) : '';
    forms.set(text, form);
    return form;
  };
}

/** Hides what varies between dates of one kind: the digits, the length of a day or a month, and the name of a month. */
function formOfDate(text: string): string {
  // A moment may or may not have fractions of a second.
  if (text.includes(':')) return 'moment';
  return text
    .replaceAll(MONTH, '0')
    .replaceAll(/\d+/g, (digits) => (digits.length < 4 ? '0' : '0'.repeat(digits.length)));
}

const textOf = (cell: Cell | undefined): string => String(cell ?? '').trim();

const isDuration = (text: string): boolean => /^\d+(?::\d\d){1,2}$/.test(text);

const isMeasure = (text: string): boolean => text === '' || looksLikeNumber(text) || isDuration(text);
