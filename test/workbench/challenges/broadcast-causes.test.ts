/** A lost or endless broadcast gets a cause only if the trace has evidence for that cause. */
import { expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { whyEndless } from '../../../src/workbench/causes/endless.ts';
import { storyOf } from '../../../src/workbench/explain/story.ts';
import type { Event } from '../../../src/workbench/run/trace.ts';
import { traceOf } from './histories.ts';
import { broadcast, echo, type Node } from './nodes.ts';
import { foundIn } from './first-counterexample.ts';

/** Returns the cause of an endless run in which n0 and n1 take turns to send these bodies. */
function endlessCause(...bodies: readonly Body[]) {
  const events = bodies.map((body, id): Event => {
    const message = { src: `n${id % 2}`, dest: `n${1 - (id % 2)}`, body };
    return { kind: 'message', delivery: { id, message, sentMs: id, receivedMs: id } };
  });
  return whyEndless({ ...traceOf([]), events, isEndless: true })[0];
}

const tell = { type: 'tell', msg_id: 1 };
const kept = { type: 'tell_ok', msg_id: 1, in_reply_to: 1 };

test('in an endless exchange, a reply that reuses the msg_id of its request is not mistaken for the request', () => {
  expect(endlessCause(tell, kept, tell, tell, kept, kept)).toMatchObject({
    id: 'never-stops',
    evidence: expect.not.stringContaining('tell_ok'),
  });
  expect(endlessCause(tell, kept, kept, kept)?.id).toBe('answers-answers');
});

test.each<[string, string, Body[]]>([
  ['each message once', 'never-stops', [{ type: 'tell' }, { type: 'tell_ok' }]],
  [
    'each message once, with in_reply_to 0',
    'never-stops',
    [{ type: 'tell' }, { type: 'tell_ok', in_reply_to: 0 }],
  ],
  [
    'each message once, with a made-up id',
    'never-stops',
    [{ type: 'tell' }, { type: 'tell_ok', in_reply_to: -1 }],
  ],
  ['an acknowledgement', 'answers-answers', [{ type: 'tell_ok' }, { type: 'tell_ok_ok' }]],
  [
    'an acknowledgement with the same type',
    'answers-answers',
    [
      { type: 'tell' },
      { type: 'tell_ok' },
      { type: 'tell_ok' },
      { type: 'tell_ok' },
      { type: 'tell_ok' },
      { type: 'tell_ok' },
    ],
  ],
])(
  'an endless exchange without msg_id in which a node acknowledges %s is diagnosed as %s',
  (_, id, bodies) => {
    const cause = endlessCause(...bodies, ...bodies);
    expect(cause?.id).toBe(id);
    expect(cause?.evidence.includes('tell_ok')).toBe(id === 'answers-answers');
  },
);

test.each([[{ Type: 'tell' }], [{ ...tell, in_reply_to: 0 }]])(
  'an endlessly repeated %j is diagnosed as endless forwarding, not as replies to replies',
  (body) => {
    expect(endlessCause(body, body, body)?.id).toBe('never-stops');
  },
);

/**
 * A node that stores every value it receives. The function that `spread` returns is called with the value of each
 * broadcast request, and with `undefined` for each read.
 */
const spreading =
  (spread: (...[ports]: Parameters<Node>) => (value: unknown) => void): Node =>
  (ports) => {
    const values: unknown[] = [];
    const onRequest = spread(ports);
    return async ({ type, message }) => {
      if (message !== undefined) values.push(message);
      if (type !== 'broadcast' && type !== 'read') return undefined;
      onRequest(message);
      // A trace has only the messages that arrive before its run ends.
      await pause(ports.clock, 5);
      return type === 'read' ? { type: 'read_ok', messages: [...values] } : { type: 'broadcast_ok' };
    };
  };

test('a node that forwards a value only when its next request arrives is diagnosed as no-timer', async () => {
  const node = spreading(({ others, tell: send }) => {
    let last: unknown;
    return (value) => {
      if (last !== undefined) for (const other of others) send(other, { type: 'tell', message: last });
      last = value;
    };
  });
  expect((await foundIn('3b', 'broadcast n2', node)).cause?.id).toBe('no-timer');
});

test.each([
  [[0], 'told-once', 'did not send it again'],
  [[0, 10, 20], 'gives-up', '3 times'],
])(
  'a node that sends a value only after %j ms, during a partition, is diagnosed as %s',
  async (times, id, words) => {
    const node = spreading(({ others, tell: send, clock }) => (message) => {
      for (const ms of message === undefined ? [] : times)
        for (const other of others) clock.after(ms, () => send(other, { type: 'tell', message }));
    });
    const { cause } = await foundIn('3c', 'partition n0, broadcast n0, pause 500', node);
    expect(cause).toMatchObject({ id, evidence: expect.stringContaining(words) });
  },
);

test.each<[plan: string, node: Node]>([
  ['broadcast n0', () => () => undefined],
  ['broadcast n0, kill n0', broadcast({ tells: () => [] })],
])('the remedy for the failing plan "%s" does not mention a key-value store', async (plan, node) => {
  expect((await foundIn('3b', plan, node)).cause?.remedy).not.toContain('store');
});

test('the story shows the whole body of a message that has no type', async () => {
  const node = spreading(({ tell: send }) => (value) => {
    if (value !== undefined) send('n1', { Type: 'tell' });
  });
  const { trace } = await foundIn('3b', 'broadcast n0', node);
  expect(storyOf(trace, undefined).map(({ text }) => text)).toContain('    n0 sends n1 {"Type":"tell"}');
});

test('a crash with "concurrent map writes" is diagnosed as a missing lock (no-lock)', async () => {
  const node = echo(() => {
    throw new Error('fatal error: concurrent map writes');
  });
  expect((await foundIn('1', 'echo n0', node)).cause?.id).toBe('no-lock');
});

test('a 0 in a heartbeat is not mistaken for the broadcast value 0 if the sender does not know that value', async () => {
  const node: Node = (ports) => {
    for (const other of ports.others)
      ports.clock.after(50, () => ports.tell(other, { type: 'beat', round: 0 }));
    return spreading(() => () => {})(ports);
  };
  expect((await foundIn('3b', 'broadcast 0 n1', node)).cause?.id).toBeOneOf(['tells-nobody', undefined]);
});
