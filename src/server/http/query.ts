/**
 * Decodes the parameters of a query.
 *
 * A POST that increments has a strict query: it refuses every unknown parameter, because ignoring `?qty=5` would add 1
 * for good. Other requests ignore unknown parameters, which pages add to bypass caches or to label their logs, and only
 * refuse a typo of a declared name.
 */
import { didYouMean } from '../../common/runtime/near-miss.ts';
import { excerpt } from '../../common/runtime/quoting.ts';
import { ApiError } from '../store/api-error.ts';
import { fieldFrom } from './body.ts';
import type { Shape, ValuesOf } from './shape.ts';

/** A parameter of the query, or a header. */
export interface Parameter<T = unknown> extends Shape<T> {
  readonly description: string;
  readonly example: string | number | readonly string[];
  /** Whether the parameter may occur several times. If so, `decode` gets a list of its values. */
  readonly isList?: boolean;
  /** Matches all names that are accepted for this parameter. If this is set, no other name counts as a typo of it. */
  readonly spellings?: RegExp;
  /** Whether the OpenAPI document omits the parameter, because it exists only to be refused, or is described elsewhere. */
  readonly isUnlisted?: boolean;
}

export type Parameters = Readonly<Record<string, Parameter>>;

/**
 * Decodes the declared parameters. Throws an ApiError for an invalid value, for a name that is a typo of a declared one,
 * and for any unknown name if `isStrict` is true.
 */
export function queryFrom<Query extends Parameters>(
  search: string,
  declared?: Query,
  isStrict?: boolean,
): ValuesOf<Query>;
export function queryFrom(search: string, declared: Parameters = {}, isStrict = false): object {
  const given = [...new URLSearchParams(search)];
  if (isStrict) for (const [word] of given) checkIsKnown(word, declared);
  const values: Record<string, unknown> = {};
  for (const [name, { schema, errors, decode, spellings, isList = false }] of Object.entries(declared)) {
    const [code = 'bad_request'] = errors;
    const texts: string[] = [];
    for (const [word, text] of given) {
      if (word === name || spellings?.test(word)) texts.push(text);
      else if (
        !isStrict &&
        !spellings &&
        !Object.hasOwn(declared, word) &&
        isTypoOf(name, word.toLowerCase())
      ) {
        throw new ApiError(code, `the query has the unknown parameter '${word}'; did you mean ${name}?`);
      }
    }
    const [text, another] = texts;
    if (another !== undefined && !isList) throw new ApiError(code, `the query has more than one ${name}`);
    values[name] = decode(isList ? texts : text === undefined ? undefined : fieldFrom(text, schema));
  }
  return values;
}

/** A strict query has a parameter that its route does not take. The server logs that this has happened. */
export class UnknownParameterError extends ApiError {
  constructor(word: string, declared: Parameters) {
    super(
      'invalid_query',
      `the query has the unknown parameter '${excerpt(word)}'; this request only takes ${Object.keys(declared).join(', ')}, and ignores names that begin with _`,
    );
  }
}

/** Throws an ApiError unless `word` names a declared parameter, or begins with the underscore of a caller's own label. */
function checkIsKnown(word: string, declared: Parameters): void {
  if (Object.hasOwn(declared, word) || word.startsWith('_')) return;
  if (Object.values(declared).some(({ spellings }) => spellings?.test(word))) return;
  throw new UnknownParameterError(word, declared);
}

function isTypoOf(name: string, word: string): boolean {
  // A typo rarely affects the first letters, whereas unrelated words differ there: `border` is not a typo of `order`.
  const start = name.slice(0, word.length > name.length ? 2 : 1);
  return word.startsWith(start) && didYouMean(word, [name]) !== '';
}

/**
 * Whether a text has U+FFFD, which decoders put in place of bytes that are not UTF-8. In Latin-1, `M%FCller` and
 * `M%F6ller` become the same text, so such a text cannot identify a visitor or a request: the second would not count.
 */
export const isGarbled = (text: string): boolean => text.includes('\ufffd');

/** What an error says after the name of a value that is garbled. */
export const GARBLED =
  'is not UTF-8, or has the replacement character U+FFFD: send the original text in UTF-8';

/** Returns the first non-empty string in a list, or undefined if there is none. */
export const firstText = (texts: unknown): string | undefined =>
  Array.isArray(texts)
    ? texts.find((text): text is string => typeof text === 'string' && text !== '')
    : undefined;
