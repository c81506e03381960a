/**
 * Runs a sample of the sequences of three operator steps. `npm run prove -- operator` runs all sequences of up to four
 * steps.
 */
import { expect, test } from 'vitest';
import { shuffled, streams } from '../../../../src/common/sim/random.ts';
import { scaled } from '../../../support/suite.ts';
import { play } from './play.ts';
import { sequences, textOf } from './steps.ts';

const SAMPLE = scaled(1000);

test(`no increment is lost or counted twice in ${SAMPLE} random sequences of three operator steps, such as stop, wipe or remove`, async () => {
  const found: string[] = [];
  for (const steps of shuffled(streams(1)('sample'), [...sequences(3)]).slice(0, SAMPLE)) {
    const { story, problem } = await play(steps);
    if (problem !== undefined) found.push([steps.map(textOf).join(', '), ...story, problem].join('\n'));
  }
  expect(found).toEqual([]);
});
