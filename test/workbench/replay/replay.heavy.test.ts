/**
 * Tests how a fixture is parsed, and how a node's output is judged, especially after the fixture's last line.
 * ../commands/replay.soak.test.ts replays whole fixtures with real processes.
 */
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

test('comments and empty lines in a fixture are skipped, and messages keep their original line numbers', () => {
  const { nodeId, lines } = parseFixture(
    `# The story.\n\n${init}\n  \t# "src" is who sends.\n \n${initOk}\n#`,
  );
  expect(nodeId).toBe('n1');
  expect(lines.map(({ number, message }) => [number, message.body['type']])).toEqual([
    [3, 'init'],
    [6, 'init_ok'],
  ]);
});

test.each(['\n', '\r\n', '\r'])('a comment in a fixture ends at the line ending %j', (end) => {
  expect(parseFixture(['# so', init, initOk].join(end)).lines.map(({ number }) => number)).toEqual([2, 3]);
});

test.each([
  ['a # after a message on the same line', `${init} # why`, /^line 1: .*write one JSON message per line/],
  [
    'a line that is neither a message nor a comment',
    `# so\n${init}\nwhy`,
    /^line 3: .*write one JSON message per line/,
  ],
  [
    'a line that is nested too deeply',
    `${init}\n${'['.repeat(1001)}`,
    /^line 2: .*the limit of 1000 levels$/,
  ],
  ['only comments', '# so', /^the first message must be an init with a node_id$/],
])('a fixture with %s is rejected, with an error that says why', (_, text, complaint) => {
  expect(() => parseFixture(text)).toThrow(FixtureError);
  expect(() => parseFixture(text)).toThrow(complaint);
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
  /** How long each of those steps takes. */
  readonly stepMs?: number;
}

/**
 * Replays a fixture. Each run uses the next of `nodes`, and the last node serves for all further runs. Resolves with
 * the unexpected message or event, or with `undefined` if the node matches the fixture.
 */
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
        typeof message === 'string'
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
  'extra messages and a crash after the last expected message are detected if a node takes %i ms per step',
  async (stepMs) => {
    expect(await replayTo(answered, { stepMs, afterAdd: [addOk] })).toBeUndefined();
    expect(await replayTo(answered, { stepMs, afterAdd: [addOk, addOk] })).toBe(addOk);
    expect(await replayTo(answered, { stepMs, afterAdd: [addOk, swap] })).toBe(swap);
    const failing = { stepMs, afterAdd: [addOk, 'exits with status 1'] };
    expect(await replayTo(answered, failing)).toBe('the node exits with status 1');
  },
);

test('a node that exits with an error only after its stdin is closed still passes', async () => {
  const node = { afterAdd: [addOk], afterInput: ['exits with status 1'] };
  expect(await replayTo(answered, node)).toBeUndefined();
});

test('a node may keep running and sending requests after its stdin is closed, but an extra reply fails it', async () => {
  expect(await replayTo(answered, { afterAdd: [addOk], afterInput: [] })).toBeUndefined();
  expect(await replayTo(answered, { afterAdd: [addOk], afterInput: [swap] })).toBeUndefined();
  expect(await replayTo(answered, { afterAdd: [addOk], afterInput: [addOk] })).toBe(addOk);
});

test('a node may repeat an unanswered request, or fail a pending request with error 0 or 11, but may send nothing else', async () => {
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

test('a node that repeats a request endlessly is reported as flooding the network', async () => {
  const node = { stepMs: 0, afterAdd: Array.from({ length: 13_000 }, () => swap) };
  expect(await replayTo([init, initOk, add, swap, addOk], node)).toBe('the node floods the network');
});

test('an unexpected error reply before stdin is closed fails a node, even if it only comes that early in some runs', async () => {
  const afterAdd = [swap, errorTo2(11)];
  const [slow, quick] = [{ stepMs: 200, afterAdd }, { afterAdd }];
  expect(await replayTo([init, initOk, add, swap], slow, slow, quick)).toBe(errorTo2(11));
});

test('an unexpected request is tolerated if the node sends it in only some runs, but not if it does so in every run', async () => {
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
  'recording the incoming messages of the fixture %s gives a repeatable fixture that the node passes, with --counter %s',
  async (name, counter) => {
    const clock = new VirtualClock();
    const inMemory = memoryHosts(clock, 1, (ports) =>
      createCounterNode({ ...counterNodeDefaults, counter, workload: 'g-counter', log: silent, ...ports }),
    );
    // Like a real process, the node receives a message asynchronously, after the send has returned.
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
