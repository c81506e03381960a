/**
 * Parses and serializes the lines that a node exchanges, by the same rules as Maelstrom.
 *
 * Maelstrom takes the first JSON document on a line and ignores whatever follows it. It also distinguishes 5.0 from 5,
 * and supports integers of any size. `JSON.parse` followed by `JSON.stringify` would change such numbers on their way
 * from one node to another, so they are kept as `ExactNumber`.
 */
import type { Body, Message } from '../../common/message.ts';
import { isObject, isTooDeep, MAX_DEPTH, parseFirstJson, parseJson } from '../../common/runtime/json.ts';
import { excerpt } from '../../common/runtime/quoting.ts';
import type { HostEvents } from './host.ts';

/** A JSON number that would not survive a round trip through a JavaScript number, such as 5.0 or a 19-digit integer. */
export class ExactNumber {
  /**
   * Counts the calls of `toJSON`, which rounds. `toJson` uses the count to detect that a value contains an
   * `ExactNumber`.
   */
  static written = 0;
  /** The number in canonical form, so that equal numbers have equal text. */
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }

  valueOf(): number {
    return Number(this.text);
  }

  toJSON(): number {
    ExactNumber.written++;
    return this.valueOf();
  }
}

/** Whether Maelstrom accepts the value as an integer. It accepts very large integers, but not 5.0. */
export const isInteger = (json: unknown): boolean =>
  Number.isSafeInteger(json) || (json instanceof ExactNumber && /^-?\d+$/.test(json.text));

/** Returns the body with each top-level `ExactNumber` converted to the nearest JavaScript number. */
export const rounded = (body: Body): Body =>
  Object.values(body).some((value) => value instanceof ExactNumber)
    ? Object.fromEntries(
        Object.entries(body).map(([key, value]) => [
          key,
          value instanceof ExactNumber ? Number(value) : value,
        ]),
      )
    : body;

const TEXT_LENGTH = 500;

/**
 * Parses one line of a node's stdout and calls the matching callback: `onMessage` for a message, `onIgnored` as well if
 * text follows the message, and `onGarbage` if the line is not a message.
 */
export function receiveLine(line: string, { onMessage, onIgnored, onGarbage }: HostEvents): void {
  if (isTooDeep(line)) {
    onGarbage(`wrote a line that is nested deeper than the limit of ${MAX_DEPTH} levels`);
    return;
  }
  const { json, message, rest } = readLine(line);
  if (message === undefined) {
    const key = misplacedIn(json);
    const what =
      key === undefined ? 'line that is not a message' : `message with ${excerpt(key)} outside of body`;
    onGarbage(line.trim() === '' ? 'wrote an empty line' : `wrote a ${what}: ${line.slice(0, TEXT_LENGTH)}`);
    return;
  }
  if (rest.trim() !== '')
    onIgnored(`wrote more after a message, on the same line: ${rest.slice(0, TEXT_LENGTH)}`);
  onMessage(message);
}

/** Returns the message that the line begins with, if any, and the text after it. */
function readLine(line: string): { json?: unknown; message?: Message | undefined; rest: string } {
  try {
    const { json, rest } = firstDocument(line);
    return { json, message: messageFrom(json), rest };
  } catch {
    return { rest: line };
  }
}

/**
 * Matches lines that need the slower, exact parser: those with a byte-order mark, which Maelstrom rejects, and those
 * that may contain a number that JavaScript would change.
 */
const UNUSUAL = /^\ufeff|\d[.eE]|\d{16}/;

function firstDocument(line: string): { json: unknown; rest: string } {
  if (!UNUSUAL.test(line)) {
    try {
      return { json: parseJson(line), rest: '' };
    } catch {
      // The line may still begin with a document.
    }
  }
  return parseFirstJson(CONTROL.test(line) ? line.replaceAll(STRING, escapeControls) : line, exactly);
}

/** Matches the control characters, such as tabs, that Maelstrom accepts unescaped inside strings. */
// oxlint-disable-next-line no-control-regex
const CONTROL = /[\x01-\x1f]/;
const STRING = /"[^"\\]*(?:\\.[^"\\]*)*"/g;

const escapeControls = (string: string): string =>
  string.replaceAll(new RegExp(CONTROL, 'g'), (control) => JSON.stringify(control).slice(1, -1));

function exactly(token: string, number: number): unknown {
  if (/^-?\d+$/.test(token)) return Number.isSafeInteger(number) ? number : new ExactNumber(token);
  return Number.isInteger(number) ? new ExactNumber(`${BigInt(number)}.0`) : number;
}

const isCompound = (json: unknown): boolean => typeof json === 'object' && json !== null;

const KEYS = new Set(['id', 'src', 'dest', 'body']);

function messageFrom(json: unknown): Message | undefined {
  if (!isObject(json) || !Object.keys(json).every((key) => KEYS.has(key))) return undefined;
  // `src` may be missing, because a node does not know its name before init.
  const { id = 0, dest } = json;
  const src = json['src'] ?? '';
  const body = bodyFrom(json['body']);
  const fits =
    isInteger(id) && typeof src === 'string' && typeof dest === 'string' && !isCompound(body?.['type']);
  return fits && body !== undefined ? { src, dest, body } : undefined;
}

/** Returns the first top-level key that a message must not have. It is usually a field that belongs in `body`. */
const misplacedIn = (json: unknown): string | undefined =>
  isObject(json) && isObject(json['body']) ? Object.keys(json).find((key) => !KEYS.has(key)) : undefined;

/**
 * Returns the body, or undefined if it is invalid. Maelstrom treats a missing body, null and '' as an empty body, and
 * also an empty list, which is how PHP encodes an empty map.
 */
function bodyFrom(json: unknown = null): Body | undefined {
  if (json instanceof ExactNumber) return undefined;
  if (isObject(json)) return json;
  const isEmpty = json === null || json === '' || (Array.isArray(json) && json.length === 0);
  return isEmpty ? {} : undefined;
}

/** `toJson` first writes an `ExactNumber` as a string with this prefix, and then removes the prefix and the quotes. */
const MARK = '\0';

/** Serializes a value for a node. Unlike `JSON.stringify`, it writes each `ExactNumber` without rounding. */
export function toJson(value: unknown): string {
  const before = ExactNumber.written;
  const text = JSON.stringify(value);
  if (ExactNumber.written === before) return text;
  const mark = function (this: Readonly<Record<string, unknown>>, key: string, json: unknown): unknown {
    const given = this[key];
    return given instanceof ExactNumber ? `${MARK}${given.text}` : json;
  };
  return JSON.stringify(value, mark).replaceAll(/"\\u0000(-?[\d.]+)"/g, '$1');
}
