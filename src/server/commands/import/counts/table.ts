/** Defines the table that CSV and JSON files are read into, and helpers for the messages that refuse a file. */
import { printable, shellWord } from '../../../../common/runtime/quoting.ts';

export interface Table {
  /** A description of the file's format for the user, such as "CSV with semicolons and no header". */
  readonly format: string;
  /** The names of the columns. The name is '' if the file does not name the column. */
  readonly names: readonly string[];
  /**
   * Whether a comma in a number may be a decimal mark. This is true for CSV with semicolons, which spreadsheets write
   * in countries that use a decimal comma.
   */
  readonly mayHaveDecimalComma: boolean;
  /**
   * Whether the file may be a report or a spreadsheet, in which a row labeled "Total" is not a counter. This is true
   * for every CSV file except an export.
   */
  readonly isReport: boolean;
  /** Whether the file has the format that `g-counter-server export` or `GET /counters` produces. */
  readonly isExport: boolean;
  /**
   * Set if this table is a nested part of a JSON file that the user has not chosen yet. It is the flag to suggest,
   * such as `--table posts`.
   */
  readonly missingFlag?: string;
  /** For JSON, the lines of the preview that name the parts of the file that are not in this table. */
  readonly unread?: readonly string[];
  /** For a nested part of a JSON file that no flag has chosen, returns the lines that list how to read the top level. */
  readonly topLevel?: () => readonly string[];
  /** For JSON, the indexes of the columns that come from an object or a list inside the row. */
  readonly nestedColumns?: ReadonlySet<number>;
  /** Whether the rows of a JSON file have more than `MAX_COLUMNS` different fields, so that not all are columns. */
  readonly isWide?: boolean;
  /** For JSON, yields the lists inside the rows that could be tables themselves. */
  readonly nestedLists?: () => Iterable<NestedList>;
  /**
   * For JSON, returns a warning if the column with this name reads only one element of a nested list. `other` is the name
   * of the second column that is read, or undefined if each row counts 1. `named` are the columns whose names the user
   * has written in a flag. There is no warning about an element whose number is in such a name.
   */
  readonly warningOn?: (
    column: string,
    other: string | undefined,
    named?: readonly string[],
  ) => string | undefined;
  /** Yields the data rows, starting from the first row on each call. Throws a BadFile at a malformed row. */
  rows(): Iterable<Row>;
  /** If the file is a JSON export, yields the named totals that make up each count. */
  readonly totals?: () => Iterable<NamedTotal>;
}

export interface NestedList {
  /** The flag that selects the list, such as `--table sites.1.pages`. */
  readonly flag: string;
  /** Its number of rows and its first values. */
  readonly outline: string;
}

/** One of the totals of an exported counter. `name` is a replica id, or the name under which a source was imported. */
export interface NamedTotal {
  readonly key: string;
  readonly name: string;
  readonly total: number;
}

export interface Row {
  /** The number of the line on which the row begins. The first line is 1. */
  readonly line: number;
  /**
   * The cells of the row. Cells from CSV are always strings, and cells from JSON can be numbers. Treat a missing cell
   * as ''.
   */
  readonly cells: readonly Cell[];
  /** With `--sum-totals`, the inner numbers that are added up to give the row's count. */
  readonly terms?: readonly number[];
}

export type Cell = string | number;

/** The number of rows at the start of a file that are examined to detect its separator, header and column types. */
export const SAMPLE_ROWS = 200;

/** JSON rows can have any number of different fields, such as the id of each user who likes a post, so columns are limited. */
export const MAX_COLUMNS = 200;

export function firstRows<T>(rows: Iterable<T>): T[] {
  const first: T[] = [];
  for (const row of rows) {
    first.push(row);
    if (first.length === SAMPLE_ROWS) break;
  }
  return first;
}

/**
 * The error with which import refuses a file. The message says what is wrong and what to do. Each refusal must be
 * listed in the table in docs/moving.md.
 */
export class BadFile extends Error {
  readonly line: number | undefined;
  /** Lines to print before the message, such as a list of the columns that the user can choose from. */
  readonly listing: readonly string[];

  constructor(message: string, line?: number, listing: readonly string[] = []) {
    super(message);
    this.line = line;
    this.listing = listing;
  }
}

/** Returns the number of the line that a position in a text is on. */
export const lineAt = (text: string, at: number): number => 1 + lineBreaksIn(text.slice(0, at));

export const lineBreaksIn = (text: string): number => text.match(/\r\n?|\n/g)?.length ?? 0;

const MAX_SHOWN = 40;

/**
 * Quotes text from a file for use in a message. Long text is shortened in the middle, and control characters are
 * escaped so that they cannot affect the terminal.
 */
export function shown(cell: Cell): string {
  const text = String(cell);
  const half = MAX_SHOWN / 2;
  return `"${printable(text.length > MAX_SHOWN ? `${text.slice(0, half)}…${text.slice(-half)}` : text)}"`;
}

/** Returns a number with its noun, such as "1 row" or "2 rows". */
export const some = (count: number | bigint, noun: string): string =>
  `${count} ${noun}${Number(count) === 1 ? '' : 's'}`;

/** The maximum number of tables, JSON parts, columns or rows that a refusal lists. */
export const MAX_LISTED = 20;

/**
 * Returns the first `most` distinct values of the cells that are not empty, separated by commas, for use in a
 * message.
 */
export function someOf(cells: readonly Cell[], most = 3): string {
  const different = [...new Set(cells.filter((cell) => cell !== ''))];
  const values = different.slice(0, most).map((cell) => shown(cell).slice(1, -1));
  return [...values, ...(different.length > most ? ['…'] : [])].join(', ');
}

/** Quotes a name, if necessary, so that it is safe to paste into a shell as one argument. */
export const asArgument = (name: string): string => shellWord(printable(name));

/** The remedy in a refusal that comes before the preview, so that the user has not seen what else the flag accepts. */
export const ADD_FORCE =
  'add --force, but try it with --dry-run first, because --force also sums the rows of a key';
