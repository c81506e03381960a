/**
 * Reads CSV as programs and spreadsheets save it, and writes it.
 *
 * Spreadsheets run a cell that begins like a formula, so an apostrophe is written before it, and removed on reading.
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

/** Apostrophes before a formula get one more, so that reading can always remove one. */
const FORMULA = /^'*\s*[=+\-@＝＋－＠]/;

/** Writes a key as a cell. */
export function csvCell(key: string): string {
  const text = FORMULA.test(key) ? `'${key}` : key;
  return /[",;]|^[\s#]|\s$/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

const unguarded = (cell: string): string =>
  cell.startsWith("'") && FORMULA.test(cell) ? cell.slice(1) : cell;

/** Of two that split equally many rows, the earlier is taken: keys and numbers often contain the later. */
const DELIMITERS = { tabs: '\t', semicolons: ';', bars: '|', commas: ',' };

/** As many columns as a spreadsheet has. */
const MAX_CELLS = 16_384;

interface CsvRow extends Row {
  readonly cells: readonly string[];
  /** The number of cells up to the last that is not empty. */
  readonly width: number;
  /** Whether it begins like a comment. A key such as `#tea` does not. */
  readonly isRemark: boolean;
  /** Whether an empty row is above it. */
  readonly followsGap: boolean;
  /** What is wrong with its quotes. */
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

/** A remark with a number in a cell of its own could also be a key with its count. */
const isComment = ({ isRemark, width, cells }: CsvRow): boolean =>
  isRemark && (width === 1 || !cells.some(looksLikeNumber));

/** Throws a BadFile. */
export function csvTable(marked: string, options: ColumnOptions): Table {
  // Excel reads the delimiter from such a line.
  const text = marked.replace(/^"?sep=.(?:"?)(?=[\r\n])/i, '');
  const [name, delimiter, sample] = Object.entries(DELIMITERS)
    // Tabs that each follow a comma or a semicolon only align the cells.
    .filter(([, mark]) => mark !== '\t' || /[^,;\s] *\t/.test(text))
    .map(([each, mark]) => [each, mark, firstRows(uncommented(rowsOf(text, mark)))] as const)
    .reduce((best, other) => (splitRows(other[2]) > splitRows(best[2]) ? other : best));
  if (sample.length === 0) throw new BadFile('the file has no rows: check --from');
  // Titles are at the top, so the later rows tell the shape.
  const later = sample.slice(sample.length >> 1);
  const usualWidth = commonest(later.map(({ width }) => width));
  const header = headerOf(sample, usualWidth, options);
  // Rows above the header are titles, unless they have pages with counts, and the user has not named the header.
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
    // With more than two columns, even an empty cell too many can mean that the others have shifted.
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

/** Whether a row has a number below a name in the row above. */
const hasNumberBelow = (names: CsvRow, { cells, width }: CsvRow): boolean =>
  width === names.width && cells.some((cell, index) => looksLikeNumber(cell) && names.cells[index] !== '');

/** Throws a BadFile if another header stands below rows of data, and above more of them. */
function checkIsOneTable(rows: Iterable<CsvRow>, firstLine: number): void {
  const tables: { readonly first: CsvRow; lastLine: number }[] = [];
  let candidate: CsvRow | undefined;
  let hasData = false;
  let isSetApart = false;
  const isHeading = (cell: string): boolean =>
    isCountName(cell) || (cell !== '' && tables[0]?.first.cells.indexOf(cell, 1) !== -1);
  for (const row of rows) {
    if (row.line < firstLine) continue;
    // Comments and titles stand between tables too.
    const isTitle = isComment(row) || row.width < 2;
    isSetApart ||= row.followsGap || isTitle;
    if (isTitle) continue;
    const isData = !isNames(row);
    const first = candidate !== undefined && hasNumberBelow(candidate, row) ? candidate : undefined;
    if (first !== undefined || tables.length === 0) tables.push({ first: first ?? row, lastLine: row.line });
    const table = tables.at(-1);
    if (isData && table !== undefined) table.lastLine = row.line;
    // Without a gap, a row of words is a header only if it has a name for counts, or one of the first header.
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

/** Of equally common numbers, the largest. */
function commonest(numbers: readonly number[]): number {
  const often = (number: number): number => numbers.filter((each) => each === number).length;
  return [...new Set(numbers)].toSorted((a, b) => often(b) - often(a) || b - a)[0] ?? 0;
}

/** Paths, addresses, and what stands for a missing number. */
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
 * Finds the header; rows above it are titles. A first row with a bad count must not pass for a header, nor a header for a
 * visit. Throws a BadFile.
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

  // Names that the user has given, or that leave no doubt, can stand below titles of any shape.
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
  // In a list of visits, any row can look like a header.
  const header = candidates.find(isFull);
  if (header === undefined || header.cells.some(isKnownName)) return header;
  if (sample.filter((row) => isFull(row) && isNames(row)).length === 1 && sample.length > 1) return header;
  if (keyColumn !== undefined) return undefined;
  throw new BadFile(
    `${shown(header.cells[0] ?? '')} could be a header or a key: if it is a header, give --key-column the name of the column; if not, give it the number of the column`,
    header.line,
  );
}
