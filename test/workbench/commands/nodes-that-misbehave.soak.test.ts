/**
 * Tests programs that do not behave like nodes. The output says what each one did, and how Maelstrom would judge it.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/common/runtime/system.ts';
import { processHosts } from '../../../src/workbench/hosts/process-host.ts';
import { commandLine } from '../../../src/workbench/run/words.ts';
import { WorkbenchDirectory, answerInit } from '../../support/process/workbench-process.ts';

const workbenches = new WorkbenchDirectory();

const single = ['test', '-w', 'g-counter', '--node-count', '1'];
const short = ['test', '-w', 'g-counter', '--node-count', '3', '--rate', '100', '--recovery-time', '0'];
const node = resolve('bin/g-counter');

test.each([
  [
    'exits at startup',
    'echo "no such luck" >&2; exit 3',
    'n0 exited with status 3\nThe end of its stderr:\n  no such luck',
  ],
  [
    'answers init wrongly',
    `read line; echo '{"src":"n0","dest":"c0","body":{"type":"no","in_reply_to":1}}'; exec sleep 60`,
    'n0 answered init with {"type":"no","in_reply_to":1} instead of init_ok',
  ],
  [
    'exits after init',
    `read line; echo '{"src":"n0","dest":"c0","body":{"type":"init_ok","in_reply_to":1}}'; read line; echo alas >&2; exit 9`,
    'n0 exited with status 9\nThe end of its stderr:\n  alas',
  ],
  [
    'floods stdout',
    `exec yes '{"src":"n0","dest":"n0","body":{"type":"noise"}}'`,
    'n0 floods the network: it sent',
  ],
  ['exits and leaves a child process running', 'sleep 60 & exit 3', 'n0 exited with status 3'],
])(
  "a node that %s ends the run with a description of the problem, no verdict from Maelstrom's check, and status 255",
  async (name, script, complaint) => {
    const bad = workbenches.program(name.replaceAll(' ', '-'), script);
    const { status, stdout } = await workbenches.run([...single, '--bin', bad]);
    expect(stdout).toContain(complaint);
    expect(stdout).toMatch(/^every read +INVALID: 1 problem$/m);
    expect(stdout).toMatch(/^Maelstrom's check +NONE: no verdict, because a node crashed /m);
    expect(status).toBe(255);
  },
);

test('with --check strict, a node that crashes makes test exit with 1', async () => {
  const bad = workbenches.program('dies', 'exit 3');
  expect((await workbenches.run([...single, '--bin', bad, '--check', 'strict'])).status).toBe(1);
});

test.each([
  [
    'no-interpreter',
    '#!/no/such/interpreter\n',
    'could not be started: the interpreter in its #! line was not found',
  ],
  ['windows', '#!/usr/bin/env node\r\n', 'exited with status 127, because it has Windows line endings'],
  [
    'counter.py',
    'if True:\n  pass\n',
    'exited with status 2, because it ran as a shell script: add a first line such as',
  ],
])(
  'a script with a missing or broken #! line ends the run with an explanation: %s',
  async (name, text, reason) => {
    const script = join(workbenches.path, name);
    writeFileSync(script, text, { mode: 0o755 });
    const { status, stdout } = await workbenches.run([...short, '--node-count', '1', '--bin', script]);
    expect(stdout.replaceAll('\n  ', ' ')).toContain(`n0 ${reason}`);
    expect(status).toBe(255);
  },
);

test.concurrent.each([
  ['a line that is not JSON', 'hello', 'wrote a line that is not a message: hello'],
  [
    'a line with a byte-order mark',
    '\ufeff{"src":"n0","dest":"n1","body":{"type":"x","msg_id":1}}',
    'wrote a line that is not a message: \ufeff{',
  ],
  [
    'to an unknown node',
    '{"src":"n0","dest":"n99","body":{}}',
    'sent a message to n99, which does not exist: {',
  ],
])(
  "after a node writes %s, its output is ignored: Maelstrom's check passes, and the strict check fails",
  async (_, line, complaint) => {
    // This is the shipped node, except that n0 writes the bad line after its sixth message.
    const odd = workbenches.program(
      `odd-${complaint.length}`,
      `n=0; ${commandLine([node])} | while IFS= read -r out; do printf '%s\\n' "$out"; n=$((n+1)); ` +
        `case "$n $out" in '6 {"src":"n0"'*) printf '%s\\n' '${line}';; esac; done`,
    );
    const { status, stdout, stderr } = await workbenches.run([...short, '--bin', odd, '--time-limit', '1']);
    const said = `n0 ${complaint}`;
    expect(stderr).toContain(said);
    expect(stdout.replaceAll('\n  ', ' ')).toContain(`\n- ${said}`);
    expect(stdout).toMatch(/^every read +INVALID: [23] problems/m);
    expect(stdout).toMatch(
      /^Maelstrom's check +VALID, though\n- 1 of 3 final reads was not answered\n- the output of n0 was ignored after \d\.\d{3} s, because it\s/m,
    );
    expect(status).toBe(0);
  },
);

test.concurrent("extra text after a message on the same line passes Maelstrom's check, but fails the strict check", async () => {
  const talkative = workbenches.program('talkative', `${commandLine([node])} | sed -u 's/$/ and so on/'`);
  const { status, stdout } = await workbenches.run([...short, '--bin', talkative, '--time-limit', '1']);
  expect(stdout).toMatch(/^- n0 wrote more after a message, on the same line: and so on$/m);
  expect(stdout).toMatch(/^every read +INVALID: 3 problems$/m);
  expect(stdout).toMatch(/^Maelstrom's check +VALID: 3 final reads/m);
  expect(status).toBe(0);
});

test.concurrent('the first message is delivered only after a delay from the start of the process, as in Maelstrom', async () => {
  const bin = workbenches.program('echo', 'exec cat');
  const startHost = processHosts({ bin, args: [], logDirectory: workbenches.path, firstMessageMs: 300 });
  const sinceMs = systemClock.nowMs();
  const none = (): void => {};
  await new Promise<void>((done) => {
    const events = {
      onMessage: () => done(),
      onIgnored: none,
      onGarbage: none,
      onOverLimit: none,
      onEnd: none,
    };
    startHost('n0', events).deliver({ src: 'c0', dest: 'n0', body: {} });
  });
  expect(systemClock.nowMs() - sinceMs).toBeGreaterThanOrEqual(299);
});

test.concurrent('a partial line that a node wrote before the nemesis killed it is not reported as invalid output', async () => {
  const halfSpoken = workbenches.program('half-spoken', `${answerInit}printf '{"src":"n0"'; sleep 60`);
  const nemesis = ['--nemesis', 'kill', '--nemesis-interval', '0.2', '--time-limit', '2', '--seed', '1'];
  const own = new WorkbenchDirectory();
  const { stdout } = await own.run([...short, '--node-count', '1', '--bin', halfSpoken, ...nemesis]);
  // The run completes, and the node is killed and restarted during the run.
  expect(stdout).toMatch(/^- n0 answered nothing after init$/m);
  expect(stdout).not.toContain('not a message');
  const messages = readFileSync(join(own.path, 'store', 'latest', 'messages.jsonl'), 'utf8');
  expect(messages.match(/"init_ok"/g)?.length).toBeGreaterThan(1);
});

test('explain judges every program in a folder, even if one of them never becomes idle', async () => {
  const folder = join(workbenches.path, 'graded');
  mkdirSync(folder);
  for (const [name, script] of [
    ['busy', 'while :; do :; done'],
    ['silent', 'exit 3'],
  ] as const) {
    writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }
  // Challenge 1 has only one node, so the busy program takes only one core.
  const flags = ['--challenge', '1', '--junit', 'graded.xml'];
  const { status, stdout } = await workbenches.run(['explain', '--bin', folder, ...flags]);
  expect(status).toBe(3);
  expect(stdout).toMatch(/busy: 1: nothing-arrives: .+\n.+silent: 1: crashes: n0 exited with status 3/);
  const junit = readFileSync(join(workbenches.path, 'graded.xml'), 'utf8');
  expect(junit).toContain('failures="2" errors="0"');
});
