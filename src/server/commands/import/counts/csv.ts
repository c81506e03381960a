/**
 * Reads CSV in the variants that programs and spreadsheets save, and formats keys for a CSV export.
 *
 * Spreadsheets run a cell that begins with a character such as `=` as a formula. To prevent that, export puts an
 * apostrophe before such a key, and import removes the apostrophe again.
 */
import { isCountName, isKeyName } from './column-names.ts';
import { type ColumnOptions, isSameName } from './columns.ts';
import { looksLikeNumber } from './numbers.ts';
import { looksLikePath } from './paths.ts';
import {
  BadFile,
  firstRows,
  lineBreaksIn,
  MAX_LISTED,
  type Row,
  shown,
  someOf,
  type Table,
} from './table.ts';

export const EXPORT_HEADER = 'key,value';

/**
 * Matches text that a spreadsheet would run as a formula. It also matches such text after apostrophes, so that a key
 * like `'=1` gets another apostrophe on export and is unchanged after import removes one.
 */
const FORMULA = /^'*\s*[=+\-@＝＋－＠]/;

/** Formats a key as a CSV cell, with quotes if necessary, and with an apostrophe if the key looks like a formula. */
export function csvCell(key: string): string {
  const text = FORMULA.test(key) ? `'${key}` : key;
  return /[",;]|^[\s#]|\s$/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

const unguarded = (cell: string): string =>
  cell.startsWith("'") && FORMULA.test(cell) ? cell.slice(1) : cell;

/**
 * The supported delimiters. If two of them split the same number of rows, the one listed first is chosen, because the
 * later ones are more likely to occur inside keys and numbers.
 */
const DELIMITERS = { tabs: '\t', semicolons: ';', bars: '|', commas: ',' };

/** The maximum number of cells in a row, which is the number of columns in an Excel sheet. */
const MAX_CELLS = 16_384;

interface CsvRow extends Row {
  readonly cells: readonly string[];
  /** The number of cells, not counting empty cells at the end of the row. */
  readonly width: number;
  /** Whether the row begins like a comment, for example with `# `. A row with a key such as `#tea` does not. */
  readonly isRemark: boolean;
  /** Whether the row directly above this row is empty. */
  readonly followsGap: boolean;
  /** A description of a syntax error in the row's quotes, or undefined if there is none. */
  readonly fault: string | undefined;
}

/** Yields the rows that are not empty. Spaces around a cell are dropped, unless they are within its quotes. */
function* rowsOf(text: string, delimiter: string): Generator<CsvRow, void, void> {
  const plain = new RegExp(`[^${delimiter}\\r\\n]*`, 'y');
  let at = 0;
  let followsGap = false;
  const readPlain = (): string => {
    const start = at;
    plain.lastIndex = start;
    plain.test(text);
    at = plain.lastIndex;
    return text.slice(start, at);
  };
  for (let next = 1; at < text.length; next++) {
    const line = next;
    const isRemark = /^#(?:[ #=*\r\n-]|$)/.test(text.slice(at, at + 2));
    const cells: string[] = [];
    let fault: string | undefined;
    do {
      const start = at;
      let cell = readPlain().trim();
      if (cell.startsWith('"') && !isRemark) {
        const open = text.indexOf('"', start);
        let close = text.indexOf('"', open + 1);
        while (close !== -1 && text[close + 1] === '"') close = text.indexOf('"', close + 2);
        at = close === -1 ? text.length : close + 1;
        cell = text.slice(open + 1, at - 1).replaceAll('""', '"');
        next += lineBreaksIn(cell);
        if (close === -1) fault = 'a quote is never closed';
        else if (readPlain().trim() !== '') fault = 'text follows a closing quote';
      }
      cells.push(unguarded(cell));
      if (cells.length > MAX_CELLS)
        throw new BadFile(
          `the row has more than ${MAX_CELLS} cells: put each key and its count on a line of their own`,
          line,
        );
    } while (text[at++] === delimiter);
    if (text[at - 1] === '\r' && text[at] === '\n') at++;
    const width = cells.findLastIndex((cell) => cell !== '') + 1;
    if (width > 0 || fault !== undefined) yield { line, cells, width, isRemark, followsGap, fault };
    followsGap = width === 0;
  }
}

/**
 * Whether a row is certainly a comment. A row that begins like a comment but has a number in a separate cell is not,
 * because it could also be a key with its count.
 */
const isComment = ({ isRemark, width, cells }: CsvRow): boolean =>
  isRemark && (width === 1 || !cells.some(looksLikeNumber));

/**
 * Detects the delimiter and the header of a CSV text, and returns its table. Throws a BadFile if the text is empty,
 * has several tables, or has a first row that could be either a header or data.
 */
export function csvTable(marked: string, options: ColumnOptions): Table {
  // Some files begin with a line such as `sep=;` for Excel. It is removed, because the delimiter is detected anyway.
  const text = marked.replace(/^"?sep=.(?:"?)(?=[\r\n])/i, '');
  const [name, delimiter, sample] = Object.entries(DELIMITERS)
    // If every tab follows a comma or a semicolon, the tabs only align the cells and are not the delimiter.
    .filter(([, mark]) => mark !== '\t' || /[^,;\s] *\t/.test(text))
    .map(([each, mark]) => [each, mark, firstRows(uncommented(rowsOf(text, mark)))] as const)
    .reduce((best, other) => (splitRows(other[2]) > splitRows(best[2]) ? other : best));
  if (sample.length === 0) throw new BadFile('the file has no rows: check --from');
  // The first rows may be titles, so the second half of the sample determines how many columns the table has.
  const later = sample.slice(sample.length >> 1);
  const usualWidth = commonest(later.map(({ width }) => width));
  const header = headerOf(sample, usualWidth, options);
  // Rows above the header are normally ignored as titles. If they contain paths with counts, they are another table
  // and cause a refusal, unless the user has chosen this header by giving `--count-column` a name.
  const isTableAbove = sample.some((row) => row.line < (header?.line ?? 0) && isPageWithCount(row));
  const isChosen = /\D/.test(options.countColumn ?? '');
  checkIsOneTable(rowsOf(text, delimiter), isTableAbove && !isChosen ? 0 : (header?.line ?? 0));
  const width = header?.width ?? usualWidth;
  const names = header?.cells.slice(0, width) ?? Array.from({ length: width }, () => '');
  const mostCells = Math.max(header?.cells.length ?? 0, commonest(later.map(({ cells }) => cells.length)));
  const faultOf = ({ cells, fault, isRemark, width: filled }: CsvRow): string | undefined => {
    if (fault !== undefined)
      return `${fault}: enclose the whole cell in quotes, and write each quote inside it as ""`;
    if (isRemark)
      return 'the row begins with # but has a number, so it could be a comment or a counter: remove it, or put quotes around its key';
    if (filled > width && cells[0] === '') {
      return 'the row begins with an empty cell, and has more cells than the table: if it is the total, remove it';
    }
    // In a table with more than two columns, even an extra empty cell is refused, because an unquoted delimiter may
    // have shifted the other cells.
    if (filled > width || (width > 2 && cells.length > mostCells)) {
      return `the row has more cells than the table: put quotes around a cell that contains ${name}`;
    }
    if (cells.length === 1 && usualWidth > 1)
      return `the row has only one cell, but the other rows are separated by ${name}: correct or remove it`;
    const isHeader = names.every((each, index) => each === cells[index]) && !cells.some(looksLikeNumber);
    return isHeader ? 'the header is repeated here: remove it, or import each table separately' : undefined;
  };
  const where = header === undefined ? 'no header' : `a header in line ${header.line}`;
  return {
    format: `CSV with ${usualWidth > 1 ? `${name} and ` : ''}${where}`,
    names,
    mayHaveDecimalComma: delimiter === ';',
    isReport: names.join() !== EXPORT_HEADER,
    isExport: names.join() === EXPORT_HEADER,
    *rows() {
      for (const row of uncommented(rowsOf(text, delimiter))) {
        if (row.line <= (header?.line ?? 0)) continue;
        const fault = faultOf(row);
        if (fault !== undefined) throw new BadFile(fault, row.line);
        yield row;
      }
    },
  };
}

const isPageWithCount = ({ cells }: CsvRow): boolean =>
  cells.some(looksLikePath) && cells.some(looksLikeNumber);

/**
 * Whether the second row is as wide as the row `names` and has a number under one of its names. This suggests that
 * `names` is a header.
 */
const hasNumberBelow = (names: CsvRow, { cells, width }: CsvRow): boolean =>
  width === names.width && cells.some((cell, index) => looksLikeNumber(cell) && names.cells[index] !== '');

/**
 * Throws a BadFile if the rows from `firstLine` on contain a second table, that is, a header with data rows both
 * above and below it.
 */
function checkIsOneTable(rows: Iterable<CsvRow>, firstLine: number): void {
  const tables: { readonly first: CsvRow; lastLine: number }[] = [];
  let candidate: CsvRow | undefined;
  let hasData = false;
  let isSetApart = false;
  const isHeading = (cell: string): boolean =>
    isCountName(cell) || (cell !== '' && tables[0]?.first.cells.indexOf(cell, 1) !== -1);
  for (const row of rows) {
    if (row.line < firstLine) continue;
    // A comment or a title can separate two tables, just as an empty row can.
    const isTitle = isComment(row) || row.width < 2;
    isSetApart ||= row.followsGap || isTitle;
    if (isTitle) continue;
    const isData = !isNames(row);
    const first = candidate !== undefined && hasNumberBelow(candidate, row) ? candidate : undefined;
    if (first !== undefined || tables.length === 0) tables.push({ first: first ?? row, lastLine: row.line });
    const table = tables.at(-1);
    if (isData && table !== undefined) table.lastLine = row.line;
    // If nothing separates a row of words from the data above it, it is only taken as a header if it has a name such
    // as "views", or repeats a name from the first header.
    const mayBeHeader = !isData && (isSetApart || row.cells.some(isHeading));
    candidate = hasData && mayBeHeader ? row : undefined;
    hasData ||= isData;
    isSetApart = false;
  }
  const second = tables[1]?.first;
  if (second === undefined) return;
  const listed = tables
    .slice(0, MAX_LISTED)
    .map(({ first, lastLine }) => `  lines ${first.line} to ${lastLine}: ${someOf(first.cells, 5)}`);
  throw new BadFile(
    'a second table begins here: keep only the table with the counts. If the tables are parts of one table, remove the later headers',
    second.line,
    ['The tables:', ...listed],
  );
}

function* uncommented(rows: Iterable<CsvRow>): Generator<CsvRow, void, void> {
  for (const row of rows) if (!isComment(row)) yield row;
}

const splitRows = (rows: readonly CsvRow[]): number =>
  rows.filter(({ width, fault }) => width > 1 && fault === undefined).length;

/**
 * Returns the most frequent number, or the largest of them if several are equally frequent. Returns 0 for an empty
 * list.
 */
function commonest(numbers: readonly number[]): number {
  const often = (number: number): number => numbers.filter((each) => each === number).length;
  return [...new Set(numbers)].toSorted((a, b) => often(b) - often(a) || b - a)[0] ?? 0;
}

/**
 * Matches cells that are data and cannot be column names: paths, URLs, booleans, and placeholders such as `n/a` and
 * `null`.
 */
const NO_NAME =
  /^\/|:\/\/|^[^\s\p{Lu}/]*\/\S*$|^(?:[Nn]\/?[Aa]|NaN|nan|inf|null|NULL|None|true|false|TRUE|FALSE)$/u;

/** Whether a cell could name a column. */
const isName = (cell: string): boolean =>
  !NO_NAME.test(cell) && (/^(?:$|#$|[\p{L}_%(])/u.test(cell) || isKeyName(cell));

const isKnownName = (cell: string): boolean => isKeyName(cell) || isCountName(cell);

/** Whether a row could be the header, as `path,views` or `path,2025,2026` can. */
const isNames = ({ cells }: CsvRow): boolean =>
  cells.every(
    (cell) => isName(cell) || (/^20\d\d$/.test(cell) && /^(?:key|path|url)$/i.test(cells[0] ?? '')),
  );

/**
 * Returns the header row, or undefined if the file has no header. Rows above the header are titles. A data row with
 * an invalid count must not be mistaken for a header, and a header must not be counted as a visit. Throws a BadFile
 * if the first row could be either a header or a key.
 */
function headerOf(
  sample: readonly CsvRow[],
  usualWidth: number,
  { keyColumn, countColumn }: ColumnOptions,
): CsvRow | undefined {
  const given = [keyColumn ?? '', countColumn ?? ''].filter((name) => /\D/.test(name));
  const isFull = ({ width }: CsvRow): boolean => width >= usualWidth;
  const isWide = ({ width }: CsvRow): boolean => width >= Math.min(2, usualWidth);
  const isData = (row: CsvRow): boolean => isFull(row) && !row.isRemark && !isNames(row);
  const hasCounts = (row: CsvRow): boolean => isData(row) && row.cells.some(looksLikeNumber);
  const before = (isEnd: (row: CsvRow) => boolean): readonly CsvRow[] =>
    sample.slice(0, sample.some(isEnd) ? sample.findIndex(isEnd) : undefined);

  // A row is certainly the header if it has the column names from the flags, or names for both keys and counts. It is
  // then accepted whatever the titles above it look like.
  const isNamed = (row: CsvRow): boolean =>
    given.length > 0 &&
    isWide(row) &&
    given.every((name) => row.cells.some((cell) => isSameName(cell, name)));
  const isPlain = (row: CsvRow): boolean =>
    isFull(row) && isNames(row) && row.cells.some(isKeyName) && row.cells.some(isCountName);
  const top = before((row) => hasCounts(row) && !isNamed(row));
  const certain = top.find((row) => isNamed(row) && isFull(row)) ?? top.find(isNamed) ?? top.find(isPlain);
  if (certain !== undefined) return certain;

  const candidates = before(isData).filter((row) => isWide(row) && isNames(row));
  if (sample.some(hasCounts)) {
    const scoreOf = (row: CsvRow): number => (isFull(row) ? 2 : 0) + (row.cells.some(isKnownName) ? 1 : 0);
    return candidates.toSorted((a, b) => scoreOf(b) - scoreOf(a))[0];
  }
  // The file has no numbers, as in a list of visits, so a data row can look just like a header.
  const header = candidates.find(isFull);
  if (header === undefined || header.cells.some(isKnownName)) return header;
  if (sample.filter((row) => isFull(row) && isNames(row)).length === 1 && sample.length > 1) return header;
  if (keyColumn !== undefined) return undefined;
  throw new BadFile(
    `${shown(header.cells[0] ?? '')} could be a header or a key: if it is a header, give --key-column the name of the column; if not, give it the number of the column`,
    header.line,
  );
}
