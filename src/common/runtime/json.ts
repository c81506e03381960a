/**
 * Parses JSON from the network, from users and from the disk. The node, the workbench and the server use `parseJson`
 * instead of `JSON.parse`, for two reasons.
 *
 * First, V8 12.8 and later (Node.js 24 and 26) can mistake an object key that contains an escape for a different key of
 * an earlier object (nodejs/node#63785). Text without a backslash is not affected. Other text goes through `Reader`.
 *
 * Second, JavaScript rounds 4.9999999999999999999 to 5, so an invalid amount could pass as an integer. A number that is
 * an integer only because of rounding is parsed as NaN, which every check for a number rejects.
 */

/**
 * The maximum nesting of arrays and objects that `Reader` accepts, and the limit for a message of Maelstrom's protocol.
 * `Reader` and `JSON.stringify` are recursive, so deeper text could overflow the stack.
 */
export const MAX_DEPTH = 1000;

/** Whether a text nests brackets and braces more than `MAX_DEPTH` levels deep. The text need not be valid JSON. */
export function isTooDeep(text: string): boolean {
  // Counting is many times faster than the loop below, and few texts have that many brackets at all.
  if (text.length <= MAX_DEPTH || countOf('{', text) + countOf('[', text) <= MAX_DEPTH) return false;
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < text.length && depth <= MAX_DEPTH; at++) {
    const next = text.charCodeAt(at);
    if (next === BACKSLASH) at++;
    else if (next === QUOTE) isInString = !isInString;
    else if (isInString) continue;
    else if (next === OPEN_BRACE || next === OPEN_BRACKET) depth++;
    else if (next === CLOSE_BRACE || next === CLOSE_BRACKET) depth--;
  }
  return depth > MAX_DEPTH;
}

function countOf(character: string, text: string): number {
  let count = 0;
  for (let at = text.indexOf(character); at !== -1; at = text.indexOf(character, at + 1)) count++;
  return count;
}

/**
 * Parses JSON like `JSON.parse`, but skips a byte order mark, and returns NaN for a number that is an integer only
 * because of rounding. Throws a SyntaxError if the text is invalid, or if it needs `Reader` and is nested too deeply.
 */
export function parseJson(marked: string): unknown {
  const text = withoutMark(marked);
  return text.includes('\\') || isMaybeRounded(text) ? new Reader(text).read() : JSON.parse(text);
}

/**
 * Whether the text may contain a non-integer that JavaScript would round to an integer: a fraction with about 17 digits
 * or more, or a number so small that it becomes 0. A false positive only makes parsing slower.
 */
const isMaybeRounded = (text: string): boolean =>
  // Most texts have no fractions, so run the cheap `includes` checks before the regular expressions.
  (text.includes('.') || (text.includes('-') && NEGATIVE_EXPONENT.test(text))) && MANY_DIGITS.test(text);

const NEGATIVE_EXPONENT = /\d[eE]-\d/;
const MANY_DIGITS = /[\d.]{17}|[eE]-\d{3}/;

/** Some editors and shells, mainly on Windows, write this character at the start of a file. */
const BYTE_ORDER_MARK = '\ufeff';

const withoutMark = (text: string): string =>
  text.startsWith(BYTE_ORDER_MARK) ? text.slice(BYTE_ORDER_MARK.length) : text;

/** True for JSON objects only, not for arrays or null. */
export function isObject(json: unknown): json is Readonly<Record<string, unknown>> {
  return typeof json === 'object' && json !== null && !Array.isArray(json);
}

/**
 * Decides which value a JSON number becomes. `token` is its source text, and `number` is what `JSON.parse` makes of it.
 */
type ReadNumber = (token: string, number: number) => unknown;

/** Returns the first value in a text, and the text after it. Throws a SyntaxError if there is none. */
export const parseFirstJson = (text: string, readNumber: ReadNumber): { json: unknown; rest: string } =>
  new Reader(text, readNumber).readFirst();

const unlessRounded: ReadNumber = (token, number) =>
  Number.isInteger(number) && !isWhole(token) ? NaN : number;

/** A JSON parser that avoids V8's bug with escaped object keys, by decoding each key as a separate JSON string. */
class Reader {
  readonly #text: string;
  readonly #readNumber: ReadNumber;
  #at = 0;
  #depth = 0;

  constructor(text: string, readNumber = unlessRounded) {
    this.#text = text;
    this.#readNumber = readNumber;
  }

  read(): unknown {
    const json = this.#value();
    if (this.#at < this.#text.length) this.#fail();
    return json;
  }

  readFirst(): { json: unknown; rest: string } {
    const json = this.#value();
    return { json, rest: this.#text.slice(this.#at) };
  }

  /** Parses one value, and skips the white space before and after it. */
  #value(): unknown {
    const next = this.#skipSpace();
    let json: unknown;
    if (next === QUOTE) json = this.#string();
    else if (next === OPEN_BRACE || next === OPEN_BRACKET) {
      if (++this.#depth > MAX_DEPTH) throw new SyntaxError(`JSON nested more than ${MAX_DEPTH} levels deep`);
      this.#at++;
      json = next === OPEN_BRACE ? this.#object() : this.#array();
      this.#depth--;
    } else json = this.#scalar();
    this.#skipSpace();
    return json;
  }

  #object(): unknown {
    const object: Record<string, unknown> = {};
    if (this.#skipSpace() === CLOSE_BRACE) {
      this.#at++;
      return object;
    }
    do {
      if (this.#skipSpace() !== QUOTE) this.#fail();
      const key = this.#string();
      if (this.#skipSpace() !== COLON) this.#fail();
      this.#at++;
      const value = this.#value();
      if (key === '__proto__') Object.defineProperty(object, key, { value, ...ORDINARY });
      else object[key] = value;
    } while (this.#goesOn(CLOSE_BRACE));
    return object;
  }

  #array(): unknown {
    const array: unknown[] = [];
    if (this.#skipSpace() === CLOSE_BRACKET) {
      this.#at++;
      return array;
    }
    do array.push(this.#value());
    while (this.#goesOn(CLOSE_BRACKET));
    // `push` reserves room for 17 elements. A copy has no spare room, so many short arrays take a third of the memory.
    return array.slice();
  }

  /** Skips the comma before another value, or the closing character. Returns whether another value follows. */
  #goesOn(close: number): boolean {
    const next = this.#text.charCodeAt(this.#at);
    if (next !== COMMA && next !== close) this.#fail();
    this.#at++;
    return next === COMMA;
  }

  #string(): string {
    const start = this.#at++;
    let hasEscape = false;
    for (;;) {
      const next = this.#text.charCodeAt(this.#at++);
      if (next === QUOTE) break;
      if (next === BACKSLASH) {
        hasEscape = true;
        this.#at++;
      } else if (!(next >= SPACE)) this.#fail();
    }
    if (!hasEscape) return this.#text.slice(start + 1, this.#at - 1);
    const literal = this.#text.slice(start, this.#at);
    try {
      return String(JSON.parse(literal));
    } catch {
      return this.#fail();
    }
  }

  #scalar(): unknown {
    SCALAR.lastIndex = this.#at;
    const [token] = SCALAR.exec(this.#text) ?? this.#fail();
    this.#at = SCALAR.lastIndex;
    const json: unknown = JSON.parse(token);
    return typeof json === 'number' ? this.#readNumber(token, json) : json;
  }

  #skipSpace(): number {
    for (;;) {
      const next = this.#text.charCodeAt(this.#at);
      if (next !== SPACE && next !== NEWLINE && next !== RETURN && next !== TAB) return next;
      this.#at++;
    }
  }

  /**
   * Throws the SyntaxError for invalid text. It lets `JSON.parse` produce the error, because V8's messages are more
   * helpful.
   */
  #fail(): never {
    JSON.parse(this.#text);
    throw new Error('internal error: the JSON reader rejected a text that JSON.parse accepts');
  }
}

/** Whether the source text of a JSON number denotes an exact integer, such as `5.0` or `1e3`. */
function isWhole(token: string): boolean {
  const [, integer = '', fraction = '', exponent = '0'] = NUMBER.exec(token) ?? [];
  const digits = integer + fraction;
  let end = digits.length;
  while (digits.charCodeAt(end - 1) === ZERO) end--;
  // The exponent of the last digit that is not 0.
  return end === 0 || Number(exponent) - fraction.length + (digits.length - end) >= 0;
}

const NUMBER = /^-?(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;
const SCALAR = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const ORDINARY = { writable: true, enumerable: true, configurable: true };

const [TAB, NEWLINE, RETURN, SPACE, QUOTE, COMMA, ZERO, COLON] = [9, 10, 13, 32, 34, 44, 48, 58];
const [OPEN_BRACKET, BACKSLASH, CLOSE_BRACKET, OPEN_BRACE, CLOSE_BRACE] = [91, 92, 93, 123, 125];
