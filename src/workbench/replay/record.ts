/** Completes a fixture that only contains a node's input, by running the node and adding the messages that it sends. */
import { isDeepStrictEqual } from 'node:util';
import { type Body, type Message, isMessageId } from '../../common/message.ts';
import { isObject } from '../../common/runtime/json.ts';
import { listIn } from '../facts/messages.ts';
import {
  Conversation,
  type ConversationOptions,
  OpenRequests,
  repliedKey,
  requestKey,
} from './conversation.ts';
import { type Difference, type Fixture, linesIn } from './replay.ts';

/**
 * Runs the node twice on the fixture, and resolves with the fixture's text plus the node's messages. Only messages that
 * the node sent in both runs are added, with `"*"` for values that differed between the runs. Resolves with a
 * `Difference` instead if the node violates the protocol.
 */
export async function record(fixture: Fixture, options: ConversationOptions): Promise<string | Difference> {
  const first = await listen(fixture, options, []);
  if (!Array.isArray(first)) return first;
  // A node may answer a request while its own requests are still open, and the first run does not wait for such
  // replies. The second run waits for the replies that came at the end of the first, to record them in the right place.
  const second = await listen(fixture, options, first.at(-1) ?? []);
  if (!Array.isArray(second)) return second;
  const others = new Map<string, Message[]>();
  for (const message of first.flat()) listIn(others, roleOf(message)).push(message);
  const open = new OpenRequests(fixture.nodeId);
  const repliedTo = fixture.lines.map(({ message }) => message.body['in_reply_to']).filter(isMessageId);
  let lastId = repliedTo.reduce((largest, id) => Math.max(largest, id), 0);
  const lines = linesIn(fixture.text.trimEnd());
  for (const [index, { number, message }] of fixture.lines.entries()) {
    open.add(message);
    for (const { src, dest, body } of second[index] ?? []) {
      const other = others.get(roleOf({ src, dest, body }))?.shift();
      if (other === undefined) continue;
      const common = commonOf(body, other.body);
      // The `msg_id` differed between the runs, so no reply in the fixture can refer to it. Assign an unused id.
      if (common['msg_id'] === '*') common['msg_id'] = ++lastId;
      const expected = { src, dest, body: common };
      if (open.isRepeatedBy(expected)) continue;
      open.add(expected);
      lines[number - 1] += `\n${JSON.stringify(expected)}`;
    }
  }
  return `${lines.join('\n')}\n`;
}

/** Returns a text that is the same for the messages that correspond to each other in two runs. */
const roleOf = ({ dest, body }: Message): string => JSON.stringify([dest, body['type'], body['in_reply_to']]);

/** Merges two message bodies, replacing each value that differs with `"*"`. */
const commonOf = (one: Body, other: Body): Record<string, unknown> =>
  Object.fromEntries(
    Object.keys({ ...one, ...other }).map((key) => {
      const [a, b] = [one[key], other[key]];
      // Compare nested objects field by field only if their keys match. Keys can be random too, such as replica ids.
      const haveSameKeys = isObject(a) && isObject(b) && isDeepStrictEqual(Object.keys(a), Object.keys(b));
      if (haveSameKeys) return [key, commonOf(a, b)];
      return [key, isDeepStrictEqual(a, b) ? a : '*'];
    }),
  );

/**
 * Delivers the messages of the fixture one by one, and resolves with the messages that the node sent after each. Before
 * the next delivery, it waits until no reply is due from the node, and for any matching reply in `awaited`. Resolves
 * with a `Difference` if the node violates the protocol or does not answer `init`.
 */
async function listen(
  { nodeId, lines }: Fixture,
  options: ConversationOptions,
  awaited: readonly Message[],
): Promise<Message[][] | Difference> {
  const conversation = new Conversation(nodeId, options);
  const { open } = conversation;
  const sent: Message[][] = [];
  const awaitedKeys = new Set(awaited.map(repliedKey));
  let isSilent = false;
  try {
    for (const { number, message } of lines) {
      const reaction: Message[] = [];
      sent.push(reaction);
      conversation.deliver(message);
      open.add(message);
      const isAwaited = awaitedKeys.has(requestKey(message));
      const isDue = (): boolean => open.isReplyDue || (isAwaited && open.has(message));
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
