/** Reads a CSV or JSON text into a count for each key, and collects the warnings about its contents. */
import { plus } from '../../../../common/crdt/g-counter.ts';
import { nameFault } from '../../../../common/crdt/names.ts';
import { chooseColumns, type ColumnOptions, type Columns, isSameName, labelOf, ownFirst } from './columns.ts';
import { csvTable } from './csv.ts';
import { EncodedKeys, isMisread } from './encoded-keys.ts';
import { InvalidPaths } from './invalid-paths.ts';
import { type JsonOptions, jsonTable, looksLikeJson } from './json.ts';
import { KeylessRows } from './keyless-rows.ts';
import { CountReader, type Mark } from './numbers.ts';
import { keyOfPath, looksLikePath } from './paths.ts';
import { type KeyOptions, KeyRemarks } from './key-remarks.ts';
import { SharedKeys } from './shared-keys.ts';
import { Sum } from './sums.ts';
import { type PossibleTotal, Subtotals, TotalRows } from './total-rows.ts';
import { BadFile, type Cell, firstRows, shown, type Table } from './table.ts';

export interface ReadOptions extends JsonOptions, KeyOptions {
  readonly thousands?: Mark | undefined;
  readonly skipEmpty?: boolean;
  /** The encoding in which the text was read, or undefined if `--encoding` is not given. */
  readonly encoding?: string | undefined;
  /** Whether to import a row that is labeled as a total, instead of refusing the file. */
  readonly force?: boolean;
}

export interface Counts {
  /** The count for each key, summed over the rows that have the key. The keys are in the order of the file. */
  readonly byKey: ReadonlyMap<string, number>;
  readonly rows: number;
  /** The number of rows that are left out: empty ones with `--skip-empty`, and invalid paths with `--paths`. */
  readonly skipped: number;
  /** Whether the file has the form of a server's export. */
  readonly isExport: boolean;
  /**
   * For a JSON export, the totals that may show which server it came from: by the name of the total, then by key. It is
   * empty for other files, and when `--prefix` makes the keys differ from the exported keys.
   */
  readonly exportedTotals: ReadonlyMap<string, ReadonlyMap<string, number>>;
  /** Lines for the user about the file's format, the parts that are not read, and the chosen columns. */
  readonly reading: readonly string[];
  /** Lines for the user about other possible problems in the file. Most of them begin with "warning:". */
  readonly remarks: readonly string[];
  /** The warnings that a count may be too large, such as for a row of totals. `--yes` alone does not accept them. */
  readonly overcountWarnings: readonly string[];
  /** One more such warning, which only the comparison with the server can confirm. */
  readonly possibleTotal?: PossibleTotal | undefined;
  /** The largest sum of rows that have the same key, as the file writes it. If there is one, a script needs `--sum-rows`. */
  readonly largestSumOfRows?: Sum | undefined;
  /** The largest sum of the inner numbers that `--sum-totals` adds up. */
  readonly largestSumOfTotals?: Sum | undefined;
}

/**
 * Parses the text of a CSV or JSON file and sums its counts by key. Throws a BadFile if the file is invalid or
 * ambiguous.
 */
export function countsOf(text: string, options: ReadOptions = {}): Counts {
  const table = looksLikeJson(text) ? jsonTable(text, options) : csvTable(text, options);
  const { format, isExport, unread = [] } = table;
  const byKey = new Map<string, number>();
  if (firstRows(table.rows()).length === 0) {
    return {
      byKey,
      rows: 0,
      skipped: 0,
      isExport,
      exportedTotals: new Map(),
      reading: [format, ...unread],
      remarks: [],
      overcountWarnings: [],
    };
  }
  const columns = chooseColumns(table, options);
  const reader = new CountReader(options.thousands, table.mayHaveDecimalComma);
  const keyRemarks = new KeyRemarks(options);
  const encodedKeys = options.encoding === undefined ? undefined : new EncodedKeys(options.encoding);
  const sharedKeys = new SharedKeys(table, columns, reader);
  const totalRows = new TotalRows();
  const subtotals = new Subtotals();
  const invalidPaths = new InvalidPaths();
  const keylessRows = new KeylessRows(options.thousands, table.mayHaveDecimalComma);
  let rows = 0;
  let skipped = 0;
  let largestSumOfTotals: Sum | undefined;
  for (const { line, cells, terms } of table.rows()) {
    const name = cells[columns.key] ?? '';
    const cell = columns.count === undefined ? 1 : (cells[columns.count] ?? '');
    if (name === '' || cell === '') {
      skipped++;
      if (name === '') keylessRows.add(cell, line);
      if (options.skipEmpty) continue;
      const remedy = 'correct the row, or leave out such rows with --skip-empty';
      if (name !== '') throw new BadFile(`${shown(name)} has no count: ${remedy}`, line);
      if (columns.count === undefined) throw new BadFile(`the key is empty: ${remedy}`, line);
      throw new BadFile(
        `the key is empty: ${remedy}. If the row is a grand total, also remove any subtotals, which would count twice`,
        line,
      );
    }
    const key = keyOf(name, line, options);
    const count = reader.read(cell, line);
    if (key === undefined) {
      skipped++;
      invalidPaths.add(String(name), count, line);
      totalRows.addLeftOutPath(count);
      continue;
    }
    const earlier = byKey.get(key);
    const sum = plus(earlier ?? 0, count);
    if (sum === undefined) {
      throw new BadFile(
        `the rows of ${shown(key)} add up to more than 2^53 - 1, the largest value of a counter: correct or remove them`,
        line,
      );
    }
    byKey.set(key, sum);
    rows++;
    if (earlier !== undefined) sharedKeys.addRepeat(String(name));
    if (terms !== undefined && columns.count !== undefined) {
      const sumOfTotals = new Sum(String(name));
      for (const term of terms) sumOfTotals.add(term);
      if (sumOfTotals.outranks(largestSumOfTotals)) largestSumOfTotals = sumOfTotals;
    }
    // With --paths, rows that are written differently can have the same key.
    if (earlier === undefined || options.paths) keyRemarks.add(String(name), key);
    encodedKeys?.add(String(name), key);
    const row = { name: String(name), key, count, line };
    totalRows.add(row);
    subtotals.add(row, cells, columns.key, earlier);
  }
  const labeled =
    columns.count === undefined ? [] : subtotals.checkLabels(byKey, table.isReport && !options.force);
  const {
    kind,
    warnings,
    overcountWarnings: ofSharedKeys,
    largestSum: largestSumOfRows,
  } = sharedKeys.check({
    isOneCounter: byKey.size === 1,
    isKeyChosen: options.keyColumn !== undefined,
  });
  const remarks = [
    ...warningsOnLists(table, columns, options),
    ...warnings,
    ...keylessRows.lines(),
    ...invalidPaths.lines(),
    ...keyRemarks.lines(),
    ...(encodedKeys?.lines() ?? []),
  ];
  const overcountWarnings = [...labeled, ...ofSharedKeys];
  let possibleTotal: PossibleTotal | undefined;
  if (columns.count !== undefined) {
    if (overcountWarnings.length === 0 && kind !== 'history')
      overcountWarnings.push(...subtotals.warningsOnSums(byKey));
    const totals = totalRows.check(table, options.force ?? false, byKey, kind !== undefined);
    overcountWarnings.push(...totals.warnings);
    possibleTotal = totals.possibleTotal;
  } else if (table.names.length > 1) {
    remarks.push('warning: every row counts as one visit, including any rows of bots or events');
  }
  // This refusal comes last, so that the flag is only suggested if the import will succeed with it.
  if (table.missingFlag !== undefined) {
    throw new BadFile(`the counts are in a nested part of the file: add ${table.missingFlag}`);
  }
  const reading = [format, ...unread, ...readingOf(table, columns)];
  const exportedTotals = options.prefix ? new Map() : exportedTotalsOf(table);
  return {
    byKey,
    rows,
    skipped,
    isExport,
    exportedTotals,
    reading,
    remarks,
    overcountWarnings,
    possibleTotal,
    largestSumOfRows,
    largestSumOfTotals,
  };
}

/** Keeps only the totals with a `~` in their names: those of random replica ids and of imports. */
function exportedTotalsOf(table: Table): Counts['exportedTotals'] {
  const byName = new Map<string, Map<string, number>>();
  for (const { key, name, total } of table.totals?.() ?? []) {
    if (!name.includes('~') || total === 0) continue;
    const byKey = byName.get(name) ?? new Map<string, number>();
    byName.set(name, byKey.set(key, total));
  }
  return byName;
}

/**
 * Returns the counter key for a cell, after applying `--prefix` and `--paths`. With `--paths`, returns undefined for a
 * path whose key is invalid, so that its row is left out. Throws a BadFile for any other invalid key, and for one that
 * points to a wrong encoding.
 */
function keyOf(cell: Cell, line: number, options: ReadOptions): string | undefined {
  const { prefix = '', paths = false, encoding = 'utf-8' } = options;
  // A JSON number above 2^53 - 1 has been rounded by the parser, so it may not be the key that the file has.
  if (typeof cell === 'number' && !Number.isSafeInteger(cell)) {
    throw new BadFile(
      'the key is a fraction or a very large number, which JSON may round: put quotes around it',
      line,
    );
  }
  const name = String(cell);
  const key = paths ? keyOfPath(prefix, name) : prefix + name;
  const fault = key === undefined ? 'is not a valid URL' : nameFault(key);
  if (fault === undefined) return key;
  if (isMisread(name, encoding)) {
    throw new BadFile(
      `the key ${shown(name)} has control characters that are letters in other encodings: save the file as UTF-8, or choose another --encoding. If the key is meant to have them, remove the row`,
      line,
    );
  }
  const isPath = looksLikePath(name);
  if (isPath && paths) return undefined;
  const remedy = isPath
    ? 'add --paths, which decodes paths, drops queries, and leaves out paths that are still invalid'
    : 'correct or remove the row';
  throw new BadFile(`the key ${shown(key ?? name)} ${fault}: ${remedy}`, line);
}

/**
 * Returns one warning for each nested list of which the keys or the counts are only one element, unless a flag names that
 * element.
 */
function warningsOnLists(
  { names, warningOn }: Table,
  { key, count }: Columns,
  { keyColumn = '', countColumn = '' }: ColumnOptions,
): string[] {
  const keyName = names[key] ?? '';
  const countName = count === undefined ? undefined : names[count];
  const named = [keyName, countName ?? ''].filter(
    (name) => name !== '' && (isSameName(name, keyColumn) || isSameName(name, countColumn)),
  );
  const onKey = warningOn?.(keyName, countName, named);
  const onCount = countName === undefined ? undefined : warningOn?.(countName, keyName, named);
  return [...new Set([onKey, onCount])].filter((warning) => warning !== undefined);
}

function readingOf(table: Table, { key, count }: Columns): string[] {
  const { names } = table;
  const label = (index: number): string => labelOf(names[index] ?? '', index);
  const counts = count === undefined ? 'each row counts 1' : `counts from column ${label(count)}`;
  const unused = ownFirst(
    names.map((_, index) => ({ index })),
    table,
  ).flatMap(({ index }) => (index === key || index === count ? [] : [label(index)]));
  const others = `columns not used: ${unused.slice(0, 10).join(', ')}${unused.length > 10 ? ', …' : ''}`;
  return [`keys from column ${label(key)}, ${counts}`, ...(unused.length > 0 ? [others] : [])];
}
