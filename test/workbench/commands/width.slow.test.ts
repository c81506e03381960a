/** The output of the workbench fits a terminal of 80 columns. */
import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { compareHelp } from '../../../src/workbench/commands/compare-command.ts';
import { explainHelp } from '../../../src/workbench/commands/explain-command.ts';
import { replayHelp } from '../../../src/workbench/commands/replay-command.ts';
import { describeOptions } from '../../../src/workbench/commands/run-options.ts';
import { serveHelp } from '../../../src/workbench/commands/serve-command.ts';
import { simulateHelp } from '../../../src/workbench/commands/simulate-command.ts';
import { testHelp, testPlan } from '../../../src/workbench/commands/test-command.ts';
import { fold } from '../../../src/common/runtime/fold.ts';

const tooWide = (text: string): string[] => text.split('\n').filter((line) => line.length > 80);

const helpOf = (...args: string[]): string =>
  execFileSync('bin/g-counter-workbench', args, { encoding: 'utf8' });

const helps = {
  explain: explainHelp,
  test: testHelp,
  compare: compareHelp,
  simulate: simulateHelp,
  replay: replayHelp,
  serve: serveHelp,
};

test.each(Object.entries(helps))(
  'the help of %s begins with a usage line and fits in 80 columns',
  (_, help) => {
    expect(help).toMatch(/^Usage: /);
    expect(tooWide(help)).toEqual([]);
  },
);

test('--help and -h show the help of a command', () => {
  expect([helpOf('test', '--help'), helpOf('serve', '-h')]).toEqual([`${testHelp}\n`, `${serveHelp}\n`]);
});

test('--help names every command on one screen', () => {
  const help = helpOf('--help');
  expect(tooWide(help)).toEqual([]);
  const lines = help.split('\n');
  expect(lines.length).toBeLessThanOrEqual(24);
  expect(lines.flatMap((line) => /^ {2}([a-z]+) {3}/.exec(line)?.[1] ?? [])).toEqual(Object.keys(helps));
});

const described = (...args: string[]): string => {
  const plan = testPlan(['-w', 'g-counter', '--bin', process.execPath, '--seed', '1', ...args]);
  return plan?.runs.map(describeOptions).join('\n') ?? '';
};

test('the description of a run mentions the workload, faults, latency, store and network only if they are not the defaults', () => {
  expect(described()).toBe('n1 n2 n3 n4 n5, 5 clients, 5 operations/s for 60 s, seed 1');
  expect(described('--node-count', '1', '--nemesis', 'kill,loss', '--store-model', 'latest')).toBe(
    'n0, 1 client, 5 operations/s for 60 s, kill loss every 10 s, latest store, seed 1',
  );
  expect(described('--network', 'ideal', '--latency', '3', '-w', 'pn-counter')).toBe(
    'pn-counter, n1 n2 n3 n4 n5, 5 clients, 5 operations/s for 60 s, latency 3 ms constant, ideal network, seed 1',
  );
});

test('the description of a run abbreviates a list of eight or more nodes', () => {
  expect(described('--node-count', '8')).toMatch(/^n0 n1 … n7 \(8 nodes\), 8 clients/);
  expect(described('--node-count', '7')).toMatch(/^n0 n1 n2 n3 n4 n5 n6, 7 clients/);
});

test.each([
  [['--node-count', '7', '--nemesis', 'all', '--latency', '100', '--latency-dist', 'exponential']],
  [['--nodes', `${'a'.repeat(100)},${'b'.repeat(100)}`]],
])('the description of a run with %j is wrapped at 80 columns', (args) => {
  expect(tooWide(fold(`bin/g-counter: ${described(...args)}`).join('\n'))).toEqual([]);
});
