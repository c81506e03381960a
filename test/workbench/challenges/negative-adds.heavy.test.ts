/** Tests the warnings about a node that refuses negative adds under the pn-counter workload. */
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

test('a warning is printed once, after three negative adds have been refused', () => {
  const refused = add(-1, 'fail');
  expect(said(refused, refused)).toEqual([]);
  const texts = said(refused, add(1, 'ok'), refused, refused, refused, refused);
  expect(texts).toHaveLength(1);
  expect(texts[0]).toMatch(/^every negative add has been refused so far: no\. /);
});

test('there is no warning if a negative add succeeded, if the adds timed out, or if the refused adds are not negative', () => {
  const refused = add(-1, 'fail');
  expect(said(refused, add(-2, 'ok'), refused, refused, refused)).toEqual([]);
  expect(said(...Array.from({ length: 9 }, () => add(-1, 'info')))).toEqual([]);
  expect(said(...Array.from({ length: 9 }, () => add(0, 'fail')))).toEqual([]);
});

test('if all negative adds are refused, both verdicts are valid but have a remark that says so', async () => {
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

test('a node that accepts negative adds gets no warning', async () => {
  const { trace } = await simulate({ ...standard, workload: 'pn-counter' }, shippedPnNode);
  expect(negativeAddWarnings(trace.operations)).toEqual([]);
});
