import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { nodesFaults } from '../../../src/workbench/run/options.ts';
import { namesOf } from '../../../src/common/sim/faults/fault.ts';
import { temporaryDirectory } from '../../support/process/program.ts';

const directory = temporaryDirectory();

function simulate(...args: string[]) {
  const { status, stdout, stderr } = spawnSync(resolve('bin/g-counter-workbench'), ['simulate', ...args], {
    cwd: directory,
    encoding: 'utf8',
  });
  return { status, stdout, stderr };
}

const latest = (file: string): string => readFileSync(join(directory, 'store', 'latest', file), 'utf8');

test('the same seed gives the same messages, under all faults', () => {
  const args = [
    '--seed',
    '4',
    '--node-count',
    '3',
    '--rate',
    '50',
    '--nemesis',
    'all',
    '--nemesis-interval',
    '3',
    '--time-limit',
    '20',
  ];
  const { status, stdout } = simulate(...args);
  expect(stdout).toMatch(/^every read +VALID/m);
  expect(status).toBe(0);
  const messages = latest('messages.jsonl');
  expect(messages.split('\n').length).toBeGreaterThan(1000);
  simulate(...args);
  expect(latest('messages.jsonl')).toBe(messages);
});

test('the shipped node passes a search over four seeds', () => {
  const { status, stdout } = simulate('--seeds', '4', '--time-limit', '5');
  expect(stdout).toMatch(/^VALID: 4 seeds/m);
  expect(status).toBe(0);
});

test('a failing seed is shrunk, and the printed command fails again', () => {
  // This node's deadline expires before the store can reply.
  const { status, stdout } = simulate('--seeds', '20', '--latency', '50', '--', '--deadline-ms', '10');
  expect(status).toBe(1);
  const commands = [...stdout.matchAll(/^ {2}.*g-counter-workbench'? simulate (.*)$/gm)].map(
    (match) => match[1],
  );
  expect(commands).toHaveLength(2);
  const shrunk = simulate(...(commands[1]?.split(' ') ?? []));
  expect(shrunk.status).toBe(1);
  expect(shrunk.stdout).toMatch(/^- n\d failed its final/m);
  expect(JSON.parse(latest('results.json')).stats.all.count).toBeLessThan(10);
});

test.each([
  [['--nemesis', 'flood'], `--nemesis takes all, ${namesOf(nodesFaults).join(', ')}, not 'flood'`],
  [['--bin', 'bin/g-counter', '--seeds', '3'], '--bin cannot be used with --seeds, -w peers or -w etcd'],
  [['--seds', '3'], "Unknown option '--seds' (did you mean --seeds?)"],
  [['-w', 'echo'], 'simulate runs only g-counter, pn-counter, peers, etcd; for echo, use test'],
])('%j fails with one line and status 2', (args, complaint) => {
  const stderr = `g-counter-workbench: ${complaint}; see --help\n`;
  expect(simulate(...args)).toEqual({ status: 2, stdout: '', stderr });
});
