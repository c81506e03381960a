/** A node that misses a store's reply and a node that mishandles a missing key both fail at their first read. */
import assert from 'node:assert';
import { describe, expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import type { Diagnosed } from '../../../src/workbench/explain/diagnose.ts';
import { explainRun } from '../../../src/workbench/explain/whole-run.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { foundOn } from '../challenges/first-counterexample.ts';
import { hosted, type Node, wholeRun } from '../challenges/nodes.ts';

const READ = { type: 'read', key: 'total' };
const TIMED_OUT = { type: 'error', code: 0, text: 'no reply' };
const OWN_ERROR = { type: 'error', code: 13, text: 'java.lang.NullPointerException' };
const KEEP_READING = { id: 'never-answers', remedy: expect.stringMatching(/^Keep reading stdin/) };

/** A node that sends `request` to the store, waits for `ms`, and then ends its client's request with `react`. */
const waiting =
  (ms: number, react: (reply: Body) => Body | undefined, request: Body = READ): Node =>
  ({ ask, clock }) =>
  async () => {
    const [reply = {}] = await Promise.all([ask('seq-kv', request), pause(clock, ms)]);
    return react(reply);
  };

const crashing = (message: string) => (): never => {
  throw new Error(message);
};

/** Hosts a node that writes `error` to stderr, and leaves its requests unanswered. */
const logging =
  (error: string): HostsOn =>
  (...args) => {
    const hosting = hosted(waiting(1000, () => undefined))(...args);
    return { ...hosting, startHost: (...ids) => ({ ...hosting.startHost(...ids), lastError: () => error }) };
  };

function failureOn(hostsOn: HostsOn): Promise<Diagnosed> {
  const plan = challengeNamed('4')?.afterStart;
  assert(plan !== undefined);
  return foundOn('4', plan, hostsOn);
}

const causeOn = async (hostsOn: HostsOn) => (await failureOn(hostsOn)).cause;
const causeOf = (node: Node) => causeOn(hosted(node));

describe('a node that times out although the store has replied', () => {
  test.each([100, 1000, 4000])(
    "a node that has missed the store's reply is told to keep reading stdin if it sends its client an error after %i ms",
    async (ms) => {
      expect(await causeOf(waiting(ms, () => TIMED_OUT))).toMatchObject({
        ...KEEP_READING,
        evidence: expect.stringMatching(/^n0 sent a read message to seq-kv. seq-kv replied, but n0 waited/),
      });
    },
  );

  test.each([
    [0, 'giving up'],
    [13, 'java.util.concurrent.TimeoutException'],
    [13, 'context deadline exceeded'],
    [11, 'no reply from seq-kv'],
    [11, "seq-kv didn't respond"],
  ])(
    'a node that has missed the store\'s reply is told to keep reading stdin if it sends its client error %i with the text "%s" after 100 ms',
    async (code, text) => {
      expect(await causeOf(waiting(100, () => ({ type: 'error', code, text })))).toMatchObject(KEEP_READING);
    },
  );

  test("a node that has missed the store's reply is told to keep reading stdin if it sends its client an error that names no timeout after 500 ms", async () => {
    expect(await causeOf(waiting(500, () => OWN_ERROR))).toMatchObject(KEEP_READING);
  });

  test('the remedy for a missed reply also says to check the handling of error replies, because a node that drops them behaves in the same way', async () => {
    expect((await causeOf(waiting(1000, () => TIMED_OUT)))?.remedy).toContain('including errors such as 20');
  });

  test("a node that has missed the store's reply is told to keep reading stdin if the reply that it missed was a success", async () => {
    const write = { type: 'write', key: 'total', value: 1 };
    expect(await causeOf(waiting(1000, () => TIMED_OUT, write))).toMatchObject(KEEP_READING);
    expect(await causeOf(waiting(100, () => OWN_ERROR, write))).toMatchObject(KEEP_READING);
  });

  test.each(['_queue.Empty', 'context deadline exceeded', 'RPC timed out', 'Timeout'])(
    'a node that has missed the store\'s reply is told to keep reading stdin if it exits with the error "%s"',
    async (error) => {
      expect(await causeOf(waiting(1000, crashing(error)))).toMatchObject({
        ...KEEP_READING,
        evidence: expect.stringContaining('reported a timeout on stderr'),
      });
    },
  );

  test("a node that has missed the store's reply is told to keep reading stdin if it only writes the timeout to stderr", async () => {
    expect(await causeOn(logging('TimeoutError'))).toMatchObject({
      id: 'never-answers',
      remedy: expect.stringContaining('Keep reading stdin while a request waits for the store'),
    });
  });

  test("a node that has missed the store's reply is told to keep reading stdin after a whole run in which some of its replies were also late", async () => {
    let delayMs = 6000;
    const node: Node = (ports) => waiting(delayMs, () => TIMED_OUT)(ports);
    const run = await wholeRun('4', node, { 'time-limit': '10' });
    delayMs = 1000;
    const options = { ...run.results.options, faults: new Set<never>() };
    const { results } = await explainRun(run, options, { hostsOn: hosted(node) });
    expect(results.diagnoses[0]).toMatchObject(KEEP_READING);
    expect(results.diagnoses).toContainEqual(expect.objectContaining({ id: 'answers-late' }));
  });
});

const retrying: Node =
  ({ ask, clock }) =>
  async () => {
    for (let attempt = 0; attempt < 3; attempt++) {
      await ask('seq-kv', READ);
      await pause(clock, 300);
    }
    return TIMED_OUT;
  };

describe('a node that has read error 20', () => {
  test.each<[what: string, node: Node]>([
    ['passes on the error', waiting(0, ({ code }) => ({ type: 'error', code }))],
    ['passes on the error after a pause', waiting(1000, ({ code }) => ({ type: 'error', code }))],
    [
      'quotes the error under another code after a pause',
      waiting(1000, ({ text }) => ({ type: 'error', code: 13, text: `seq-kv: ${String(text)}` })),
    ],
    ['answers with an error of its own after 200 ms, as a JVM can', waiting(200, () => OWN_ERROR)],
    ['reports a timeout at once', waiting(0, () => TIMED_OUT)],
    ['retries the read with pauses, and then gives up', retrying],
    ['exits with an error that is not a timeout', waiting(1000, crashing('no value in the reply'))],
    ['exits at once and claims that it got no response', waiting(0, crashing('no response from seq-kv'))],
    [
      'exits with an error that quotes the code and mentions a timeout',
      waiting(0, crashing('failed or timed out: code 20')),
    ],
    [
      'exits with an error that quotes the reply and mentions a timeout',
      waiting(0, crashing('failed or timed out: key does not exist')),
    ],
    [
      'exits with an error about a variable named timeout',
      waiting(0, crashing('ReferenceError: timeout is not defined')),
    ],
  ])('a node that has read error 20 gets the cause missing-key if it %s', async (_, node) => {
    expect((await causeOf(node))?.id).toBe('missing-key');
  });

  test('a node that has read error 20 gets the cause missing-key if it writes an error to stderr that is not a timeout', async () => {
    expect((await causeOn(logging("KeyError: 'value'")))?.id).toBe('missing-key');
  });
});

test.each<[what: string, asksPeer: boolean, request: Body]>([
  ['also waits for another node', true, READ],
  ['backs off after a rejected cas', false, { type: 'cas', key: 'total', from: 1, to: 2 }],
])('a node that %s fails for its error reply, and gets no cause', async (_, asksPeer, request) => {
  const node: Node = (ports) => {
    void ports.ask('seq-kv', { type: 'write', key: 'total', value: 0 });
    const handle = waiting(1000, () => TIMED_OUT, request)(ports);
    return (body, src) => {
      if (body['type'] === 'ask') return undefined;
      if (asksPeer) for (const other of ports.others) ports.tell(other, { type: 'ask' });
      return handle(body, src);
    };
  };
  expect(await failureOn(hosted(node))).toMatchObject({
    operation: { failure: { kind: 'error', reply: TIMED_OUT } },
    cause: undefined,
  });
});
