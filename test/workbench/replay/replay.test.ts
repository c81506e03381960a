/** How a recorded conversation is read, and what counts after its last line; test/workbench/commands replays whole ones. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { counterNodeDefaults, createCounterNode } from '../../../src/node/options.ts';
import { decodeMessage } from '../../../src/common/message.ts';
import { silent } from '../../../src/common/runtime/log.ts';
import type { StartHost } from '../../../src/workbench/hosts/host.ts';
import { memoryHosts } from '../../../src/workbench/hosts/host.ts';
import { record } from '../../../src/workbench/replay/record.ts';
import { FixtureError, expectsNothing, parseFixture, replay } from '../../../src/workbench/replay/replay.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';

const init = '{"src":"c1","dest":"n1","body":{"type":"init","msg_id":1,"node_id":"n1","node_ids":["n1"]}}';
const initOk = '{"src":"n1","dest":"c1","body":{"type":"init_ok","in_reply_to":1}}';

test('comments and empty lines are skipped, and lines keep the numbers that an editor shows', () => {
  const { nodeId, lines } = parseFixture(
    `# The story.\n\n${init}\n  \t# "src" is who sends.\n \n${initOk}\n#`,
  );
  expect(nodeId).toBe('n1');
  expect(lines.map(({ number, message }) => [number, message.body['type']])).toEqual([
    [3, 'init'],
    [6, 'init_ok'],
  ]);
});

test.each([
  [
    'a # after a message is not a comment',
    `${init} # why`,
    'line 1 is not a JSON message with src, dest and body',
  ],
  [
    'a line that is neither a message nor a comment is named',
    `# so\n${init}\nwhy`,
    'line 3 is not a JSON message with src, dest and body',
  ],
  ['comments alone are not a conversation', '# so', 'the first message must be an init with a node_id'],
])('%s', (_, text, complaint) => {
  expect(() => parseFixture(text)).toThrow(new FixtureError(complaint));
});

const add = '{"src":"c1","dest":"n1","body":{"type":"add","delta":1,"msg_id":2}}';
const addOk = '{"src":"n1","dest":"c1","body":{"type":"add_ok","in_reply_to":2}}';
const swap = '{"src":"n1","dest":"seq-kv","body":{"type":"cas","key":"n1","from":0,"to":1,"msg_id":1}}';
const swapOk = '{"src":"seq-kv","dest":"n1","body":{"type":"cas_ok","in_reply_to":1}}';
const errorTo2 = (code: number): string =>
  `{"src":"n1","dest":"c1","body":{"type":"error","code":${code},"in_reply_to":2}}`;

/** What a node does after an add, and when its input ends: the lines that it writes, or how it exits. */
interface Behaviour {
  readonly afterAdd: readonly string[];
  readonly afterInput?: readonly string[];
  /** How long each of that takes. */
  readonly stepMs?: number;
}

/** Replays lines to nodes, one for each run; the last is for all further runs. Resolves with what was wrong. */
async function replayTo(lines: readonly string[], ...nodes: readonly Behaviour[]) {
  const clock = new VirtualClock();
  let runs = 0;
  const startHost: StartHost = (_, { onMessage, onEnd }) => {
    const node = nodes[runs++] ?? nodes.at(-1);
    let freeMs = 0;
    const act = (step: string): void => {
      freeMs = Math.max(freeMs, clock.nowMs()) + (node?.stepMs ?? 1);
      const message = decodeMessage(step);
      clock.after(freeMs - clock.nowMs(), () =>
        message === undefined
          ? onEnd(step, { status: step === 'exits with status 0' ? 0 : 1, stderr: [] })
          : onMessage(message),
      );
    };
    return {
      deliver: ({ body }) => {
        if (body['type'] === 'init') act(initOk);
        if (body['type'] === 'add') node?.afterAdd.forEach(act);
      },
      endInput: () => (node?.afterInput ?? ['exits with status 0']).forEach(act),
      kill: () => Promise.resolve(),
      pause: () => {},
      resume: () => {},
    };
  };
  const fixture = parseFixture(lines.join('\n'));
  const difference = await clock.run(replay(fixture, { startHost, clock, timeoutMs: 6000 }));
  return typeof difference?.actual === 'object' ? JSON.stringify(difference.actual) : difference?.actual;
}

const answered = [init, initOk, add, addOk];

test.each([0, 90, 110, 3000])(
  'a node that takes %i ms for each step is judged as any other',
  async (stepMs) => {
    expect(await replayTo(answered, { stepMs, afterAdd: [addOk] })).toBeUndefined();
    expect(await replayTo(answered, { stepMs, afterAdd: [addOk, addOk] })).toBe(addOk);
    expect(await replayTo(answered, { stepMs, afterAdd: [addOk, swap] })).toBe(swap);
    const failing = { stepMs, afterAdd: [addOk, 'exits with status 1'] };
    expect(await replayTo(answered, failing)).toBe('the node exits with status 1');
  },
);

test('a node may fail because its input ends', async () => {
  const node = { afterAdd: [addOk], afterInput: ['exits with status 1'] };
  expect(await replayTo(answered, node)).toBeUndefined();
});

test('a node may go on when its input has ended, and then only its replies count', async () => {
  expect(await replayTo(answered, { afterAdd: [addOk], afterInput: [] })).toBeUndefined();
  expect(await replayTo(answered, { afterAdd: [addOk], afterInput: [swap] })).toBeUndefined();
  expect(await replayTo(answered, { afterAdd: [addOk], afterInput: [addOk] })).toBe(addOk);
});

test('a node may give up or repeat what the fixture leaves open, and nothing else', async () => {
  const open = [init, initOk, add, swap];
  const ending = (...lines: string[]): Behaviour => ({
    afterAdd: [swap],
    afterInput: [...lines, 'exits with status 0'],
  });
  expect(await replayTo(open, ending(swap, errorTo2(0)))).toBeUndefined();
  expect(await replayTo(open, ending(errorTo2(11)))).toBeUndefined();
  expect(await replayTo(open, ending(errorTo2(12)))).toBe(errorTo2(12));
  expect(await replayTo(open, ending(addOk))).toBe(addOk);
  expect(await replayTo(answered, { afterAdd: [addOk, errorTo2(11)] })).toBe(errorTo2(11));
  const repeating = { afterAdd: [swap, swap, addOk] };
  expect(await replayTo([...open, addOk], repeating)).toBeUndefined();
  expect(await replayTo([...open, swapOk, addOk], repeating)).toBe(swap);
});

test('a node that repeats a request without end is stopped', async () => {
  const node = { stepMs: 0, afterAdd: Array.from({ length: 13_000 }, () => swap) };
  expect(await replayTo([init, initOk, add, swap, addOk], node)).toBe('the node floods the network');
});

test('an error that a node sends before its input ends counts, also if it is late in some runs', async () => {
  const afterAdd = [swap, errorTo2(11)];
  const [slow, quick] = [{ stepMs: 200, afterAdd }, { afterAdd }];
  expect(await replayTo([init, initOk, add, swap], slow, slow, quick)).toBe(errorTo2(11));
});

test('a request that a node sends in some runs only is a matter of time', async () => {
  const [impatient, patient] = [{ afterAdd: [swap, addOk] }, { afterAdd: [addOk] }];
  expect(await replayTo(answered, impatient, impatient, patient)).toBeUndefined();
  expect(await replayTo(answered, impatient)).toBe(swap);
});

test.each([
  ['cas-conflict', 'per-node'],
  ['combined', 'combined'],
  ['errors', 'per-node'],
  ['lost-cas-answer', 'per-node'],
  ['maelstrom-run', 'per-node'],
  ['maelstrom-run', 'combined'],
  ['restart', 'per-node'],
] as const)(
  'what a node sends when %s has none of it makes a fixture that it passes, %s',
  async (name, counter) => {
    const clock = new VirtualClock();
    const inMemory = memoryHosts(clock, 1, (ports) =>
      createCounterNode({ ...counterNodeDefaults, counter, workload: 'g-counter', log: silent, ...ports }),
    );
    // As a process does, it reads a message after that has been sent.
    const startHost: StartHost = (nodeId, events) => {
      const host = inMemory(nodeId, events);
      return { ...host, deliver: (message) => void clock.after(0, () => host.deliver(message)) };
    };
    const options = { startHost, clock, timeoutMs: 6000 };
    const text = readFileSync(`test/fixtures/${name}.jsonl`, 'utf8').replaceAll(/^\{"src":"n1".*\n/gm, '');
    expect(expectsNothing(parseFixture(text))).toBe(true);
    const recorded = await clock.run(record(parseFixture(text), options));
    expect(await clock.run(record(parseFixture(text), options))).toBe(recorded);
    const fixture = parseFixture(typeof recorded === 'string' ? recorded : '');
    expect(expectsNothing(fixture)).toBe(false);
    expect(await clock.run(replay(fixture, options))).toBeUndefined();
  },
);
