/** Names the cause of messages between nodes that never end. */
import type { Message } from '../../common/message.ts';
import { isEqual } from '../run/services.ts';
import type { Trace } from '../run/trace.ts';
import { shown } from '../run/words.ts';
import type { Found, Remedies } from './causes.ts';
import { isPeerMessage } from './peer-messages.ts';

/** For challenges in which nodes pass on what they hear. */
export const ending: Remedies = {
  'answers-answers':
    'Answer only requests: messages that have a msg_id and are no answers themselves. The other node takes any other answer for ' +
    'a new message, and answers that too.',
  'never-stops':
    'Pass on only what is new to the node: in a circle of nodes, the rest would come back for ever.',
};

/** Enough for all kinds of messages that go round. */
const MANY = 100;

export function whyEndless({ events, isEndless }: Trace): Found[] {
  const sent = events.filter(isPeerMessage).map(({ delivery }) => delivery.message);
  const last = sent.at(-1);
  if (!isEndless || last === undefined) return [];
  const answer = sent.slice(-MANY).find((message) => answersAnswer(message, sent));
  if (answer === undefined) {
    const { src, dest, body } = last;
    return [{ id: 'never-stops', evidence: `${src} passed on to ${dest} what both knew: ${shown(body)}` }];
  }
  const { src, dest, body } = answer;
  const evidence = `${src} answered a message of ${dest} that was no request: ${shown(body)}`;
  return [{ id: 'answers-answers', evidence }];
}

/** A message that answers one without a msg_id, or one that was an answer itself. */
function answersAnswer({ src, dest, body }: Message, sent: readonly Message[]): boolean {
  const { type, in_reply_to: of } = body;
  if (of === undefined || of === null) {
    const [, request] = /^(.*)_ok$/.exec(String(type)) ?? [];
    return sent.some((other) => other.body['type'] === request && other.body['msg_id'] === undefined);
  }
  const request = sent.findLast(
    (other) => other.src === dest && other.dest === src && isEqual(other.body['msg_id'], of),
  );
  return request === undefined || request.body['in_reply_to'] !== undefined;
}
