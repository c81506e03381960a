/**
 * Replays a recorded conversation (a fixture) to one node, and checks that the node sends the expected messages.
 *
 * A fixture has one JSON message per line, beginning with `init`. A message whose `src` is the node is expected from
 * the node, and every other message is delivered to it. Empty lines and lines that begin with `#` are ignored.
 *
 * The node may send the messages that are expected between two deliveries in any order. It may also choose its own
 * `msg_id`s: the replies in the fixture are rewritten to refer to them. `"*"` in an expected message matches anything.
 */
import { decodeMessage, isBlankOrComment, type Message } from '../../common/message.ts';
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

/** Thrown if a text is not a valid fixture. The message says which line is wrong. */
export class FixtureError extends Error {}

export interface Difference {
  /** The number of the line in the fixture at which the node behaved differently. */
  readonly line: number;
  /** The messages that the node could have sent at this point. Empty if it should have sent nothing more. */
  readonly expected: readonly Message[];
  /** The message that the node sent instead, or a description of what happened, such as a crash or a timeout. */
  readonly actual: Message | string;
}

/** Splits a text at the same line endings as the node does. */
export const linesIn = (text: string): string[] => text.split(/\r\n?|\n/);

/** Parses a fixture. Throws a FixtureError if a line is not a message, or if the first message is not `init`. */
export function parseFixture(text: string): Fixture {
  const lines: Line[] = [];
  for (const [index, line] of linesIn(text).entries()) {
    if (isBlankOrComment(line)) continue;
    const message = decodeMessage(line);
    if (typeof message === 'string') throw new FixtureError(`line ${index + 1}: ${message}`);
    lines.push({ number: index + 1, message });
  }
  const init = lines[0]?.message.body;
  if (init?.['type'] !== 'init' || typeof init['node_id'] !== 'string') {
    throw new FixtureError('the first message must be an init with a node_id');
  }
  return { text, nodeId: init['node_id'], lines };
}

/** Whether a fixture contains only input, and no messages that the node is expected to send. */
export const expectsNothing = ({ nodeId, lines }: Fixture): boolean =>
  lines.every(({ message }) => message.src !== nodeId);

/** The maximum number of times that a fixture is replayed if its result may depend on timing. */
const MAX_RUNS = 4;

/**
 * Replays a fixture. Resolves with the first difference, or with undefined if the node behaved as expected.
 *
 * On a busy machine, the result of a single run can depend on timing, so the fixture is replayed again in two cases.
 * First, the node sent an unexpected request, perhaps only because our reply was late. Second, the node failed or gave
 * up after its input had ended, which may hide a real error that was merely slow to appear.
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
    // If the node failed, the cause is either the end of its input or one of the messages. Keep the input open in the
    // next run: if a message is the cause, the node will fail again.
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

/**
 * Waits until the node has sent all messages in `lines`, in any order, and records the `msg_id`s that it chose in
 * `ids`. Resolves with a difference if the node sends anything else, except for a retry of an open request.
 */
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

/** Rewrites the `in_reply_to` of a reply from the fixture to the `msg_id` that the node really used in its request. */
function translate(message: Message, ids: ReadonlyMap<unknown, unknown>): Message {
  const inReplyTo = message.body['in_reply_to'];
  if (!ids.has(inReplyTo)) return message;
  return { ...message, body: { ...message.body, in_reply_to: ids.get(inReplyTo) } };
}
