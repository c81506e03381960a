/** If the final polls of a log time out, the advice is about those polls, and not about how `send` stores messages. */
import { describe, expect, test } from 'vitest';
import { pause } from '../../../src/common/runtime/clock.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { foundIn, foundOn } from './first-counterexample.ts';
import { poll, traceOf } from './histories.ts';
import { hosted, log, type Node, type Ports, wholeRun } from './nodes.ts';

/**
 * A correct log, except that after 50 sends its final polls take `delayMs`, or forever. It recognizes them by the pause
 * since the last send. Its other polls return nothing from then on, so only a final poll could show the later messages.
 */
const slowLog =
  (delayMs: number): Node =>
  (ports) => {
    const handle = log()(ports);
    const sentMs: number[] = [];
    return async (body, src) => {
      if (body['type'] === 'send') sentMs.push(ports.clock.nowMs());
      if (body['type'] !== 'poll' || sentMs.length < 50) return handle(body, src);
      if (ports.clock.nowMs() - Math.max(...sentMs) < 500) return { type: 'poll_ok', msgs: {} };
      if (delayMs === Infinity) return undefined;
      await pause(ports.clock, delayMs);
      return handle(body, src);
    };
  };

test.each([6000, Infinity])(
  'a whole run whose final polls take %d ms fails with unseen, and names the cause polls-time-out once',
  async (delayMs) => {
    const { results } = await wholeRun('5a', slowLog(delayMs), { 'time-limit': '1' });
    expect([results.valid, Object.keys(results.anomalies ?? {})]).toEqual([false, ['unseen']]);
    expect(results.diagnoses).toMatchObject([
      { id: 'polls-time-out', count: 1, remedy: expect.stringContaining('10 s altogether') },
    ]);
  },
);

test('a whole run whose final polls are slow but answered passes without a cause', async () => {
  const { results } = await wholeRun('5a', slowLog(3000), { 'time-limit': '1' });
  expect(results).toMatchObject({ valid: true, diagnoses: [] });
});

test('explain names the cause polls-time-out if the final polls of a load get no answer', async () => {
  expect((await foundIn('5a', 'load 2000', slowLog(Infinity))).cause?.id).toBe('polls-time-out');
});

test('a whole run does not blame the polls of a node whose output is ignored after a stray message', async () => {
  const node: Node = (ports) => {
    const handle = log()(ports);
    let sends = 0;
    return (body, src) => {
      if (body['type'] === 'send' && ++sends === 50) ports.tell('nobody', { type: 'debug' });
      return handle(body, src);
    };
  };
  const { results } = await wholeRun('5a', node, { 'time-limit': '1' });
  expect([Object.keys(results.anomalies ?? {}), results.diagnoses]).toEqual([['unseen'], []]);
});

describe('a node that only answers its first poll', () => {
  /** Returns such a node, which calls `onSend` before it acknowledges a send. */
  const hanging =
    (onSend?: (ports: Ports) => Promise<void>): Node =>
    (ports) => {
      let polls = 0;
      return async ({ type }) => {
        if (type === 'poll') return ++polls > 1 ? undefined : { type: 'poll_ok', msgs: {} };
        await onSend?.(ports);
        return { type: 'send_ok', offset: 0 };
      };
    };
  /** After a fault, a request may time out, so the problem of this plan is the unseen message. */
  const WITH_FAULT = 'partition n1, poll n0, poll n1, send k1 n0';

  test('if a node only answers its first poll, explain names polls-time-out as the cause of an unseen message', async () => {
    expect(await foundIn('5b', WITH_FAULT, hanging())).toMatchObject({
      anomaly: 'unseen',
      cause: { id: 'polls-time-out' },
    });
  });

  test('if a node only answers its first poll, explain names never-answers if the plan has no fault', async () => {
    expect((await foundIn('5a', 'poll n0, send k1 n0', hanging())).cause?.id).toBe('never-answers');
  });

  test('if a node only answers its first poll, explain names swap-given-up as the cause of an unseen message, if the node acknowledged the send although its compare-and-swap was rejected', async () => {
    const node = hanging(async ({ ask }) => {
      await ask('lin-kv', { type: 'write', key: 'log', value: 1 });
      await ask('lin-kv', { type: 'cas', key: 'log', from: 0, to: 2 });
    });
    expect((await foundIn('5b', WITH_FAULT, node)).cause?.id).toBe('swap-given-up');
  });

  test('if a node only answers its first poll and writes an error to stderr, explain names that error, and also gives the advice on polls', async () => {
    const hostsOn: HostsOn = (clock) => {
      const hosting = hosted(hanging())(clock);
      const lastError = (): string => 'Error: the timer failed';
      return { ...hosting, startHost: (...args) => ({ ...hosting.startHost(...args), lastError }) };
    };
    expect((await foundOn('5b', WITH_FAULT, hostsOn)).cause).toMatchObject({
      id: 'error-on-stderr',
      remedy: expect.stringContaining('If that error is expected: Look for a poll that waits forever'),
    });
  });
});

test('a poll continues after a reply with more entries than a function can have arguments', () => {
  const entries = Array.from({ length: 300_000 }, (_, offset) => [offset, offset]);
  const { operations } = traceOf([poll(0, entries)]);
  expect(challengeNamed('5a')?.requests['poll']?.fields([], 0, operations, 'n0')).toEqual({
    offsets: { 1: 300_000 },
  });
});
