/** Explains why nodes keep sending each other messages forever. */
import { isReply, messagesOf, type SentMessage } from '../facts/messages.ts';
import { isBetweenNodes } from '../hosts/addresses.ts';
import type { Trace } from '../run/trace.ts';
import { shown } from '../run/words.ts';
import { because, type Cause, type Finding } from './causes.ts';

/** How many of the latest messages are examined. This is enough to include every type of message in the loop. */
const SAMPLE_SIZE = 100;

/** Whether a cause is one of those that `whyEndless` finds. */
export const isEndlessCause = ({ id }: Cause): boolean => id === 'answers-answers' || id === 'never-stops';

/** Whether a message answers another one. The answer to a message without a `msg_id` only shows that in its type. */
const isAnswer = (message: SentMessage): boolean =>
  isReply(message) || String(message.body['type']).endsWith('_ok');

/**
 * Whether an answer can keep an exchange going, given that its `in_reply_to` matches no request. One acknowledgement for
 * each message is harmless, unless that message is itself an answer. `sent` are all messages between nodes.
 */
function isNeedless(answer: SentMessage, sent: readonly SentMessage[]): boolean {
  const { src, dest } = answer;
  const { type } = answer.body;
  const acknowledged = sent
    .filter((each) => each.src === dest && each.dest === src && each.receivedMs !== undefined)
    .filter(({ body }) => `${String(body['type'])}_ok` === type);
  // No received message has the type that this answer acknowledges. It is then only needless if it claims to be a reply.
  if (acknowledged.length === 0) return isReply(answer);
  const answers = sent.filter((each) => each.src === src && each.dest === dest && each.body['type'] === type);
  return answers.length > acknowledged.length || acknowledged.some(isAnswer);
}

/**
 * Returns the cause of an endless exchange of messages, or an empty array if the run had none. The cause is
 * `answers-answers` if a node replied to an answer, or replied needlessly, and `never-stops` otherwise.
 */
export function whyEndless({ events, isEndless }: Trace): Finding[] {
  if (!isEndless) return [];
  const { all, replies } = messagesOf(events);
  const sent = all.filter(isBetweenNodes);
  // Only messages that arrived are sampled. Most dropped messages are retries from timers, and not part of the loop.
  const latest = sent.filter(({ receivedMs }) => receivedMs !== undefined).slice(-SAMPLE_SIZE);
  const needless = latest.find((each) => isAnswer(each) && !replies.has(each) && isNeedless(each, sent));
  const example = needless ?? latest.findLast((each) => !isAnswer(each)) ?? latest.at(-1);
  if (example === undefined) return [];
  const { src, dest, body, exact } = example;
  return needless === undefined
    ? [
        because(
          'never-stops',
          `The nodes never stop sending messages to each other. One of the last, from ${src} to ${dest}, was ${shown(body)}.`,
          exact,
        ),
      ]
    : [
        because(
          'answers-answers',
          `${src} replied with ${shown(body)} to a message from ${dest} that was not a request.`,
          exact,
        ),
      ];
}
