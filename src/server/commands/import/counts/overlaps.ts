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
 *
 * A file can have millions of rows. The text of a row is only kept if it is the first row of its key and date, which in a
 * history is every row. The search for repeated cells keeps just a hash of each row. If two hashes are equal, the file is
 * read again to compare the cells of those rows, and to find their lines.
 */
import { crc32 } from 'node:zlib';
import { type Cell, shown } from './table.ts';

/** A row whose key occurs in other rows too. */
export interface SharedRow {
  /** The key as the file has it, before `--prefix` and `--paths` are applied. */
  readonly name: string;
  /** The row's dates, separated by tabs, or '' if the row has none. */
  readonly dates: string;
  /** The cells other than the key and the count, separated by tabs. One text needs far less memory than a list. */
  readonly rest: string;
  /** The cell with the count. It is 1 with `--count-rows`, and '' for a row that `--skip-empty` has left out. */
  readonly countCell: Cell;
  /** The number in `countCell`, or 0 if that cell is ''. */
  readonly count: number;
  readonly line: number;
}

interface Copy {
  readonly row: SharedRow;
  readonly earlierLine: number;
}

export class Overlaps {
  readonly #readAgain: () => Iterable<SharedRow>;
  /** The `rest` of the first row of each key and date. */
  readonly #firstOfPeriod = new Map<string, string>();
  /** The hashes of the rows that must not be repeated. */
  readonly #hashes: number[] = [];
  /** The keys that have a date. The set is only filled until a key has two dates. */
  readonly #datedKeys = new Set<string>();
  #hasKeyWithTwoDates = false;
  /** The first row that has the key and date of an earlier row, and does not count 1. */
  #secondOfPeriod: SharedRow | undefined;

  /** `readAgain` yields the same rows that `add` is given. */
  constructor(readAgain: () => Iterable<SharedRow>) {
    this.#readAgain = readAgain;
  }

  /** Returns the `rest` of the first row with the same key and date, or undefined if `row` is that first row. */
  add(row: SharedRow): string | undefined {
    if (mustNotRepeat(row)) this.#hashes.push(hashOf(row));
    const period = periodOf(row);
    const earlierRest = this.#firstOfPeriod.get(period);
    if (earlierRest === undefined) {
      this.#firstOfPeriod.set(period, row.rest);
      this.#addPeriod(row);
    } else if (!isSingleEvent(row)) {
      this.#secondOfPeriod ??= row;
    }
    return earlierRest;
  }

  /** Returns at most one warning. `isHistory` says whether the rows of each key differ only as those of a history do. */
  warnings(isHistory: boolean): string[] {
    const copy = isHistory ? this.#copyOfPeriod() : this.#copyOfCells();
    if (copy === undefined) return [];
    const { row, earlierLine } = copy;
    // A JSON file can have all its rows in one line.
    const found =
      row.line === earlierLine
        ? `a row in line ${row.line} has the same key and date as an earlier row`
        : `line ${row.line} has the same key and date as line ${earlierLine}`;
    const cells = [row.name, ...row.dates.split('\t')].filter((cell) => cell !== '').map(shown);
    const sameCells = isHistory ? '' : ', repeats it cell for cell';
    return [
      `${found} (${cells.join(', ')})${sameCells}, and is added to it. If the file joins exports that overlap, remove the shared dates from one export, and keep the complete days. If the rows are separate counts, export the column that tells them apart too`,
    ];
  }

  /** Takes the first row of a key and date, so a key that is known already has a second date. */
  #addPeriod({ name, dates }: SharedRow): void {
    if (this.#hasKeyWithTwoDates || dates === '') return;
    this.#hasKeyWithTwoDates = this.#datedKeys.has(name);
    this.#datedKeys.add(name);
  }

  #copyOfPeriod(): Copy | undefined {
    const row = this.#secondOfPeriod;
    if (row === undefined) return undefined;
    for (const { name, dates, line } of this.#readAgain()) {
      if (name === row.name && dates === row.dates) return { row, earlierLine: line };
    }
    return undefined;
  }

  #copyOfCells(): Copy | undefined {
    if (!this.#hasKeyWithTwoDates) return undefined;
    const sorted = Float64Array.from(this.#hashes).toSorted();
    const repeated = new Set(sorted.filter((hash, index) => hash === sorted[index + 1]));
    if (repeated.size === 0) return undefined;
    const lines = new Map<string, number>();
    for (const row of this.#readAgain()) {
      if (!mustNotRepeat(row) || !repeated.has(hashOf(row))) continue;
      const cells = [row.name, row.countCell, row.rest].join('\n');
      const earlierLine = lines.get(cells);
      if (earlierLine !== undefined) return { row, earlierLine };
      lines.set(cells, row.line);
    }
    return undefined;
  }
}

const periodOf = ({ name, dates }: SharedRow): string => [name, dates].join('\n');

/** Whether a row counts 1, however the file writes that number. A list of events has many such rows for a key and date. */
const isSingleEvent = ({ count }: SharedRow): boolean => count === 1;

const mustNotRepeat = (row: SharedRow): boolean => row.dates !== '' && row.count > 0 && !isSingleEvent(row);

/**
 * Returns 53 bits, which is all that a number holds. With 32 bits, most large files would have to be read again. `crc32`
 * throws if its starting value does not fit into 32 bits.
 */
const hashOf = ({ name, rest, count }: SharedRow): number =>
  (crc32(name) >>> 11) * 2 ** 32 + crc32(rest, count % 2 ** 32);
