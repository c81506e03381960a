/**
 * Extracts values from the servers' JSON responses.
 *
 * The client never reads the totals of individual nodes. Node names are the only object keys that can contain escapes,
 * and some versions of V8 parse such keys wrongly (nodejs/node#63785).
 */

/** A counter as a server reports it. */
export interface Counter {
  readonly key: string;
  readonly value: number;
}

/**
 * Lets the caller read members of any JSON value without a type check. If the value is not an object, the members are
 * undefined.
 */
export const membersOf = (json: unknown): Readonly<Record<string, unknown>> => Object(json);

export const listFrom = (json: unknown): readonly unknown[] => (Array.isArray(json) ? json : []);

/** Extracts the key and the value of a counter from a response. Throws a TypeError if either is missing. */
export function counterFrom(json: unknown): Counter {
  const { key, value } = membersOf(json);
  if (typeof key !== 'string' || typeof value !== 'number')
    throw new TypeError('the response does not contain a counter');
  return { key, value };
}
