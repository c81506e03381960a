/** Stories, pictures and reports agree on which messages are replies. Rust writes an unset field as null. */
import { describe, expect, test } from 'vitest';
import type { Delivery } from '../../../src/common/sim/network.ts';
import { trafficIn } from '../../../src/workbench/challenges/broadcast/traffic.ts';
import { storyOf } from '../../../src/workbench/explain/story.ts';
import { smallestPicture } from '../../../src/workbench/report/messages.ts';
import type { Event } from '../../../src/workbench/run/trace.ts';
import { delivery, inputOf } from '../../support/workbench/report-runs.ts';
import { given, traceOf } from '../challenges/histories.ts';
import { picture } from './report-pictures.ts';

const eventsOf = (deliveries: readonly Delivery[]): Event[] =>
  deliveries.map((each) => ({ kind: 'message', delivery: each }));

const linesOf = (deliveries: readonly Delivery[]) =>
  storyOf({ events: eventsOf(deliveries), operations: [], isEndless: false }, undefined);

/** Counts the dashed arrows in the picture of the smallest run, and in the message diagram of the report. */
const dashedArrowsFor = (deliveries: Delivery[]): number[] =>
  [
    smallestPicture(linesOf(deliveries).flatMap(({ rows }) => rows)).drawing,
    picture(inputOf([], { deliveries, window: { fromMs: 0, toMs: 20 } }), 'messages.svg'),
  ].map((svg) => [...svg.matchAll(/class="[^"]*\bdashed\b/g)].length);

describe.each([
  [{}, 'request'],
  [{ in_reply_to: null }, 'request'],
  [{ in_reply_to: 0 }, 'reply'],
  [{ in_reply_to: 7 }, 'reply'],
])('a message between nodes with %j is a %s', (fields, kind) => {
  const isReply = kind === 'reply';
  const deliveries = [delivery(1, 'n0', 'n1', { type: 'gossip', message: 1001, ...fields })];

  test('in the story', () => {
    expect(linesOf(deliveries)[0]?.text).toContain(isReply ? 'n0 answers n1 with' : 'n0 sends n1');
  });

  test('in both pictures', () => {
    expect(dashedArrowsFor(deliveries)).toEqual(isReply ? [1, 1] : [0, 0]);
  });

  test('in the analysis of a broadcast', () => {
    const trace = { ...traceOf([given(1001)]), nodeIds: ['n0', 'n1'], events: eventsOf(deliveries) };
    expect(trafficIn(trace, () => true)?.batches).toBe(isReply ? 0 : 1);
  });
});

test('both pictures show the answer of a store as a reply, even if the request has the msg_id 0', () => {
  const deliveries = [
    delivery(1, 'n0', 'seq-kv', { type: 'read', key: 'a', msg_id: 0 }),
    delivery(2, 'seq-kv', 'n0', { type: 'read_ok', value: 1, in_reply_to: 0 }),
  ];
  expect(dashedArrowsFor(deliveries)).toEqual([1, 1]);
});
