/** Tests the diagnosis of protocol mistakes, on messages that are written out in this file. */
import { expect, test } from 'vitest';
import type { Trace } from '../../../src/workbench/run/trace.ts';
import { protocolCauses } from '../../../src/workbench/causes/protocol.ts';
import type { Delivery } from '../../../src/common/sim/network.ts';
import { delivery } from '../../support/workbench/report-runs.ts';

/** Returns the causes in a run of one node. */
const causesIn = (deliveries: readonly Delivery[], outputs: Trace['outputs'] = []) =>
  protocolCauses({
    nodeIds: ['n0'],
    events: deliveries.map((each) => ({ kind: 'message', delivery: each })),
    operations: [],
    isEndless: false,
    stopped: undefined,
    protocolProblems: [],
    outputs,
  });

const asked = delivery(1, 'c0', 'n0', { type: 'add', delta: 3, msg_id: 7 });

test('a reply without in_reply_to and a reply whose in_reply_to matches no open request get different causes', () => {
  const reply = (body: object) => causesIn([asked, delivery(2, 'n0', 'c0', { type: 'add_ok', ...body })]);
  expect(reply({})).toEqual([
    {
      id: 'reply-without-in-reply-to',
      evidence:
        'n0 sent {"type":"add_ok"} to c0 at 0.002 s, without in_reply_to. c0 was waiting for the reply to add, msg_id 7.',
      messages: [1, 2],
    },
  ]);
  expect(reply({ in_reply_to: 7 })).toEqual([]);
  expect(reply({ in_reply_to: 8 })).toMatchObject([{ id: 'reply-to-wrong-request' }]);
});

test('a second reply to the same request is reported as a reply to a request that was already answered', () => {
  const replies = [2, 3].map((id) => delivery(id, 'n0', 'c0', { type: 'add_ok', in_reply_to: 7 }));
  const [cause] = causesIn([asked, ...replies]);
  expect(cause?.evidence).toContain('that request had already been answered');
});

test('silence is diagnosed only if a request has waited for seconds, and a missing newline only if the unfinished line is old', () => {
  const output = { node: 'n0', sent: 0, lastSentMs: 0, unanswered: 1, unfinished: undefined, endedMs: 5000 };
  const find = (of: Partial<Trace['outputs'][number]>) => causesIn([], [{ ...output, ...of }]);
  expect(find({})).toEqual([
    {
      id: 'nothing-arrives',
      evidence: 'Nothing arrived on the stdout of n0 for 5 s, although it was sent 1 message.',
    },
  ]);
  expect(find({ unanswered: 0 })).toEqual([]);
  expect(find({ endedMs: 1000 })).toEqual([]);
  const unfinished = { bytes: 23, text: '{"src":"n0","dest":"c0"', ageMs: 4000 };
  expect(find({ unfinished })).toMatchObject([{ id: 'no-line-end' }]);
  expect(find({ unfinished: { ...unfinished, ageMs: 1 } })).toEqual([]);
});

test('a first reply that arrives after the client has sent its next request is diagnosed as late, not as a duplicate', () => {
  const next = delivery(5001, 'c0', 'n0', { type: 'add', delta: 1, msg_id: 8 });
  const replies = [8, 7].map((of, at) =>
    delivery(5500 + at, 'n0', 'c0', { type: 'add_ok', in_reply_to: of }),
  );
  expect(causesIn([asked, next, ...replies])).toMatchObject([
    { id: 'answers-late', evidence: expect.stringContaining('5.5 s after the request') },
  ]);
});
