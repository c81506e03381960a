/**
 * Warns about a file that looks like running totals, such as the download counts that a job appends every night. Import
 * sums the rows of a key, so totals of 100 and then 130 would become 230.
 *
 * A series is the rows of a key that differ only in dates and numbers, and a step leads from one of its dates to the
 * next. The counts of single periods fall in about half of their steps, whereas a running total only falls when somebody
 * corrects it or takes back a like. The steps of all series are judged together, because among thousands of pages, some
 * only rise by chance.
 */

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
const SORTABLE = /^\d{4}(?:$|\W?W?\d)/;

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

/** Is given the dated rows in the order of the file. */
export class RunningTotals {
  readonly #series = new Map<string, DatedCount[]>();
  #areDatesSortable = true;
  #hasLargestCountsFirst = true;
  #lastCount = Infinity;

  /** `series` is the same text for all rows of a series. */
  add(series: string, period: string, count: number): void {
    const rows = this.#series.get(series);
    if (rows === undefined) this.#series.set(series, [{ period, count }]);
    else rows.push({ period, count });
    this.#areDatesSortable &&= SORTABLE.test(period);
    this.#hasLargestCountsFirst &&= count <= this.#lastCount;
    this.#lastCount = count;
  }

  /** Returns a warning that a count may be too large if the rows look like running totals. */
  warnings(): string[] {
    const { rises, falls, stays } = this.#steps();
    const steps = rises + falls + stays;
    // Dates such as `1/2/26` are ambiguous, so they keep the order of the file, which may be newest first. But in a
    // report that ranks the rows of several series by their counts, every series falls, whatever its dates are.
    const isRanking = this.#hasLargestCountsFirst && this.#series.size > 1;
    const mayBeNewestFirst = !this.#areDatesSortable && !isRanking;
    const fewestFalls = mayBeNewestFirst ? Math.min(rises, falls) : falls;
    if (steps < MIN_STEPS || fewestFalls * STEPS_PER_FALL > steps) return [];
    return [
      'the counts hardly ever fall from one date to the next, so they look like running totals, which must not be summed. If they are, keep only the latest rows. If each row counts its own period, add --force',
    ];
  }

  #steps(): Steps {
    const steps: Steps = { rises: 0, falls: 0, stays: 0 };
    // The numbers in a date are compared by their values, so that `2026/1/9` comes before `2026/1/10`.
    const { compare } = new Intl.Collator('en', { numeric: true });
    for (const rows of this.#series.values()) {
      if (rows.length < MIN_DATES) continue;
      if (this.#areDatesSortable) rows.sort((a, b) => compare(a.period, b.period));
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

/** Returns one count for each period, in the order of `rows`. A series can have several rows per period, such as versions. */
function sumsByPeriod(rows: readonly DatedCount[]): number[] {
  const sums = new Map<string, number>();
  for (const { period, count } of rows) sums.set(period, (sums.get(period) ?? 0) + count);
  return [...sums.values()];
}
