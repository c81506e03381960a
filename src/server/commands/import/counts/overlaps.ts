/**
 * Looks for the rows that two exports share, in a file that joins them. Such rows would count twice.
 *
 * A history has one row for each key and date, so any second row shows an overlap. Other files, such as a breakdown by
 * country or by screen width, have many rows for a key and date. There, only a row that is repeated cell for cell shows an
 * overlap, and only under these conditions, because correct files repeat rows too:
 *
 * - The count is above 1. A list of events has many equal rows that count 1.
 * - The row has a date, and some key has two dates. If each key has only one date, that can be a date of publication, and
 *   a page can have the same count in two months that the file does not name.
 */
import { type Cell, shown } from './table.ts';

/** A row whose key occurs in other rows too. */
export interface SharedRow {
  /** The key as the file has it, before `--prefix` and `--paths` are applied. */
  readonly name: string;
  /** The row's dates, separated by tabs, or '' if the row has none. */
  readonly dates: string;
  /** The cells other than the key and the count, separated by tabs. One text needs far less memory than a list. */
  readonly rest: string;
  /** The cell with the count. It is '' with `--count-rows`, and for a row that `--skip-empty` has left out. */
  readonly countCell: Cell;
  /** The number in `countCell`, or 0 if that cell is ''. */
  readonly count: number;
  /** Whether the row counts 1. */
  readonly isSingleEvent: boolean;
  readonly line: number;
}

/** What is kept of the first row of a key and date. A history has as many of these as it has rows. */
type FirstRow = Pick<SharedRow, 'rest' | 'countCell' | 'line'>;

interface Copy {
  readonly row: SharedRow;
  readonly earlierLine: number;
}

export class Overlaps {
  readonly #firstOfPeriod = new Map<string, FirstRow>();
  /** The lines of the rows that are not the first of their key and date, by all their cells. */
  readonly #laterLines = new Map<string, number>();
  /** The keys that have a date. The set is only filled until a key has two dates. */
  readonly #datedKeys = new Set<string>();
  #hasKeyWithTwoDates = false;
  /** The first row that has the key and date of an earlier row. */
  #samePeriod: Copy | undefined;
  /** The first row that repeats an earlier row cell for cell. */
  #sameCells: Copy | undefined;

  /** Returns the `rest` of the first row with the same key and date, or undefined if `row` is that first row. */
  add(row: SharedRow): string | undefined {
    const { name, dates, rest, countCell, line } = row;
    const period = [name, dates].join('\n');
    const first = this.#firstOfPeriod.get(period);
    if (first === undefined) {
      this.#firstOfPeriod.set(period, { rest, countCell, line });
      this.#addPeriod(row);
      return undefined;
    }
    if (!row.isSingleEvent) this.#samePeriod ??= { row, earlierLine: first.line };
    if (dates !== '' && row.count > 1) this.#sameCells ??= this.#findSameCells(row, first);
    return first.rest;
  }

  /** Returns at most one warning. `isHistory` says whether the rows of each key differ only as those of a history do. */
  warnings(isHistory: boolean): string[] {
    const copy = isHistory ? this.#samePeriod : this.#sameCells;
    if (copy === undefined || !(isHistory || this.#hasKeyWithTwoDates)) return [];
    const { row, earlierLine } = copy;
    // A JSON file can have all its rows in one line.
    const found =
      row.line === earlierLine
        ? `a row in line ${row.line} has the same key and date as an earlier row`
        : `line ${row.line} has the same key and date as line ${earlierLine}`;
    const cells = [row.name, ...row.dates.split('\t')].filter((cell) => cell !== '').map(shown);
    const sameCells = isHistory ? '' : ', repeats it cell for cell';
    return [
      `${found} (${cells.join(', ')})${sameCells}, and is added to it. If the file joins exports that overlap, remove the shared dates from one export, and keep the complete days`,
    ];
  }

  /** Takes the first row of a key and date, so a key that is known already has a second date. */
  #addPeriod({ name, dates }: SharedRow): void {
    if (this.#hasKeyWithTwoDates || dates === '') return;
    this.#hasKeyWithTwoDates = this.#datedKeys.has(name);
    this.#datedKeys.add(name);
  }

  /** Compares a row with the earlier rows of its key and date, of which `first` is the first, and remembers the row. */
  #findSameCells(row: SharedRow, first: FirstRow): Copy | undefined {
    const { name, rest, countCell, line } = row;
    if (rest === first.rest && String(countCell) === String(first.countCell)) {
      return { row, earlierLine: first.line };
    }
    const cells = [name, countCell, rest].join('\n');
    const earlierLine = this.#laterLines.get(cells);
    if (earlierLine !== undefined) return { row, earlierLine };
    this.#laterLines.set(cells, line);
    return undefined;
  }
}
