/**
 * Finds the parts of a parsed JSON file, and describes those that import does not read.
 *
 * A part is an object or a list. Its path joins the names that lead to it with dots, and the elements of a list are
 * numbered from 1, as in `sites.1.pages`. `--table` takes such a path, and columns have such paths within their row.
 */
import { printable } from '../../../../common/runtime/quoting.ts';
import { asArgument, type Cell, type NestedList, shown, someOf } from './table.ts';

/** A parsed JSON value. `null` is represented as '', and `true` and `false` as the strings 'true' and 'false'. */
export type Json = Cell | Branch;

/** A JSON object or array. */
export interface Branch {
  readonly isList: boolean;
  readonly members: readonly Member[];
}

export interface Member {
  /** The name of the member in its object, or '' for an element of an array. */
  readonly name: string;
  readonly line: number;
  readonly json: Json;
}

export const isBranch = (json: Json | undefined): json is Branch => typeof json === 'object';

export type Part = readonly [path: string, branch: Branch];
type Value = readonly [path: string, json: Json];

export const pathTo = (path: string, name: string): string => (path === '' ? name : `${path}.${name}`);

function* childrenOf([path, json]: Value): Generator<Value, void, void> {
  if (!isBranch(json)) return;
  for (const [at, member] of json.members.entries())
    yield [pathTo(path, json.isList ? String(at + 1) : member.name), member.json];
}

/**
 * Returns `json`, and the values in it whose paths are `target` or begin it, from the outside in. Paths are compared as
 * text and are never split, because a name can contain dots.
 */
function along(json: Json, target: string, path = '', found: Value[] = []): Value[] {
  found.push([path, json]);
  if (!isBranch(json)) return found;
  json.members.forEach((member, at) => {
    const inner = pathTo(path, json.isList ? String(at + 1) : member.name);
    if ((target[inner.length] ?? '.') === '.' && target.startsWith(inner))
      along(member.json, target, inner, found);
  });
  return found;
}

/** Returns the part of a file that has the path `target`, or undefined if there is none. */
export function partAt(file: Json, target: string): Part | undefined {
  for (const [path, json] of along(file, target)) if (path === target && isBranch(json)) return [path, json];
  return undefined;
}

/** Describes a nested part for a list of choices, with its number of rows and its first few values. */
export function outlineOf({ isList, members }: Branch): string {
  const first = members[0]?.json;
  const shownMembers = isList && isBranch(first) ? first.members : members;
  const cells = shownMembers
    .slice(0, 4)
    .map(({ name, json }) => (isBranch(json) ? name : `${name} ${json}`.trim()));
  return `${members.length} ${members.length === 1 ? 'row' : 'rows'}; ${someOf(cells)}`;
}

/** Quotes a path without shortening it, so that it can be given to `--table`. */
export const shownPath = (path: string): string => `"${printable(path)}"`;

/** The number of parts that the preview names. */
const MAX_NAMED = 10;

/** Returns the line of the preview that names what `file` has beside `table`. The array is empty if it has nothing. */
export function linesOnUnread(file: Json, [target, table]: Part): string[] {
  const [parts, cells]: [string[], string[]] = [[], []];
  const visit = (outer: Value): void => {
    if (outer[1] === table) return;
    const inner: Value[] = [];
    for (const [path, json] of childrenOf(outer)) {
      if (json === table || (isBranch(json) && target.startsWith(`${path}.`))) inner.push([path, json]);
      else if (isBranch(json) ? json.members.length > 0 : json !== '')
        (isBranch(json) ? parts : cells).push(path);
    }
    inner.forEach(visit);
  };
  // A table that `--table .` selects can have only some of the file's members, and the others are not read.
  const isSelection = target === '' && isBranch(file) && file !== table;
  const read = new Set(isSelection ? table.members : []);
  visit(['', isSelection ? { ...file, members: file.members.filter((member) => !read.has(member)) } : file]);
  // Objects and lists come first, because they are more likely to have counts than single values are.
  const all = [...parts, ...cells];
  const rest = all.length > MAX_NAMED ? [`and ${all.length - MAX_NAMED} more`] : [];
  const names = [...all.slice(0, MAX_NAMED).map(shownPath), ...rest];
  return all.length === 0 ? [] : [`parts of the file not read: ${names.join(', ')}`];
}

/** Whether a value is plain, or only wraps a plain value, as `{"value": 5}` does. */
const isSingle = (json: Json): boolean =>
  !isBranch(json) || (json.members.length <= 1 && json.members.every((member) => isSingle(member.json)));

const kindOf = (json: Json): string => (isBranch(json) ? (json.isList ? 'list' : 'object') : typeof json);

/** Whether a value is a list whose elements could be the rows of a table. */
const hasRecords = (json: Json): json is Branch =>
  isBranch(json) &&
  json.isList &&
  json.members.length > 1 &&
  json.members.every((member) => isBranch(member.json)) &&
  !json.members.every((member) => isSingle(member.json));

/** Yields the lists inside `outer` that could be tables. It does not look inside a list that it yields. */
export function* listsIn(outer: Value): Generator<Part, void, void> {
  for (const [path, json] of childrenOf(outer)) {
    if (hasRecords(json)) yield [path, json];
    else yield* listsIn([path, json]);
  }
}

export function* nestedListsOf(table: Part): Generator<NestedList, void, void> {
  for (const [path, list] of listsIn(table))
    yield { flag: `--table ${asArgument(path)}`, outline: outlineOf(list) };
}

/** Whether the name of a column is a path through a nested list, such as `pages.1.views`. */
export const isListColumn = (column: string): boolean => /(?:^|\.)\d+\.|\.\d+$/.test(column);

/** Analytics services write the figures of a row as a list, such as `"metrics": [5, 3]`. Its elements are columns. */
const LIST_OF_COLUMNS = /(?:^|\.)(?:(?:metric|dimension)(?:s|_?values)|keys|values|data|stats|cells|[cf])$/i;

/** Returns the index of the element that a column reads in the list at `path`, or undefined if it is outside the list. */
function elementOf(column: string, path: string): number | undefined {
  const prefix = path === '' ? '' : `${path}.`;
  return column.startsWith(prefix) ? Number.parseInt(column.slice(prefix.length), 10) - 1 : undefined;
}

/** Whether `column`, which is one of the `columns` that are read, skips similar elements of the list at `path`. */
function skipsElements([path, { members }]: Part, column: string, columns: readonly string[]): boolean {
  if ((path === '' || LIST_OF_COLUMNS.test(path)) && members.every(({ json }) => isSingle(json)))
    return false;
  const index = elementOf(column, path) ?? -1;
  // If the key and the count are different elements, the list holds the cells of one row.
  if (columns.some((other) => (elementOf(other, path) ?? index) !== index)) return false;
  const read = members[index];
  // We assume that a skipped element is another key or count only if it has the same JSON type. In [1735689600, "5"], for
  // example, the number is a timestamp, so reading only the string loses nothing.
  return (
    read !== undefined && members.some((each) => each !== read && kindOf(each.json) === kindOf(read.json))
  );
}

/** Implements `Table.warningOn` for the rows of `table`. */
export function warningOnList(
  table: Part,
  column: string,
  other: string | undefined,
  named: readonly string[],
): string | undefined {
  if (!isListColumn(column)) return undefined;
  const columns = other === undefined ? [column] : [column, other];
  /** For each path within a row, the first list there of which elements are skipped, with its path in the file. */
  const examples = new Map<string, Part>();
  for (const [rowPath, row] of childrenOf(table)) {
    for (const [path, json] of along(row, column)) {
      if (
        !examples.has(path) &&
        isBranch(json) &&
        json.isList &&
        named.every((each) => elementOf(each, path) === undefined) &&
        skipsElements([path, json], column, columns)
      )
        examples.set(path, [path === '' ? rowPath : pathTo(rowPath, path), json]);
    }
  }
  const innermost = [...examples].toSorted(([a], [b]) => a.length - b.length).at(-1);
  if (innermost === undefined) return undefined;
  const [path, [pathInFile, list]] = innermost;
  const warning = `warning: only one element of ${path === '' ? 'each row' : `the list ${shown(path)}`} is read, although it has more`;
  // A table of only that list would lack a key or a count that is outside it.
  if (!hasRecords(list) || columns.some((each) => elementOf(each, path) === undefined)) return warning;
  const flag = `--table ${asArgument(pathInFile)}`;
  return table[1].members.length === 1 && examples.size === 1
    ? `${warning}. To read all elements, use ${flag}, and choose the columns again`
    : `${warning}. ${flag} reads one such list in full, but leaves out the other rows. To import all of them, copy the elements into one list`;
}
