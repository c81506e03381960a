/** Whenever Ctrl-C arrives, the workbench exits with the correct status and keeps what it has recorded. */
import { existsSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { commandLine } from '../../../src/workbench/run/words.ts';
import {
  WorkbenchDirectory,
  answerInit,
  readJsonLines,
  unfolded,
} from '../../support/process/workbench-process.ts';

const directory = new WorkbenchDirectory();

const node = resolve('bin/g-counter');
const mutant = resolve('test/mutants/mutant');

const results = (): unknown =>
  parseJson(readFileSync(join(directory.path, 'store', 'latest', 'results.json'), 'utf8'));

const short = ['test', '-w', 'g-counter', '--node-count', '3', '--rate', '100', '--recovery-time', '0'];
const one = ['test', '-w', 'g-counter', '--node-count', '1', '--rate', '100'];

test('Ctrl-C while the nodes are starting exits with 130 and records the verdict UNKNOWN', async () => {
  const silent = directory.program('silent', `: > ${directory.path}/started; exec sleep 60`);
  const started = (): boolean => existsSync(join(directory.path, 'started'));
  const { status, stdout, stderr } = await directory.interrupt([...one, '--bin', silent], started);
  expect(stdout).toMatch(/^Maelstrom's check +UNKNOWN/m);
  expect({ status, stderr }).toEqual({ status: 130, stderr: '' });
  expect(results()).toMatchObject({ valid: 'unknown', stats: { all: { count: 0 } } });
});

test('Ctrl-C ends the run at once, without a verdict, and leaves no process behind', async () => {
  const pids = join(directory.path, 'pids');
  const watched = directory.program('watched', `echo $$ >> ${pids}\nexec ${commandLine([node])}`);
  const { status, stdout } = await directory.interrupt(
    [...short, '--bin', watched, '--time-limit', '60', '--log-net-send'],
    () => readdirSync(directory.path).includes('pids') && readFileSync(pids, 'utf8').split('\n').length === 4,
  );
  expect(status).toBe(130);
  expect(stdout).toMatch(/^every read +UNKNOWN: .*\nMaelstrom's check +UNKNOWN: the run was cut short$/m);
  for (const pid of readFileSync(pids, 'utf8').trim().split('\n')) {
    expect(() => process.kill(Number(pid), 0)).toThrow('ESRCH');
  }
});

test('operations that are in flight at Ctrl-C are recorded with an unknown outcome, and do not fail the node', async () => {
  const silent = directory.program('silent', `${answerInit}sleep 60`);
  const { status, stdout } = await directory.interrupt(
    [...short, '--node-count', '1', '--concurrency', '10n', '--bin', silent, '--log-net-send'],
    (stderr) => stderr.includes('"type":"add"'),
  );
  expect(stdout).toMatch(/^every read +UNKNOWN: the run was cut short; until then, nothing was wrong$/m);
  expect(status).toBe(130);
  const outcomes = readJsonLines(join(directory.path, 'store', 'latest', 'history.jsonl')).map(
    (event) => event['type'],
  );
  expect(outcomes.filter((type) => type === 'invoke')).toHaveLength(outcomes.length / 2);
  expect(outcomes).toContain('info');
});

test('incorrect reads before Ctrl-C still make the run INVALID, with exit status 1', async () => {
  const flags = ['--check', 'strict', '--time-limit', '60', '--log-net-recv'];
  const args = [...short, '--bin', mutant, ...flags, '--', 'forget-node'];
  const { status, stdout } = await directory.interrupt(args, (stderr) => {
    // Reads are wrong only after the forgotten node has acknowledged more than 0.
    const [, later = ''] = /"dest":"n2".*"delta":[1-9][^]*?"src":"n2".*"add_ok"([^]*)/.exec(stderr) ?? [];
    return later.split('"type":"read_ok"').length > 100;
  });
  expect(stdout).toMatch(/^- interrupted$/m);
  expect(stdout).toMatch(/^every read +INVALID/m);
  expect(status).toBe(1);
});

test('Ctrl-C during the recovery time exits with 130 and records the verdict UNKNOWN', async () => {
  const args = [...one, '--bin', node, '--time-limit', '1', '--recovery-time', '600'];
  const { status, stdout } = await directory.interrupt(args, (output) => output.includes('recovering'));
  expect(stdout).toMatch(/^Maelstrom's check +UNKNOWN/m);
  expect(status).toBe(130);
  expect(results()).toMatchObject({ valid: 'unknown' });
});

test('Ctrl-C while compare runs the first program exits with 2 and never starts the second program', async () => {
  const second = directory.program('second', `: > ${directory.path}/second-started; exec sleep 60`);
  const args = ['compare', node, second, '--node-count', '1', '--time-limit', '600'];
  const { status, stdout } = await directory.interrupt(args, (output) => unfolded(output).includes('600 s'));
  expect(stdout).toMatch(/^Maelstrom's check +UNKNOWN/m);
  expect(status).toBe(2);
  expect(existsSync(join(directory.path, 'second-started'))).toBe(false);
});

test('Ctrl-C during a simulated run exits with 2 and records the verdict UNKNOWN', async () => {
  const args = ['simulate', '--node-count', '3', '--rate', '1000', '--time-limit', '100000'];
  const { status, stdout, stderr } = await directory.interrupt(args, (output) =>
    output.includes('simulating'),
  );
  expect(stdout).toMatch(/^every read +UNKNOWN/m);
  expect({ status, stderr }).toEqual({ status: 2, stderr: '' });
  expect(results()).toMatchObject({ valid: 'unknown' });
});

test('Ctrl-C during a search over seeds exits with 2 and prints how many seeds have run', async () => {
  const args = ['simulate', '--seeds', '100000'];
  const { status, stdout, stderr } = await directory.interrupt(args, (output) =>
    output.includes('simulating'),
  );
  expect(stdout).toMatch(
    /^\d+ of 100000 seeds, .*\nUNKNOWN: interrupted; until then, no seed had failed\n$/m,
  );
  expect({ status, stderr }).toEqual({ status: 2, stderr: '' });
});

test('Ctrl-C while a failing seed is being shrunk exits with 1 and prints a command that reproduces the failure', async () => {
  const args = [
    'simulate',
    '--seeds',
    '20',
    '--latency',
    '50',
    '--time-limit',
    '40',
    '--',
    '--deadline-ms',
    '10',
  ];
  const { status, stdout } = await directory.interrupt(args, (output) => output.includes('to see it again'));
  expect(stdout).toMatch(/^seed \d+ fails/m);
  expect(stdout).toMatch(/^interrupted while shrinking; .*\n {2}g-counter-workbench simulate .*\n$/m);
  expect(status).toBe(1);
});

test('Ctrl-C during a simulated cluster of servers exits with 2 and prints no results', async () => {
  const args = ['simulate', '-w', 'peers', '--time-limit', '100000'];
  const { status, stdout, stderr } = await directory.interrupt(args, (output) =>
    output.includes('simulating'),
  );
  expect(stdout).toMatch(/^simulating [^]*, seed \d+\n$/);
  expect({ status, stderr }).toEqual({ status: 2, stderr: 'g-counter-workbench: interrupted\n' });
});

test('Ctrl-C during a replay exits with 2 and prints only "interrupted"', async () => {
  const fixture = join(directory.path, 'fixture.jsonl');
  writeFileSync(
    fixture,
    '{"src":"c0","dest":"n0","body":{"type":"init","msg_id":1,"node_id":"n0","node_ids":["n0"]}}\n',
  );
  const deaf = directory.program('deaf', `: > ${directory.path}/deaf-started; exec sleep 60`);
  const expecting = `${readFileSync(fixture, 'utf8')}{"src":"n0","dest":"c0","body":{"type":"init_ok","in_reply_to":1}}\n`;
  writeFileSync(fixture, expecting);
  const started = (): boolean => readdirSync(directory.path).includes('deaf-started');
  const { status, stdout, stderr } = await directory.interrupt(['replay', fixture, '--bin', deaf], started);
  expect({ status, stdout, stderr }).toEqual({
    status: 2,
    stdout: '',
    stderr: 'g-counter-workbench: interrupted\n',
  });
});

test('a second signal ends the workbench immediately, without printing results', async () => {
  const args = ['simulate', '--node-count', '3', '--rate', '1000', '--time-limit', '100000'];
  const workbench = directory.start(args);
  await workbench.until(() => workbench.stdout.includes('simulating'));
  workbench.signal('SIGTERM');
  const { status, stdout, stderr } = await workbench.kill('SIGHUP');
  expect(stdout).toMatch(/^simulating [^]*, seed \d+\n$/);
  expect({ status, stderr }).toEqual({ status: 2, stderr: 'g-counter-workbench: interrupted\n' });
});
