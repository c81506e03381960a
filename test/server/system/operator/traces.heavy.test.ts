/** Checks that clean stops, starts, moves and rolling updates have no lasting side effects while all servers answer. */
import { expect, test } from 'vitest';
import { scaledSample } from '../../../support/suite.ts';
import { groupSteps, harmlessSequences, setups, tracesOf } from './traces.ts';

/** A lone server has at most this many sequences. A smaller sample of them might not contain a move. */
const LEAST_SEQUENCES = 8;

test.each(setups)(
  'clean restarts and moves cause no new replica id, stale member, warning, slow stop or wrong count ($servers servers, discovery by $discovery, stable names: $isAdvertised, $restMs ms between steps)',
  async (setup) => {
    const found: string[] = [];
    const sequences = [...harmlessSequences(setup.restMs < 1000 ? 3 : 2, setup.servers)];
    for (const steps of scaledSample(sequences, LEAST_SEQUENCES)) {
      const traces = await tracesOf(setup, steps);
      if (traces.length > 0) found.push(`${steps.join(', ')}: ${traces.join('; ')}`);
    }
    expect(found.slice(0, 3)).toEqual([]);
  },
);

test.each(setups.filter(({ servers }) => servers > 1))(
  'servers that take over addresses from each other cause no new replica id, stale member, warning, slow stop or wrong count (discovery by $discovery, stable names: $isAdvertised, $restMs ms between steps)',
  async (setup) => {
    const found: string[] = [];
    for (const first of scaledSample(groupSteps)) {
      const steps = [first, ...groupSteps.toReversed(), 'restart c'] as const;
      const traces = await tracesOf(setup, steps);
      if (traces.length > 0) found.push(`${steps.join(', ')}: ${traces.join('; ')}`);
    }
    expect(found).toEqual([]);
  },
);
