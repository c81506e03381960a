/**
 * Decodes the parameters of a query.
 *
 * A parameter that would change a count is honoured or refused, never ignored. Other names are ignored: callers add some to
 * bypass caches, or for their logs.
 */
import { didYouMean } from '../../common/runtime/near-miss.ts';
import { ApiError } from '../store/api-error.ts';
import { fieldFrom } from './body.ts';
import type { Shape, ValuesOf } from './shape.ts';

/** A parameter of the query, or a header. */
export interface Parameter<T = unknown> extends Shape<T> {
  readonly description: string;
  readonly example: string | number | readonly string[];
  /** Whether the query can have it several times. Then `decode` gets a list. */
  readonly isList?: boolean;
  /** Matches all names that stand for it. */
  readonly spellings?: RegExp;
  /** Likely wrong names, in lower case. Each is refused with a hint to the right one. */
  readonly alsoCalled?: readonly string[];
  /** Whether the document omits it: it exists only to be refused, or repeats a header. */
  readonly isUnlisted?: boolean;
}

export type Parameters = Readonly<Record<string, Parameter>>;

/** Decodes the declared parameters, and refuses names that are mistakes for them. Throws an ApiError. */
export function queryFrom<Query extends Parameters>(search: string, declared?: Query): ValuesOf<Query>;
export function queryFrom(search: string, declared: Parameters = {}): object {
  const given = [...new URLSearchParams(search)];
  const values: Record<string, unknown> = {};
  for (const [name, parameter] of Object.entries(declared)) {
    const { schema, errors, decode, spellings, isList = false } = parameter;
    const [code = 'bad_request'] = errors;
    const texts: string[] = [];
    for (const [word, text] of given) {
      if (word === name || spellings?.test(word)) texts.push(text);
      else if (!Object.hasOwn(declared, word) && isMistakeFor(name, parameter, word.toLowerCase(), text)) {
        throw new ApiError(code, `the query has '${word}', which is called ${name} here`);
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
  // Words of their own differ at the start: `nonce`, `ounce`, `account`.
  const start = name.slice(0, word.length > name.length ? 2 : 1);
  return word.startsWith(start) && didYouMean(word, [name]) !== '';
}

/** Whether a text is a number in any notation. `by=ann` is none, and `n=0.731` is a random number against caches. */
function isAmount(word: string, text: string): boolean {
  if (/^n(?:um)?$/.test(word) && /^0\.\d{3,}$/.test(text)) return false;
  // A query turns a plus sign into a space. Thousands and decimals are separated in many ways.
  return /^[-+ ]*[.,]?\d[\d.,_' ]*(?:e[-+ ]?\d+)?$/i.test(text);
}

/** Decodes a list to its first text that is not empty. */
export const firstText = (texts: unknown): string | undefined =>
  Array.isArray(texts)
    ? texts.find((text): text is string => typeof text === 'string' && text !== '')
    : undefined;
