/** The report shows the cause of a failure, and what to try. */
import { expect, test } from 'vitest';
import type { Cause } from '../../../src/workbench/causes/causes.ts';
import { report } from '../../../src/workbench/report/report.ts';
import type { ReportInput } from '../../../src/workbench/report/view.ts';
import { add, inputOf, read } from '../../support/workbench/report-runs.ts';

const stale: Cause = {
  id: 'stale-read',
  evidence: 'seq-kv answered “counter-n0 = <4>”.',
  remedy: 'Write a value never written before.',
  docs: 'docs/diagnoses.md#stale-read',
  count: 3,
  messages: [5, 900],
};

function inputWith(diagnoses: readonly Cause[]): ReportInput {
  const input = inputOf([add(0, 1, 3), read(2, 9, 0)], { window: { fromMs: 0, toMs: 20 } });
  return { ...input, results: { ...input.results, diagnoses } };
}

test('the report has no "what to try" section if there is no diagnosis', () => {
  expect(report(inputWith([])).html).not.toContain('what to try');
});

test('the report shows a diagnosis with its count, its evidence, its remedy and its page in the manual', () => {
  const { html } = report(inputWith([stale]));
  for (const text of [
    'Why, and what to try',
    'stale-read',
    '3 times; the first:',
    'seq-kv answered “counter-n0 = &lt;4&gt;”.',
    'Write a value never written before.',
    'docs/diagnoses.md#stale-read',
  ]) {
    expect(html).toContain(text);
  }
});
