/** Extracts values from the servers' JSON responses. */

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

/** Extracts the key and the value of a counter from a response. Returns undefined if either is missing. */
export function counterFrom(json: unknown): Counter | undefined {
  const { key, value } = membersOf(json);
  return typeof key === 'string' && typeof value === 'number' ? { key, value } : undefined;
}

/** Extracts the list `counters` from a response. Returns undefined if it is missing, or contains anything else. */
export function countersFrom(json: unknown): readonly Counter[] | undefined {
  const { counters } = membersOf(json);
  if (!Array.isArray(counters)) return undefined;
  const all = counters.map(counterFrom);
  return all.every((counter) => counter !== undefined) ? all : undefined;
}
