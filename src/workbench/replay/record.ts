/** Adds the node's messages to a fixture that lacks them. */
import { isDeepStrictEqual } from 'node:util';
import { type Body, type Message, isMessageId } from '../../common/message.ts';
import { isObject } from '../../common/runtime/json.ts';
import {
  Conversation,
  type ConversationOptions,
  OpenRequests,
  repliedKey,
  requestKey,
} from './conversation.ts';
import type { Difference, Fixture } from './replay.ts';

/**
 * Resolves with the text of a fixture that has both sides of the conversation. It has the messages that the node sends in
 * each of two runs, with `"*"` for values that differ. Resolves with a difference if the node breaks the protocol.
 */
export async function record(fixture: Fixture, options: ConversationOptions): Promise<string | Difference> {
  const first = await listen(fixture, options, []);
  if (!Array.isArray(first)) return first;
  // The node answers some requests while its own are open. The second run waits for these replies.
  const second = await listen(fixture, options, first.at(-1) ?? []);
  if (!Array.isArray(second)) return second;
  const others = first.flat();
  const open = new OpenRequests();
  const repliedTo = fixture.lines.map(({ message }) => message.body['in_reply_to']).filter(isMessageId);
  let lastId = Math.max(0, ...repliedTo);
  const lines = fixture.text.trimEnd().split(/\r?\n/);
  for (const [index, { number, message }] of fixture.lines.entries()) {
    open.add(message);
    for (const { src, dest, body } of second[index] ?? []) {
      const isAlike = (other: Message): boolean =>
        other.dest === dest && ['type', 'in_reply_to'].every((key) => other.body[key] === body[key]);
      const match = others.findIndex(isAlike);
      const [other] = match === -1 ? [] : others.splice(match, 1);
      if (other === undefined) continue;
      const common = commonOf(body, other.body);
      // The id is random, so no reply in the fixture is meant for it.
      if (common['msg_id'] === '*') common['msg_id'] = ++lastId;
      const expected = { src, dest, body: common };
      if (open.isRepeatedBy(expected)) continue;
      open.add(expected);
      lines[number - 1] += `\n${JSON.stringify(expected)}`;
    }
  }
  return `${lines.join('\n')}\n`;
}

/** Merges two bodies, with `"*"` for each value that differs. */
const commonOf = (one: Body, other: Body): Record<string, unknown> =>
  Object.fromEntries(
    Object.keys({ ...one, ...other }).map((key) => {
      const [a, b] = [one[key], other[key]];
      // Names may be random, too, such as the keys of totals.
      const haveSameKeys = isObject(a) && isObject(b) && isDeepStrictEqual(Object.keys(a), Object.keys(b));
      if (haveSameKeys) return [key, commonOf(a, b)];
      return [key, isDeepStrictEqual(a, b) ? a : '*'];
    }),
  );

/**
 * Resolves with the node's messages after each delivery. Delivers the next message when the node has nothing more to
 * say.
 */
async function listen(
  { nodeId, lines }: Fixture,
  options: ConversationOptions,
  awaited: readonly Message[],
): Promise<Message[][] | Difference> {
  const conversation = new Conversation(nodeId, options);
  const { open } = conversation;
  const sent: Message[][] = [];
  let isSilent = false;
  try {
    for (const { number, message } of lines) {
      const reaction: Message[] = [];
      sent.push(reaction);
      conversation.deliver(message);
      open.add(message);
      const isAwaited = awaited.some((reply) => repliedKey(reply) === requestKey(message));
      const isDue = (): boolean => open.areDueFrom(nodeId) || (isAwaited && open.has(message));
      const untilMs = conversation.deadlineMs();
      while (!isSilent && isDue()) {
        const event = await conversation.next(untilMs);
        if (typeof event === 'string') return { line: number, expected: [], actual: event };
        if (event !== undefined) {
          reaction.push(event);
          open.add(event);
        } else if (message.body['type'] === 'init') {
          const body = { type: 'init_ok', in_reply_to: message.body['msg_id'] };
          const expected = [{ src: nodeId, dest: message.src, body }];
          return { line: number, expected, actual: conversation.silence };
        } else {
          isSilent = true;
        }
      }
    }
    for await (const event of conversation.rest(true)) {
      if (typeof event === 'string') return { line: lines.at(-1)?.number ?? 0, expected: [], actual: event };
      sent.at(-1)?.push(event);
    }
    return sent;
  } finally {
    await conversation.end();
  }
}
