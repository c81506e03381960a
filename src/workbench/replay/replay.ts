/**
 * Replays a recorded conversation to one node, and compares its messages.
 *
 * A fixture has one message a line: those that the node receives, and those that it must send, with its own name in
 * `src`. It starts with init. Empty lines and lines that begin with `#` are for people. The node can send the
 * messages expected between two deliveries in any order. The `msg_id`s of its requests are only names: it chooses its
 * own, and replies to them are translated. `"*"` in an expected message matches anything.
 */
import { decodeMessage, type Message } from '../../common/message.ts';
import { Conversation, type ConversationOptions, isReply, matches } from './conversation.ts';

interface Line {
  readonly number: number;
  readonly message: Message;
}

export interface Fixture {
  readonly text: string;
  readonly nodeId: string;
  readonly lines: readonly Line[];
}

/** The text is not a fixture. The message names the line. */
export class FixtureError extends Error {}

export interface Difference {
  /** The line of the fixture at which the node departed from it. */
  readonly line: number;
  /** The messages that would have been right. */
  readonly expected: readonly Message[];
  /** The message that came instead, or a sentence about what happened. */
  readonly actual: Message | string;
}

/** Reads a fixture. Throws a FixtureError. */
export function parseFixture(text: string): Fixture {
  const lines: Line[] = [];
  for (const [index, line] of text.split('\n').entries()) {
    if (/^\s*(?:#|$)/.test(line)) continue;
    const message = decodeMessage(line);
    if (message === undefined) throw new FixtureError(`line ${index + 1} is not a message`);
    lines.push({ number: index + 1, message });
  }
  const init = lines[0]?.message.body;
  if (init?.['type'] !== 'init' || typeof init['node_id'] !== 'string') {
    throw new FixtureError('the first message is not an init that names the node');
  }
  return { text, nodeId: init['node_id'], lines };
}

/** Whether a fixture has nothing that the node must send. */
export const expectsNothing = ({ nodeId, lines }: Fixture): boolean =>
  lines.every(({ message }) => message.src !== nodeId);

/** The limit of runs, if timing may have decided each of them. */
const MAX_RUNS = 4;

/**
 * Resolves with the first difference, or undefined if there is none. One run is not always enough on a busy machine: a node
 * may ask elsewhere because our answer is late, and an error may come so late that the end of its input seems to cause it.
 */
export async function replay(
  fixture: Fixture,
  options: ConversationOptions,
): Promise<Difference | undefined> {
  let endsInput = true;
  for (let runs = 1; ; runs++) {
    const conversation = new Conversation(fixture.nodeId, options);
    const difference = await compare(fixture, conversation, endsInput);
    await conversation.end();
    const isSure =
      difference === undefined
        ? !endsInput || !(conversation.hasFailed || conversation.hasGivenUp)
        : typeof difference.actual === 'string' || isReply(difference.actual);
    if (isSure || runs === MAX_RUNS) return difference;
    // The node failed because its input ended or because of a message. In the latter case, it also fails while input goes on.
    endsInput = !conversation.hasFailed;
  }
}

async function compare(
  fixture: Fixture,
  conversation: Conversation,
  endsInput: boolean,
): Promise<Difference | undefined> {
  const ids = new Map<unknown, unknown>();
  let expected: Line[] = [];
  for (const line of fixture.lines) {
    if (line.message.src === fixture.nodeId) {
      expected.push(line);
      continue;
    }
    const difference = await expectAll(expected, conversation, ids);
    if (difference !== undefined) return difference;
    expected = [];
    conversation.open.add(line.message);
    conversation.deliver(translate(line.message, ids));
  }
  const difference = await expectAll(expected, conversation, ids);
  if (difference !== undefined) return difference;
  const { value: actual } = await conversation.rest(endsInput).next();
  return actual === undefined ? undefined : { line: fixture.lines.at(-1)?.number ?? 0, expected: [], actual };
}

/** Waits for all expected messages. Any other message must repeat an open request. */
async function expectAll(
  lines: readonly Line[],
  conversation: Conversation,
  ids: Map<unknown, unknown>,
): Promise<Difference | undefined> {
  const missing = [...lines];
  let untilMs = conversation.deadlineMs();
  for (let [first] = missing; first !== undefined; [first] = missing) {
    const actual = (await conversation.next(untilMs)) ?? conversation.silence;
    const match = missing.findIndex((line) => typeof actual !== 'string' && matches(line.message, actual));
    const [met] = match === -1 ? [] : missing.splice(match, 1);
    if (met !== undefined && typeof actual !== 'string') {
      conversation.open.add(met.message);
      ids.set(met.message.body['msg_id'], actual.body['msg_id']);
      untilMs = conversation.deadlineMs();
    } else if (typeof actual === 'string' || !conversation.open.isRepeatedBy(actual)) {
      return { line: first.number, expected: missing.map((line) => line.message), actual };
    }
  }
  return undefined;
}

/** Gives a reply to one of the node's own requests the id that the node chose for that request. */
function translate(message: Message, ids: ReadonlyMap<unknown, unknown>): Message {
  const inReplyTo = message.body['in_reply_to'];
  if (!ids.has(inReplyTo)) return message;
  return { ...message, body: { ...message.body, in_reply_to: ids.get(inReplyTo) } };
}
