/** Tests the check that Maelstrom applies to final reads, and compares it with a direct version of its definition. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { includes } from '../../../src/common/sim/ranges.ts';
import { checkFinalReads } from '../../../src/workbench/challenges/counter/final-reads.ts';
import type { Operation, Outcome } from '../../../src/workbench/run/trace.ts';

const at = (index: number) => ({ index, timeMs: index });
const base = { process: 0, node: 'n0', invoked: at(0), completed: at(1) };

const add = (delta: number, outcome: Outcome = 'ok'): Operation => ({
  ...base,
  f: 'add',
  fields: { delta },
  outcome,
  final: false,
});

const read = (value: number | undefined, final = true): Operation => ({
  ...base,
  f: 'read',
  fields: {},
  final,
  value,
  outcome: value === undefined ? 'fail' : 'ok',
});

test('a final read must be the sum of all acknowledged adds, plus any of the adds whose outcome is unknown', () => {
  const history = [add(2), add(10, 'info'), add(3)];
  expect(checkFinalReads([...history, read(5), read(15)]).problems).toEqual([]);
  expect(checkFinalReads([...history, read(12)]).problems).toEqual([
    'the final read of 12 from n0 is not in [5 5] [15 15]',
  ]);
});

test('a final read may include or omit an add that failed with a definite error', () => {
  for (const value of [1, 5])
    expect(checkFinalReads([add(1), add(4, 'fail'), read(value)]).problems).toEqual([]);
});

test('reads that are not final are not checked', () => {
  expect(checkFinalReads([add(1), read(77, false), read(1)]).problems).toEqual([]);
});

test('the acceptable sums are exactly those of the acknowledged adds and a subset of the others', () => {
  const adds = fc.array(
    fc.record({
      delta: fc.integer({ min: -5, max: 4 }),
      outcome: fc.constantFrom<Outcome>('ok', 'info', 'fail'),
    }),
    { maxLength: 8 },
  );
  fc.assert(
    fc.property(adds, (drawn) => {
      const certain = drawn
        .filter(({ outcome }) => outcome === 'ok')
        .reduce((sum, { delta }) => sum + delta, 0);
      let sums = new Set([certain]);
      for (const { delta, outcome } of drawn) {
        if (outcome !== 'ok') sums = new Set([...sums].flatMap((sum) => [sum, sum + delta]));
      }
      const { acceptable } = checkFinalReads(drawn.map(({ delta, outcome }) => add(delta, outcome)));
      for (let value = -50; value <= 50; value++) expect(includes(acceptable, value)).toBe(sums.has(value));
    }),
  );
});
