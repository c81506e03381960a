/** Defines the table that a CSV or JSON file of counts is read into. */

export interface Table {
  /** What the file is, for people: `CSV with semicolons`. */
  readonly format: string;
  /** The names of the columns. A column without a name has an empty one. */
  readonly names: readonly string[];
  /** Whether a comma may mark decimals, as in countries whose spreadsheets write semicolons. */
  readonly mayHaveDecimalComma: boolean;
  /** Whether it can be a report or a spreadsheet, in which a row called "Total" need not be an exact sum. */
  readonly isReport: boolean;
  /** Whether it has the form that a server exports. Then each row is a counter, even one that is the sum of others. */
  readonly isExport: boolean;
  /** The flag that chooses this table, if the user has yet to give it. */
  readonly missingFlag?: string;
  /** Starts at the first row each time. Throws a BadFile. */
  rows(): Iterable<Row>;
  /** If the file is a JSON export, yields the named totals that make up each count. */
  readonly totals?: () => Iterable<NamedTotal>;
}

/** One of the totals of an exported counter. `name` is a replica id, or the name under which a source was imported. */
export interface NamedTotal {
  readonly key: string;
  readonly name: string;
  readonly total: number;
}

export interface Row {
  /** Where it begins in the file, from 1. */
  readonly line: number;
  /** Only JSON has numbers. A missing cell is empty. */
  readonly cells: readonly Cell[];
}

export type Cell = string | number;

/** How many rows are looked at to recognise the form of a table. */
export const SAMPLE_ROWS = 200;

export function firstRows<T>(rows: Iterable<T>): T[] {
  const first: T[] = [];
  for (const row of rows) {
    first.push(row);
    if (first.length === SAMPLE_ROWS) break;
  }
  return first;
}

/** The file cannot be read without guessing. The message says what to do. */
export class BadFile extends Error {
  readonly line: number | undefined;
  /** Lines that show what there is to choose from. */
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

/** Control characters, and those that turn text round. */
const escaped = (text: string): string =>
  text.replaceAll(
    /[\p{Cc}\p{Bidi_Control}]/gu,
    (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );

/** Quotes a text from a file for a message: short, and without anything that a terminal would obey. */
export function shown(cell: Cell): string {
  const text = String(cell);
  const half = MAX_SHOWN / 2;
  return `"${escaped(text.length > MAX_SHOWN ? `${text.slice(0, half)}…${text.slice(-half)}` : text)}"`;
}

/** How many tables, parts or rows a refusal lists. */
export const MAX_LISTED = 20;

/** Shows the first few different values of a column or row. */
export function someOf(cells: readonly Cell[], most = 3): string {
  const different = [...new Set(cells.filter((cell) => cell !== ''))];
  const values = different.slice(0, most).map((cell) => shown(cell).slice(1, -1));
  return [...values, ...(different.length > most ? ['…'] : [])].join(', ');
}

/** Writes a name as an argument that is safe to paste into a shell. */
export const asArgument = (name: string): string =>
  /^\w[\w./-]*$/.test(name) ? name : `'${escaped(name).replaceAll("'", String.raw`'\''`)}'`;
