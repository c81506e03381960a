import { expect, test } from 'vitest';
import { deaths, playStory } from '../../system/crashes/story.ts';

test.each([
  ...Object.entries(deaths).map(([name, death]) => [name, [death], 10] as const),
  ['any of these at random', Object.values(deaths), 25] as const,
])(
  'every acknowledged increment is counted exactly once across repeated restarts, when each run ends with: %s',
  async (_, ends, seeds) => {
    let acknowledged = 0;
    for (let seed = 1; seed <= seeds; seed++) {
      const outcome = await playStory(seed, ends);
      expect(outcome.faults.slice(0, 1).map((fault) => `seed ${seed}: ${fault}`)).toEqual([]);
      acknowledged += outcome.acknowledged;
    }
    expect(acknowledged).toBeGreaterThan(20 * seeds);
  },
);

/** A few changes to a counter with this long key make the log so large that it is truncated when the store closes. */
const BALLAST = 'x'.repeat(200_000);

test('every acknowledged increment is counted exactly once across repeated crashes, even if the log grows large enough to be truncated', async () => {
  for (let seed = 1; seed <= 2; seed++) {
    const { faults } = await playStory(seed, Object.values(deaths), BALLAST);
    expect(faults.slice(0, 1).map((fault) => `seed ${seed}: ${fault}`)).toEqual([]);
  }
});
