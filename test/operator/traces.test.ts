/** Clean stops, starts, moves and updates among servers that answer leave no trace. */
import { expect, test } from 'vitest';
import { groupSteps, harmlessSequences, setups, tracesOf } from './traces.ts';

test.each(setups)(
  'harmless steps leave no trace: $servers servers, $discovery, advertised $isAdvertised, $restMs ms apart',
  async (setup) => {
    const found: string[] = [];
    for (const steps of harmlessSequences(setup.restMs < 1000 ? 3 : 2, setup.servers)) {
      const traces = await tracesOf(setup, steps);
      if (traces.length > 0) found.push(`${steps.join(', ')}: ${traces.join('; ')}`);
    }
    expect(found.slice(0, 3)).toEqual([]);
  },
);

test.each(setups.filter(({ servers }) => servers > 1))(
  'servers that take over addresses from each other leave no trace: $discovery, advertised $isAdvertised, $restMs ms apart',
  async (setup) => {
    const found: string[] = [];
    for (const first of groupSteps) {
      const steps = [first, ...groupSteps.toReversed(), 'restart c'] as const;
      const traces = await tracesOf(setup, steps);
      if (traces.length > 0) found.push(`${steps.join(', ')}: ${traces.join('; ')}`);
    }
    expect(found).toEqual([]);
  },
);
