/** Tests that `test` and `explain` end with a message, and without a verdict, if a program writes too much. */
import { resolve } from 'node:path';
import { writeFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { Program, temporaryDirectory } from '../../support/process/program.ts';
import { environmentOfNodes } from '../../support/process/workbench-process.ts';

const directory = temporaryDirectory();

/** Runs the workbench with a small heap, on an echo server that evaluates `code` before each reply to `echo`. */
async function run(args: readonly string[], code: string) {
  const file = resolve(temporaryDirectory(), 'node.mjs');
  const source = `#!/usr/bin/env node
    import { createInterface } from 'node:readline';
    createInterface({ input: process.stdin }).on('line', (line) => {
      const { src, dest, body } = JSON.parse(line);
      const send = (to, body) => console.log(JSON.stringify({ src: dest, dest: to, body }));
      const reply = { type: body.type + '_ok', in_reply_to: body.msg_id, echo: body.echo };
      if (body.type === 'echo') { ${code} }
      if (src !== 'lin-tso') send(src, reply);
    });`;
  writeFileSync(file, source, { mode: 0o755 });
  const words = ['--max-old-space-size=256', resolve('bin/g-counter-workbench'), ...args, '--bin', file];
  const { status, stdout, stderr } = await new Program(process.execPath, words, {
    cwd: directory,
    env: environmentOfNodes(),
  }).exit;
  return { status, output: (stdout + stderr).replaceAll(/\s+/g, ' ') };
}

const TEST = ['test', '-w', 'echo', '--node-count', '1', '--rate', '20', '--time-limit', '60'];

describe.each([
  ['a line that is too long', `reply.echo = 'x'.repeat(4e6)`, 'longer than the limit of 4000000 characters'],
  [
    'a line that is too long and has no newline',
    `return process.stdout.write('x'.repeat(4e6 + 1))`,
    'longer than the limit of 4000000 characters',
  ],
  [
    'more than fits into memory',
    `for (let n = 0; n < 30; n++) send('lin-tso', { type: 'ts', all: Array(1e5).fill({}) })`,
    'past the limit of \\d+ MiB in memory',
  ],
])('a program that writes %s', (_, code, limit) => {
  test.each(['maelstrom', 'strict'])(
    'a program that exceeds a limit on its output gets the verdict unknown from test with --check %s',
    async (check) => {
      const { status, output } = await run([...TEST, '--check', check], code);
      expect(output).toMatch(new RegExp(`${limit}.* could not be judged`));
      expect(output).not.toContain('INVALID');
      expect(status).toBe(2);
    },
  );

  test.each([[[]], [['--challenge', '1']]])(
    'a program that exceeds a limit on its output is not judged by explain with the flags %j',
    async (flags) => {
      const { status, output } = await run(['explain', ...flags], code);
      expect(output).toMatch(new RegExp(`could not be judged: n0 .*${limit}`));
      expect(status).toBe(255);
    },
  );
});

test.each([
  ['a long field', `reply['x'.repeat(1e5)] = 1`],
  ['a long error', `Object.assign(reply, { type: 'error', code: 13, text: 'x'.repeat(1e5) })`],
  ['a long destination', `send('x'.repeat(1e5), reply)`],
  ['a long wrong answer', `reply.echo = 'x'.repeat(1e5)`],
])('explain quotes only a short piece of a message with %s', async (_, code) => {
  const { output } = await run(['explain', '--challenge', '1', '--json'], code);
  expect(output).toContain('xxx');
  expect(output).not.toMatch(/x{500}/);
});
