/**
 * Finds rows that hold the sum of other rows, as reports and spreadsheets add them.
 *
 * Small and round numbers add up by chance. So a sum needs evidence: numbers that are unlikely to, or a key that stands out.
 */
import { looksLikePath } from './paths.ts';
import { BadFile, MAX_LISTED, shown, type Table } from './table.ts';

export interface CountedRow {
  readonly name: string;
  readonly count: number;
  readonly line: number;
}

interface Sum {
  readonly row: CountedRow;
  readonly parts: readonly CountedRow[];
}

const SUM_WORD =
  /^(?:(?:grand |sub)?totals?(?: .*)?|totale|totaal|sum|summe|gesamt(?:summe|ergebnis)?|[合总]计|合計):?$/i;

/** As many rows as a spreadsheet has. Many more would fill the memory. */
export const MAX_CHECKED_ROWS = 2 ** 20;

/** Throws a BadFile at rows that are sums. Returns a warning if they are known to be counters, or may be. */
export function checkSums(table: Table, rows: readonly CountedRow[], force: boolean): string[] {
  const exact = sumRowsOf(rows);
  const named = table.isReport ? totalAmong(rows, (name) => SUM_WORD.test(name)) : [];
  const sums = exact.length > 0 ? exact : named;
  const [first] = sums;
  if (first === undefined) {
    return totalAmong(rows, (name) => !looksLikePath(name)).map(
      ({ name }) =>
        `warning: ${shown(name)} is not a path, and has the largest count: if it is a total, remove it`,
    );
  }
  const doubt = `${shown(first.name)} looks like the sum of other rows`;
  if (force || table.isExport) return [`warning: ${doubt}, and becomes a counter`];
  if (sums.length === 1)
    throw new BadFile(`${doubt}: remove it. If it is a counter, add --force`, first.line);
  const listing = sums
    .slice(0, MAX_LISTED)
    .map(({ name, count, line }) => `  line ${line}: ${shown(name)}, ${count}`);
  throw new BadFile(
    `${sums.length} rows look like sums of other rows, first ${shown(first.name)}: remove them. If they are counters, add --force`,
    first.line,
    ['The sums:', ...listing],
  );
}

const sumOf = (rows: readonly CountedRow[]): number => rows.reduce((sum, { count }) => sum + count, 0);

/** Returns the rows that are sums of all others, or of those next to them. */
function sumRowsOf(all: readonly CountedRow[]): CountedRow[] {
  const rows = all.filter(({ count }) => count > 0);
  if (rows.length < 3) return [];
  const largest = rows.reduce((a, b) => (b.count > a.count ? b : a));
  const others = rows.filter((row) => row !== largest);
  // A row of averages, say, can stand beside the pages and their total.
  for (const parts of [others, others.filter(({ name }) => looksLikePath(name))]) {
    if (parts.length > 1 && sumOf(parts) === largest.count && isEvident([{ row: largest, parts }]))
      return [largest];
  }
  // With subtotals and a grand total, everything is in the file three times.
  const grandTotal = 3 * largest.count === sumOf(rows) ? [largest] : [];
  for (const grouped of grandTotal.length > 0 ? [others, rows] : [rows]) {
    const sums = [grouped, grouped.toReversed()].map(subtotalsOf).find(isEvident);
    if (sums === undefined) continue;
    const found = [...sums.map(({ row }) => row), ...(grouped === others ? grandTotal : [])];
    return found.toSorted((a, b) => a.line - b.line);
  }
  return [];
}

/**
 * Returns the last row with such a name, if it is as large as any row without. A total need not be exact: a report can
 * leave out rows, and a visitor of two pages counts once.
 */
function totalAmong(rows: readonly CountedRow[], isTotal: (name: string) => boolean): CountedRow[] {
  let total: CountedRow | undefined;
  let largest = 0;
  for (const row of rows) {
    if (isTotal(row.name)) total = row;
    else largest = Math.max(largest, row.count);
  }
  return total !== undefined && largest > 0 && total.count >= largest ? [total] : [];
}

/** Splits all rows into groups that each begin with their sum. Returns none if that is impossible. */
function subtotalsOf(rows: readonly CountedRow[]): Sum[] {
  const sums: { row: CountedRow; parts: CountedRow[] }[] = [];
  let missing = 0;
  for (const row of rows) {
    if (missing === 0) {
      sums.push({ row, parts: [] });
      missing = row.count;
    } else {
      sums.at(-1)?.parts.push(row);
      missing -= row.count;
      if (missing < 0) return [];
    }
  }
  return missing === 0 ? sums : [];
}

/** The odds against chance that make a sum, by how its key looks beside the others. 1, 2 and 3 have odds of 6. */
const ODDS = { alike: 60, page: 1000 };
/** A key that stands out needs only a sum that is not tiny. */
const MIN_SUM = 5;

function isEvident(sums: readonly Sum[]): boolean {
  const forms = new Set(sums.flatMap(({ parts }) => parts.map(({ name }) => formOf(name))));
  const isPage = ({ row }: Sum): boolean => formOf(row.name) === 'path';
  const standsOut = (sum: Sum): boolean =>
    SUM_WORD.test(sum.row.name) ||
    isLabelled(sum) ||
    (!isPage(sum) && /\D/.test(sum.row.name) && !forms.has(formOf(sum.row.name)));
  if (sums.every(standsOut) && sums.some(({ row }) => row.count >= MIN_SUM)) return true;
  return sums.some((sum) => oddsOf(sum) >= (isPage(sum) ? ODDS.page : ODDS.alike));
}

/** Whether the key of a sum is that of its parts with a word, as `tea total` is. */
const isLabelled = ({ row, parts }: Sum): boolean =>
  parts.every(({ name }) => row.name.startsWith(`${name} `) || row.name.endsWith(` ${name}`));

/** Roughly the odds against these numbers adding up by chance. 100, 200 and 300 are as likely as 1, 2 and 3. */
const oddsOf = ({ row, parts }: Sum): number =>
  (parts.length * row.count) / parts.reduce((unit, { count }) => gcd(unit, count), row.count);

const gcd = (a: number, b: number): number => (b === 0 ? a : gcd(b, a % b));

/** Describes how a key looks, whatever its language. */
function formOf(name: string): string {
  if (looksLikePath(name)) return /\s/.test(name) ? 'path with words' : 'path';
  if (name.includes('/')) return 'slashes';
  if (/^\d+$/.test(name)) return 'number';
  if (/^\p{Lu}/u.test(name)) return 'capital';
  return /^[a-z\d]/.test(name) ? 'small' : 'other script';
}
