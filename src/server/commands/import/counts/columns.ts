/**
 * Chooses the column of keys and the column of counts. If the choice is not clear, the refusal names the flags that
 * make it.
 */
import { isCountName, isIdName, isKeyName, isLabelName, onlyMentionsKey } from './column-names.ts';
import { looksLikeNumber } from './numbers.ts';
import { looksLikePath } from './paths.ts';
import {
  asArgument,
  BadFile,
  type Cell,
  firstRows,
  MAX_COLUMNS,
  shown,
  someOf,
  type Table,
} from './table.ts';

/** The flags that choose columns. A column is given by its name or by its number, where the first column is 1. */
export interface ColumnOptions {
  readonly keyColumn?: string | undefined;
  readonly countColumn?: string | undefined;
  readonly countRows?: boolean;
}

/** The zero-based indexes of the chosen columns. `count` is undefined with `--count-rows`, where each row counts 1. */
export interface Columns {
  readonly key: number;
  readonly count: number | undefined;
}

/** Whether a cell looks like a Unix timestamp between 2001 and 2033, in seconds or milliseconds. */
const isTimestamp = (cell: Cell): boolean => /^1\d{9}(?:\d{3})?$/.test(String(cell));

const hasTimeOfDay = (cell: Cell): boolean => isTimestamp(cell) || /(?:^|[ T])\d\d?:\d\d/.test(String(cell));

/** Matches the beginning of a date such as `2026`, `2026-01` or `20260131`. */
const YEAR_FIRST = /^(?:19|20)\d\d(?:$|[-/.W]|[01]\d[0-3]\d$)/;

/** Matches the beginning of a date such as `31.1.2026` or `1/31/26`, but not of an IP address such as `10.1.22.3`. */
const YEAR_LAST = /^\d\d?[-/.]\d\d?[-/.](?:\d{4}|\d\d(?!\.?\d))/;

export const isDate = (cell: Cell): boolean =>
  hasTimeOfDay(cell) || YEAR_FIRST.test(String(cell)) || YEAR_LAST.test(String(cell));

export interface Column {
  readonly index: number;
  readonly name: string;
  /** The column's cells in the first `SAMPLE_ROWS` rows, without the empty cells. */
  readonly cells: readonly Cell[];
  /**
   * Whether at least half of the sampled cells look like numbers. A column of counts with a few bad cells is still
   * chosen, so that import reports those cells instead of using another column.
   */
  readonly isNumeric: boolean;
}

export function columnsOf(table: Table): Column[] {
  const rows = firstRows(table.rows());
  return table.names.map((name, index): Column => {
    const cells = rows.map((row) => row.cells[index] ?? '').filter((cell) => cell !== '');
    const isNumeric = cells.length > 0 && 2 * cells.filter(looksLikeNumber).length >= cells.length;
    return { index, name, cells, isNumeric };
  });
}

export const isUsed = ({ name, cells }: Column): boolean => name !== '' || cells.length > 0;

/**
 * Returns the columns that the flags name, and detects the others. Throws a BadFile that lists the columns if the
 * keys or the counts could be in more than one column, or in none.
 */
export function chooseColumns(table: Table, { keyColumn, countColumn, countRows }: ColumnOptions): Columns {
  const all = columnsOf(table);
  const columns = all.filter(isUsed);
  const refusal = (message: string, warning?: string): BadFile =>
    refusalWithChoices(message, columns, table, warning);
  const find = (flag: string, given: string | undefined): Column | undefined => {
    if (given === undefined) return undefined;
    const found = only(all.filter(({ name }) => isSameName(name, given))) ?? all[Number(given) - 1];
    if (found !== undefined) return found;
    throw refusal(
      `${shown(given)} does not match exactly one column: give ${flag} one of the names or numbers above`,
    );
  };
  const givenKey = find('--key-column', keyColumn);
  const givenCount = find('--count-column', countColumn);
  if (givenKey !== undefined && givenKey === givenCount)
    throw new BadFile('--key-column and --count-column name the same column: choose two different columns');

  const tableFlag = table.missingFlag === undefined ? '' : `${table.missingFlag} `;
  // A field that is not a column could have the keys or the counts, so nothing is detected among the columns.
  if (table.isWide && (givenKey === undefined || (givenCount === undefined && !countRows))) {
    throw refusal(
      `the rows have more than ${MAX_COLUMNS} different fields: name those to read with ${tableFlag}--key-column NAME${countRows ? '' : ' --count-column NAME'}`,
    );
  }

  const others = columns.filter((each) => each !== givenKey && (!isKeyName(each.name) || isMetric(each)));
  const counts = others.filter(({ name, isNumeric }) => isNumeric || isCountName(name));
  const count = countRows ? undefined : (givenCount ?? detectCount(counts, columns));
  const keyBeside = (other: Column | undefined): Column | undefined =>
    givenKey ?? plainKey(columns.filter((each) => each !== other));
  const key = keyBeside(count);
  const hasCount = countRows || count !== undefined;
  if (key !== undefined && hasCount) return { key: key.index, count: count?.index };

  if (hasUnsplitPairs(columns)) {
    throw refusal(
      'the keys and counts are not in separate columns: put each pair on a line, with a comma between the key and the count',
    );
  }
  if (hasCount) {
    throw refusal(`it is not clear which column has the keys: add ${tableFlag}--key-column COLUMN`);
  }
  const sole = soleCount(counts, columns);
  const soleKey = sole && keyBeside(sole);
  if (sole !== undefined && soleKey !== undefined && !hasRepeats(soleKey)) {
    const flags = `${tableFlag}--count-column ${argumentFor(sole, all)}`;
    const named = isSameName(soleKey.name, keyColumn ?? '') ? [soleKey.name] : [];
    // Import does not warn about an element of a list once the suggested flag names it, so it has to warn now.
    throw refusal(
      `only column ${labelOf(sole.name, sole.index)} could have the counts: if it does, add ${flags}`,
      table.warningOn?.(sole.name, soleKey.name, named),
    );
  }
  const flags = tableFlag + (key === undefined ? '--key-column COLUMN ' : '');
  const why =
    counts.length === 0
      ? 'no column has counts: each row needs a key and a count, such as /tea,5'
      : `it is not clear which column has the counts: add ${flags}--count-column COLUMN`;
  if (!mayBeVisits(key, counts, columns)) throw refusal(why);
  const caution = columns.length > 1 ? 'remove any rows of bots and events, which would count too, and ' : '';
  throw refusal(`${why}. If each row is one visit, ${caution}add ${flags}--count-rows`);
}

/** Returns the column of counts, or undefined if import has to ask. */
function detectCount(counts: readonly Column[], columns: readonly Column[]): Column | undefined {
  // If there is both a column such as "Key events" and a column such as "Views", the latter has the counts.
  const likelyCounts = counts.filter((each) => !isMetric(each));
  return plainCount(likelyCounts, columns) ?? plainCount(counts, columns);
}

/** Whether the file may have one row per visit and no counts, so that a refusal should suggest `--count-rows`. */
function mayBeVisits(
  key: Column | undefined,
  counts: readonly Column[],
  columns: readonly Column[],
): boolean {
  if (counts.some(({ name }) => isCountName(name))) return false;
  const keys = key === undefined ? columns.filter(({ isNumeric }) => !isNumeric) : [key];
  return hasMoments(columns) || keys.some(hasRepeats) || (counts.length === 0 && keys.some(hasPaths));
}

/** Whether keys and counts alternate within a single row or column, or share a cell, as in the output of `uniq -c`. */
function hasUnsplitPairs(columns: readonly Column[]): boolean {
  const isOneRow = columns.every(({ name, cells }) => name === '' && cells.length === 1);
  if (columns.length > 1 && !isOneRow) return false;
  const cells = columns.flatMap((column) => column.cells);
  const isNumber = cells.map(looksLikeNumber);
  const takeTurns = cells.length > 3 && isNumber.every((is, at) => is !== isNumber[at - 1]);
  const shared = cells.filter((cell) => /^\d[\d,.]*\s+\S|\S(?:\s|[:=] ?)\d[\d,.]*$/.test(String(cell)));
  return takeTurns || (columns.length === 1 && 2 * shared.length > cells.length);
}

/**
 * Returns the column to suggest for `--count-column`, if exactly one column has numbers that are not ids. Returns
 * undefined if the rows have times of day, because each row is then probably a visit, and its numbers are not counts.
 */
function soleCount(candidates: readonly Column[], columns: readonly Column[]): Column | undefined {
  if (hasMoments(columns)) return undefined;
  const column = only(candidates.filter(({ name }) => !isIdName(name)));
  if (column === undefined || isLabelName(column.name) || column.cells.every(isDate)) return undefined;
  // A column with only single digits probably holds a flag or a type code, not counts.
  return column.cells.some((cell) => !/^\d$/.test(String(cell))) ? column : undefined;
}

const hasMoments = (columns: readonly Column[]): boolean =>
  columns.some(({ cells }) => cells.some(hasTimeOfDay));

const hasRepeats = ({ cells }: Column): boolean => new Set(cells).size < cells.length;

/**
 * Returns the argument that selects a column on the command line: its name if that is unique and usable, or else its
 * number.
 */
export function argumentFor({ name, index }: Column, all: readonly Column[]): string {
  const isUnique = all.filter((each) => isSameName(each.name, name)).length === 1;
  return isUnique && /^[^-\p{Cc}]\P{Cc}*$/u.test(name) ? asArgument(name) : String(index + 1);
}

const only = <T>(all: readonly T[]): T | undefined => (all.length === 1 ? all[0] : undefined);

export const isSameName = (a: string, b: string): boolean => a.toLowerCase() === b.trim().toLowerCase();

/**
 * Returns the column of counts if exactly one candidate is not an id, a date or a row number. If the table has more
 * than two columns, the column must also have a name such as "views" or "count".
 */
function plainCount(candidates: readonly Column[], columns: readonly Column[]): Column | undefined {
  // An unnamed column among named columns holds row numbers, as in files that pandas and R write.
  const hasNames = columns.some(({ name }) => name !== '');
  const isLabel = ({ name, cells }: Column): boolean =>
    !isCountName(name) && (isLabelName(name) || (hasNames && name === '') || cells.every(isTimestamp));
  const column = only(candidates.filter((each) => !isLabel(each)));
  if (column === undefined || columns.length === 1) return undefined;
  return columns.length === 2 || isCountName(column.name) ? column : undefined;
}

/** Returns the column of keys, or undefined if the names and contents of the columns do not single one out. */
function plainKey(columns: readonly Column[]): Column | undefined {
  if (columns.length === 1) return columns[0];
  const named = only(columns.filter(({ name }) => isKeyName(name)));
  const text = only(columns.filter(({ name, isNumeric }) => !isNumeric && !isLabelName(name)));
  if (named === undefined) return text;
  if (!isMetric(named)) return named;
  // The numbers may still be ids, so only a column of paths is certain enough to replace them without asking.
  return text !== undefined && hasPaths(text) ? text : undefined;
}

/** Whether a column has numbers that are not keys, although its name contains a word such as "key": "Key events". */
const isMetric = ({ name, isNumeric }: Column): boolean => isNumeric && onlyMentionsKey(name);

const hasPaths = ({ cells }: Column): boolean => cells.some((cell) => looksLikePath(String(cell)));

/** Returns how messages refer to a column: by its quoted name, or by its number if it has no name. */
export const labelOf = (name: string, index: number): string => (name === '' ? `${index + 1}` : shown(name));

const MAX_LISTED = 30;

/** The number of nested lists that a refusal offers. A file often has one in every row. */
const MAX_LISTS = 10;

/**
 * Returns a BadFile with this message, the columns with their first values, the warning if there is one, and any lists
 * that could be the table.
 */
function refusalWithChoices(
  message: string,
  columns: readonly Column[],
  table: Table,
  warning?: string,
): BadFile {
  const lines = ownFirst(columns, table)
    .slice(0, MAX_LISTED)
    .toSorted((a, b) => a.index - b.index)
    .map(
      ({ name, index, cells }) => `  ${index + 1}${name === '' ? '' : ` ${shown(name)}`}: ${someOf(cells)}`,
    );
  const rest = columns.length > MAX_LISTED ? [`  and ${columns.length - MAX_LISTED} more`] : [];
  const listing = [
    'The columns, with their first values:',
    ...lines,
    ...rest,
    ...(warning === undefined ? [] : [warning]),
    ...(table.topLevel?.() ?? []),
  ];
  const lists = firstRows(table.nestedLists?.() ?? []);
  const [list, another] = lists;
  if (list === undefined) return new BadFile(message, undefined, listing);
  const flag =
    another === undefined ? `${list.flag} instead` : '--table PATH instead, which reads only that list';
  return new BadFile(`${message}. If all keys and counts are in one nested list, add ${flag}`, undefined, [
    ...listing,
    `The ${lists.length > MAX_LISTS ? 'first ' : ''}lists inside the rows:`,
    ...lists.slice(0, MAX_LISTS).map((each) => `  ${each.flag}: ${each.outline}`),
  ]);
}

/** Puts the rows' own fields before their nested fields, so that a shortened list of columns still has them. */
export const ownFirst = <T extends { readonly index: number }>(
  columns: readonly T[],
  { nestedColumns }: Table,
): T[] => [
  ...columns.filter(({ index }) => !nestedColumns?.has(index)),
  ...columns.filter(({ index }) => nestedColumns?.has(index)),
];
