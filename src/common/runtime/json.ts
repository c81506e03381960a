/**
 * Parses JSON from outside or from the disk.
 *
 * Nothing else does: the architecture test keeps `JSON.parse` out of the rest. From 12.8 on (Node 24 and 26), V8 can
 * read an escaped object key as another key that an earlier object had (nodejs/node#63785), because it compares raw
 * text. Without a backslash, raw text and key are the same; `Reader` reads all other texts.
 *
 * JavaScript rounds 4.9999999999999999999 to 5, which no sender means. A number that becomes whole only by rounding
 * is read as NaN, which every check for a number refuses.
 */

/** How deeply arrays and objects can be nested in a text with escapes. V8 itself needs no stack for them. */
export const MAX_DEPTH = 1000;

/**
 * Returns what a correct `JSON.parse` returns, but NaN for a number that rounding makes whole. Throws a SyntaxError,
 * also for a text that is nested too deeply. Skips a byte-order mark, as RFC 8259 permits.
 */
export function parseJson(marked: string): unknown {
  const text = withoutMark(marked);
  return text.includes('\\') || isMaybeRounded(text) ? new Reader(text).read() : JSON.parse(text);
}

/**
 * Whether the text may contain a number that rounding makes whole: one with a fraction and at least 17 digits, or one
 * so small that it becomes 0. A string that looks like one only costs time.
 */
const isMaybeRounded = (text: string): boolean =>
  // Most texts have no fractions, and this test is faster.
  (text.includes('.') || (text.includes('-') && NEGATIVE_EXPONENT.test(text))) && MANY_DIGITS.test(text);

const NEGATIVE_EXPONENT = /\d[eE]-\d/;
const MANY_DIGITS = /[\d.]{17}|[eE]-\d{3}/;

/** Some editors and shells put it before every text. */
const BYTE_ORDER_MARK = '\ufeff';

export const withoutMark = (text: string): string =>
  text.startsWith(BYTE_ORDER_MARK) ? text.slice(BYTE_ORDER_MARK.length) : text;

/** True for JSON objects only, not for arrays or null. */
export function isObject(json: unknown): json is Readonly<Record<string, unknown>> {
  return typeof json === 'object' && json !== null && !Array.isArray(json);
}

/** Returns the value for a number, given as it is written and as JavaScript reads it. */
type ReadNumber = (token: string, number: number) => unknown;

/** Returns the first value in a text, and the text after it. Throws a SyntaxError if there is none. */
export const parseFirstJson = (text: string, readNumber: ReadNumber): { json: unknown; rest: string } =>
  new Reader(text, readNumber).readFirst();

const unlessRounded: ReadNumber = (token, number) =>
  Number.isInteger(number) && !isWhole(token) ? NaN : number;

/** Parses each key as a separate JSON string, which V8 reads correctly. */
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

  /** A value and the white space around it. */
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
    return array;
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

  /** V8 misreads some keys but still detects invalid JSON, and its messages are the best. */
  #fail(): never {
    JSON.parse(this.#text);
    throw new Error('internal error: the JSON reader rejected a text that JSON.parse accepts');
  }
}

/** Whether a token is a whole number before rounding. */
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
