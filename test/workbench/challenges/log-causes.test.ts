/** An incorrect log gets a cause only if the trace has evidence for that cause. */
import { expect, test } from 'vitest';
import { anomaliesInLog, overlookedInLog } from '../../../src/workbench/challenges/log/checker.ts';
import type { Operation } from '../../../src/workbench/run/trace.ts';
import { causeOf, FINAL, poll, send, type Step, traceOf } from './histories.ts';
import { log, type Node } from './nodes.ts';
import { foundIn } from './first-counterexample.ts';

const N1 = { node: 'n1' };
const TIMEOUT = { outcome: 'info', failure: { kind: 'timeout' } } as const;
const ERROR = { outcome: 'info', failure: { kind: 'error', reply: { type: 'error', code: 13 } } } as const;
/** A final poll of one key that fails. */
const failedPoll = (how: Partial<Operation>, key = '1'): Step => [
  'poll',
  { offsets: { [key]: 0 } },
  undefined,
  { ...FINAL, ...how },
];

// prettier-ignore
test.each<[what: string, steps: readonly Step[], anomaly: string, id: string | undefined]>([
  ['offsets that are sorted as strings', [send(1, 1), send(2, 2), send(3, 10), poll(0, [[1, 1], [10, 3], [2, 2]])], 'int-nonmonotonic-poll', 'sorted-as-text'],
  ['offsets that are sorted as strings, after a gap', [send(1, 1), send(2, 2), send(3, 10), poll(0, [[1, 1], [10, 3]]), poll(0, [[10, 3], [2, 2]])], 'int-nonmonotonic-poll', 'sorted-as-text'],
  ['offsets that are compared as strings', [poll(10, [[2, 2], [10, 3]])], 'nonmonotonic-poll', 'sorted-as-text'],
  ['offsets in descending order', [poll(0, [[2, 2], [1, 1]])], 'int-nonmonotonic-poll', 'unsorted-poll'],
  ['an offset twice in a poll', [poll(0, [[1, 1], [1, 1]])], 'int-nonmonotonic-poll', undefined],
  ['a gap at a message that was stored', [send(2, 1), poll(0, [[0, 1], [2, 3]])], 'int-poll-skip', undefined],
  ['a gap at a message that was sent to another node', [send(2, 1, N1), poll(0, [[0, 1], [2, 3]])], 'int-poll-skip', 'own-logs'],
  ['an offset that one of two nodes assigns twice', [send(1, 0), send(2, 0), poll(0, [], N1)], 'inconsistent-offsets', undefined],
  ['a message that is polled at a different offset than its send returned', [send(7, 1), poll(0, [[0, 7]], FINAL)], 'duplicate', 'wrong-offset'],
  ['a message twice in a poll', [send(7, 1), poll(0, [[0, 7], [1, 7]], FINAL)], 'duplicate', 'stores-twice'],
  ['a message that two polls return at different offsets', [send(7, 1), poll(0, [[0, 7]]), poll(0, [[1, 7]], FINAL)], 'duplicate', undefined],
  ['a poll that returns [message, offset] instead of [offset, message]', [send(1, 0), send(2, 1), poll(0, [[1, 0], [2, 1]], FINAL)], 'inconsistent-offsets', 'swaps-pair'],
  ['a lost message that equals an offset', [send(1, 0), send(2, 1), poll(0, [[1, 2]], FINAL)], 'lost-write', undefined],
  ['an empty poll from below the first offset', [send(7, 1000), poll(0, [], FINAL)], 'unseen', 'needs-exact-offset'],
  ['an empty poll from an unused offset', [send(7, 0), send(8, 10), poll(0, [[0, 7]], FINAL), poll(1, [], FINAL)], 'unseen', 'needs-exact-offset'],
  ['an empty poll from the exact offset of a message', [send(7, 0), poll(0, [], FINAL)], 'unseen', undefined],
  ['final polls that all time out', [poll(0, []), send(7, 0), failedPoll(TIMEOUT), failedPoll(TIMEOUT)], 'unseen', 'polls-time-out'],
  ['a final poll that times out, and an answered one of another key', [send(7, 0), failedPoll(TIMEOUT), ['poll', { offsets: { 2: 0 } }, {}, FINAL]], 'unseen', 'polls-time-out'],
  ['a final poll that times out, and an answered one of the same key', [send(7, 0), poll(0, [], FINAL), failedPoll(TIMEOUT)], 'unseen', undefined],
  ['a final poll that times out, and one that gets an error', [poll(0, []), send(7, 0), failedPoll(ERROR), failedPoll(TIMEOUT)], 'unseen', undefined],
  ['a final poll of another key that times out', [poll(0, []), send(7, 0), failedPoll(TIMEOUT, '2')], 'unseen', undefined],
  ['a lost message, and final polls that time out', [send(7, 0), send(8, 1), poll(0, [[1, 8]]), failedPoll(TIMEOUT)], 'lost-write', undefined],
  ['swapped pairs, and final polls that time out', [send(1, 5), poll(0, [[1, 5]]), failedPoll(TIMEOUT)], 'unseen', 'swaps-pair'],
  ['a refused send that is polled', [send(1, undefined, { outcome: 'fail' }), poll(0, [[0, 1]])], 'G1a', 'refused-but-stored'],
])('a log with %s gets the expected anomaly, and a cause only if there is evidence', (_, steps, anomaly, id) => {
  const [first] = anomaliesInLog(traceOf(steps));
  expect([first?.anomaly, causeOf(first)?.id]).toEqual([anomaly, id]);
});

test.each<[what: string, late: Step, id: string | undefined]>([
  ['a poll', ['poll', { offsets: { 1: 0 } }, undefined, TIMEOUT], 'polls-time-out'],
  ['a send', send(6, undefined, TIMEOUT), undefined],
])(
  'if a node is ignored after a late reply to %s, its final polls are only blamed if a poll was slow',
  (_, late, id) => {
    const trace = traceOf([poll(0, []), send(7, 0), late, failedPoll(TIMEOUT)]);
    const problem = { node: 'n0', timeMs: 55, kind: 'late', text: 'replied late', silenced: true } as const;
    const [first] = anomaliesInLog({ ...trace, protocolProblems: [problem] });
    expect([first?.anomaly, causeOf(first)?.id]).toEqual(['unseen', id]);
  },
);

test('if a later send fills an offset that a poll skipped, the evidence says that the offset was still unused', () => {
  const [first] = anomaliesInLog(
    traceOf([
      poll(0, [
        [0, 1],
        [2, 3],
      ]),
      send(2, 1),
    ]),
  );
  expect(causeOf(first)).toEqual({
    id: 'skips-gap',
    evidence: 'Offset 1 was still unused when n0 returned a higher one, and n0 assigned it to a later send.',
  });
});

test('if a node forwards a send and replies with a different offset, the evidence gives both offsets', async () => {
  const node: Node = (ports) => {
    const handle = log({ store: '' })(ports);
    return async (body, src) => {
      if (ports.node === 'n0') return handle(body, src);
      const answer = await ports.ask('n0', body);
      return body['type'] === 'send' ? { type: 'send_ok', offset: 5 } : answer;
    };
  };
  expect((await foundIn('5b', 'send k1 n1', node)).cause).toMatchObject({
    id: 'wrong-offset',
    evidence: 'n0 assigned offset 0 to message 101 of key 1, but n1 replied to the client with offset 5.',
  });
});

test('a send that returns an incorrect offset is not blamed on two unrelated commits of the same key', async () => {
  const node: Node = (ports) => {
    const handle = log()(ports);
    return (body, src) => (body['msg'] === 103 ? { type: 'send_ok', offset: 0 } : handle(body, src));
  };
  const plan = 'send k1 n0, commit k1 n0, send k1 n0, poll n1, commit k1 n1, send k1 n0';
  expect((await foundIn('5b', plan, node)).cause).toBeUndefined();
});

test('the problem text for a missing message gives the message and its key', () => {
  const [first] = overlookedInLog(traceOf([send(101, 0), poll(0, [], FINAL)]));
  expect(first?.problem).toBe('n0 did not return message 101 of key 1');
});

test('a request with "in_reply_to": null is not cited as the reply that assigned an offset', async () => {
  const node: Node = (ports) => {
    const handle = log({ store: '' })(ports);
    return async (body, src) => {
      if (ports.node !== 'n0') return ports.ask('n0', body);
      const answer = await handle(body, src);
      if (body['type'] !== 'send') return answer;
      ports.tell(src, { type: 'copy', offset: 0, in_reply_to: null });
      return { type: 'send_ok', offset: 5 };
    };
  };
  expect((await foundIn('5b', 'send k1 n1', node)).cause?.evidence).toContain('only at offset 0');
});
