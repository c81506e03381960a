/** Reads the counts of a CSV or JSON text by key, and never guesses. */
import { plus } from '../../../../common/crdt/g-counter.ts';
import { nameFault } from '../../../../common/crdt/names.ts';
import { chooseColumns, type Columns, labelOf } from './columns.ts';
import { csvTable } from './csv.ts';
import { type JsonOptions, jsonTable, looksLikeJson } from './json.ts';
import { CountReader, type Mark } from './numbers.ts';
import { keyOfPath, looksLikePath } from './paths.ts';
import { type KeyOptions, remarksOnKeys } from './remarks.ts';
import { checkSummedKeys } from './summed-keys.ts';
import { checkSums, type CountedRow, MAX_CHECKED_ROWS } from './sums.ts';
import { BadFile, type Cell, firstRows, shown, type Table } from './table.ts';

export interface ReadOptions extends JsonOptions, KeyOptions {
  readonly thousands?: Mark | undefined;
  readonly skipEmpty?: boolean;
  /** Whether rows that look like sums are counters. */
  readonly force?: boolean;
}

export interface Counts {
  /** The sum of the rows of each key, in the order of the file. */
  readonly byKey: ReadonlyMap<string, number>;
  readonly rows: number;
  /** The rows that were left out, for lack of a key or a count. */
  readonly skipped: number;
  /** The names of the totals, if the file is an export that has them. */
  readonly totalNames: ReadonlySet<string>;
  /** Lines that tell people how the file was read. */
  readonly reading: readonly string[];
  /** Warnings, and other lines about what may be wrong. */
  readonly remarks: readonly string[];
}

/** Throws a BadFile. */
export function countsOf(text: string, options: ReadOptions = {}): Counts {
  const table = looksLikeJson(text) ? jsonTable(text, options) : csvTable(text, options);
  const { format, totalNames = new Set<string>() } = table;
  const byKey = new Map<string, number>();
  if (firstRows(table.rows()).length === 0) {
    return { byKey, rows: 0, skipped: 0, totalNames, reading: [format], remarks: [] };
  }
  const columns = chooseColumns(table, options);
  const reader = new CountReader(options.thousands, table.mayHaveDecimalComma);
  const counted: CountedRow[] = [];
  // The first name of each key, as the file has it. With --paths, a key can have further ones.
  const firstNames: string[] = [];
  const furtherNames = new Set<string>();
  let rows = 0;
  let skipped = 0;
  for (const { line, cells } of table.rows()) {
    const name = cells[columns.key] ?? '';
    const cell = columns.count === undefined ? 1 : (cells[columns.count] ?? '');
    if (name === '' || cell === '') {
      skipped++;
      if (options.skipEmpty) continue;
      const what = name === '' ? 'the key is empty' : `${shown(name)} has no count`;
      throw new BadFile(`${what}: correct the row, or leave out such rows with --skip-empty`, line);
    }
    const key = keyOf(name, line, options);
    const count = reader.read(cell, line);
    const sum = plus(byKey.get(key) ?? 0, count);
    if (sum === undefined) throw new BadFile(`the rows of ${shown(key)} add up to more than 2^53 - 1`, line);
    if (!byKey.has(key)) firstNames.push(String(name));
    else if (options.paths) furtherNames.add(String(name));
    // Of a longer file, the last row is the one that can be a total.
    counted[Math.min(rows, MAX_CHECKED_ROWS)] = { name: String(name), count, line };
    byKey.set(key, sum);
    rows++;
  }
  const names = firstNames.concat([...furtherNames]);
  if (options.keyColumn === undefined && byKey.size < rows) checkSummedKeys(table, columns, names);
  const remarks = remarksOnKeys(names, options);
  if (columns.count !== undefined) remarks.push(...checkSums(table, counted, options.force ?? false));
  else if (table.names.length > 1) remarks.push('warning: all rows count, also any of bots or events');
  // Only now is it certain that this flag leads to an import.
  if (table.missingFlag !== undefined) {
    throw new BadFile(`only one part of it has counts: add ${table.missingFlag}`);
  }
  const reading = [format, ...readingOf(table, columns)];
  return { byKey, rows, skipped, totalNames, reading, remarks };
}

/** Throws a BadFile. */
function keyOf(cell: Cell, line: number, { prefix = '', paths = false }: KeyOptions): string {
  // A larger number has been rounded.
  if (typeof cell === 'number' && !Number.isSafeInteger(cell)) {
    throw new BadFile('the key is a fraction or a very large number: put quotes around it', line);
  }
  const name = String(cell);
  const key = paths ? keyOfPath(prefix, name) : prefix + name;
  if (key === undefined) throw new BadFile(`${shown(name)} is not a URL: correct or remove the row`, line);
  const fault = nameFault(key);
  if (fault === undefined) return key;
  const isEncoded = looksLikePath(name) && !/\p{Cc}/u.test(name) && !nameFault(keyOfPath(prefix, name) ?? '');
  const remedy = isEncoded
    ? 'add --paths, which decodes paths and drops queries'
    : 'correct or remove the row';
  throw new BadFile(`the key ${shown(key)} ${fault}: ${remedy}`, line);
}

function readingOf({ names }: Table, { key, count }: Columns): string[] {
  const label = (index: number): string => labelOf(names[index] ?? '', index);
  const counts = count === undefined ? 'each row counts 1' : `counts from column ${label(count)}`;
  const unused = [...names.keys()].filter((index) => index !== key && index !== count).map(label);
  const others = `not used: ${unused.slice(0, 10).join(', ')}${unused.length > 10 ? ', …' : ''}`;
  return [`keys from column ${label(key)}, ${counts}`, ...(unused.length > 0 ? [others] : [])];
}
