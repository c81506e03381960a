/** Reads the counts of a CSV or JSON text by key, and never guesses. */
import { plus } from '../../../common/crdt/g-counter.ts';
import { nameFault } from '../../../common/crdt/names.ts';
import { chooseColumns, labelOf } from './columns.ts';
import { csvTable } from './csv.ts';
import { type JsonOptions, jsonTable, looksLikeJson } from './json.ts';
import { CountReader, type Mark } from './numbers.ts';
import { BadFile, firstRows, shown } from './table.ts';

export interface ReadOptions extends JsonOptions {
  /** Goes before each key. */
  readonly prefix?: string;
  readonly thousands?: Mark | undefined;
  readonly skipEmpty?: boolean;
}

export interface Counts {
  /** The sum of the rows of each key, in the order of the file. */
  readonly byKey: ReadonlyMap<string, number>;
  readonly rows: number;
  /** The rows that were left out, for lack of a key or a count. */
  readonly skipped: number;
  /** Lines that tell people how the file was read. */
  readonly reading: readonly string[];
}

const SUM =
  /^(?:(?:grand |sub)?totals?(?: .*)?|totale|totaal|sum|summe|gesamt(?:summe|ergebnis)?|[合总]计|合計):?$/i;

/** Throws a BadFile. */
export function countsOf(text: string, options: ReadOptions = {}): Counts {
  const table = looksLikeJson(text) ? jsonTable(text, options) : csvTable(text, options);
  const byKey = new Map<string, number>();
  if (firstRows(table.rows()).length === 0) return { byKey, rows: 0, skipped: 0, reading: [table.format] };
  const columns = chooseColumns(table, options);
  const reader = new CountReader(options.thousands, table.mayHaveDecimalComma);
  let [rows, skipped, largest] = [0, 0, 0];
  let sumRow: { readonly name: string; readonly count: number; readonly line: number } | undefined;
  for (const { line, cells } of table.rows()) {
    const name = cells[columns.key] ?? '';
    const cell = columns.count === undefined ? 1 : (cells[columns.count] ?? '');
    if (name === '' || cell === '') {
      skipped++;
      if (options.skipEmpty) continue;
      const what = name === '' ? 'the key is empty' : `${shown(name)} has no count`;
      throw new BadFile(`${what}: correct the row, or leave out such rows with --skip-empty`, line);
    }
    // A larger number has been rounded.
    if (typeof name === 'number' && !Number.isSafeInteger(name)) {
      throw new BadFile('the key is a fraction or a very large number: put quotes around it', line);
    }
    const key = `${options.prefix ?? ''}${name}`;
    const fault = nameFault(key);
    if (fault !== undefined)
      throw new BadFile(`the key ${shown(key)} ${fault}: correct or remove the row`, line);
    const count = reader.read(cell, line);
    const sum = plus(byKey.get(key) ?? 0, count);
    if (sum === undefined) throw new BadFile(`the rows of ${shown(key)} add up to more than 2^53 - 1`, line);
    byKey.set(key, sum);
    if (table.mayHaveSumRow && SUM.test(String(name))) sumRow = { name: String(name), count, line };
    else largest = Math.max(largest, count);
    rows++;
  }
  // It need not be exact: a report can leave out rows, and a visitor of two pages counts once.
  if (sumRow !== undefined && largest > 0 && sumRow.count >= largest) {
    throw new BadFile(
      `${shown(sumRow.name)} looks like the sum of the other rows: remove it. If it is a counter, give the file the header key,value`,
      sumRow.line,
    );
  }
  const label = (index: number): string => `column ${labelOf(table.names[index] ?? '', index)}`;
  const counts = columns.count === undefined ? 'each row counts 1' : `counts from ${label(columns.count)}`;
  return { byKey, rows, skipped, reading: [table.format, `keys from ${label(columns.key)}, ${counts}`] };
}
