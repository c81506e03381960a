/** Checks that the rows which share a key belong together. */
import { isAttributeName, isIdName, isPeriodName, isPlainKeyName } from './column-names.ts';
import { type Column, type Columns, columnsOf, isDate, isUsed, labelOf, refusal } from './columns.ts';
import { looksLikePath } from './paths.ts';
import { type BadFile, shown, type Table } from './table.ts';

/** With fewer rows, one value in a column says nothing. */
const MIN_ROWS_OF_ONE_VALUE = 3;

/**
 * Throws a BadFile if the column that was taken for the keys would add up different things. `keys` are its values.
 * Rows of one path, such as those of several days, belong together.
 */
export function checkSummedKeys(table: Table, chosen: Columns, keys: readonly string[]): void {
  const columns = columnsOf(table).filter(isUsed);
  const key = columns.find(({ index }) => index === chosen.key);
  if (key === undefined) return;
  const others = columns.filter(({ index }) => index !== chosen.key && index !== chosen.count);
  const varying = others.filter(({ cells }) => new Set(cells).size > 1);
  const rivals = varying.filter(({ name, cells }) => !isPeriodName(name) && !cells.every(isDate));
  const doubt = (why: string, choices: readonly Column[]): BadFile => {
    const labels = choices.slice(0, 5).map(({ name, index }) => labelOf(name, index));
    const choose =
      labels.length > 0 ? `choose ${labels.join(' or ')}` : 'add a column of keys, and choose it';
    const own = labelOf(key.name, key.index);
    return refusal(`${why}: ${choose} with --key-column. To add up these rows, choose ${own}`, columns);
  };

  const [first = ''] = keys;
  const isPage = looksLikePath(first) && !/^https?:\/\/[^/]*\/?$/i.test(first);
  const isOneValue = key.cells.length >= MIN_ROWS_OF_ONE_VALUE && keys.every((each) => each === first);
  // The rows differ in their dates alone, or the file says that these are keys and has no others.
  const isNamed = isPlainKeyName(key.name) || key.name === 'key';
  const isOneThing = rivals.length === 0 && (varying.length > 0 || isNamed);
  if (isOneValue && !isPage && !isOneThing) {
    throw doubt(`all rows would become one counter, ${shown(first)}`, rivals);
  }

  const isAttribute = isAttributeName(key.name);
  const ids = others.filter((each) => isIdName(each.name) || (isAttribute && rivals.includes(each)));
  if (ids.length === 0 || isPlainKeyName(key.name)) return;
  const idsByKey = new Map<string, string>();
  for (const { cells } of table.rows()) {
    const name = String(cells[key.index] ?? '');
    const own = ids.map(({ index }) => cells[index]).join();
    if (name === '' || looksLikePath(name)) continue;
    if ((idsByKey.get(name) ?? own) !== own) {
      throw doubt(`rows of different things would become one counter, ${shown(name)}`, ids);
    }
    idsByKey.set(name, own);
  }
}
