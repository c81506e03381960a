/**
 * Decodes the parameters of a query.
 *
 * Unknown parameters are ignored, because callers add their own to bypass caches or to label their logs. So
 * `?howmany=5` adds 1. Only likely mistakes are refused: a typo of a declared name, or a name in `alsoCalled`.
 */
import { isIPv4 } from 'node:net';
import { didYouMean } from '../../common/runtime/near-miss.ts';
import { ApiError } from '../store/api-error.ts';
import { fieldFrom } from './body.ts';
import { fieldsIn } from './fields.ts';
import type { Shape, ValuesOf } from './shape.ts';

/** A parameter of the query, or a header. */
export interface Parameter<T = unknown> extends Shape<T> {
  readonly description: string;
  readonly example: string | number | readonly string[];
  /** Whether the parameter may occur several times. If so, `decode` gets a list of its values. */
  readonly isList?: boolean;
  /** Matches all names that are accepted for this parameter. */
  readonly spellings?: RegExp;
  /** Names that callers are likely to use by mistake, in lower case. They are refused with a hint at the correct name. */
  readonly alsoCalled?: readonly string[];
  /** Whether the OpenAPI document omits the parameter, because it exists only to be refused or duplicates a header. */
  readonly isUnlisted?: boolean;
}

export type Parameters = Readonly<Record<string, Parameter>>;

/** Decodes the declared parameters. Throws an ApiError for an invalid value, or for a name that is a typo of a declared one. */
export function queryFrom<Query extends Parameters>(search: string, declared?: Query): ValuesOf<Query>;
export function queryFrom(search: string, declared: Parameters = {}): object {
  const given = fieldsIn(search);
  const values: Record<string, unknown> = {};
  for (const [name, parameter] of Object.entries(declared)) {
    const { schema, errors, decode, spellings, isList = false } = parameter;
    const [code = 'bad_request'] = errors;
    const texts: string[] = [];
    for (const [word, text] of given) {
      if (word === name || spellings?.test(word)) texts.push(text);
      else if (!Object.hasOwn(declared, word) && isMistakeFor(name, parameter, word.toLowerCase(), text)) {
        throw new ApiError(code, `the query has the unknown parameter '${word}'; did you mean ${name}?`);
      }
    }
    const [text, another] = texts;
    if (another !== undefined && !isList) throw new ApiError(code, `the query has more than one ${name}`);
    values[name] = decode(isList ? texts : text === undefined ? undefined : fieldFrom(text, schema));
  }
  return values;
}

function isMistakeFor(
  name: string,
  { schema, spellings, alsoCalled }: Parameter,
  word: string,
  text: string,
): boolean {
  if (spellings !== undefined) return false;
  if (alsoCalled?.includes(word)) return schema['type'] !== 'integer' || isAmount(word, text);
  // A typo rarely affects the first letters, whereas unrelated words differ there: `nonce` and `ounce` are not typos of `once`.
  const start = name.slice(0, word.length > name.length ? 2 : 1);
  return word.startsWith(start) && didYouMean(word, [name]) !== '';
}

/** No amount is longer than this in any notation. The limit also bounds the time that the patterns below can take. */
const MAX_AMOUNT_CHARS = 64;
/** Digits in groups of three with one kind of separator, as in `1,000,000`, or grouped as in India, as in `10,00,000`. */
const GROUPED = String.raw`\d{1,3}([.,_' ])\d{3}(?:\1\d{3})*|\d{1,2}(?:,\d\d)+,\d{3}`;
/** A number with a decimal point or comma and an optional exponent. A plus sign in a query is decoded as a space. */
const NUMBER = new RegExp(
  String.raw`^[-+ ]*(?:(?:\d+|${GROUPED})(?:[.,]\d*)?|[.,]\d+)(?:e[-+ ]?\d+)? *$`,
  'i',
);

/**
 * Whether the value of a parameter such as `by` is a number, which the caller probably meant as the amount. Names, dates,
 * versions and IP addresses are not numbers, and `n=0.731` is the usual way to bypass a cache.
 */
function isAmount(word: string, text: string): boolean {
  if (text.length > MAX_AMOUNT_CHARS) return false;
  if (/^n(?:um)?$/.test(word) && /^0\.\d{3,}$/.test(text)) return false;
  // One character cannot separate both thousands and decimals, as it would in `1.200.3`.
  const hasAmbiguousSeparator = /([.,]).*\1(?:\d{0,2}|\d{4,}) *$/.test(text);
  return NUMBER.test(text) && !hasAmbiguousSeparator && !isIPv4(text);
}

/** Returns the first non-empty string in a list, or undefined if there is none. */
export const firstText = (texts: unknown): string | undefined =>
  Array.isArray(texts)
    ? texts.find((text): text is string => typeof text === 'string' && text !== '')
    : undefined;
