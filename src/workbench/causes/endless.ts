/** Explains why nodes keep sending each other messages forever. */
import { isReply, messagesOf, type SentMessage } from '../facts/messages.ts';
import { isBetweenNodes } from '../hosts/addresses.ts';
import type { Trace } from '../run/trace.ts';
import { shown } from '../run/words.ts';
import { because, type Finding } from './causes.ts';

/** How many of the latest messages are examined. This is enough to include every type of message in the loop. */
const SAMPLE_SIZE = 100;

/**
 * Returns the cause of an endless exchange of messages, or an empty array if the run had none. The cause is
 * `answers-answers` if a node replied to something that was not a request, and `never-stops` otherwise.
 */
export function whyEndless({ events, isEndless }: Trace): Finding[] {
  if (!isEndless) return [];
  const { all, replies } = messagesOf(events);
  const sent = all.filter(isBetweenNodes);
  const acknowledgesNonRequest = ({ src, dest, body: { type } }: SentMessage): boolean =>
    sent
      .filter((other) => other.src === dest && other.dest === src)
      .some(({ body }) => `${String(body['type'])}_ok` === type && body['msg_id'] === undefined);
  // Only messages that arrived are sampled. Most dropped messages are retries from timers, and not part of the loop.
  const latest = sent.filter(({ receivedMs }) => receivedMs !== undefined).slice(-SAMPLE_SIZE);
  const needless = latest.find((each) => (isReply(each) ? !replies.has(each) : acknowledgesNonRequest(each)));
  const example = needless ?? latest.findLast((each) => !isReply(each)) ?? latest.at(-1);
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
