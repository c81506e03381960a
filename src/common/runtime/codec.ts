/**
 * Functions for declaring a JSON format once, and getting its type, its decoder and its encoder from that declaration.
 *
 * For example, after `const Removal = exact('a removal', { version: integer, removed: boolean })`, `Removal(json)`
 * decodes a removal, `encode(Removal, removal)` encodes one, and `ReturnType<typeof Removal>` is its type.
 */
// TypeScript cannot infer types through a loop over an object's members. The type assertions are all in this file, so
// that the declarations of formats need none.
/* oxlint-disable typescript/no-unsafe-type-assertion */
import { DecodeError, entries, fields, list, members } from './decode.ts';
import { isObject } from './json.ts';

/**
 * A function that decodes a value from parsed JSON, or throws a DecodeError. The functions in decode.ts are codecs too.
 */
export interface Codec<T> {
  (json: unknown): T;
  /**
   * Returns the value as JSON text, or undefined to omit the member. A codec without this method uses `JSON.stringify`.
   */
  encode?(this: void, value: T): string | undefined;
  /** The member's name in JSON, if that differs from its name in the code. */
  readonly wire?: string;
}

type Writer<T> = (value: T) => string | undefined;

/** Creates a codec from a decoder and a custom encoder. */
export const codec = <T>(decode: (json: unknown) => T, write: Writer<T>): Codec<T> =>
  Object.assign((json: unknown) => decode(json), { encode: write });

export const encode = <T>(of: Codec<T>, value: T): string => writerOf(of)(value) ?? '';

const writerOf = <T>(of: Codec<T>): Writer<T> => of.encode ?? plain;

/** The same as `JSON.stringify` for finite numbers, but faster. */
const plain = (value: unknown): string | undefined =>
  typeof value === 'number' ? `${value}` : JSON.stringify(value);

export const nullable = <T>(of: Codec<T>): Codec<T | null> =>
  codec(
    (json) => (json === null ? null : of(json)),
    (value) => (value === null ? 'null' : encode(of, value)),
  );

/** A codec for an array of at most `max` elements. */
export const listOf = <T>(of: Codec<T>, max?: number): Codec<readonly T[]> =>
  Object.assign(
    (json: unknown) => list(json, max).map((each) => of(each)),
    // If the elements have no custom encoder, the list gets none either, because one `JSON.stringify` call is faster.
    of.encode && {
      encode: (values: readonly T[]) => `[${values.map((each) => encode(of, each)).join(',')}]`,
    },
  );

/** A codec for an array of exactly two elements. */
export const pairOf = <A, B>(first: Codec<A>, second: Codec<B>): Codec<readonly [A, B]> =>
  Object.assign(
    (json: unknown) => {
      const [a, b] = list(json, 2);
      return [first(a), second(b)] as const;
    },
    (first.encode ?? second.encode) && {
      encode: ([a, b]: readonly [A, B]) => `[${encode(first, a)},${encode(second, b)}]`,
    },
  );

/** A codec for a Map, stored as a JSON object with at most `max` members. `key` validates each member's name. */
export const mapOf = <T>(
  key: (json: unknown) => string,
  of: Codec<T>,
  max?: number,
): Codec<ReadonlyMap<string, T>> =>
  codec(
    (json) => new Map(entries(json, max).map(([name, value]) => [key(name), of(value)])),
    (map) => {
      let text = '';
      for (const [name, value] of map) {
        text += `${text === '' ? '' : ','}${JSON.stringify(name)}:${encode(of, value)}`;
      }
      return `{${text}}`;
    },
  );

/**
 * A codec for an enumeration. `words` maps each name in the code to its string in JSON. `what` is used in error
 * messages.
 */
export function wordOf<Name extends string>(
  what: string,
  words: Readonly<Record<Name, string>>,
): Codec<Name> {
  const names = new Map<unknown, string>(Object.entries<string>(words).map(([name, word]) => [word, name]));
  return codec(
    (json) => {
      const name = names.get(json);
      if (name === undefined) throw new DecodeError(`there is no such ${what}`);
      return name as Name;
    },
    (name) => `"${words[name]}"`,
  );
}

/**
 * Gives a member the name `wire` in JSON. This must be the outermost wrapper, as in `as('answers', optional(text))`,
 * because other wrappers do not pass the name on.
 */
export const as = <T>(wire: string, member: Codec<T>): Codec<T> =>
  Object.assign((json: unknown) => member(json), member, { wire });

/** A codec for a member that may be missing. When encoding, it also omits the member if it is an empty array or Map. */
export const optional = <T>(member: Codec<T>): Codec<T | undefined> =>
  codec(
    (json) => (json === undefined ? undefined : member(json)),
    (value) => (value === undefined || isEmpty(value) ? undefined : encode(member, value)),
  );

const isEmpty = (value: unknown): boolean =>
  value instanceof Map ? value.size === 0 : Array.isArray(value) && value.length === 0;

type Members = Readonly<Record<string, Codec<unknown>>>;
type ValueOf<Member> = Member extends Codec<infer T> ? T : never;

/** The type of an object whose members are decoded by the codecs in `M`. Members that can be undefined are optional. */
export type ObjectOf<M> = {
  readonly [Name in keyof M as undefined extends ValueOf<M[Name]> ? never : Name]: ValueOf<M[Name]>;
} & {
  readonly [Name in keyof M as undefined extends ValueOf<M[Name]> ? Name : never]?: Exclude<
    ValueOf<M[Name]>,
    undefined
  >;
};

/** A codec for an object with the members in `table`. Unknown members are ignored. */
export function object<M extends Members>(table: M): Codec<ObjectOf<M>> {
  const all = Object.entries(table).map(([name, member]) => {
    const { wire = name } = member;
    return {
      name,
      wire,
      member,
      write: writerOf(member),
      first: `{${JSON.stringify(wire)}:`,
      next: `,${JSON.stringify(wire)}:`,
    };
  });
  return codec(
    (json) => {
      const from = members(json);
      const value: Record<string, unknown> = {};
      for (const { name, wire, member } of all) {
        const read = member(from[wire]);
        if (read !== undefined) value[name] = read;
      }
      return value as ObjectOf<M>;
    },
    (value: Readonly<Record<string, unknown>>) => {
      let text = '';
      for (const { name, first, next, write } of all) {
        const written = write(value[name]);
        if (written !== undefined) text += (text === '' ? first : next) + written;
      }
      return text === '' ? '{}' : `${text}}`;
    },
  );
}

/**
 * A codec for an object that must have all members in `table`. Any other member is an error, unless it is listed in
 * `ignored`. `what` describes the object in error messages.
 */
export function exact<M extends Members>(
  what: string,
  table: M,
  ignored: readonly string[] = [],
): Codec<ObjectOf<M>> {
  const of = object(table);
  const names = Object.entries(table).map(([name, { wire = name }]) => wire);
  return codec((json) => of(fields(json, what, names, ignored)), writerOf(of));
}

/** One variant of a `oneOf` union: the value of its `type` member in JSON, and the codecs of its other members. */
interface Kind {
  readonly type: string;
  readonly [name: string]: string | Codec<unknown>;
}

/**
 * A codec for a union of objects that are distinguished by their `type` member. Each key of `kinds` is the `type` that
 * the code sees, which may differ from the `type` in JSON. `what` describes the union in error messages.
 */
export function oneOf<K extends Readonly<Record<string, Kind>>>(
  what: string,
  kinds: K,
): Codec<{ [Name in keyof K]: { readonly type: Name } & ObjectOf<Omit<K[Name], 'type'>> }[keyof K]> {
  const byName = new Map<unknown, Codec<unknown>>();
  const byWord = new Map<unknown, Codec<unknown>>();
  for (const [name, table] of Object.entries(kinds)) {
    const word = JSON.stringify(table.type);
    const type = codec(
      () => name,
      () => word,
    );
    const kind = exact(`a ${what}`, { ...table, type });
    byName.set(name, kind);
    byWord.set(table.type, kind);
  }
  return codec<never>(
    (json) => {
      const kind = isObject(json) ? byWord.get(json['type']) : undefined;
      if (kind === undefined) throw new DecodeError(`there is no such ${what}`);
      return kind(json) as never;
    },
    (value: { readonly type: unknown }) => byName.get(value.type)?.encode?.(value),
  );
}
