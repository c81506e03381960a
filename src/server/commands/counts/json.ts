/**
 * Reads JSON and JSON Lines as a table.
 *
 * It has a parser of its own, because `JSON.parse` drops a member whose name comes again, and knows no lines.
 */
import { LOWER_BOUND } from '../../../common/crdt/counter-state.ts';
import { isTotal, value as sumOf } from '../../../common/crdt/g-counter.ts';
import { parseJson } from '../../../common/runtime/json.ts';
import { type ColumnOptions, isCountName, isKeyName } from './columns.ts';
import { asArgument, BadFile, type Cell, lineBreaksIn, type Row, shown, type Table } from './table.ts';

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
const TOKEN = /[^\s"{}[\],:]+|"[^"\\]*(?:\\.[^"\\]*)*"|/y;

/** Parses a text with one value, or with several as a list. Throws a BadFile. */
function parse(text: string): Json {
  const [lead = ''] = LEAD.exec(text) ?? [];
  let [at, line] = [lead.length, 1 + lineBreaksIn(lead)];
  let values = 0;
  const take = (pattern: RegExp): string => {
    pattern.lastIndex = at;
    pattern.test(text);
    return text.slice(at, (at = pattern.lastIndex));
  };
  const peek = (): string | undefined => {
    if (text.charCodeAt(at) <= 32) line += lineBreaksIn(take(SPACE));
    return text[at];
  };
  const takes = (mark: string): boolean => peek() === mark && ++at > 0;
  const fail = (expected: string): never => {
    const found =
      at >= text.length
        ? 'the file ends'
        : `it has ${shown(text.slice(at, at + 20).split(/[\r\n]/)[0] ?? '')}`;
    throw new BadFile(`this is not JSON: ${expected} is expected, but ${found}`, line);
  };
  const scalar = (): Cell => {
    const token = take(TOKEN);
    try {
      const json = parseJson(token);
      return typeof json === 'number' || typeof json === 'string' ? json : json === null ? '' : token;
    } catch {
      at -= token.length;
      return fail('a value');
    }
  };
  const member = (isInList: boolean, depth: number): Member => {
    if (peek() !== '"' && !isInList) fail('a name in double quotes');
    if (++values > MAX_VALUES) throw new BadFile(`it has more than ${MAX_VALUES} values: split it`);
    const start = line;
    const name = isInList ? '' : String(scalar());
    if (!isInList && !takes(':')) fail('a colon');
    const isList = takes('[');
    if (!isList && !takes('{')) return { name, line: start, json: scalar() };
    if (depth === MAX_DEPTH) throw new BadFile(`it is nested more than ${MAX_DEPTH} levels deep`, line);
    const [members, close]: [Member[], string] = [[], isList ? ']' : '}'];
    while (!takes(close)) {
      if (members.length > 0 && !takes(',')) fail(`a comma or ${close}`);
      members.push(member(isList, depth + 1));
    }
    // A copy has no spare room, of which a million small objects would have much.
    return { name, line: start, json: { isList, members: members.slice() } };
  };
  const members: Member[] = [];
  do members.push(member(true, 0));
  while (peek() === '{' || peek() === '[');
  if (at < text.length) fail('the end');
  const [first, second] = members;
  return first !== undefined && second === undefined ? first.json : { isList: true, members };
}

/** Throws a BadFile. */
export function jsonTable(text: string, options: JsonOptions): Table {
  const branches = [...branchesOf(parse(text), '')];
  const lists = branches.filter(([, { isList, members }]) => isList && isBranch(members[0]?.json));
  const { table: given } = options;
  const [path, branch] =
    (given === undefined ? branches[0] : branches.find(([each]) => each === given)) ?? [];
  if (path !== undefined && branch !== undefined) {
    const table = branch.isList ? listTable(branch) : objectTable(branch, options);
    if (table !== undefined) return { ...table, format: path === '' ? 'JSON' : `JSON, below ${shown(path)}` };
  }
  const [list, another] = lists;
  if (given === undefined && list !== undefined && another === undefined) {
    return { ...listTable(list[1]), format: `JSON, below ${shown(list[0])}` };
  }
  const paths = (lists.length > 0 ? lists : branches.slice(1)).slice(0, 10).map(([each]) => each);
  if (paths.length === 0) throw new BadFile('it has no parts to choose from: leave out --table');
  const likely = paths.find((each) => /count|view/i.test(each)) ?? paths[0] ?? '';
  throw new BadFile(
    `it is not clear where the counts are. It has ${paths.map(shown).join(', ')}. Choose one, as in --table ${asArgument(likely)}`,
  );
}

/** An object with more members than this has counters, not parts to choose from. */
const MAX_PARTS = 100;

/** Yields a value and the lists and objects that objects lead to, by path. */
function* branchesOf(
  json: Json,
  path: string,
): Generator<readonly [path: string, branch: Branch], void, void> {
  if (!isBranch(json)) return;
  yield [path, json];
  if (json.isList) return;
  for (const member of json.members.slice(0, MAX_PARTS)) {
    yield* branchesOf(member.json, path === '' ? member.name : `${path}.${member.name}`);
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
  mayHaveSumRow: false,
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
      if (cells[index] !== undefined) throw new BadFile(`${shown(path)} stands twice: remove one`, line);
      cells[index] = json;
    };
    add(row, '');
    return cells;
  };
  // Any row can bring a column.
  for (const member of members) cellsOf(member);
  return tableOf([...(hasKeys ? ['key'] : []), ...indexes.keys()], members, cellsOf);
}

const listTable = ({ members }: Branch): Rows => rowsTable(members, false);

/** Reads an object whose names are keys. Returns undefined if it holds something else. Throws a BadFile. */
function objectTable(object: Branch, { sumTotals, keyColumn, countColumn }: JsonOptions): Rows | undefined {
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
  const names = new Set<string>();
  for (const { json } of members) {
    if (!isBranch(json) || json.isList) return undefined;
    for (const each of json.members) {
      if (isBranch(each.json) && each.json.isList && isBranch(each.json.members[0]?.json)) return undefined;
      names.add(each.name);
    }
  }
  if (sumTotals) return pairs(valueOfTotals);
  const all = [...names];
  const isNumbers = members.every(
    ({ json }) => isBranch(json) && json.members.every((each) => typeof each.json === 'number'),
  );
  if (!isNumbers || countColumn !== undefined) return rowsTable(members, true);
  if (all.some(isReplicaId)) return pairs(valueOfTotals);
  // The inner names can be the keys: `{"counts": {"/tea": 5}}`.
  if (all.some((name) => name.includes('/'))) return undefined;
  const outer = members[0]?.name ?? '';
  if (all.length <= 1 && !/^(?:data|counts|counters|results?)$/i.test(outer)) return pairs(valueOfTotals);
  const likely = all.find(isCountName) ?? all[0] ?? '';
  throw new BadFile(
    `it is not clear what ${all.slice(0, 10).map(shown).join(', ')} are. If they are columns, choose one, as in --count-column ${asArgument(likely)}; if totals of servers, add --sum-totals; if keys, add --table ${asArgument(outer)}`,
  );
}

/** Whether a name shows that the file is a `counters.json` or an export, whose totals add up. */
const isReplicaId = (name: string): boolean => name === LOWER_BOUND || /^node-\d+$|^[^/]+~\w+$/.test(name);

/** Returns the value of a counter in the form of `counters.json`. Throws a BadFile. */
function valueOfTotals({ line, json }: Member): number {
  const totals = new Map<string, number>();
  for (const { name, json: total } of isBranch(json) ? json.members : []) {
    if (totals.has(name)) throw new BadFile(`${shown(name)} stands twice: remove one`, line);
    if (!isTotal(total)) throw new BadFile(`${shown(name)} needs a whole number from 0 to 2^53 - 1`, line);
    totals.set(name, total);
  }
  const lowerBound = totals.get(LOWER_BOUND) ?? 0;
  totals.delete(LOWER_BOUND);
  return Math.max(lowerBound, sumOf(totals) ?? Infinity);
}
