/** A node that cannot count down, under the workload pn-counter. */
import { expect, test } from 'vitest';
import { reach } from '../../../src/workbench/commands/started-as.ts';
import { formatResults } from '../../../src/workbench/commands/run-output.ts';
import type { Operation, Outcome } from '../../../src/workbench/run/trace.ts';
import {
  negativeAddWarnings,
  watchNegativeAdds,
} from '../../../src/workbench/challenges/counter/negative-adds.ts';
import { simulate } from '../../../src/workbench/explain/simulation.ts';
import { shippedNode, shippedPnNode, standard } from '../../support/workbench/run-options.ts';

const add = (delta: number, outcome: Outcome): Operation => ({
  process: 0,
  node: 'n0',
  f: 'add',
  fields: { delta },
  final: false,
  invoked: { index: 0, timeMs: 0 },
  completed: { index: 1, timeMs: 1 },
  outcome,
  error: 'no',
});

const said = (...operations: Operation[]): string[] => {
  const texts: string[] = [];
  const watch = watchNegativeAdds((text) => texts.push(text));
  for (const operation of operations) watch(operation);
  return texts;
};

test('it is said once, after three negative adds were refused', () => {
  const refused = add(-1, 'fail');
  expect(said(refused, refused)).toEqual([]);
  const texts = said(refused, add(1, 'ok'), refused, refused, refused, refused);
  expect(texts).toHaveLength(1);
  expect(texts[0]).toMatch(/^every negative add has been refused so far: no\. /);
});

test('it is not said if one succeeded, nor about silence, nor about adds that are not negative', () => {
  const refused = add(-1, 'fail');
  expect(said(refused, add(-2, 'ok'), refused, refused, refused)).toEqual([]);
  expect(said(...Array.from({ length: 9 }, () => add(-1, 'info')))).toEqual([]);
  expect(said(...Array.from({ length: 9 }, () => add(0, 'fail')))).toEqual([]);
});

test('both verdicts on the run say it', async () => {
  const { results } = await simulate({ ...standard, workload: 'pn-counter' }, shippedNode);
  const remark = expect.stringMatching(/^all \d+ negative adds were refused$/);
  expect(results.verdicts.strict).toMatchObject({
    valid: true,
    remarks: [remark, expect.stringMatching(/^only /)],
  });
  expect(results.verdicts.maelstrom).toMatchObject({
    valid: true,
    remarks: [remark, expect.stringMatching(/^only /)],
  });
  expect(formatResults({ results, problems: [] }, reach)).toMatch(
    /^every read +VALID, though\n- all \d+ negative adds were refused\n.*\nMaelstrom's check +VALID, though\n- all/m,
  );
});

test('a node that counts down gets no remark', async () => {
  const { trace } = await simulate({ ...standard, workload: 'pn-counter' }, shippedPnNode);
  expect(negativeAddWarnings(trace.operations)).toEqual([]);
});
