/**
 * Warns about a file that looks like running totals, such as the download counts that a job appends every night. Import
 * sums the rows of a key, so totals of 100 and then 130 would become 230.
 *
 * A series is the rows of a key that differ only in dates and numbers, and a step leads from one of its dates to the
 * next. The counts of single periods fall in about half of their steps, whereas a running total only falls when somebody
 * corrects it or takes back a like. The steps of all series are judged together, because among thousands of pages, some
 * only rise by chance.
 */
import { timeFrom } from '../../../../common/runtime/system.ts';

/**
 * Shorter series are ignored. The pages of a site rise and fall together, so a few good days in a row would otherwise
 * stop an ordinary nightly job in its first week.
 */
const MIN_DATES = 7;

/** Fewer steps than this can all rise by chance. */
const MIN_STEPS = 5;

/** Running totals have at most one fall in this many steps. */
const STEPS_PER_FALL = 11;

/** Matches dates whose largest unit comes first, such as `2026-01-31`, `2026/1/31`, `2026-W5` or a Unix time. */
const YEAR_FIRST = /^\d{4}(?:$|\W?W?\d)/;

/** Matches dates such as `31.1.2026` or `1/31/26`, and captures their three numbers. */
const YEAR_LAST = /^(\d\d?)[-/.](\d\d?)[-/.](\d+)/;

/** Matches a part of a date that can follow its larger units in a column of its own, such as `12`, `Q1` or `03:00`. */
const PART = /^\p{L}?\d+(?::\d\d)*$/u;

interface DatedCount {
  /** The dates in the row, as one text. */
  readonly period: string;
  readonly count: number;
}

interface Steps {
  rises: number;
  falls: number;
  /** The steps that stay at a count above 1. A quiet page stays at 0 or 1 in any kind of file, which shows nothing. */
  stays: number;
}

/** Collects the dated rows, which must be added in the order of the file. */
export class RunningTotals {
  readonly #series = new Map<string, DatedCount[]>();
  readonly #periods = new Set<string>();

  /** `series` is the same text for all rows of a series. */
  add(series: string, period: string, count: number): void {
    const rows = this.#series.get(series);
    if (rows === undefined) this.#series.set(series, [{ period, count }]);
    else rows.push({ period, count });
    this.#periods.add(period);
  }

  /** Returns a warning that a count may be too large if the rows look like running totals. */
  warnings(): string[] {
    const byDate = orderOf([...this.#periods]);
    const { rises, falls, stays } = this.#steps(byDate);
    const steps = rises + falls + stays;
    // Dates that cannot be sorted keep the order of the file, which may be newest first.
    const fewestFalls = byDate === undefined ? Math.min(rises, falls) : falls;
    if (steps < MIN_STEPS || fewestFalls * STEPS_PER_FALL > steps) return [];
    return [
      'the counts hardly ever fall from one date to the next, so they look like running totals, which must not be summed. If they are, keep only the latest rows. If each row counts its own period, add --force',
    ];
  }

  #steps(byDate: Comparison | undefined): Steps {
    const steps: Steps = { rises: 0, falls: 0, stays: 0 };
    for (const rows of this.#series.values()) {
      if (rows.length < MIN_DATES) continue;
      if (byDate !== undefined) rows.sort((a, b) => byDate(a.period, b.period));
      const counts = sumsByPeriod(rows);
      if (counts.length < MIN_DATES) continue;
      for (const [index, count] of counts.entries()) {
        const before = counts[index - 1];
        if (before === undefined) continue;
        if (count > before) steps.rises++;
        else if (count < before) steps.falls++;
        else if (count > 1) steps.stays++;
      }
    }
    return steps;
  }
}

type Comparison = (a: string, b: string) => number;

/**
 * Returns a function that compares two of these periods by time. Returns undefined if two periods only differ in columns
 * that cannot be sorted, as `2026,Jan` and `2026,Feb` do.
 */
function orderOf(periods: readonly string[]): Comparison | undefined {
  // If no first number is above 12 although it is the day, the dates are nearly always of one month or of one day of the
  // month, and either reading gives the same order.
  const dates = periods.flatMap((period) => period.split('\t'));
  const isDayFirst = dates.some((date) => Number(YEAR_LAST.exec(date)?.[1]) > 12);
  const sortable = new Map(periods.map((period) => [period, sortableStart(period, isDayFirst)]));
  if (new Set(sortable.values()).size < periods.length) return undefined;
  // The numbers in a date are compared by their values, so that `2026/1/9` comes before `2026/1/10`.
  const { compare } = new Intl.Collator('en', { numeric: true });
  return (a, b) => compare(sortable.get(a) ?? a, sortable.get(b) ?? b);
}

/** Returns the dates of a period in a form that sorts, up to the first column that has no such form. */
function sortableStart(period: string, isDayFirst: boolean): string {
  const parts: string[] = [];
  for (const date of period.split('\t')) {
    const part = parts.length > 0 && PART.test(date) ? date : sortableForm(date, isDayFirst);
    if (part === undefined) break;
    parts.push(part);
  }
  return parts.join('\t');
}

/** Rewrites a date so that its largest unit comes first. Returns undefined for other forms, such as `Q1 2026`. */
function sortableForm(date: string, isDayFirst: boolean): string | undefined {
  if (YEAR_FIRST.test(date)) return date;
  if (YEAR_LAST.test(date)) return date.replace(YEAR_LAST, isDayFirst ? '$3-$2-$1' : '$3-$1-$2');
  // `timeFrom` makes up the missing parts of a date, so it only gets those with the name of a month and a whole year.
  const timeMs = /[a-z]{3}.*\d{4}/i.test(date) ? timeFrom(date) : NaN;
  return Number.isNaN(timeMs) ? undefined : String(timeMs);
}

/** Returns one count for each period, in the order of `rows`. A series can have several rows per period, such as versions. */
function sumsByPeriod(rows: readonly DatedCount[]): number[] {
  const sums = new Map<string, number>();
  for (const { period, count } of rows) sums.set(period, (sums.get(period) ?? 0) + count);
  return [...sums.values()];
}
