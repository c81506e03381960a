/** Three steps in a row that an operator can take. `npm run prove -- operator` plays all of them, and four. */
import { expect, test } from 'vitest';
import { play } from './play.ts';
import { sequences, textOf } from './steps.ts';

const PARTS = 4;

/** Steps that cut a server off take many seconds of virtual time, so every fifth sequence with one is played here. */
const played = [...sequences(3)].filter(
  (steps, index) =>
    index % 5 === 0 || steps.every(({ kind }) => kind !== 'rollback' && kind !== 'stop-cut-off'),
);

test.each([0, 1, 2, 3])('three steps in a row keep each increment exactly once, part %i', async (part) => {
  const found: string[] = [];
  for (const steps of played.filter((_, index) => index % PARTS === part)) {
    const { story, problem } = await play(steps);
    if (problem !== undefined) found.push([steps.map(textOf).join(', '), ...story, problem].join('\n'));
  }
  expect(found).toEqual([]);
});
