/**
 * Looks for the rows of totals that reports and spreadsheets add to a table. Such a row would become a counter.
 *
 * Only a label such as "Total" leads to a refusal. Numbers add up by chance, so a row that merely equals the sum of the
 * other rows gets a warning.
 */
import { looksLikePath } from './paths.ts';
import { ADD_FORCE, BadFile, type Cell, MAX_LISTED, shown, type Table } from './table.ts';

export interface CountedRow {
  /** The key as the file has it, before `--prefix` and `--paths` are applied. */
  readonly name: string;
  /** The key of the counter. */
  readonly key: string;
  readonly count: number;
  readonly line: number;
}

/**
 * A row that is only suspected because it equals the sum of all other rows, and that is its counter's only row above 0.
 * On a small site, the most popular page often does that by chance, so the warning only applies if the source does not
 * have the counter yet.
 */
export interface PossibleTotal {
  readonly key: string;
  readonly warning: string;
}

interface Findings {
  /** The warnings about rows that may be totals, apart from `possibleTotal`. */
  readonly warnings: readonly string[];
  readonly possibleTotal: PossibleTotal | undefined;
}

/** The labels of a row of totals, which docs/moving.md lists. In a key, more words may follow a label of the first kind. */
const OPEN_LABELS = '(?:grand |sub)?totals?|итого|всего';
const OTHER_LABELS = 'totale|totaal|sum|summe|insgesamt|gesamt(?:summe|ergebnis)?|[合总總総][计計]|[합총]계';

/** Matches the keys that label a row as a total. */
const TOTAL_LABEL = new RegExp(`^(?:(?:${OPEN_LABELS})(?: .*)?|${OTHER_LABELS}):?$`, 'i');

/** Matches a cell that consists of a label alone, so that a title such as "Total eclipse" does not match. */
const LABEL_CELL = new RegExp(`^(?:${OPEN_LABELS}|${OTHER_LABELS}):?$`, 'i');

/** Matches the labels that spreadsheets give to the subtotal of one key, such as "/tea Total". */
const SUBTOTAL_LABEL = / (?:(?:sub)?total|ergebnis|summe|итог|集計|汇总)$/i;

/** Is given each row of a file, and keeps only the few rows that it needs, so that its memory use is constant. */
export class TotalRows {
  /** The first `MAX_LISTED` rows that are labeled as a total or a subtotal. */
  readonly #labeled: CountedRow[] = [];
  #largestTotal: CountedRow | undefined;
  #largest: CountedRow | undefined;
  #largestNonPath: CountedRow | undefined;
  /** The largest count among the rows that are not labeled as a total. */
  #largestOtherCount = 0;
  #largestPathCount = 0;
  #sum = 0;
  #rowsAboveZero = 0;

  add(row: CountedRow): void {
    const { name, count } = row;
    if (count === 0) return;
    this.#largest = larger(this.#largest, row);
    const isTotal = TOTAL_LABEL.test(name);
    if (isTotal) this.#largestTotal = larger(this.#largestTotal, row);
    if ((isTotal || SUBTOTAL_LABEL.test(name)) && this.#labeled.length < MAX_LISTED) this.#labeled.push(row);
    const isPath = looksLikePath(name);
    if (!isPath) this.#largestNonPath = larger(this.#largestNonPath, row);
    this.#addCount(count, isTotal, isPath);
  }

  /** Takes the count of a path that is not imported. A total includes that count, but the row cannot count twice itself. */
  addLeftOutPath(count: number): void {
    if (count > 0) this.#addCount(count, false, true);
  }

  #addCount(count: number, isTotal: boolean, isPath: boolean): void {
    this.#sum += count;
    this.#rowsAboveZero++;
    if (!isTotal) this.#largestOtherCount = Math.max(this.#largestOtherCount, count);
    if (isPath) this.#largestPathCount = Math.max(this.#largestPathCount, count);
  }

  /**
   * Throws a BadFile if a row of a report is labeled as a total and no other row has a larger count, unless `force` is
   * set. The count does not have to be the exact sum, because a report can omit rows or count a visitor of two pages
   * once. Otherwise returns the rows that may be totals. `byKey` has the sum of each counter's rows, and `isGrouped` says
   * whether the file is a history or a breakdown.
   */
  check(
    { isReport, isExport }: Table,
    force: boolean,
    byKey: ReadonlyMap<string, number>,
    isGrouped: boolean,
  ): Findings {
    const total = this.#largestTotal;
    const isLargest = this.#largestOtherCount > 0 && (total?.count ?? 0) >= this.#largestOtherCount;
    if (total !== undefined && isLargest && isReport && !force) throw this.#refusal(total);

    const suspects = new Map<CountedRow, string>();
    // A server often counts under both paths and names, so its export has such rows too.
    if (!isExport && this.#largestPathCount > 0 && this.#largestNonPath !== undefined) {
      if (this.#largestNonPath.count >= this.#largestPathCount) {
        suspects.set(this.#largestNonPath, 'is not a path, and has the largest count');
      }
    }
    const [labeled] = this.#labeled;
    if (labeled !== undefined && !isExport) suspects.set(labeled, 'is labeled like a total');
    let possibleTotal: PossibleTotal | undefined;
    const largest = this.#largest;
    if (largest !== undefined && this.#rowsAboveZero > 2 && 2 * largest.count === this.#sum) {
      const reason = 'equals the sum of all other rows';
      const ofKey = byKey.get(largest.key);
      const isOnlyRow = ofKey === largest.count;
      // In a history or a breakdown, a grand total has a key of its own, and a subtotal covers one key. Any other match is
      // chance.
      const mayBeTotal = !isGrouped || isOnlyRow || ofKey === this.#sum;
      if (isOnlyRow && !suspects.has(largest)) {
        possibleTotal = { key: largest.key, warning: warningOn(largest, reason) };
      } else if (mayBeTotal) {
        suspects.set(largest, reason);
      }
    }
    return { warnings: [...suspects].map(([row, reason]) => warningOn(row, reason)), possibleTotal };
  }

  #refusal(total: CountedRow): BadFile {
    const found = `${shown(total.name)} is labeled as a total of other rows`;
    if (this.#labeled.length === 1) {
      return new BadFile(`${found}: remove the row. If it is a counter, ${ADD_FORCE}`, total.line);
    }
    return new BadFile(
      `${found}: remove it and any subtotals. If they are counters, ${ADD_FORCE}`,
      total.line,
      [
        'Rows that are labeled as totals:',
        ...this.#labeled.map(({ name, count, line }) => `  line ${line}: ${shown(name)}, ${count}`),
      ],
    );
  }
}

/**
 * Finds subtotals that repeat the key of the rows which they sum up, such as `/tea,Total,789` after a row for each month.
 * Import sums the rows of a key, so such a row would double a real counter.
 */
export class Subtotals {
  /** For each key that has labeled rows, the first of them and the sum of their counts. */
  readonly #labeled = new Map<string, { readonly first: CountedRow; readonly sum: number }>();
  /** For each key that has several rows, their largest count. Rows with a count of 0 are left out. */
  readonly #largest = new Map<string, number>();
  #keyWithThreeRows: string | undefined;

  /** `keyColumn` is the index of the row's key in `cells`, and `earlier` is the sum of the key's earlier rows. */
  add(row: CountedRow, cells: readonly Cell[], keyColumn: number, earlier = 0): void {
    if (earlier > 0 && row.count > 0) {
      const largest = this.#largest.get(row.key);
      if (largest !== undefined) this.#keyWithThreeRows ??= row.name;
      this.#largest.set(row.key, Math.max(largest ?? earlier, row.count));
    }
    if (!cells.some((cell, index) => index !== keyColumn && LABEL_CELL.test(String(cell)))) return;
    const { first = row, sum = 0 } = this.#labeled.get(row.key) ?? {};
    this.#labeled.set(row.key, { first, sum: sum + row.count });
  }

  /**
   * Looks for a key that has rows both with and without a label, and whose labeled rows are at least half of its sum. If
   * there is one, throws a BadFile if `refuses` is true, and otherwise returns a warning.
   */
  checkLabels(counts: ReadonlyMap<string, number>, refuses: boolean): string[] {
    for (const [key, { first, sum }] of this.#labeled) {
      const unlabeled = (counts.get(key) ?? sum) - sum;
      if (unlabeled === 0 || sum < unlabeled) continue;
      const found = `is labeled as a total of that key's other rows, so the key would count twice: remove all such rows`;
      if (!refuses) return [`the row of ${shown(first.name)} in line ${first.line} ${found}`];
      throw new BadFile(
        `this row of ${shown(first.name)} ${found}. If they are not totals, ${ADD_FORCE}`,
        first.line,
      );
    }
    return [];
  }

  /**
   * Returns a warning if every key with several rows has one row that equals the sum of its other rows. This finds
   * subtotals with any label, such as `/tea,All countries,150`. A single key can match by chance, and so can pairs of rows.
   */
  warningsOnSums(counts: ReadonlyMap<string, number>): string[] {
    if (this.#largest.size < 2 || this.#keyWithThreeRows === undefined) return [];
    for (const [key, largest] of this.#largest) if (2 * largest !== counts.get(key)) return [];
    return [
      `each key with several rows, such as ${shown(this.#keyWithThreeRows)}, has a row that equals the sum of its other rows. If such rows are subtotals, remove them, or the keys count twice`,
    ];
  }
}

const warningOn = ({ name, line }: CountedRow, reason: string): string =>
  `${shown(name)} in line ${line} ${reason}: if it is a total, remove it from the file`;

const larger = (known: CountedRow | undefined, row: CountedRow): CountedRow =>
  known === undefined || row.count > known.count ? row : known;
