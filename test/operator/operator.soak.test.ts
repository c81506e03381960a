/** Three steps in a row that an operator can take. `npm run prove -- operator` plays all of them, and four. */
import { expect, test } from 'vitest';
import { shuffled, streams } from '../../src/common/sim/random.ts';
import { play } from './play.ts';
import { sequences, textOf } from './steps.ts';

const SAMPLE = 1000;

test(`three steps in a row keep each increment exactly once, in ${SAMPLE} of their orders`, async () => {
  const found: string[] = [];
  for (const steps of shuffled(streams(1)('sample'), [...sequences(3)]).slice(0, SAMPLE)) {
    const { story, problem } = await play(steps);
    if (problem !== undefined) found.push([steps.map(textOf).join(', '), ...story, problem].join('\n'));
  }
  expect(found).toEqual([]);
});
