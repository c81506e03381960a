import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { runListPage, type StoredRun } from '../../../src/workbench/report/run-list.ts';
import { add, inputOf, read, unanswered } from '../../support/workbench/report-runs.ts';

const run = (timestamp: string, of: Partial<StoredRun> = {}): StoredRun => ({
  test: 'g-counter',
  timestamp,
  files: ['history.jsonl', 'node-logs/n0.log', 'report.html', 'results.json'],
  results: inputOf([add(0, 1, 3), read(2, 3, 3), read(4, 5, 3, { final: true })]).results,
  ...of,
});

const listed = (results: unknown): string => runListPage([run('20261122T102838.041Z', { results })]);

/** Returns the text of each table cell. */
const cells = (page: string): string[] =>
  [...page.matchAll(/<td[^>]*>([^]*?)<\/td>/g)].map(([, content = '']) =>
    content
      .replaceAll(/<[^>]+>/g, ' ')
      .replaceAll(/\s+/g, ' ')
      .trim(),
  );

/** Returns the verdicts of each run, with that of Maelstrom's check first. */
const verdicts = (page: string): string[] =>
  [...page.matchAll(/<td class="verdict [^>]*>([^]*?)<\/td>/g)].map(([, content = '']) =>
    content.replaceAll(/<[^>]+>/g, ' ').trim(),
  );

test('runs are listed newest first, across all workloads', () => {
  const runs = [
    run('20261122T102838.041Z'),
    run('20261124T102838.041Z', { test: 'pn-counter', results: undefined }),
    run('20261123T102838.041Z'),
  ];
  expect([...runListPage(runs).matchAll(/>(2026112\dT)/g)].map(([, day]) => day)).toEqual([
    '20261124T',
    '20261123T',
    '20261122T',
  ]);
});

test('each run shows the verdicts of both checks, and marks the check that decides the exit status', () => {
  const stale = [add(0, 1, 3), read(2, 3, 0), read(4, 5, 3, { final: true })];
  expect(verdicts(listed(inputOf(stale, {}, {}, { check: 'maelstrom' }).results))).toEqual([
    'VALID decides',
    'INVALID',
  ]);
  expect(verdicts(listed(inputOf(stale).results))).toEqual(['VALID', 'INVALID decides']);
});

test('a pass with a remark is listed as "VALID, though" with that remark', () => {
  const { results } = inputOf([add(0, 1, 3), read(2, 3, 3), unanswered(4, 5, { final: true })]);
  expect(verdicts(listed(results))[0]).toBe('VALID, though no final read was answered');
});

test('a pass with several remarks shows the first remark and the number of the others', () => {
  const protocolProblems = [1, 2].map((timeMs) => ({
    node: `n${timeMs}`,
    timeMs,
    kind: 'line' as const,
    text: 'wrote x',
    silenced: true,
  }));
  const { results } = inputOf(
    [add(0, 1, 3), read(2, 3, 3), unanswered(4, 5, { final: true })],
    {},
    {},
    { protocolProblems },
  );
  expect(verdicts(listed(results))[0]).toBe('VALID, though no final read was answered, and 2 more');
});

test('a run without results is listed as unfinished', () => {
  expect(verdicts(listed(undefined))).toEqual(['unfinished']);
});

test('a run that never started shows its reason in the place of its figures', () => {
  const reason = 'n1 exited with status 3';
  const page = listed(
    inputOf([], {}, {}, { stopped: { kind: 'protocol', text: reason }, check: 'maelstrom' }).results,
  );
  expect(verdicts(page)).toEqual(['NONE decides', 'INVALID']);
  expect(cells(page)).toContain(reason);
  expect(cells(page)).not.toContain('0');
});

test('a run shows the command of its program, quoted and escaped', () => {
  const { results } = inputOf([], {}, {}, { program: ['test/mutants/mutant', 'no-barrier', '<b>'] });
  expect(listed(results)).toContain('<code>test/mutants/mutant no-barrier &#39;&lt;b&gt;&#39;</code>');
});

test('the results that 0.1.0 has written are listed with their verdict and their number of operations', () => {
  const page = listed(parseJson(readFileSync('test/fixtures/stored/results-0.1.0.json', 'utf8')));
  expect(verdicts(page)).toEqual(['–', 'VALID']);
  expect(cells(page)).toContain('16');
});

test('results in the older format, which has a single verdict, are listed with that verdict', () => {
  const { stats, messages, options } = inputOf([add(0, 1, 3), read(2, 3, 0)]).results;
  const { network: _, ...before } = options;
  const page = listed({
    valid: false,
    problems: ['the read of 0 misses 3'],
    stats,
    messages,
    options: before,
  });
  expect(verdicts(page)).toEqual(['–', 'INVALID']);
  expect(cells(page).slice(3, 5)).toEqual(['2', '5']);
  expect(page).toContain('3 nodes; 3 clients; 100/s for 10 s');

  const crashed = listed({ valid: false, problems: ['n1 exited'], stats: { all: { count: 0 } } });
  expect(cells(crashed)).toContain('n1 exited');
});

test('results in an unknown format are listed as unfinished, or with the fields that can be read', () => {
  for (const results of [
    null,
    7,
    'text',
    [],
    {},
    { stats: { all: 3 } },
    { verdicts: 3 },
    { verdicts: { strict: { valid: 'perhaps' } }, program: 'bin/g-counter' },
  ]) {
    expect(verdicts(listed(results))).toEqual(['unfinished']);
  }
  expect(verdicts(listed({ verdicts: { strict: { valid: true, remarks: 3 } }, program: [3] }))).toEqual([
    '–',
    'VALID',
  ]);
});

test('a run links to its report and its other files, with their names encoded', () => {
  const page = runListPage([
    run('a b', { test: '"><script>', files: ['report.html', 'node-logs/n#0?.log'] }),
  ]);
  expect(page).toContain('href="./%22%3E%3Cscript%3E/a%20b/report.html"');
  expect(page).toContain('node-logs/n%230%3F.log');
  expect(page).not.toContain('<script');
});

test('a list without runs says so', () => {
  expect(runListPage([])).toContain('no runs yet');
});
