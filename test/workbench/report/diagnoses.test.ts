/** The report says why a run went as it did, and what to try. */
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

test('a run without a diagnosis has no such section', () => {
  expect(report(inputWith([])).html).not.toContain('what to try');
});

test('a diagnosis is told with how often it happened, what to try and where there is more', () => {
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
