/** Chooses the columns of keys and of counts, or says which flags choose them. */
import { looksLikeNumber } from './numbers.ts';
import { asArgument, BadFile, type Cell, firstRows, shown, type Table } from './table.ts';

/** What the user has said. A column is given by its name or by its number, from 1. */
export interface ColumnOptions {
  readonly keyColumn?: string | undefined;
  readonly countColumn?: string | undefined;
  readonly countRows?: boolean;
}

/** Indexes of columns. `count` is undefined if each row counts 1. */
export interface Columns {
  readonly key: number;
  readonly count: number | undefined;
}

const wordsOf = (name: string): string =>
  name
    .replaceAll(/(?<=[a-z\d])(?=[A-Z])|[_.-]/g, ' ')
    .trim()
    .toLowerCase();

export const isKeyName = (name: string): boolean =>
  /\b(?:key|path|pathname|url|uri|slug)\b|^(?:page|counter|name)$/.test(wordsOf(name));

export const isCountName = (name: string): boolean =>
  /\b(?:count|value|total|(?:page)?views|hits|visits|likes|clicks|downloads)$/.test(wordsOf(name));

/** Numbers that count nothing. */
const isLabelName = (name: string): boolean =>
  /\b(?:id|index|rank|no|nr|row|status|code|year|month|week|day|hour|date|time|timestamp|ts|at)$|^(?:#|unnamed.*)$/.test(
    wordsOf(name),
  );

/** Seconds or milliseconds since 1970, from 2001 to 2033. */
const isTimestamp = (cell: Cell): boolean => /^1\d{9}(?:\d{3})?$/.test(String(cell));

interface Column {
  readonly index: number;
  readonly name: string;
  /** The first cells that are not empty. */
  readonly cells: readonly Cell[];
  /** True in spite of some bad rows, which must not lead to another column. */
  readonly isNumeric: boolean;
}

/** Throws a BadFile. */
export function chooseColumns(table: Table, { keyColumn, countColumn, countRows }: ColumnOptions): Columns {
  const rows = firstRows(table.rows());
  const all = table.names.map((name, index): Column => {
    const cells = rows.map((row) => row.cells[index] ?? '').filter((cell) => cell !== '');
    const isNumeric = cells.length > 0 && 2 * cells.filter(looksLikeNumber).length >= cells.length;
    return { index, name, cells, isNumeric };
  });
  const columns = all.filter(({ name, cells }) => name !== '' || cells.length > 0);
  const refusal = (why: string, remedy: string): BadFile =>
    new BadFile(`${why}. Its columns are ${listed(columns)}. ${remedy}`);
  const find = (flag: string, given: string | undefined): Column | undefined => {
    if (given === undefined) return undefined;
    const found = only(all.filter(({ name }) => isSameName(name, given))) ?? all[Number(given) - 1];
    if (found !== undefined) return found;
    throw refusal(`${shown(given)} names no single column`, `Give ${flag} a name or a number`);
  };
  const givenKey = find('--key-column', keyColumn);
  const givenCount = find('--count-column', countColumn);
  if (givenKey !== undefined && givenKey === givenCount)
    throw new BadFile('keys and counts need a column each');

  const others = columns.filter((each) => each !== givenKey && !isKeyName(each.name));
  const counts = others.filter(({ name, isNumeric }) => isNumeric || isCountName(name));
  const count = countRows ? undefined : (givenCount ?? plainCount(counts, columns));
  const keys = columns.filter((each) => each !== count);
  const key = givenKey ?? plainKey(keys);
  if (key !== undefined && (countRows || count !== undefined)) return { key: key.index, count: count?.index };

  const likelyKey =
    key ?? keys.find(({ name }) => isKeyName(name)) ?? keys.find((each) => !each.isNumeric) ?? keys[0];
  const rest = counts.filter((each) => each !== likelyKey);
  const likelyCount = rest.find(({ name }) => isCountName(name)) ?? rest[0];
  const flagFor = (flag: string, { name, index } = { name: '', index: 0 }): string => {
    const isUsable =
      /^[^-\p{Cc}]\P{Cc}*$/u.test(name) && all.filter((each) => isSameName(each.name, name)).length === 1;
    return `${flag} ${isUsable ? asArgument(name) : index + 1}`;
  };
  const keyFlag = key === undefined ? `${flagFor('--key-column', likelyKey)} ` : '';
  if (countRows || count !== undefined) {
    throw refusal('it is not clear which column has the keys', `Choose one, as in ${keyFlag.trim()}`);
  }
  const visits = `If each row is one visit, add ${keyFlag}--count-rows`;
  if (likelyCount === undefined) throw refusal('no column has counts', visits);
  const choose = `Choose one, as in ${keyFlag}${flagFor('--count-column', likelyCount)}`;
  throw refusal(
    'it is not clear which column has the counts',
    isCountName(likelyCount.name) ? choose : `${choose}. ${visits}`,
  );
}

const only = <T>(all: readonly T[]): T | undefined => (all.length === 1 ? all[0] : undefined);

export const isSameName = (a: string, b: string): boolean => a.toLowerCase() === b.trim().toLowerCase();

/** The only column that can have counts. Among more than two columns, its name has to say so too. */
function plainCount(candidates: readonly Column[], columns: readonly Column[]): Column | undefined {
  // The first column of a data frame numbers the rows, and has no name.
  const hasNames = columns.some(({ name }) => name !== '');
  const isLabel = ({ name, cells }: Column): boolean =>
    !isCountName(name) && (isLabelName(name) || (hasNames && name === '') || cells.every(isTimestamp));
  const column = only(candidates.filter((each) => !isLabel(each)));
  if (column === undefined || columns.length === 1) return undefined;
  return columns.length === 2 || isCountName(column.name) ? column : undefined;
}

const plainKey = (columns: readonly Column[]): Column | undefined =>
  only(columns) ??
  only(columns.filter(({ name }) => isKeyName(name))) ??
  only(columns.filter(({ name, isNumeric }) => !isNumeric && !isLabelName(name)));

/** Names a column for people. */
export const labelOf = (name: string, index: number): string => (name === '' ? `${index + 1}` : shown(name));

const MAX_LISTED = 30;

function listed(columns: readonly Column[]): string {
  const labels = columns
    .slice(0, MAX_LISTED)
    .map(
      ({ name, index, cells: [first] }) =>
        labelOf(name, index) + (first === undefined ? '' : ` (${shown(first).slice(1, -1)})`),
    );
  return labels.join(', ') + (columns.length > MAX_LISTED ? ', …' : '');
}
