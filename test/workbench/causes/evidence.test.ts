/** Causes need evidence in the trace, every failure gets advice, and stories show what the failure is about. */
import assert from 'node:assert';
import { expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import { inShort, type NamedResult, render } from '../../../src/workbench/commands/explain-output.ts';
import { attempt } from '../../../src/workbench/explain/attempt.ts';
import { diagnose, type Diagnosed } from '../../../src/workbench/explain/diagnose.ts';
import { smallestLines, smallestRun } from '../../../src/workbench/explain/smallest-run.ts';
import { storyOf } from '../../../src/workbench/explain/story.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { ExactNumber } from '../../../src/workbench/hosts/node-lines.ts';
import { stderrAtExit } from '../../../src/workbench/hosts/stderr-reason.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import type { Event } from '../../../src/workbench/run/trace.ts';
import { causeOf, traceOf } from '../challenges/histories.ts';
import { broadcast, echo, hosted, log, type Node, refusing, transactions } from '../challenges/nodes.ts';
import { foundIn, foundOn } from '../challenges/first-counterexample.ts';

const linesOf = (found: Diagnosed): string[] =>
  smallestLines(smallestRun(found, ['node']), found.cause, { command: 'workbench', pageOf: () => undefined });

/** The output without its line breaks and indentation. */
const textOf = (found: Diagnosed): string => linesOf(found).join(' ').replaceAll(/ +/g, ' ');

/** Runs a plan that must fail, and diagnoses that very run. Unlike `foundIn`, it does not shrink a long run. */
async function foundUnshrunk(stage: string, text: string, node: Node): Promise<Diagnosed> {
  const challenge = challengeNamed(stage);
  const plan = challenge && planFrom(text, challenge);
  assert(challenge && plan, 'there is such a plan');
  const context = { challenge, hostsOn: hosted(node) };
  const result = await attempt({ level: 'required', plan }, context);
  assert(result.kind === 'failed', 'the plan fails');
  return diagnose(result.counterexample, context);
}

/** A log whose send retries one cas until it succeeds. After the sends in `releases`, it sets the key back. */
const spinning =
  (key: string, from: unknown, to: unknown, releases: readonly number[] = []): Node =>
  (ports) => {
    const handle = log({ store: '' })(ports);
    return async (body, src) => {
      if (body['type'] !== 'send') return handle(body, src);
      const cas = { type: 'cas', key, from, to, create_if_not_exists: true };
      while ((await ports.ask('lin-kv', cas))?.['type'] !== 'cas_ok') await pause(ports.clock, 50);
      if (releases.includes(Number(body['msg'])))
        await ports.ask('lin-kv', { type: 'write', key, value: from });
      return handle(body, src);
    };
  };

test.each<[what: string, node: Node]>([
  ['a counter', spinning('length', 0, 1)],
  ['a list that is stored as a string', spinning('log', '[]', '[101]')],
  ['a logical clock', spinning('clock', 0, 1)],
])(
  'a cas that is retried forever on %s is diagnosed as swap-given-up, not as a lock that is never released',
  async (_, node) => {
    const { cause } = await foundIn('5a', 'send k1 n0, send k1 n0', node);
    expect(cause).toMatchObject({
      id: 'swap-given-up',
      evidence: expect.stringContaining('never read the key again'),
    });
    expect(`${cause?.evidence} ${cause?.remedy}`).not.toMatch(/\block/);
  },
);

test.each<[what: string, node: Node]>([
  ['was released before', spinning('turn', 0, 1, [101])],
  ['is named as a lock', spinning('writeLock', 0, 1)],
  ['holds a boolean', spinning('busy', false, true)],
  ['holds the name of its owner', spinning('turn', '', 'n0')],
])(
  'a cas that is retried forever on a key that %s is diagnosed as a lock that is never released (lock-kept)',
  async (_, node) => {
    expect((await foundIn('5a', 'send k1 n0 *3', node)).cause?.id).toBe('lock-kept');
  },
);

test('transactions without isolation get a cause and advice to use a lock, even in a long run that is not shrunk', async () => {
  const found = await foundUnshrunk('6c', 'load 1000', transactions({ isIsolated: false, isOrdered: false }));
  expect(found.cause?.id).toMatch(/^(?:half-applied|in-circles)$/);
  expect(found.cause?.remedy).toContain('one lock for the whole transaction');
  expect(linesOf(found).filter((line) => line.includes('returned') && line.includes('…'))).toEqual([]);
});

/**
 * Assigns offset 0 at n0 and offset 1 at n1, copies each message to the other node, and answers polls with the messages
 * in their order of arrival.
 */
const inArrivalOrder: Node = ({ node, others, tell }) => {
  const entries: unknown[] = [];
  return ({ type, msg, entry, offsets }): Body | undefined => {
    if (type === 'poll')
      return {
        type: 'poll_ok',
        msgs: { 1: entries.filter((each) => Object(each)[0] >= Object(offsets)[1]) },
      };
    const offset = Number(node.slice(1));
    entries.push(entry ?? [offset, msg]);
    if (type !== 'send') return undefined;
    for (const other of others) tell(other, { type: 'copy', entry: [offset, msg] });
    return { type: 'send_ok', offset };
  };
};

test('a poll that returns messages in arrival order is diagnosed, and the story labels the key and the message', async () => {
  const text = textOf(await foundIn('5b', 'send k1 n0 + send k1 n1', inArrivalOrder));
  expect(text).toContain('send message 101 to key 1 at n0');
  expect(text).toContain('n1 returned offset 1 before offset 0 for key 1');
  expect(text).toContain('in the order of their arrival');
});

const constantOffset: Node = (ports) => {
  const handle = log({ store: '' })(ports);
  return (body, src) => (body['type'] === 'send' ? { type: 'send_ok', offset: 0 } : handle(body, src));
};

test.each<[what: string, stage: string, plan: string, node: Node, advice: string]>([
  ['a wrong answer', '5a', 'send k1 n0, send k1 n0', constantOffset, 'Each message needs exactly one offset'],
  [
    'a value that is lost in a long run',
    '3b',
    'load 500',
    broadcast({ tells: (others) => others.slice(1) }),
    'Every acknowledged value',
  ],
  [
    'an error',
    '6a',
    'txn w1 n0',
    refusing('txn', { type: 'error', code: 10 }),
    'Find the code that sends this error',
  ],
])('for %s without a proven cause, the output gives general advice', async (_, stage, plan, node, advice) => {
  const found = await foundUnshrunk(stage, plan, node);
  expect(found.cause).toBeUndefined();
  expect(textOf(found)).toContain(`Try: ${advice}`);
});

test('a long incorrect value is printed in full and wrapped at 80 columns', async () => {
  const wrong = `${'word '.repeat(30)}end`;
  const found = await foundIn(
    '1',
    'echo n0',
    echo(() => wrong),
  );
  expect(textOf(found)).toContain(
    `echo Please echo 1 at n0 returned ${wrong} n0 returned "${wrong}" instead of`,
  );
  expect(linesOf(found).filter((line) => line.length > 80 && !line.startsWith('Again'))).toEqual([]);
});

test('the story includes the poll that the cause refers to', async () => {
  const node: Node =
    () =>
    ({ type }) =>
      type === 'send' ? { type: 'send_ok', offset: 1000 } : { type: 'poll_ok', msgs: {} };
  const text = textOf(await foundIn('5b', 'send k1 n0', node));
  expect(text).toContain('Why: n0 was polled from offset 0');
  expect(text).toContain('poll key 1 from offset 0 at n0');
});

test('the story shows both final reads that disagree', async () => {
  const text = textOf(await foundIn('6c', 'txn w1 n0 + txn w1 n1', transactions({ isOrdered: false })));
  for (const node of ['n0', 'n1']) expect(text).toContain(`["r",3,null]] at ${node} returned`);
});

test('the story says that a message is lost during a partition, but dropped if the run discards it afterwards', () => {
  const lost = (id: number): Event => ({
    kind: 'message',
    delivery: {
      id,
      message: { src: 'n0', dest: 'n1', body: { type: 'gossip' } },
      sentMs: id,
      receivedMs: undefined,
    },
  });
  const events: Event[] = [
    { kind: 'step', step: { f: 'partition', node: 'n0' } },
    lost(1),
    { kind: 'settle', ms: 1000 },
    lost(2),
  ];
  expect(
    storyOf({ events, operations: [], isEndless: true }, undefined).map(({ text }) => text.trim()),
  ).toEqual([
    'n0 is cut off from the other nodes',
    'n0 sends n1 gossip: lost on the way',
    'the network heals',
    'the nodes settle for 1 s',
    'n0 sends n1 gossip: dropped: too many messages',
  ]);
});

/** A node that exits with `stderr` when it receives a message of the given type. */
const exitingAt =
  (type: string, stderr: readonly string[]): HostsOn =>
  (...args) => {
    const hosting = hosted(echo(({ echo: text }) => text))(...args);
    return {
      ...hosting,
      startHost(id, events) {
        const host = hosting.startHost(id, events);
        const text = `exited with status 1\nThe end of its stderr:\n  ${stderr.join('\n  ')}`;
        return {
          ...host,
          deliver(message) {
            if (message.body['type'] === type)
              queueMicrotask(() => events.onEnd(text, { status: 1, ...stderrAtExit(stderr) }));
            else host.deliver(message);
          },
        };
      },
    };
  };

test('a program that exits before it writes any message is diagnosed as a crash, with advice about a syntax error', async () => {
  const { cause } = await foundOn('1', 'echo n0', exitingAt('init', ['SyntaxError: invalid syntax']));
  expect(cause).toMatchObject({
    id: 'crashes',
    evidence: 'n0 exited before it wrote any message, and its stderr says “SyntaxError: invalid syntax”.',
    remedy: expect.stringContaining('syntax error'),
  });
});

const resultWith = (found: Diagnosed, verdict: NamedResult['verdict']): NamedResult => ({
  name: 'node',
  program: ['node'],
  challenge: found.challenge,
  solved: verdict === 'right' ? found.challenge : undefined,
  verdict,
  counterexamples: [found],
  passed: [],
  setAside: [],
  inconclusive: [],
  generated: 0,
  leftOut: 0,
  attempts: new Map(),
});

test('a warning about a node that exits gives its exit status and quotes its stderr, in complete sentences', async () => {
  const found = await foundOn('1', 'echo n0', exitingAt('echo', ['queue is full']));
  expect(render(resultWith(found, 'right'), false).join(' ').replaceAll(/ +/g, ' ')).toContain(
    'n0 exited with status 1. The stderr of n0 says “queue is full”.',
  );
});

test('the one-line summary of a crashed program in a folder quotes the error without the stack trace', async () => {
  const stderr = ['panic: index out of range', '', 'goroutine 7 [running]:', '\t/src/main.go:31 +0x1d'];
  const found = await foundOn('1', 'echo n0', exitingAt('echo', stderr));
  expect(inShort(resultWith(found, 'broken'))).toBe(
    '1: crashes: n0 exited with status 1: “panic: index out of range”',
  );
});

test('a duplicate 19-digit id that has kept all its digits is diagnosed as repeated, not as rounded', () => {
  const id = new ExactNumber('1700000000123456789');
  const challenge = challengeNamed('2');
  assert(challenge);
  const [first] = challenge.check(
    traceOf([
      ['generate', {}, id],
      ['generate', {}, id],
    ]),
    'required',
  );
  expect(causeOf(first)?.id).toBe('repeats-id');
});

test('the evidence for a crash quotes the last message from another node, with its length', async () => {
  const node: Node =
    ({ others, tell }) =>
    (body) => {
      if (body['type'] === 'read') throw new Error('line too long');
      if (body['type'] !== 'broadcast') return undefined;
      for (const other of others) tell(other, { type: 'backlog', records: 'x'.repeat(1000) });
      return { type: 'broadcast_ok' };
    };
  expect((await foundIn('3b', 'broadcast n1', node)).cause?.evidence).toMatch(
    /The last one from another node was {"type":"backlog".*\(1031 characters\), from n1\.$/,
  );
});

test('an out-of-order poll is diagnosed as swap-given-up if the node ignored a rejected cas', async () => {
  const ignoring: Node = (ports) => {
    const entries: [number, unknown][] = [];
    return async (body) => {
      if (body['type'] === 'poll') return { type: 'poll_ok', msgs: { '1': entries } };
      const last = Number((await ports.ask('lin-kv', { type: 'read', key: 'last' }))?.['value'] ?? 0);
      const cas = { type: 'cas', key: 'last', from: last, to: last + 1, create_if_not_exists: true };
      const offset = (await ports.ask('lin-kv', cas))?.['type'] === 'cas_ok' ? last + 1 : last;
      entries.push([offset, body['msg']]);
      return { type: 'send_ok', offset };
    };
  };
  const { problem, cause } = await foundUnshrunk('5a', 'send k1 n0 + send k1 n0', ignoring);
  expect([problem, cause?.id]).toEqual([
    expect.stringContaining('offset 1 before offset 0'),
    'swap-given-up',
  ]);
});
