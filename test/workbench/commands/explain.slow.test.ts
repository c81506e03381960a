/** `explain` runs programs in any language step by step, and prints the smallest run that fails. */
import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { machineMs, systemClock } from '../../../src/common/runtime/system.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import type { HostEvents } from '../../../src/workbench/hosts/host.ts';
import { canSeeThreads } from '../../../src/workbench/hosts/linux-idle.ts';
import { START_MS } from '../../../src/workbench/hosts/lockstep.ts';
import { programHosts } from '../../../src/workbench/hosts/program-hosts.ts';
import { until } from '../../support/eventually.ts';
import { listFrom, objectFrom } from '../../support/json.ts';
import { WorkbenchDirectory } from '../../support/process/workbench-process.ts';
import { chmodSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const directory = new WorkbenchDirectory();
afterAll(() => directory.remove());

/** Writes a node in Python. `handle` is the body of a function that returns the reply to a message. */
function program(name: string, handle: string): string {
  const path = join(directory.path, name);
  mkdirSync(join(path, '..'), { recursive: true });
  writeFileSync(
    path,
    `#!/usr/bin/env python3
import json, sys
total, seen = 0, {}
def handle(src, body):
    global total
${handle.replaceAll(/^/gm, '    ')}
for line in sys.stdin:
    message = json.loads(line)
    src, body = message["src"], message["body"]
    answer = handle(src, body)
    if answer is None: continue
    answer["in_reply_to"] = body.get("msg_id")
    print(json.dumps({"src": message["dest"], "dest": src, "body": answer}), flush=True)
`,
  );
  chmodSync(path, 0o755);
  return path;
}

const inMemory = program(
  'programs/memory',
  `total += body.get("delta", 0)
return {"type": body["type"] + "_ok", **({"value": total} if body["type"] == "read" else {})}`,
);
const crashing = program(
  'programs/crash',
  `if body["type"] == "add": raise KeyError("delta")
return {"type": body["type"] + "_ok"}`,
);
/** A correct node. It sends its total to all other nodes, which keep the largest total that they have seen. */
const right = program(
  'right',
  `if body["type"] == "init":
    seen.update({"me": body["node_id"], "others": [n for n in body["node_ids"] if n != body["node_id"]], "totals": {}})
    return {"type": "init_ok"}
me, totals = seen["me"], seen["totals"]
if body["type"] == "add":
    totals[me] = totals.get(me, 0) + body["delta"]
    for other in seen["others"]:
        print(json.dumps({"src": me, "dest": other, "body": {"type": "total", "of": me, "total": totals[me]}}), flush=True)
    return {"type": "add_ok"}
if body["type"] == "total":
    totals[body["of"]] = max(totals.get(body["of"], 0), body["total"])
    return None
return {"type": "read_ok", "value": sum(totals.values())}`,
);

const explain = (...args: readonly string[]) => directory.run(['explain', ...args]);

// On other systems, the plan runs in real time and takes 10 s.
test.runIf(canSeeThreads)(
  'on Linux, explain prints the smallest failing run of a buggy program with its cause and remedy, identically each time',
  async () => {
    const bin = 'programs/memory';
    const [first, second] = [await explain('--bin', bin), await explain('--bin', bin)];
    expect([first.status, first.stdout]).toEqual([second.status, second.stdout]);
    expect(first.status).toBe(1);
    expect(first.stdout.replace(/^More: .*docs/m, 'More: docs')).toMatchInlineSnapshot(`
    "programs/memory counts wrong. The smallest run that shows it:

      add 2 at n0
        acknowledged
      the nodes settle for 1 s
      read at n1
        returned 0

    n1 returned 0, but 2 had been added
    Why: n0 acknowledged the add of 2, but did not send it to a store or to another
      node.
    Try: Acknowledge an add only after the new total has reached a store, such as
      the node’s own key in seq-kv, or the other nodes. When a node starts, have it
      recover its total before it answers requests.
    More: docs/diagnoses.md#memory-only
    Again: g-counter-workbench explain --bin programs/memory --plan 'add n0'
    "
  `);
  },
);

test('--plan exits with 1 if the program fails the plan, 0 if it passes, and 2 if the plan is invalid', async () => {
  expect(await explain('--bin', inMemory, '--plan', 'add n0')).toMatchObject({ status: 1 });
  expect(await explain(right, '--plan', 'add n0 + add n1, read n1')).toMatchObject({ status: 0 });
  const { status, stderr } = await explain('--bin', right, '--plan', 'add n7');
  expect({ status, stderr }).toEqual({
    status: 2,
    stderr: expect.stringMatching(/^g-counter-workbench: --plan takes/),
  });
});

/** A node that sends each new total to the other nodes without waiting. They keep the last total that arrives. */
const inOrder = (name: string, told: string): string =>
  program(
    name,
    `global total
if body["type"] == "init":
    seen.update({"me": body["node_id"], "others": [n for n in body["node_ids"] if n != body["node_id"]]})
    return {"type": "init_ok"}
if body["type"] == "add":
    for _ in range(body["delta"]):
        total += 1
        for other in seen["others"]:
            print(json.dumps({"src": seen["me"], "dest": other, "body": {"type": "total", "total": ${told}}}), flush=True)
    return {"type": "add_ok"}
if body["type"] == "total":
    total = int(body["total"])
    return None
return {"type": "read_ok", "value": total}`,
  );

test.each(['total', 'str(total)'])(
  'messages that a node sends at the same instant are delivered in order (with the payload %s)',
  async (told) => {
    const { status, stdout } = await explain(
      '--bin',
      inOrder(`in-order-${told.length}`, told),
      '--plan',
      'add 12 n0',
    );
    expect({ status, stdout }).toEqual({ status: 0, stdout });
  },
);

test('if a node writes an error to stderr instead of replying, the output quotes that error', async () => {
  const bin = program(
    'silent',
    `if body["type"] != "add": return {"type": body["type"] + "_ok", **({"value": 0} if body["type"] == "read" else {})}
print("KeyError: 'value'", file=sys.stderr, flush=True)
return None`,
  );
  const { stdout } = await explain('--bin', bin, '--plan', 'add n0');
  expect(stdout.replaceAll(/\n */g, ' ')).toContain(
    "n0 received the add request, and sent nothing while its client waited. n0 wrote to stderr: “KeyError: 'value'”.",
  );
});

test('in real time, a starting node receives only init, and messages from other nodes are held back until it writes', async () => {
  // Fake timers keep the startup timeout from expiring on a slow machine.
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const countsLines = `import json, os
while lines := os.read(0, 9999).count(10): print(json.dumps({"src": "n0", "dest": "c0", "body": {"lines": lines}}), flush=True)`;
  const { inRealTime } = programHosts(['/usr/bin/env', 'python3', '-c', countsLines], process.env);
  const hosting = inRealTime(new VirtualClock());
  const found: number[] = [];
  await new Promise<void>((resolve, reject) => {
    const host = hosting.startHost('n0', {
      onMessage({ body }) {
        if (found.push(Number(body['lines'])) === 2 || body['lines'] === 2) resolve(host.kill());
      },
      onGarbage: reject,
      onOverLimit: reject,
      onIgnored: reject,
      onEnd: reject,
    });
    host.deliver({ src: 'c0', dest: 'n0', body: { type: 'init' } });
    host.deliver({ src: 'n1', dest: 'n0', body: { type: 'total' } });
  });
  expect(found).toEqual([1, 1]);
  // The time for settling does not have to allow for the timers of a node that was killed.
  expect(hosting.hasTimers).toBe(false);
});

test.runIf(canSeeThreads)(
  'a launcher is not idle while it waits for a child that seems to sleep forever',
  async () => {
    // The child waits for a signal, as the client of a build server waits for its reply. Only then does the node start.
    const pid = join(directory.path, 'child-pid');
    const launcher = `python3 -c 'import os, signal; print(os.getpid(), flush=True); signal.pause()' > "$1"; exec "$0"`;
    const { hostsOn } = programHosts(['/bin/sh', '-c', launcher, inMemory, pid], process.env);
    const { startHost, takeTurn } = hostsOn(new VirtualClock());
    const onMessage = vi.fn<HostEvents['onMessage']>();
    const host = startHost('n0', { onMessage, onGarbage() {}, onOverLimit() {}, onIgnored() {}, onEnd() {} });
    onTestFinished(async () => void (await Promise.all([host.kill(), takeTurn?.()])));
    host.deliver({ src: 'c0', dest: 'n0', body: { type: 'init', msg_id: 1 } });
    const startedMs = machineMs();
    const turn = takeTurn?.().then(() => machineMs() - startedMs);
    const child = await until(() => (existsSync(pid) && Number(readFileSync(pid, 'utf8'))) || undefined);
    await pause(systemClock, 700);
    process.kill(child);
    // On a very busy machine, the launcher can use up all the time that any silent process gets.
    const isOutOfTime = Number(await turn) >= START_MS;
    expect(onMessage.mock.calls.length > 0 || isOutOfTime).toBe(true);
  },
);

test('the error of a node is quoted without its colours', async () => {
  const error = String.raw`\033[1m\033[31merror\033[0m: no key\n\033[31m  ^\033[0m\n    \033[2mat f (a.ts:1:1)`;
  const bin = program('coloured', `sys.exit("${error}")`);
  const { stdout } = await directory.run(['explain', bin, '--plan', 'echo n0']);
  expect(stdout).toContain('“error: no key”');
  expect(stdout).not.toContain('[31m');
});

test('explain judges every program in a folder, with output as text, as JSON and as JUnit', async () => {
  const folder = join(directory.path, 'programs');
  symlinkSync('nowhere', join(folder, 'dead-link'));
  const { status, stdout } = await explain('--bin', folder, '--json', '--junit', 'result.xml');
  expect(status).toBe(3);
  const graded = listFrom(parseJson(stdout)).map(objectFrom);
  expect(graded).toMatchObject([
    { program: crashing, passed: false, verdict: 'broken' },
    { program: inMemory, passed: false, verdict: 'wrong', failures: [{ diagnosis: { id: 'memory-only' } }] },
  ]);
  const junit = readFileSync(join(directory.path, 'result.xml'), 'utf8');
  expect(junit).toContain('<testsuite name="g-counter" tests="2" failures="2" errors="0">');
  expect((await explain('--bin', folder, '--plan', 'add n0')).stdout.split('\n')).toHaveLength(3);
  const early = await explain('--bin', folder, '--junit', 'no-such-folder/result.xml');
  expect(early).toMatchObject({ status: 255, stdout: '', stderr: expect.stringContaining('no-such-folder') });
});

test('--svg draws the failing run, or says that no run fails', async () => {
  const drawn = async (plan: string): Promise<string> => {
    await explain('--bin', inMemory, '--plan', plan, '--svg', 'run.svg');
    return readFileSync(join(directory.path, 'run.svg'), 'utf8');
  };
  expect(await drawn('add n0')).toMatch(/^<svg[^]*>add 2<[^]*>read_ok 0</);
  expect(await drawn('read n0')).toContain('No small run fails');
});

test('simulate --bin runs an external program in virtual time, and records the same history for the same seed', async () => {
  const histories: string[] = [];
  for (let run = 0; run < 2; run++) {
    const { status } = await directory.run([
      'simulate',
      '--bin',
      inMemory,
      '--seed',
      '3',
      '--time-limit',
      '2',
    ]);
    expect(status).toBe(1);
    histories.push(readFileSync(join(directory.path, 'store/latest/history.jsonl'), 'utf8'));
  }
  expect(histories[0]).toBe(histories[1]);
});

test("explain accepts a command with arguments followed by the course's flags, and names that command in the output", async () => {
  const course = ['-w', 'g-counter', '--node-count', '3', '--rate', '100', '--nemesis', 'partition'];
  const { status, stdout } = await explain('python3', '-u', 'programs/memory', ...course);
  expect(status).toBe(1);
  expect(stdout).toMatch(/^python3 -u programs\/memory counts wrong/);
});

test.each([
  [['--challenge', 'kafka'], '5a'],
  [['--challenge', '3'], '3a'],
  [['-w', 'kafka', '--node-count', '2', '--concurrency', '2n'], '5b'],
])(
  'with %j, a program that fails every stage is reported for the lowest matching stage, %s',
  async (flags, challenge) => {
    const { stdout } = await explain(inMemory, '--json', ...flags);
    expect(parseJson(stdout)).toMatchObject([{ challenge, passed: false }]);
  },
);

test('explain refuses two programs, and refuses a folder of Go sources even if it has a script', async () => {
  expect(await explain(inMemory, right)).toMatchObject({
    status: 2,
    stderr: expect.stringContaining('takes one program'),
  });
  program('go/run.sh', 'return None');
  writeFileSync(join(directory.path, 'go/main.go'), '');
  expect(await explain('go')).toMatchObject({
    status: 2,
    stderr: expect.stringContaining('run go build -C go -o my-node'),
  });
});

test.skipIf(!canSeeThreads)(
  'lockstep reports an exit as soon as it happens, although the node gets no further turn',
  async () => {
    const path = directory.program('ends-later', 'echo started >&2; kill -SEGV $$');
    const { startHost } = programHosts([path], process.env).hostsOn(new VirtualClock());
    const ends: string[] = [];
    const ignore = (): void => {};
    const host = startHost('n0', {
      onMessage: ignore,
      onGarbage: ignore,
      onOverLimit: ignore,
      onIgnored: ignore,
      onEnd: ignore,
      onEndSeen: (text) => ends.push(text),
    });
    await until(() => ends.length > 0);
    expect(ends).toEqual([expect.stringMatching(/^was ended by SIGSEGV[^]*started/)]);
    void host.kill();
  },
);

describe('a correct echo server that exits at the requests of challenge 5', () => {
  const path = program(
    'one-enum/echo',
    `if body["type"] in ("send", "poll"): sys.exit("unexpected message")
if body["type"] == "init": return {"type": "init_ok"}
if body["type"] == "echo": return {"type": "echo_ok", "echo": body["echo"]}`,
  );
  const note =
    'exited at the requests send and poll, so challenge 5 is not judged unless you add --challenge 5';
  const reason = 'stderr at send: “unexpected message”';

  test('an echo server that exits at the requests of challenge 5 passes, with one note about those exits and their reason in the output and in JUnit XML', async () => {
    const { status, stdout } = await explain(path, '--junit', 'one-enum.xml');
    expect(status).toBe(0);
    for (const text of [stdout, readFileSync(join(directory.path, 'one-enum.xml'), 'utf8')])
      expect(text.replaceAll(/\s+/g, ' ').split(`The program ${note}. ${reason}`)).toHaveLength(2);
  });

  test("with --json, the note about a program's exits goes to stderr", async () => {
    const { status, stdout, stderr } = await explain(path, '--json');
    expect([status, parseJson(stdout)]).toMatchObject([0, [{ solved: '1' }]]);
    expect(stderr).toContain(`one-enum/echo ${note}; ${reason}.\n`);
  });

  test("for a folder, the note about a program's exits is in that program's line", async () => {
    symlinkSync(crashing, join(path, '../other'));
    expect((await explain('one-enum')).stdout).toContain(`one-enum/echo: solves 1; ${note}; ${reason}\n`);
  });

  test('an echo server that exits at the requests of challenge 5 fails with --challenge 5', async () => {
    const { status, stdout } = await explain(path, '--challenge', '5');
    expect([status, stdout]).toEqual([3, expect.stringContaining('unexpected message')]);
    expect(stdout).not.toContain('judged');
  });
});

test.each([0, 40])(
  'the note quotes the message of a panic in Rust that has %d lines of backtrace',
  async (frames) => {
    const location = "thread 'main' panicked at src/main.rs:7:5:";
    const path = program(
      `panics-${frames}`,
      `if body["type"] in ("send", "poll"): sys.exit("${location}\\nnot yet implemented" + ${frames} * "\\n  1: frame")
if body["type"] == "init": return {"type": "init_ok"}
if body["type"] == "echo": return {"type": "echo_ok", "echo": body["echo"]}`,
    );
    expect((await explain(path, '--json')).stderr).toContain(
      `stderr at send: “${location} not yet implemented”.\n`,
    );
  },
);

test('the note quotes two errors from anyhow separately if only their causes differ', async () => {
  const path = program(
    'two-causes',
    `cause = {"send": "unexpected message", "poll": "invalid digit"}.get(body["type"])
if cause: sys.exit("Error: step failed\\n\\nCaused by:\\n    " + cause + "\\n\\nStack backtrace:" + 40 * "\\n   1: frame")
if body["type"] == "init": return {"type": "init_ok"}
if body["type"] == "echo": return {"type": "echo_ok", "echo": body["echo"]}`,
  );
  expect((await explain(path, '--json')).stderr.match(/“.*?”/g)).toEqual([
    '“Error: step failed: unexpected message”',
    '“Error: step failed: invalid digit”',
  ]);
});

test('the refusal of a plan with too long a pause names the longest pause', async () => {
  const { status, stderr } = await explain('--bin', right, '--plan', 'add n0, pause 18000');
  expect([status, stderr.replaceAll(/\s+/g, ' ')]).toEqual([2, expect.stringContaining('at most 9999')]);
});
