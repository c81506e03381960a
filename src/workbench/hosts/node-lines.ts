/**
 * Reads and writes the lines of a node as Maelstrom does.
 *
 * Maelstrom takes the first JSON document of a line, whatever follows it. It tells 5.0 from 5, and its integers have any
 * size; JavaScript would change both on their way from node to node.
 */
import type { Body, Message } from '../../common/message.ts';
import { isObject, MAX_DEPTH, parseFirstJson, parseJson } from '../../common/runtime/json.ts';
import type { HostEvents } from './host.ts';

/** A number that JavaScript would write differently: 5.0, or an integer with more digits than it keeps. */
export class ExactNumber {
  /** How many have been written as JSON, rounded. */
  static written = 0;
  /** The same for equal numbers. */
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

/** Whether Maelstrom takes the value for an integer. */
export const isInteger = (json: unknown): boolean =>
  Number.isSafeInteger(json) || (json instanceof ExactNumber && /^-?\d+$/.test(json.text));

/** Returns a body with JavaScript's numbers only. */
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

/** Tells what a line means: a message, one with more behind it, or the end of all that Maelstrom reads from the node. */
export function receiveLine(line: string, { onMessage, onIgnored, onGarbage }: HostEvents): void {
  const { json, message, rest } = readLine(line);
  if (message === undefined) {
    const key = misplacedIn(json);
    const what = key === undefined ? 'line that is not a message' : `message with ${key} outside of body`;
    onGarbage(`wrote a ${what}: ${line.slice(0, TEXT_LENGTH)}`);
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

/** A byte-order mark, which Maelstrom refuses, or perhaps a number that JavaScript would change. */
const UNUSUAL = /^\ufeff|\d[.eE]|\d{16}/;

function firstDocument(line: string): { json: unknown; rest: string } {
  // What is nested too deeply is refused by the other parser.
  if (!UNUSUAL.test(line) && (line.length < MAX_DEPTH || line.split(OPENING, MAX_DEPTH).length < MAX_DEPTH)) {
    try {
      return { json: parseJson(line), rest: '' };
    } catch {
      // The line may still begin with a document.
    }
  }
  return parseFirstJson(CONTROL.test(line) ? line.replaceAll(STRING, escapeControls) : line, exactly);
}

const OPENING = /[[{]/;

/** Maelstrom takes tabs and other control characters as they are in strings. NUL marks a line that is not whole. */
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
  // Before init, a node does not know its name.
  const { id = 0, dest } = json;
  const src = json['src'] ?? '';
  const body = bodyFrom(json['body']);
  const fits =
    isInteger(id) && typeof src === 'string' && typeof dest === 'string' && !isCompound(body?.['type']);
  return fits && body !== undefined ? { src, dest, body } : undefined;
}

/** What keeps a message with a body from being one. */
const misplacedIn = (json: unknown): string | undefined =>
  isObject(json) && isObject(json['body']) ? Object.keys(json).find((key) => !KEYS.has(key)) : undefined;

/** To Maelstrom, nothing is an empty body, and so is an empty list, as PHP writes it. */
function bodyFrom(json: unknown = null): Body | undefined {
  if (json instanceof ExactNumber) return undefined;
  if (isObject(json)) return json;
  const isEmpty = json === null || json === '' || (Array.isArray(json) && json.length === 0);
  return isEmpty ? {} : undefined;
}

/** Marks the text of a number inside a string. */
const MARK = '\0';

/** Returns the JSON that nodes get, with all numbers as they were written. */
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
