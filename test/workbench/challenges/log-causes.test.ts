/** A cause of a wrong log is named only if the trace has its evidence. */
import { expect, test } from 'vitest';
import { anomaliesInLog, overlookedInLog } from '../../../src/workbench/challenges/log/checker.ts';
import { causeOf, FINAL, poll, send, type Step, traceOf } from './histories.ts';
import { log, type Node } from './nodes.ts';
import { foundIn } from './told.ts';

const N1 = { node: 'n1' };

// prettier-ignore
test.each<[what: string, steps: readonly Step[], anomaly: string, id: string | undefined]>([
  ['offsets in the order of text', [send(1, 1), send(2, 2), send(3, 10), poll(0, [[1, 1], [10, 3], [2, 2]])], 'int-nonmonotonic-poll', 'sorted-as-text'],
  ['the same after a gap', [send(1, 1), send(2, 2), send(3, 10), poll(0, [[1, 1], [10, 3]]), poll(0, [[10, 3], [2, 2]])], 'int-nonmonotonic-poll', 'sorted-as-text'],
  ['offsets that are compared as text', [poll(10, [[2, 2], [10, 3]])], 'nonmonotonic-poll', 'sorted-as-text'],
  ['offsets in another order', [poll(0, [[2, 2], [1, 1]])], 'int-nonmonotonic-poll', 'unsorted-poll'],
  ['an offset twice in a poll', [poll(0, [[1, 1], [1, 1]])], 'int-nonmonotonic-poll', undefined],
  ['a gap at a message that was stored', [send(2, 1), poll(0, [[0, 1], [2, 3]])], 'int-poll-skip', undefined],
  ['a gap at a message of another log', [send(2, 1, N1), poll(0, [[0, 1], [2, 3]])], 'int-poll-skip', 'own-logs'],
  ['an offset twice at one of two nodes', [send(1, 0), send(2, 0), poll(0, [], N1)], 'inconsistent-offsets', undefined],
  ['a send with another offset', [send(7, 1), poll(0, [[0, 7]], FINAL)], 'duplicate', 'wrong-offset'],
  ['a message twice in a poll', [send(7, 1), poll(0, [[0, 7], [1, 7]], FINAL)], 'duplicate', 'stores-twice'],
  ['polls that count from 0', [send(7, 1), poll(0, [[0, 7]]), poll(0, [[1, 7]], FINAL)], 'duplicate', undefined],
  ['swapped pairs of small numbers', [send(1, 0), send(2, 1), poll(0, [[1, 0], [2, 1]], FINAL)], 'inconsistent-offsets', 'swaps-pair'],
  ['a lost message that equals an offset', [send(1, 0), send(2, 1), poll(0, [[1, 2]], FINAL)], 'lost-write', undefined],
  ['nothing from below the first offset', [send(7, 1000), poll(0, [], FINAL)], 'unseen', 'needs-exact-offset'],
  ['nothing from a hole', [send(7, 0), send(8, 10), poll(0, [[0, 7]], FINAL), poll(1, [], FINAL)], 'unseen', 'needs-exact-offset'],
  ['nothing from the offset of the message', [send(7, 0), poll(0, [], FINAL)], 'unseen', undefined],
  ['a refused send that is polled', [send(1, undefined, { outcome: 'fail' }), poll(0, [[0, 1]])], 'G1a', 'refused-but-stored'],
])('%s', (_, steps, anomaly, id) => {
  const [first] = anomaliesInLog(traceOf(steps));
  expect([first?.anomaly, causeOf(first)?.id]).toEqual([anomaly, id]);
});

test('a gap that a later send fills is not said to have been taken', () => {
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

test('a node that passes a send on and answers another offset is told both', async () => {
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

test('commits that are written twice are not blamed for a wrong send', async () => {
  const node: Node = (ports) => {
    const handle = log()(ports);
    return (body, src) => (body['msg'] === 103 ? { type: 'send_ok', offset: 0 } : handle(body, src));
  };
  const plan = 'send k1 n0, commit k1 n0, send k1 n0, poll n1, commit k1 n1, send k1 n0';
  expect((await foundIn('5b', plan, node)).cause).toBeUndefined();
});

test('a missing message is named with its key', () => {
  const [first] = overlookedInLog(traceOf([send(101, 0), poll(0, [], FINAL)]));
  expect(first?.problem).toBe('n0 did not return message 101 of key 1');
});
