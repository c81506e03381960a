/**
 * Reads JSON and JSON Lines as a table.
 *
 * It has a parser of its own, because `JSON.parse` drops a member whose name comes again, and knows no lines.
 */
import { LOWER_BOUND } from '../../../../common/crdt/counter-state.ts';
import { isTotal, value as sumOf } from '../../../../common/crdt/g-counter.ts';
import { parseJson } from '../../../../common/runtime/json.ts';
import { isCountName, isKeyName } from './column-names.ts';
import type { ColumnOptions } from './columns.ts';
import { looksLikeNumber } from './numbers.ts';
import { looksLikePath } from './paths.ts';
import {
  asArgument,
  BadFile,
  type Cell,
  lineBreaksIn,
  MAX_LISTED,
  type NamedTotal,
  type Row,
  shown,
  someOf,
  type Table,
} from './table.ts';

export interface JsonOptions extends ColumnOptions {
  /** The path to the counts: `data.Counter`. */
  readonly table?: string | undefined;
  readonly sumTotals?: boolean;
}

/** `null` is an empty cell; `true` and `false` are text. */
type Json = Cell | Branch;

/** An object or a list. */
interface Branch {
  readonly isList: boolean;
  readonly members: readonly Member[];
}

interface Member {
  /** Empty in a list. */
  readonly name: string;
  readonly line: number;
  readonly json: Json;
}

const isBranch = (json: Json | undefined): json is Branch => typeof json === 'object';

/** Comments above the JSON. */
const LEAD = /^(?:\s*(?:\/\/|#).*[\r\n]){0,100}/;

/** Whether a text is meant as JSON. A row of CSV can begin with a bracket too: `[draft],5`, `{id},5`. */
export const looksLikeJson = (text: string): boolean =>
  /^\s*(?:\{\s*(?:["'}]|$|\w+\s*:)|\[\s*(?:[[\]{"]|$))/.test(text.replace(LEAD, ''));

const MAX_DEPTH = 32;
/** Each takes about 150 bytes of memory. */
const MAX_VALUES = 10_000_000;
const SPACE = /\s*/y;
const WORD = /[^\s"{}[\],:]*/y;
/** A pattern for a whole string would need stack for each escape in it. */
const UNESCAPED = /[^"\\]*/y;

/** Parses a text with one value, or with several as a list. Throws a BadFile. */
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
    // A copy has no spare room, of which a million small objects would have much.
    return { name, line: start, json: { isList, members: members.slice() } };
  };
  const members: Member[] = [];
  do members.push(member(true, 0));
  while (peek() === '{' || peek() === '[');
  if (at < text.length) fail('the end of the file');
  const [first, second] = members;
  return first !== undefined && second === undefined ? first.json : { isList: true, members };
}

/** Throws a BadFile. */
export function jsonTable(text: string, options: JsonOptions): Table {
  const branches = [...branchesOf(parse(text), '')];
  const { table: given } = options;
  const tableAt = ([path, branch]: Part): Table | undefined => {
    const rows = branch.isList ? listTable(branch, options) : objectTable(branch, options);
    return rows && { ...rows, format: path === '' ? 'JSON' : `JSON, below ${shown(path)}` };
  };
  const chosen = given === undefined ? branches[0] : branches.find(([path]) => path === given);
  const lists = branches.filter(([, { isList, members }]) => isList && isBranch(members[0]?.json));
  const table = chosen && tableAt(chosen);
  if (table !== undefined) return table;

  const parts = [...tablesIn(chosen ?? branches[0], options)];
  const [list, another] = given === undefined ? lists : [];
  const hasPaths = parts.some(([, { members }]) => members.some(({ name }) => looksLikePath(name)));
  const listed = list && !another && !hasPaths ? tableAt(list) : undefined;
  if (listed !== undefined) return listed;

  const [first, second] = parts;
  if (first === undefined) {
    throw new BadFile(
      given === undefined
        ? 'the file has no table of counts: write an object such as {"/tea": 5}, or a list of rows'
        : 'the file has no nested parts for --table to choose from: leave out --table',
    );
  }
  const [path, { members }] = first;
  // The numbers beside a small part can be the counts just as well.
  const beside = chosen?.[1].members.filter(({ json }) => !isBranch(json) && looksLikeNumber(json)) ?? [];
  const sole = chosen && !second && members.length > Math.max(1, beside.length) ? tableAt(first) : undefined;
  if (sole !== undefined) return { ...sole, missingFlag: `--table ${asArgument(path)}` };
  throw new BadFile(
    'it is not clear which part of the file has the counts: add --table PATH, with one of the paths above',
    undefined,
    [
      'The parts of the file:',
      ...parts.slice(0, MAX_LISTED).map(([each, branch]) => `  ${shown(each)}: ${outlineOf(branch)}`),
    ],
  );
}

type Part = readonly [path: string, branch: Branch];

const pathTo = (path: string, name: string): string => (path === '' ? name : `${path}.${name}`);

/** Yields the outermost parts below an object that can be tables of counts. */
function* tablesIn(outer: Part | undefined, options: JsonOptions): Generator<Part, void, void> {
  if (outer === undefined || outer[1].isList) return;
  for (const { name, json } of outer[1].members.slice(0, MAX_PARTS)) {
    if (!isBranch(json) || json.members.length === 0) continue;
    const part: Part = [pathTo(outer[0], name), json];
    const isCounts = json.members.every((each) => !isBranch(each.json) && looksLikeNumber(each.json));
    const hasKeysBelow = json.members.some((each) => innerOf(each).some((inner) => inner.name.includes('/')));
    if (json.isList || isCounts || (hasRows(json, options) && !hasKeysBelow)) yield part;
    else yield* tablesIn(part, options);
  }
}

/** Shows the size of a part, and how it begins. */
function outlineOf({ isList, members }: Branch): string {
  const first = members[0]?.json;
  const shownMembers = isList && isBranch(first) ? first.members : members;
  const cells = shownMembers
    .slice(0, 4)
    .map(({ name, json }) => (isBranch(json) ? name : `${name} ${json}`.trim()));
  return `${members.length} ${members.length === 1 ? 'row' : 'rows'}; ${someOf(cells)}`;
}

/** An object with more members than this has counters, not parts to choose from. */
const MAX_PARTS = 100;

/** Yields a value and the lists and objects that objects lead to, by path. */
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

const MAX_COLUMNS = 200;

/** Each member is a row, and each value in it a cell: `{"page": {"path": "/"}}` has the column `page.path`. */
function rowsTable(members: readonly Member[], hasKeys: boolean): Rows {
  const indexes = new Map<string, number>();
  const first = hasKeys ? 1 : 0;
  const cellsOf = ({ name: key, line, json: row }: Member): Cell[] => {
    const cells: Cell[] = hasKeys ? [key] : [];
    const add = (json: Json, path: string): void => {
      if (isBranch(json)) {
        for (const [at, each] of json.members.entries()) {
          add(each.json, (path === '' ? '' : `${path}.`) + (json.isList ? at + 1 : each.name));
        }
        return;
      }
      if (!indexes.has(path) && indexes.size < MAX_COLUMNS) indexes.set(path, first + indexes.size);
      const index = indexes.get(path);
      if (index === undefined) return;
      if (cells[index] !== undefined)
        throw new BadFile(`${shown(path)} appears twice in one object: remove one of them`, line);
      cells[index] = json;
    };
    add(row, '');
    return cells;
  };
  // Any row can bring a column.
  for (const member of members) cellsOf(member);
  return tableOf([...(hasKeys ? ['key'] : []), ...indexes.keys()], members, cellsOf);
}

function listTable({ members }: Branch, { countColumn = '' }: JsonOptions): Rows {
  const rows = rowsTable(members, false);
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

/** Whether the members of an object are objects that each describe a key, unlike `{"meta": {…}, "paths": {…}}`. */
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
  // Rows have columns in common.
  const filled = members.filter((each) => innerOf(each).length > 0);
  return filled.length === 1 ? !inner.every(({ json }) => isBranch(json)) : names.size < inner.length;
}

/** Reads an object whose names are keys. Returns undefined if it holds something else. Throws a BadFile. */
function objectTable(object: Branch, options: JsonOptions): Rows | undefined {
  const { sumTotals, keyColumn, countColumn } = options;
  const { members } = object;
  const pairs = (countOf: (member: Member) => Cell): Rows =>
    tableOf(['key', 'value'], members, (member) => [member.name, countOf(member)]);
  if (!members.some(({ json }) => isBranch(json))) {
    // A file of JSON Lines can have a single row.
    const isRow =
      members.some(({ name, json }) => (isKeyName(name) || name === keyColumn) && typeof json === 'string') &&
      members.some(({ name }) => isCountName(name) || name === countColumn);
    if (isRow) return rowsTable([{ name: '', line: members[0]?.line ?? 1, json: object }], false);
    return pairs(({ json }) => (isBranch(json) ? '' : json));
  }
  if (!hasRows(object, options)) return undefined;
  const names = new Set<string>();
  for (const member of members) for (const { name } of innerOf(member)) names.add(name);
  const all = [...names];
  // A server can have any node id, but hardly one such as `views`.
  const totals: Rows = {
    ...pairs(valueOfTotals),
    isExport: !all.every(isCountName),
    *totals() {
      for (const member of members) yield* totalsIn(member.name, member);
    },
  };
  if (sumTotals) return totals;
  if (!members.every(isNumbers) || countColumn !== undefined) return rowsTable(members, true);
  if (all.some(isReplicaId)) return totals;
  // The inner names can be the keys: `{"counts": {"/tea": 5}}`.
  if (all.some((name) => name.includes('/'))) return undefined;
  const outer = members[0]?.name ?? '';
  if (all.length <= 1 && !/^(?:data|counts|counters|results?)$/i.test(outer)) return totals;
  const isCommon = (name: string): boolean =>
    members.every((member) => innerOf(member).some((each) => each.name === name));
  if (members.length > 1 && all.filter(isCountName).some(isCommon)) return rowsTable(members, true);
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

/** Whether a name shows that the file is a `counters.json` or an export, whose totals add up. */
const isReplicaId = (name: string): boolean => name === LOWER_BOUND || /^node-\d+$|^[^/]+~\w+$/.test(name);

/** Returns the value of a counter in the form of `counters.json`. Throws a BadFile. */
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
