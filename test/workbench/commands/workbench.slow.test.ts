/** Runs the workbench as a user does, with real processes and short runs. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, readdirSync, readlinkSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { commandLine } from '../../../src/workbench/run/words.ts';
import type { Exit } from '../../support/process/program.ts';
import { WorkbenchDirectory, readJsonLines, unfolded } from '../../support/process/workbench-process.ts';

const workbenches = new WorkbenchDirectory();
const directory = workbenches.path;

const workbench = (args: readonly string[]): Promise<Exit> => workbenches.run(args);

/** A program that is not a proper node. */
const program = (name: string, script: string): string => workbenches.program(name, script);

const short = ['test', '-w', 'g-counter', '--node-count', '3', '--rate', '100', '--recovery-time', '0'];
const node = resolve('bin/g-counter');

/** Writes a node that starts instantly. `bodies` has the fixed JSON fields of its reply to each type of request. */
function canned(name: string, bodies: Readonly<Record<string, string>>): string {
  const rules = Object.entries({ init: '"type":"init_ok"', ...bodies }).map(([type, body]) => {
    const [request, reply] = [
      `.*"src":"([^"]*)","dest":"([^"]*)".*"type":"${type}".*"msg_id":([0-9]+).*`,
      `{"src":"\\2","dest":"\\1","body":{${body},"in_reply_to":\\3}}`,
    ];
    return `-e 's/${request}/${reply}/'`;
  });
  return program(name, `exec sed -uE ${rules.join(' ')}`);
}
/** Forgets all adds. */
const forgetful = canned('forgetful', { add: '"type":"add_ok"', read: '"type":"read_ok","value":0' });
const refusing = canned('refusing', { add: '"type":"error","code":11', read: '"type":"read_ok","value":0' });

describe('the test command', () => {
  test('a valid run exits with 0, shows its figures, and records its results', async () => {
    const nemesis = ['--nemesis', 'partition', '--nemesis-interval', '0.5'];
    const args = [...short, '--bin', node, '--time-limit', '2', '--seed', '5', ...nemesis];
    const { status, stdout } = await workbench(args);
    expect(status).toBe(0);
    expect(unfolded(stdout)).toMatch(
      /: n0 n1 n2, 3 clients, 100 operations\/s for 2 s, partition every 0\.5 s, seed 5$/m,
    );
    expect(stdout).toMatch(/^add +\d+ +\d+ +0 +0 +100\.0( +\d+\.\d){4}$/m);
    expect(stdout).toMatch(/^messages +\d+, \d\.\d\d per operation; between servers \d+, \d\.\d\d$/m);
    expect(stdout).toMatch(/^acceptable +\[(\d+) \1\]$/m);
    expect(stdout).toMatch(/^final +n0 (\d+), n1 \1, n2 \1$/m);
    expect(stdout).toMatch(/^every read +VALID: \d+ reads, each with all adds acknowledged before it$/m);
    expect(stdout).toMatch(/^Maelstrom's check +VALID: 3 final reads, each an acceptable sum$/m);

    const run = join(directory, 'store', 'latest');
    expect(readlinkSync(run)).toMatch(/^g-counter\/\d{8}T\d{6}\.\d{3}Z$/);
    expect(readdirSync(run).toSorted()).toEqual([
      'history.jsonl',
      'latency-quantiles.svg',
      'latency-raw.svg',
      'messages.jsonl',
      'messages.svg',
      'node-logs',
      'rate.svg',
      'report.html',
      'results.json',
      'timeline.svg',
      'value.svg',
    ]);
    expect(readdirSync(join(run, 'node-logs'))).toEqual(['n0.log', 'n1.log', 'n2.log']);
    const results: unknown = parseJson(readFileSync(join(run, 'results.json'), 'utf8'));
    expect(results).toMatchObject({
      valid: true,
      check: 'maelstrom',
      program: [node],
      verdicts: { maelstrom: { valid: true, remarks: [] }, strict: { valid: true, problems: [] } },
      options: { seed: 5, faults: ['partition'] },
    });
    const events = readJsonLines(join(run, 'history.jsonl'));
    expect(events.map((event) => event['index'])).toEqual(events.map((_, index) => index));
    expect(events.filter((event) => event['final'] === true && event['type'] === 'ok')).toHaveLength(9);
    const messages = readJsonLines(join(run, 'messages.jsonl'));
    expect(messages.filter((message) => message['dest'] === 'seq-kv').length).toBeGreaterThan(0);
  });

  test('a program that forgets adds exits with 1, and is explained', async () => {
    const args = [...short, '--check', 'strict', '--bin', forgetful, '--time-limit', '1'];
    const { status, stdout } = await workbench(args);
    expect(status).toBe(1);
    expect(stdout).toMatch(/^The smallest run that shows what is wrong:$/m);
    expect(stdout).toMatch(/^Maelstrom's check +INVALID: the final read of 0 from n\d is not in /m);
    expect(stdout).toMatch(/^every read +INVALID: \d+ problems?, in \d+ of \d+ reads$/m);
  });

  describe('with custom node names, logging flags and arguments for the node', () => {
    let finished: Exit;
    const latest = (file: string): string => join(directory, 'store', 'latest', file);
    beforeAll(async () => {
      const noisy = program('noisy', `echo "noise" >&2\nexec ${commandLine([node])} "$@"`);
      const run = ['test', '-w', 'g-counter', '--nodes', 'a,b', '--rate', '100', '--time-limit', '1'];
      const logs = ['--log-net-send', '--log-net-recv', '--log-stderr'];
      const meaningless = ['--topology', 'line', '--username', 'x'];
      finished = await workbench([
        ...run,
        ...logs,
        ...meaningless,
        '--bin',
        noisy,
        '--',
        '--store',
        'lin-kv',
      ]);
    });

    test('nodes have the names that are given to them', () => {
      expect(finished).toMatchObject({ status: 0, stdout: expect.stringMatching(/^final +a (\d+), b \1$/m) });
      expect(readdirSync(latest('node-logs'))).toEqual(['a.log', 'b.log']);
    });

    test('arguments after -- reach the node', () => {
      const services = readJsonLines(latest('messages.jsonl'))
        .map((message) => message['dest'])
        .filter((dest) => String(dest).endsWith('-kv'));
      expect(new Set(services)).toEqual(new Set(['lin-kv']));
    });

    test('--log-net-send, --log-net-recv and --log-stderr print the messages and the stderr of the nodes', () => {
      expect(finished.stderr).toMatch(/^send {"id":0,"src":"c0","dest":"a","body":{"type":"init",/m);
      expect(finished.stderr).toMatch(/^recv {"id":\d+,"src":"a","dest":"c0","body":{"type":"init_ok",/m);
      expect(finished.stderr).toMatch(/^b: noise$/m);
      expect(readFileSync(latest('node-logs/b.log'), 'utf8')).toBe('noise\n');
    });

    test('flags that do not apply to the run are listed in a one-line warning', () => {
      expect(finished.stderr).toMatch(
        /^g-counter-workbench: ignoring flags that do not apply to this run: --topology, --username$/m,
      );
    });
  });

  test('--availability total is not met when an operation fails', async () => {
    const args = [...short, '--bin', refusing, '--time-limit', '1', '--availability', 'total'];
    const { status, stdout } = await workbench(args);
    expect(status).toBe(1);
    expect(stdout.replaceAll(/\n */g, ' ')).toContain(
      'of all operations succeeded, but --availability requires 100.00 %',
    );
  });

  test('exits with 255 and a one-line error if the run directory cannot be written', async () => {
    const cwd = join(directory, 'x');
    mkdirSync(cwd);
    writeFileSync(join(cwd, 'store'), '');
    const args = [...short, '--bin', node];
    const { stderr, status } = spawnSync(resolve('bin/g-counter-workbench'), args, { cwd, encoding: 'utf8' });
    expect(status).toBe(255);
    expect(stderr).toMatch(/^g-counter-workbench: .*store.*\n$/);
  });

  test.each([
    [[], 2, 'a command is required: test, explain, simulate, compare, serve or replay; see --help'],
    [['tets'], 2, "unknown command 'tets' (did you mean test?); see --help"],
    [['test'], 254, '-w is missing: name a workload (-w broadcast) or a stage (--challenge 3b); see --help'],
    [[...short, '--bin', 'nope'], 255, 'nope is not found: looked in the current directory and on the PATH'],
    [['compare', node, 'nope'], 2, 'nope is not found: looked in the current directory and on the PATH'],
  ])('%j fails with one line and status %i', async (args, status, complaint) => {
    expect(await workbench(args)).toEqual({
      status,
      stdout: '',
      stderr: `g-counter-workbench: ${complaint}\n`,
    });
  });

  test('--test-count repeats the run with consecutive seeds, and stops at the first run that is not valid', async () => {
    const args = ['-w', 'g-counter', '--node-count', '1', '--time-limit', '1', '--recovery-time', '0'];
    const good = await workbench(['test', ...args, '--bin', node, '--test-count', '2', '--seed', '3']);
    expect(good.stdout).toMatch(/^run 1 of 2$[^]*seed 3$[^]*^run 2 of 2$[^]*seed 4$/m);
    expect(good.status).toBe(0);
    const bad = program('bad', 'exit 3');
    const { stdout, status } = await workbench(['test', ...args, '--bin', bad, '--test-count', '2']);
    expect(stdout).toContain('run 1 of 2');
    expect(stdout).not.toContain('run 2 of 2');
    expect(status).toBe(255);
  });

  test('with --concurrency 0, the run passes with a remark that no read was answered', async () => {
    const args = [...short, '--bin', forgetful, '--time-limit', '1', '--concurrency', '0'];
    const { status, stdout } = await workbench(args);
    expect(unfolded(stdout)).toMatch(/, 0 clients, /);
    expect(stdout).toMatch(/^every read +VALID, though\n- no read was answered$/m);
    expect(status).toBe(0);
  });
});

describe('the compare command', () => {
  test('two programs are shown side by side, and the worse one decides the exit status', async () => {
    const flags = [
      '-w',
      'g-counter',
      '--node-count',
      '3',
      '--rate',
      '100',
      '--time-limit',
      '2',
      '--recovery-time',
      '0',
    ];
    const args = ['compare', node, forgetful, ...flags, '--check', 'strict'];
    const { status, stdout } = await workbench(args);
    expect(status).toBe(1);
    expect(stdout).toMatch(/^every read +VALID +INVALID \(\d+ problems?\)$/m);
    expect(stdout).toMatch(/^Maelstrom's check +VALID +\w+/m);
    expect(stdout).toMatch(/^ {2}between servers +\d\.\d\d +\d\.\d\d$/m);
    expect(stdout).toMatch(/^read, ms \(p50 \/ p95 \/ p99\)( +[\d.]+ \/ [\d.]+ \/ [\d.]+){2}$/m);
  });

  test('the path of a program may contain spaces, and may be followed by arguments in the same string', async () => {
    mkdirSync(join(directory, 'a  folder'));
    const bad = program('a  folder/bad node', 'exit 3');
    const { stdout } = await workbench(['compare', bad, `${bad} one  two`, '-w', 'g-counter']);
    const programs = [...unfolded(stdout).matchAll(/^.*(bad node.*): n1/gm)].map(([, command]) => command);
    expect(programs).toEqual(['bad node', 'bad node one two']);
  });

  test('exits with 2 if it is given only one program', async () => {
    expect(await workbench(['compare', node])).toMatchObject({
      status: 2,
      stderr: 'g-counter-workbench: compare takes two programs, not 1; see --help\n',
    });
  });
});
