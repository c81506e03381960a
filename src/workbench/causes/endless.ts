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
  if (!isEndless) return [];
  const latest = sent.slice(-MANY);
  const answer = latest.find((message) => answersAnswer(message, sent));
  if (answer === undefined) {
    const last = latest.findLast((message) => !isAnswer(message)) ?? latest.at(-1);
    if (last === undefined) return [];
    const { src, dest, body } = last;
    return [{ id: 'never-stops', evidence: `${src} passed on to ${dest} what both knew: ${shown(body)}` }];
  }
  const { src, dest, body } = answer;
  const evidence = `${src} answered a message of ${dest} that was no request: ${shown(body)}`;
  return [{ id: 'answers-answers', evidence }];
}

/** Go writes a field that was not set as 0. */
const isAnswer = ({ body }: Message): boolean => (body['in_reply_to'] ?? 0) !== 0;

/** A message that answers one without a msg_id, or one that was an answer itself. */
function answersAnswer(message: Message, sent: readonly Message[]): boolean {
  const { src, dest, body } = message;
  const { type, in_reply_to: of } = body;
  const heard = sent.filter((other) => other.src === dest && other.dest === src);
  if (!isAnswer(message))
    return heard.some(
      (other) => `${String(other.body['type'])}_ok` === type && other.body['msg_id'] === undefined,
    );
  // An answer may keep the msg_id of its request, so only the numbers tell whether each answer had a request.
  const requests = heard.filter((other) => !isAnswer(other) && isEqual(other.body['msg_id'], of));
  const answers = sent.filter(
    (other) => other.src === src && other.dest === dest && isEqual(other.body['in_reply_to'], of),
  );
  return answers.length > requests.length;
}
