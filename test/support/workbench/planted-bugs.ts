/** Searches seeds for planted bugs. `npm run prove -- mutants` shows how soon each bug is found, from seed 1 on. */
import { expect, test } from 'vitest';

const SEEDS = 40;

/**
 * Defines a test for each planted bug, which checks that one of forty seeds finds the bug. To save time, the search
 * begins at the bug's entry in `firstSeeds`, a seed whose run is short or is known to show the bug. Without an entry,
 * the search begins at seed 1.
 */
export function eachIsFound<T>(
  bugs: Readonly<Record<string, T>>,
  firstSeeds: Readonly<Record<string, number>>,
  fails: (seed: number, bug: T) => Promise<boolean>,
): void {
  test.each(Object.entries(bugs))('the planted bug %s is found within forty seeds', async (name, bug) => {
    const first = firstSeeds[name] ?? 1;
    let found = false;
    for (let seed = first; seed < first + SEEDS && !found; seed++) found = await fails(seed, bug);
    expect(found).toBe(true);
  });
}
