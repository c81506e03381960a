/** `test` runs the commands of the course with real processes, and exits with the same status as Maelstrom. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { allMistakes, programsIn } from '../../support/docs/diagnosis-programs.ts';
import { WorkbenchDirectory } from '../../support/process/workbench-process.ts';

const workbench = new WorkbenchDirectory();
afterAll(() => workbench.remove());
for (const [name, program] of programsIn(allMistakes)) writeFileSync(join(workbench.path, name), program);

const SHORT = ['--time-limit', '1', '--recovery-time', '0'];
const latest = (file: string): string => readFileSync(join(workbench.path, 'store/latest', file), 'utf8');

test.each([
  ['1', 'echo.mjs', 'echo'],
  ['5a', 'log.mjs', 'kafka'],
])(
  'the command test --challenge %s passes the correct program %s, given as a command with arguments, and records the run',
  async (stage, program, workload) => {
    const { status, stdout } = await workbench.run(['test', '--challenge', stage, 'node', program, ...SHORT]);
    expect({ status, stdout }).toEqual({
      status: 0,
      stdout: expect.stringMatching(/^Maelstrom's check +VALID/m),
    });
    expect(parseJson(latest('results.json'))).toMatchObject({
      valid: true,
      anomalies: {},
      options: { workload },
    });
    expect(latest('report.html')).toContain('id="latency-raw"');
  },
);

test('an incorrect echo makes test exit with 1, and is recorded in history.jsonl', async () => {
  const program = readFileSync(join(workbench.path, 'echo.mjs'), 'utf8');
  writeFileSync(join(workbench.path, 'wrong.mjs'), program.replace('body.echo', "'hello'"));
  const { status, stdout } = await workbench.run([
    'test',
    '-w',
    'echo',
    '--bin',
    'node wrong.mjs',
    '--node-count',
    '1',
    ...SHORT,
  ]);
  expect(status).toBe(1);
  expect(stdout).toMatch(/^Maelstrom's check +INVALID: wrong-echo \(\d+\)$/m);
  expect(latest('history.jsonl')).toMatch(
    /"type":"invoke".*"f":"echo","value":"Please echo \d+".*\n.*"type":"ok".*"value":"hello"/,
  );
});

test('a broadcast run without requests has the verdict UNKNOWN, and test exits with 2', async () => {
  const { status, stdout } = await workbench.run([
    'test',
    '--challenge',
    '3a',
    'node',
    'broadcast.mjs',
    '--rate',
    '0',
    ...SHORT,
  ]);
  expect({ status, stdout }).toEqual({
    status: 2,
    stdout: expect.stringContaining('UNKNOWN: no read returned'),
  });
});
