/** Tests how a node dispatches requests, and the order in which it begins them. No time passes in these tests. */
import { describe, expect, test } from 'vitest';
import { gTotal } from '../../src/common/crdt/g-counter.ts';
import type { Message } from '../../src/common/message.ts';
import { silent } from '../../src/common/runtime/log.ts';
import { streams } from '../../src/common/sim/random.ts';
import { VirtualClock } from '../../src/common/sim/virtual-clock.ts';
import { type Handler, MaelstromNode } from '../../src/node/message-loop.ts';
import { counterNodeDefaults, createCounterNode } from '../../src/node/options.ts';
import { RequestError } from '../../src/node/requests.ts';
import { add, init, read, replyTo, toNode } from '../support/process/node-process.ts';

const settle = (): Promise<void> => new Promise(setImmediate);

/** Returns a node whose counter finishes no add until it is closed. */
async function setUp(isSequential: boolean) {
  const begun: number[] = [];
  const replies: Message['body'][] = [];
  const rejections: ((error: unknown) => void)[] = [];
  const node = new MaelstromNode({
    isSequential,
    createCounter: () => ({
      add(delta) {
        begun.push(delta);
        return new Promise((_, reject) => void rejections.push(reject));
      },
      read: async () => 0,
      handlers: new Map<string, Handler>([
        ['echo', async ({ text }) => ({ type: 'echo_ok', text })],
        ['bug', () => Promise.reject(new TypeError('a bug'))],
      ]),
      close() {
        for (const reject of rejections) reject(new RequestError('timeout', 'closed'));
      },
    }),
    isDelta: gTotal.isDelta,
    send: ({ body }) => void replies.push(body),
    replyTimeoutMs: 1000,
    clock: new VirtualClock(),
    random: streams(1)('n1'),
    log: silent,
  });
  node.deliver(init());
  await settle();
  replies.length = 0;
  return { node, begun, replies };
}

test('a concurrent node begins a request while an earlier request is unanswered', async () => {
  const { node, begun } = await setUp(false);
  for (const id of [2, 3]) node.deliver(add(id, id));
  expect(begun).toEqual([2, 3]);
});

test.each([
  ['is addressed to another node', { ...add(3, 5), dest: 'n2' }],
  ['repeats the msg_id of an earlier add', add(2, 5)],
])('a node counts an add that %s', async (_, second) => {
  const { node, begun } = await setUp(false);
  for (const request of [add(2, 5), second]) node.deliver(request);
  expect(begun).toEqual([5, 5]);
});

test.each([
  ['replies with the result of that handler', 'echo', { type: 'echo_ok', text: 'hello' }],
  ['replies with the indefinite error 13 if that handler has a bug', 'bug', { type: 'error', code: 13 }],
])('a node whose counter handles a further type of request %s', async (_, type, reply) => {
  const { node, replies } = await setUp(false);
  node.deliver(toNode({ type, msg_id: 2, text: 'hello' }));
  await settle();
  expect(replies).toMatchObject([{ ...reply, in_reply_to: 2 }]);
});

describe('a sequential node', () => {
  test("handles its combiner's reply ahead of queued requests, and then begins those requests together", async () => {
    const sent: Message[] = [];
    const node = createCounterNode({
      ...counterNodeDefaults,
      workload: 'g-counter',
      storeName: 'memory',
      counter: 'combined',
      send: (message) => void sent.push(message),
      clock: new VirtualClock(),
      random: streams(1)('n1'),
      log: silent,
    });
    for (const request of [init('n1', ['n0', 'n1']), add(2, 5), read(3), add(4, 1)]) node.deliver(request);
    await settle();
    expect(sent.map(({ body }) => body['type'])).toEqual(['init_ok', 'combine']);

    const reply = { type: 'combine_ok', totals: {}, alone: true };
    for (const combine of sent.splice(0).slice(1)) node.deliver(replyTo(combine, reply));
    await settle();
    expect(sent.map(({ body }) => body['type'])).toEqual(['add_ok', 'combine', 'combine']);
  });

  test('fails its queued requests with a definite error when it is closed, and never begins them', async () => {
    const { node, begun, replies } = await setUp(true);
    for (const id of [2, 3, 4]) node.deliver(add(id, id));
    await settle();
    node.close();
    await node.drained();
    expect(begun).toEqual([2]);
    expect(replies).toMatchObject([
      { in_reply_to: 2, code: 0 },
      { in_reply_to: 3, code: 11 },
      { in_reply_to: 4, code: 11 },
    ]);
  });
});
