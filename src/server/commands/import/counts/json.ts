/**
 * Reads JSON and JSON Lines as a table.
 *
 * This module has its own parser, because `JSON.parse` silently drops a member whose name occurs twice, which would
 * lose a count, and does not provide the line numbers that error messages need.
 */
import { LOWER_BOUND } from '../../../../common/crdt/counter-state.ts';
import { isTotal, value as sumOf } from '../../../../common/crdt/g-counter.ts';
import { parseJson } from '../../../../common/runtime/json.ts';
import { isCountName, isKeyName } from './column-names.ts';
import { argumentFor, type ColumnOptions, columnsOf, isSameName } from './columns.ts';
import {
  type Branch,
  isBranch,
  isListColumn,
  type Json,
  linesOnUnread,
  listsIn,
  type Member,
  nestedListsOf,
  outlineOf,
  type Part,
  partAt,
  pathTo,
  shownPath,
  warningOnList,
} from './json-parts.ts';
import { canBeCount, looksLikeNumber } from './numbers.ts';
import { looksLikePath } from './paths.ts';
import {
  asArgument,
  BadFile,
  type Cell,
  firstRows,
  lineBreaksIn,
  MAX_COLUMNS,
  MAX_LISTED,
  type NamedTotal,
  type Row,
  shown,
  someOf,
  type Table,
} from './table.ts';

export interface JsonOptions extends ColumnOptions {
  /**
   * The value of `--table`: the dotted path of the nested object or list that has the counts, such as `data.Counter`
   * or `sites.1.pages`. `TOP_LEVEL` stands for the top level of the file.
   */
  readonly table?: string | undefined;
  readonly sumTotals?: boolean;
}

/** Matches up to 100 comment lines, beginning with `//` or `#`, at the start of a file. */
const LEAD = /^(?:\s*(?:\/\/|#).*[\r\n]){0,100}/;

/**
 * Whether a text should be parsed as JSON rather than CSV. The first character is not enough to decide, because a CSV
 * row can begin with a bracket too: `[draft],5` or `{id},5`.
 */
export const looksLikeJson = (text: string): boolean =>
  /^\s*(?:\{\s*(?:["'}]|$|\w+\s*:)|\[\s*(?:[[\]{"]|$))/.test(text.replace(LEAD, ''));

const MAX_DEPTH = 32;
/** The maximum number of JSON values in a file. Each parsed value takes about 150 bytes of memory. */
const MAX_VALUES = 10_000_000;
const SPACE = /\s*/y;
const WORD = /[^\s"{}[\],:]*/y;
/**
 * Matches the part of a string up to the next quote or backslash. Strings are scanned in such parts, because a single
 * pattern for a whole string overflows the stack if the string has millions of escapes.
 */
const UNESCAPED = /[^"\\]*/y;

/**
 * Parses JSON. Several top-level values, as in JSON Lines, are returned as one array. Throws a BadFile for a syntax
 * error.
 */
function parse(text: string): Json {
  const [lead = ''] = LEAD.exec(text) ?? [];
  let [at, line] = [lead.length, 1 + lineBreaksIn(lead)];
  let values = 0;
  const take = (pattern: RegExp): string => {
    const start = at;
    pattern.lastIndex = start;
    pattern.test(text);
    at = pattern.lastIndex;
    return text.slice(start, at);
  };
  const peek = (): string | undefined => {
    if (text.charCodeAt(at) <= 32) line += lineBreaksIn(take(SPACE));
    return text[at];
  };
  const skipIf = (mark: string): boolean => {
    if (peek() !== mark) return false;
    at++;
    return true;
  };
  const fail = (expected: string): never => {
    const found =
      at >= text.length
        ? 'the file ends'
        : `found ${shown(text.slice(at, at + 20).split(/[\r\n]/)[0] ?? '')}`;
    throw new BadFile(`the file is not valid JSON: expected ${expected}, but ${found}`, line);
  };
  const quoted = (): string => {
    const start = at++;
    take(UNESCAPED);
    while (text[at] === '\\' && at + 2 <= text.length) {
      at += 2;
      take(UNESCAPED);
    }
    if (text[at] === '"') at++;
    return text.slice(start, at);
  };
  const scalar = (): Cell => {
    const token = text[at] === '"' ? quoted() : take(WORD);
    try {
      const json = parseJson(token);
      if (typeof json === 'number' || typeof json === 'string') return json;
      return json === null ? '' : token;
    } catch {
      at -= token.length;
      return fail('a value');
    }
  };
  const member = (isInList: boolean, depth: number): Member => {
    if (peek() !== '"' && !isInList) fail('a name in double quotes');
    if (++values > MAX_VALUES)
      throw new BadFile(`the file has more than ${MAX_VALUES} JSON values: split it, and import each part`);
    const start = line;
    const name = isInList ? '' : String(scalar());
    if (!isInList && !skipIf(':')) fail('a colon');
    const isList = skipIf('[');
    if (!isList && !skipIf('{')) return { name, line: start, json: scalar() };
    if (depth === MAX_DEPTH)
      throw new BadFile(
        `the JSON is nested more than ${MAX_DEPTH} levels deep: copy the counts into a file of their own`,
        line,
      );
    const [members, close]: [Member[], string] = [[], isList ? ']' : '}'];
    while (!skipIf(close)) {
      if (members.length > 0 && !skipIf(',')) fail(`a comma or ${close}`);
      members.push(member(isList, depth + 1));
    }
    // `slice` drops the array's unused capacity, which would waste a lot of memory in a file with a million small
    // objects.
    return { name, line: start, json: { isList, members: members.slice() } };
  };
  const members: Member[] = [];
  do members.push(member(true, 0));
  while (peek() === '{' || peek() === '[');
  if (at < text.length) fail('the end of the file');
  const [first, second] = members;
  return first !== undefined && second === undefined ? first.json : { isList: true, members };
}

/**
 * Parses a JSON text and returns the table of counts in it. Throws a BadFile if the text is invalid, has no such
 * table, or has several parts that could be the table.
 */
export function jsonTable(text: string, options: JsonOptions): Table {
  const file = parse(text);
  const branches = [...branchesOf(file, '')];
  const { table: given } = options;
  const [top] = branches;
  const [figures, objects] = [figuresOf(top), objectsOf(top)];
  const rowsAt = (part: Part): Rows | undefined => {
    const [, branch] = part;
    if (part === figures) return pairsTable(branch.members);
    if (part === objects) return rowsTable(branch.members, true, options);
    return branch.isList ? listTable(branch, options) : objectTable(branch, options);
  };
  const tableAt = (part: Part): Table | undefined => {
    const [path] = part;
    const rows = rowsAt(part);
    if (rows === undefined) return undefined;
    return {
      ...rows,
      format: path === '' ? 'JSON' : `JSON, below ${shown(path)}`,
      unread: linesOnUnread(file, part),
      nestedLists: () => nestedListsOf(part),
      warningOn: (column, other, named = []) => warningOnList(part, column, other, named),
    };
  };
  const partNamed = (name: string): Part | undefined =>
    branches.find(([path]) => path === name) ?? partAt(file, name);
  const atTopLevel = (options.countColumn === undefined ? undefined : objects) ?? figures ?? top;
  const chosen =
    given === undefined ? top : (partNamed(given) ?? (given === TOP_LEVEL ? atTopLevel : undefined));
  const lists = branches.filter(([, { isList, members }]) => isList && isBranch(members[0]?.json));
  const table = chosen && tableAt(chosen);
  if (table !== undefined) return table;

  const parts = [...tablesIn(chosen ?? top, options)];
  const choices = (): string[] =>
    top !== undefined && chosen === top
      ? topLevelChoices(top, partNamed(TOP_LEVEL) === undefined, options)
      : [];
  const [list, another] = given === undefined ? lists : [];
  const hasPaths = parts.some(([, { members }]) => members.some(({ name }) => looksLikePath(name)));
  const listed = list && !another && !hasPaths ? tableAt(list) : undefined;
  if (listed !== undefined) return { ...listed, topLevel: choices };

  const [first, second] = parts;
  const topLevel = choices();
  const question = 'it is not clear which part of the file has the counts';
  if (first === undefined) {
    if (topLevel.length > 0) throw new BadFile(`${question}: ${FOR_TOP_LEVEL}`, undefined, topLevel);
    throw new BadFile(
      given === undefined
        ? 'the file has no table of counts: write an object such as {"/tea": 5}, or a list of rows'
        : 'the file has no nested parts for --table to choose from: leave out --table',
    );
  }
  const [path, { members }] = first;
  // Suggest a single nested part only if it has more members than there are numbers next to it. Otherwise those
  // numbers could just as well be the counts.
  const beside = chosen?.[1].members.filter(({ json }) => !isBranch(json) && looksLikeNumber(json)) ?? [];
  const isSole = chosen && !second && members.length > Math.max(1, beside.length);
  const sole = isSole && topLevel.length === 0 ? tableAt(first) : undefined;
  if (sole !== undefined) return { ...sole, missingFlag: `--table ${asArgument(path)}` };
  const orElse = isBranch(file) && file.isList ? ', or leave out --table' : '';
  const flag = isSole && topLevel.length > 0 ? asArgument(path) : 'PATH, with one of the paths above';
  throw new BadFile(
    `${question}: add --table ${flag}${topLevel.length > 0 ? `, or ${FOR_TOP_LEVEL}` : orElse}`,
    undefined,
    [
      'The parts of the file:',
      ...parts.slice(0, MAX_LISTED).map(([each, branch]) => `  ${shownPath(each)}: ${outlineOf(branch)}`),
      ...topLevel,
    ],
  );
}

/** The value of `--table` that selects the top level of a file, unless a part has this name. */
const TOP_LEVEL = '.';
const FOR_TOP_LEVEL = 'add one of the flags that read the top level';

const isFigure = ({ json }: Member): boolean => (typeof json === 'string' ? canBeCount(json) : isTotal(json));

/**
 * Returns the figures of an object, which are its own whole numbers, as a part of their own. Returns undefined unless the
 * object has both figures and nested parts.
 */
function figuresOf(part: Part | undefined): Part | undefined {
  if (part === undefined) return undefined;
  const [path, { isList, members }] = part;
  const isMixed = !isList && members.some(isFigure) && members.some(({ json }) => isBranch(json));
  return isMixed ? [path, { isList, members: members.filter(isFigure) }] : undefined;
}

const isObject = ({ json }: Member): boolean => isBranch(json) && !json.isList;

/**
 * Returns the objects among the members of an object as a part of their own, in which each of them is a row. Returns
 * undefined unless there are at least two, because a single object is a section of the file.
 */
function objectsOf(part: Part | undefined): Part | undefined {
  if (part === undefined || part[1].isList) return undefined;
  const members = part[1].members.filter(isObject);
  return members.length > 1 ? [part[0], { isList: false, members }] : undefined;
}

/**
 * Returns the lines of a question that list the flags which read the top level of a file, or no lines if there are no
 * such flags. `hasFlag` is false if a part is named `TOP_LEVEL`, so that `--table` cannot select the top level.
 */
function topLevelChoices(top: Part, hasFlag: boolean, options: JsonOptions): string[] {
  const figures = hasFlag ? figuresOf(top) : undefined;
  const without = options.countColumn === undefined ? '' : ' without --count-column';
  const choices = [
    ...(figures === undefined ? [] : [`--table ${TOP_LEVEL}${without} (${outlineOf(figures[1])})`]),
    ...countColumnsOf(top, hasFlag, options),
  ];
  if (choices.length === 0) return [];
  const rest = choices.length > MAX_LISTED ? [`and ${choices.length - MAX_LISTED} more`] : [];
  const lines = [...choices.slice(0, MAX_LISTED), ...rest].map((choice) => `  ${choice}`);
  return ['The flags that read the top level of the file:', ...lines];
}

/**
 * Describes each choice of columns with which the objects at the top level can be read as rows. Columns that are named
 * like counts come first, so that a shortened list still has them.
 */
function countColumnsOf(top: Part, hasFlag: boolean, options: JsonOptions): string[] {
  const [, object] = top;
  const rows = {
    ...rowsTable(object.isList ? [] : object.members.filter(isObject), true, options),
    format: '',
  };
  let sample: readonly Row[];
  try {
    sample = firstRows(rows.rows());
  } catch (error) {
    // A name appears twice in one of the objects, so they cannot be read as rows.
    if (error instanceof BadFile) return [];
    throw error;
  }
  const columns = columnsOf(rows);
  const [key, ...fields] = columns;
  // One element of a list is not offered, because import does not warn about an element that a flag names.
  const offered = fields.filter(({ name }) => !isListColumn(name));
  const byName = offered.toSorted((a, b) => Number(isCountName(b.name)) - Number(isCountName(a.name)));
  return byName.flatMap((column) => {
    const { name, index, cells, isNumeric } = column;
    const [isOwn, isShared] = [rows.nestedColumns?.has(index) === false, cells.length > 1];
    // A path is more likely a key than a column. So is a name that only one row has, unless it is a count of that row.
    const isColumn = isNumeric && !looksLikePath(name) && (isShared || (isOwn && isCountName(name)));
    if (key === undefined || !isColumn) return [];
    const argument = argumentFor(column, columns);
    const needsTable = !hasRows(object, { countColumn: argument === asArgument(name) ? name : argument });
    // Objects that need `--table` to be read as rows may be sections of the file, so they have to share the field.
    if (needsTable && !(hasFlag && isShared)) return [];
    const otherKeys = fields.filter((each) => each !== column && isKeyName(each.name));
    return [key, ...otherKeys.filter((each) => offered.includes(each))].flatMap((keyColumn) => {
      const flags = [
        ...(needsTable ? [`--table ${TOP_LEVEL}`] : []),
        ...(otherKeys.length > 0 || rows.isWide ? [`--key-column ${argumentFor(keyColumn, columns)}`] : []),
        `--count-column ${argument}`,
      ];
      const pairs = sample
        .map(({ cells: row }) => [row[keyColumn.index], row[index]])
        .flatMap((pair) => (pair.includes(undefined) ? [] : pair.join(' ')));
      return pairs.length === 0 ? [] : `${flags.join(' ')} (${someOf(pairs)})`;
    });
  });
}

/**
 * Yields the nested objects and arrays of `outer` that could be tables of counts. It does not look inside a part that
 * it yields.
 */
function* tablesIn(outer: Part | undefined, options: JsonOptions): Generator<Part, void, void> {
  if (outer === undefined) return;
  if (outer[1].isList) return yield* listsIn(outer);
  for (const { name, json } of outer[1].members.slice(0, MAX_PARTS)) {
    if (!isBranch(json) || json.members.length === 0) continue;
    const part: Part = [pathTo(outer[0], name), json];
    const isCounts = json.members.every((each) => !isBranch(each.json) && looksLikeNumber(each.json));
    const hasKeysBelow = json.members.some((each) => innerOf(each).some((inner) => inner.name.includes('/')));
    if (json.isList || isCounts || (hasRows(json, options) && !hasKeysBelow)) yield part;
    else yield* tablesIn(part, options);
  }
}

/**
 * The number of an object's members that are searched for nested tables. An object with more members is probably
 * itself the table of counters.
 */
const MAX_PARTS = 100;

/** Yields `json` and the objects and arrays nested in it, each with its dotted path. It does not look inside arrays. */
function* branchesOf(json: Json, path: string): Generator<Part, void, void> {
  if (!isBranch(json)) return;
  yield [path, json];
  if (json.isList) return;
  for (const member of json.members.slice(0, MAX_PARTS)) {
    yield* branchesOf(member.json, pathTo(path, member.name));
  }
}

type Rows = Omit<Table, 'format'>;

const tableOf = (
  names: readonly string[],
  members: readonly Member[],
  cellsOf: (member: Member) => Cell[],
): Rows => ({
  names,
  mayHaveDecimalComma: false,
  isReport: false,
  isExport: false,
  *rows(): Generator<Row, void, void> {
    for (const member of members) yield { line: member.line, cells: cellsOf(member) };
  },
});

/** Returns a table in which the name of each member is a key, and its value is the count. */
const pairsTable = (
  members: readonly Member[],
  countOf = ({ json }: Member): Cell => (isBranch(json) ? '' : json),
): Rows => tableOf(['key', 'value'], members, (member) => [member.name, countOf(member)]);

/**
 * Returns a table with one row for each member. Nested values become columns with dotted names, so `{"page": {"path":
 * "/"}}` has the column `page.path`. If `hasKeys` is true, the members' own names form a first column named `key`.
 */
function rowsTable(members: readonly Member[], hasKeys: boolean, options: ColumnOptions): Rows {
  const leading = hasKeys ? ['key'] : [];
  const { depths, isWide } = fieldsOf(members, leading, options);
  const indexes = new Map([...depths.keys()].map((path, at) => [path, leading.length + at]));
  const cellsOf = ({ name: key, line, json: row }: Member): Cell[] => {
    const cells: Cell[] = hasKeys ? [key] : [];
    forEachField(row, (path, cell) => {
      const index = indexes.get(path);
      if (index === undefined) return;
      if (cells[index] !== undefined)
        throw new BadFile(`${shown(path)} appears twice in one object: remove one of them`, line);
      cells[index] = cell;
    });
    return cells;
  };
  return {
    ...tableOf([...leading, ...indexes.keys()], members, cellsOf),
    nestedColumns: new Set(
      [...indexes].flatMap(([path, index]) => ((depths.get(path) ?? 0) > 1 ? [index] : [])),
    ),
    isWide,
  };
}

/** Calls `visit` for each plain value in a row. `depth` is 1 for the row's own fields, and larger for nested fields. */
function forEachField(
  json: Json,
  visit: (path: string, cell: Cell, depth: number) => void,
  path = '',
  depth = 0,
): void {
  if (!isBranch(json)) return visit(path, json, depth);
  for (const [at, each] of json.members.entries())
    forEachField(each.json, visit, pathTo(path, json.isList ? String(at + 1) : each.name), depth + 1);
}

/**
 * Returns the fields that become columns after the `leading` columns, each with its depth in the row. These are the first
 * `MAX_COLUMNS` different fields of the file. If the file has more, a flag that selects none of them can name another field.
 */
function fieldsOf(
  members: readonly Member[],
  leading: readonly string[],
  { keyColumn, countColumn }: ColumnOptions,
): { depths: ReadonlyMap<string, number>; isWide: boolean } {
  const depths = new Map<string, number>();
  /** The flags that select none of the first columns. Undefined until a field beyond the limit is found. */
  let unmatched: string[] | undefined;
  const selectsNoColumn = (given: string): boolean =>
    ![...leading, ...depths.keys()].some((name, at) => isSameName(name, given) || at + 1 === Number(given));
  const visit = (path: string, _: Cell, depth: number): void => {
    if (depths.has(path)) return;
    if (depths.size >= MAX_COLUMNS) {
      unmatched ??= [keyColumn ?? [], countColumn ?? []].flat().filter(selectsNoColumn);
      if (!unmatched.some((given) => isSameName(path, given))) return;
    }
    depths.set(path, depth);
  };
  for (const { json } of members) forEachField(json, visit);
  return { depths, isWide: unmatched !== undefined };
}

function listTable({ members }: Branch, options: JsonOptions): Rows {
  const { countColumn = '' } = options;
  const rows = rowsTable(members, false, options);
  // A response of `GET /counters` has a row such as {"key": "tea", "value": 5, "nodes": {"node-1": 5}} for each counter.
  const isExport = rows.names[0] === 'key' && rows.names.some((name) => name.startsWith('nodes.'));
  if (!isExport || countColumn.startsWith('nodes.')) return { ...rows, isExport };
  function* totals(): Generator<NamedTotal, void, void> {
    for (const row of members) {
      const [key, nodes] = ['key', 'nodes'].map((field) => innerOf(row).find(({ name }) => name === field));
      if (typeof key?.json === 'string' && nodes !== undefined) yield* totalsIn(key.json, nodes);
    }
  }
  return { ...rows, isExport, totals };
}

/** Yields the numbers in the object `member` as the totals of the counter `key`. */
function* totalsIn(key: string, member: Member): Generator<NamedTotal, void, void> {
  for (const { name, json } of innerOf(member))
    if (typeof json === 'number') yield { key, name, total: json };
}

const innerOf = ({ json }: Member): readonly Member[] => (isBranch(json) ? json.members : []);

const isNumbers = (member: Member): boolean => innerOf(member).every(({ json }) => typeof json === 'number');

/**
 * Whether each member of an object is a row for one key, as in `{"/tea": {"views": 5}}`, rather than a section of the
 * file, as in `{"meta": {…}, "paths": {…}}`.
 */
function hasRows({ members }: Branch, { countColumn = '' }: JsonOptions): boolean {
  const isTable = ({ json }: Member): boolean =>
    isBranch(json) && json.isList && isBranch(json.members[0]?.json);
  if (members.some((each) => !isBranch(each.json) || each.json.isList || innerOf(each).some(isTable))) {
    return false;
  }
  if (members.every(isNumbers) || members.some(({ name }) => looksLikePath(name))) return true;
  const inner = members.slice(0, MAX_PARTS).flatMap(innerOf);
  const names = new Set(inner.map(({ name }) => name));
  if (names.has(countColumn.split('.')[0] ?? '')) return true;
  if (inner.some(({ name }) => looksLikePath(name))) return false;
  // If the inner objects are rows of one table, some of their field names occur more than once.
  const filled = members.filter((each) => innerOf(each).length > 0);
  return filled.length === 1 ? !inner.every(({ json }) => isBranch(json)) : names.size < inner.length;
}

/**
 * Reads an object whose member names are counter keys. Returns undefined if the object has another structure. Throws
 * a BadFile if it is unclear whether the inner names are columns, keys or totals.
 */
function objectTable(object: Branch, options: JsonOptions): Rows | undefined {
  const { sumTotals, keyColumn, countColumn } = options;
  const { members } = object;
  if (!members.some(({ json }) => isBranch(json))) {
    // An object such as {"url": "/", "views": 7} is a JSON Lines file with a single row, not two counters.
    const isRow =
      members.some(({ name, json }) => (isKeyName(name) || name === keyColumn) && typeof json === 'string') &&
      members.some(({ name }) => isCountName(name) || name === countColumn);
    if (isRow) return rowsTable([{ name: '', line: members[0]?.line ?? 1, json: object }], false, options);
    return pairsTable(members);
  }
  if (!hasRows(object, options)) return undefined;
  const names = new Set<string>();
  for (const member of members) for (const { name } of innerOf(member)) names.add(name);
  const all = [...names];
  // If all inner names are words such as `views`, they are not replica ids, so the file is not an export.
  const totals: Rows = {
    ...pairsTable(members, valueOfTotals),
    isExport: !all.every(isCountName),
    *totals() {
      for (const member of members) yield* totalsIn(member.name, member);
    },
  };
  if (sumTotals) return { ...totals, rows: () => rowsWithTerms(members) };
  if (!members.every(isNumbers) || countColumn !== undefined) return rowsTable(members, true, options);
  if (all.some(isReplicaId)) return totals;
  // Inner names with slashes are probably the keys themselves, as in `{"counts": {"/tea": 5}}`.
  if (all.some((name) => name.includes('/'))) return undefined;
  const outer = members[0]?.name ?? '';
  if (all.length <= 1 && !/^(?:data|counts|counters|results?)$/i.test(outer)) return totals;
  const isCommon = (name: string): boolean =>
    members.every((member) => innerOf(member).some((each) => each.name === name));
  if (members.length > 1 && all.filter(isCountName).some(isCommon)) return rowsTable(members, true, options);
  throw new BadFile(
    'it is not clear what the names in the inner objects mean. If they are columns, add --count-column COLUMN; if they are keys, add --table with the name of the outer object; if they are totals of servers, add --sum-totals',
    undefined,
    [
      'The first outer names, each with its inner object:',
      ...members
        .slice(0, 5)
        .flatMap(({ name, json }) => (isBranch(json) ? `  ${shown(name)}: ${outlineOf(json)}` : [])),
    ],
  );
}

/** Yields the rows that `--sum-totals` reads. A lower bound is not a term, because it is not added to the totals. */
function* rowsWithTerms(members: readonly Member[]): Generator<Row, void, void> {
  for (const member of members) {
    const terms = innerOf(member)
      .filter(({ name }) => name !== LOWER_BOUND)
      .map(({ json }) => Number(json));
    yield { line: member.line, cells: [member.name, valueOfTotals(member)], terms };
  }
}

/**
 * Whether an inner name is a replica id, an imported source or the lower bound. Such a name shows that the file is an
 * export or a `counters.json`, in which the totals of each key add up.
 */
const isReplicaId = (name: string): boolean => name === LOWER_BOUND || /^node-\d+$|^[^/]+~\w+$/.test(name);

/**
 * Returns the value of a counter from an export or a `counters.json`: the sum of its totals, or its lower bound if
 * that is larger. Throws a BadFile if a total is invalid or appears twice.
 */
function valueOfTotals(member: Member): number {
  const { line } = member;
  const totals = new Map<string, number>();
  for (const { name, json: total } of innerOf(member)) {
    if (totals.has(name))
      throw new BadFile(`${shown(name)} appears twice in one object: remove one of them`, line);
    if (!isTotal(total))
      throw new BadFile(
        `the total ${shown(name)} is not a count: write a whole number from 0 to 2^53 - 1`,
        line,
      );
    totals.set(name, total);
  }
  const lowerBound = totals.get(LOWER_BOUND) ?? 0;
  totals.delete(LOWER_BOUND);
  return Math.max(lowerBound, sumOf(totals) ?? Infinity);
}
