/**
 * Checks the rows that share a key, whose counts import adds up.
 *
 * Adding them up is correct if a file has one row for each page and day, for example. It is a mistake if some rows are
 * subtotals or copies, or if import has chosen the wrong column for the keys, such as the titles of posts when two posts
 * have the same title.
 */
import { isIdName, isPeriodName, isPlainKeyName } from './column-names.ts';
import { type Column, type Columns, columnsOf, argumentFor, isDate, isUsed, labelOf } from './columns.ts';
import { History } from './history.ts';
import type { CountReader } from './numbers.ts';
import { Overlaps, type SharedRow } from './overlaps.ts';
import { looksLikePath } from './paths.ts';
import { Sum } from './sums.ts';
import { BadFile, type Cell, MAX_LISTED, type Row, shown, someOf, type Table } from './table.ts';

/** The number of columns that the warning names. */
const MAX_NAMED_COLUMNS = 4;

/** The columns in which rows with the same key differ, and the first key that has such rows. */
interface Differences {
  readonly example: string;
  readonly columns: readonly Column[];
  /** The first key with rows that differ in another way than the rows of a history do. */
  readonly suspect: string | undefined;
  /** The warning about the first key that seems to have a subtotal among its rows. */
  readonly subtotal: string | undefined;
  /** The warning that the file seems to join exports that overlap, if there is one. */
  readonly ofOverlap: readonly string[];
}

interface Findings {
  /**
   * How the rows of a key differ: only as the rows of a history do, or in other ways, as in a breakdown by country. It is
   * undefined if no two rows of a key differ in a column other than the counts.
   */
  readonly kind: 'history' | 'breakdown' | undefined;
  readonly warnings: readonly string[];
  /** The warnings that some rows repeat the counts of other rows. */
  readonly overcountWarnings: readonly string[];
  /** The largest sum of rows that have the same key, as the file writes it. */
  readonly largestSum?: Sum | undefined;
}

const NOTHING: Findings = { kind: undefined, warnings: [], overcountWarnings: [] };

export class SharedKeys {
  readonly #table: Table;
  readonly #chosen: Columns;
  readonly #reader: CountReader;
  /** Keys that occur in more than one row, as the file writes them, each with the sum of its rows. */
  readonly #repeated = new Map<string, Sum>();

  constructor(table: Table, chosen: Columns, reader: CountReader) {
    this.#table = table;
    this.#chosen = chosen;
    this.#reader = reader;
  }

  /** Records that a row has the same key as an earlier row. */
  addRepeat(name: string): void {
    if (!this.#repeated.has(name)) this.#repeated.set(name, new Sum(name));
  }

  /**
   * Returns a warning if rows with the same key differ in another column, unless they are a history. Throws a BadFile
   * instead if the whole file would become one counter, the user has not chosen the key column, and another column could
   * have the keys.
   */
  check({ isOneCounter, isKeyChosen }: { isOneCounter: boolean; isKeyChosen: boolean }): Findings {
    if (this.#repeated.size === 0) return NOTHING;
    const all = columnsOf(this.#table);
    const key = all[this.#chosen.key];
    const others = this.#othersAmong(all);
    // A plain list of visits has neither cells to compare nor counts to sum, so it is not read again.
    if (others.length === 0 && this.#chosen.count === undefined) return NOTHING;
    const differences = this.#differencesIn(others);
    let largestSum: Sum | undefined;
    for (const sum of this.#repeated.values()) if (sum.outranks(largestSum)) largestSum = sum;
    if (key === undefined || differences === undefined) return { ...NOTHING, largestSum };

    const { example, columns, suspect, subtotal, ofOverlap } = differences;
    const candidates = keyCandidatesAmong(columns);
    if (isOneCounter && !isKeyChosen && !namesOnePage(example, key) && candidates.length > 0) {
      throw oneCounterRefusal(example, key, candidates, all);
    }
    if (suspect === undefined)
      return { kind: 'history', warnings: [], overcountWarnings: ofOverlap, largestSum };
    const labels = columns.slice(0, MAX_NAMED_COLUMNS).map(({ name, index }) => labelOf(name, index));
    const differing = `${labels.length === 1 ? 'column' : 'columns'} ${labels.join(', ')}`;
    const warnings = [
      `warning: rows with the same key, such as ${shown(suspect)}, are summed although they differ in ${differing}. If they belong to different counters, choose other keys with --key-column`,
    ];
    const remedy = 'If such rows are subtotals, remove them, or the keys count twice';
    const ofSubtotal = subtotal === undefined ? [] : [`${subtotal}. ${remedy}`];
    return { kind: 'breakdown', warnings, overcountWarnings: [...ofSubtotal, ...ofOverlap], largestSum };
  }

  /** Returns the columns that hold neither the keys nor the counts. */
  #othersAmong(all: readonly Column[]): Column[] {
    const { key, count } = this.#chosen;
    return all.filter((each) => isUsed(each) && each.index !== key && each.index !== count);
  }

  /**
   * Reads the rows again, and compares each row that has a repeated key with the first row that has that key. It also
   * compares the row with the first row for the same key and date, because two posts with one title can each have a
   * history. The same pass adds each of those rows to the sum of its key, because reading a large file takes seconds.
   */
  #differencesIn(others: readonly Column[]): Differences | undefined {
    const history = new History(others);
    const firstOfKey = new Map<string, readonly Cell[]>();
    const overlaps = new Overlaps(() => this.#sharedRows(others, history));
    const differing = new Set<Column>();
    let example: string | undefined;
    let suspect: string | undefined;
    let subtotal: string | undefined;
    for (const row of this.#table.rows()) {
      const { cells } = row;
      const name = this.#nameIn(cells);
      const sum = this.#repeated.get(name);
      if (sum === undefined) continue;
      const shared = this.#sharedRowOf(row, others, history);
      // The rows that --count-rows counts need no --sum-rows, so the preview does not show their sum.
      if (this.#chosen.count !== undefined) sum.add(shared.count);
      if (others.length === 0) continue;
      const earlierRest = overlaps.add(shared);
      if (!firstOfKey.has(name)) firstOfKey.set(name, cells.slice());
      const first = firstOfKey.get(name) ?? cells;
      const columns = others.filter(({ index }) => (cells[index] ?? '') !== (first[index] ?? ''));
      if (columns.length === 0) continue;
      example ??= name;
      for (const column of columns) differing.add(column);
      const differsOnOneDate = earlierRest !== undefined && earlierRest !== shared.rest;
      if (!differsOnOneDate && history.includes(cells, first)) continue;
      suspect ??= name;
      // With --count-rows, each row counts 1, so no row can hold the sum of other rows.
      if (this.#chosen.count === undefined) continue;
      // The subtotals of SQL's ROLLUP leave a cell empty which the other rows of the key fill.
      if (columns.some(({ index }) => (cells[index] ?? '') === '' || (first[index] ?? '') === ''))
        subtotal ??= `a row of ${shown(name)} has an empty cell where its other rows have a value`;
      else if (history.mixesPeriods(cells, first))
        subtotal ??= `a row of ${shown(name)} has another kind of date than its other rows, or none`;
    }
    if (example === undefined) return undefined;
    const columns = others.filter((column) => differing.has(column));
    return { example, suspect, subtotal, ofOverlap: overlaps.warnings(suspect === undefined), columns };
  }

  *#sharedRows(others: readonly Column[], history: History): Generator<SharedRow, void, void> {
    for (const row of this.#table.rows()) {
      if (this.#repeated.has(this.#nameIn(row.cells))) yield this.#sharedRowOf(row, others, history);
    }
  }

  #sharedRowOf({ cells, line }: Row, others: readonly Column[], history: History): SharedRow {
    const countCell = this.#countCellOf(cells);
    return {
      name: this.#nameIn(cells),
      dates: history.periodOf(cells),
      rest: others.map(({ index }) => cells[index] ?? '').join('\t'),
      countCell,
      count: countCell === '' ? 0 : this.#reader.read(countCell, line),
      line,
    };
  }

  #nameIn(row: readonly Cell[]): string {
    return String(row[this.#chosen.key] ?? '');
  }

  /** Returns 1 with `--count-rows`, and '' for a row that `--skip-empty` has left out. */
  #countCellOf(row: readonly Cell[]): Cell {
    const { count } = this.#chosen;
    return count === undefined ? 1 : (row[count] ?? '');
  }
}

/** Whether a key is the path or slug of a page, so that a file about that page alone is plausible. */
function namesOnePage(name: string, column: Column): boolean {
  if (!looksLikePath(name)) return isPlainKeyName(column.name);
  const isWholeSite = /^https?:\/\/[^/]*\/?$/i.test(name);
  return !isWholeSite;
}

/**
 * Returns the columns that could have the keys, out of those in which the rows differ. Dates are not keys. If the rows
 * differ in a date, the file is a history, and a column that is named just `id` only numbers its rows.
 */
function keyCandidatesAmong(differing: readonly Column[]): Column[] {
  const undated = differing.filter(({ name, cells }) => !isPeriodName(name) && !cells.every(isDate));
  const isHistory = undated.length < differing.length;
  const candidates = undated.filter(({ name }) => !(isHistory && /^(?:_|row[ _]?)?id$/i.test(name)));
  // An id in the first column is usually the row id of a database table, so it is the least likely choice.
  const isRowId = ({ name, index }: Column): boolean => index === 0 && isIdName(name);
  return [...candidates.filter((each) => !isRowId(each)), ...candidates.filter(isRowId)];
}

function oneCounterRefusal(
  name: string,
  key: Column,
  candidates: readonly Column[],
  all: readonly Column[],
): BadFile {
  const choices = candidates
    .slice(0, MAX_LISTED)
    .map((column) => `  --key-column ${argumentFor(column, all)} gives the keys ${someOf(column.cells)}`);
  return new BadFile(
    `all rows would become one counter, ${shown(name)}: choose the column of keys with one of the flags above`,
    undefined,
    ['The choices:', ...choices, `  --key-column ${argumentFor(key, all)} sums all rows into one counter`],
  );
}
