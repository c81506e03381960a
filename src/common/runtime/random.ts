/**
 * The interface through which code gets random numbers. Simulations pass a seeded generator, so that runs are
 * repeatable.
 */

export interface Random {
  /** Draws a number uniformly from [0, 1). */
  next(): number;
}

/**
 * Returns a generator of integers that are unique across processes for all practical purposes. It counts up from a
 * random start below 2^52. If two generators return a million integers each, the chance of an overlap is below 1 in
 * 10^9.
 */
export function uniqueIntegers(random: Random): () => number {
  let latest = Math.floor(random.next() * 2 ** 52);
  return () => ++latest;
}

/** Draws `count` different elements, or all if there are fewer, in random order. */
export function drawn<T>(random: Random, elements: readonly T[], count: number): T[] {
  const rest = [...elements];
  const chosen: T[] = [];
  while (chosen.length < count && rest.length > 0) {
    chosen.push(...rest.splice(Math.floor(random.next() * rest.length), 1));
  }
  return chosen;
}
