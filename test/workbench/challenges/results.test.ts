/** Tests which operations each check judges, and when a pass has a remark that it proves little. */
import { expect, test } from 'vitest';
import type { Operation, Outcome } from '../../../src/workbench/run/trace.ts';
import { add, inputOf, read } from '../../support/workbench/report-runs.ts';

const resultsOf = (operations: readonly Operation[]) => inputOf(operations).results;

test("the extra operations of the strict check do not affect Maelstrom's verdict or the statistics", () => {
  const seen = [add(0, 1, 2), read(2, 3, 2, { final: true })];
  const extra = { final: true, extra: true };
  const stale = [...seen, add(4, 5, 1, extra), read(6, 7, 2, extra)];
  const [without, results] = [resultsOf(seen), resultsOf(stale)];
  expect(results.verdicts.maelstrom).toEqual(without.verdicts.maelstrom);
  expect([results.stats, results.acceptable, results.finalReads]).toEqual([
    without.stats,
    without.acceptable,
    without.finalReads,
  ]);
  expect([without.verdicts.strict.valid, results.verdicts.strict.valid]).toEqual([true, false]);
});

test('a pass in which many adds did not succeed has a remark with the number that did', () => {
  const adds = (count: number, outcome: Outcome = 'ok'): Operation[] =>
    Array.from({ length: count }, (_, i) => add(10 * i, 10 * i + 1, 0, { outcome }));
  const end = read(1000, 1001, 0, { final: true });
  const few = resultsOf([...adds(8), ...adds(6, 'info'), end]);
  for (const { valid, remarks } of Object.values(few.verdicts)) {
    expect({ valid, remarks }).toEqual({ valid: true, remarks: ['only 8 of 14 adds succeeded'] });
  }
  const most = resultsOf([...adds(18), ...adds(2, 'info'), end]);
  expect(most.verdicts.maelstrom.remarks).toEqual([]);
});

test("if only the strict check's extra add succeeds, Maelstrom's check fails and the strict check passes", () => {
  const failed = add(0, 1, 0, { outcome: 'info' });
  const extra = { final: true, extra: true };
  const { maelstrom, strict } = resultsOf([
    failed,
    read(2, 3, 0, { final: true }),
    add(4, 5, 1, extra),
  ]).verdicts;
  expect(maelstrom).toMatchObject({ valid: false, problems: ['none of 1 add operations succeeded'] });
  expect(strict).toMatchObject({ valid: true, problems: [] });
});

test('a pass has a remark if some final reads were not answered, or if there were none', () => {
  const remarksWith = (...outcomes: Outcome[]) =>
    resultsOf([
      add(0, 1, 1),
      read(2, 3, 1),
      ...outcomes.map((outcome, at) => read(4 + 2 * at, 5 + 2 * at, 1, { final: true, outcome })),
    ]).verdicts.maelstrom.remarks;
  expect(remarksWith('ok', 'ok')).toEqual([]);
  expect(remarksWith('ok', 'fail')).toEqual(['1 of 2 final reads was not answered']);
  expect(remarksWith('fail')).toEqual(['no final read was answered']);
  expect(remarksWith()).toEqual(['there was no final read']);
});
