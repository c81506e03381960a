/** Names the cause of messages between nodes that never end. */
import { isReply, messagesOf, type Sent } from '../facts/messages.ts';
import { isBetweenNodes } from '../hosts/addresses.ts';
import type { Trace } from '../run/trace.ts';
import { shown } from '../run/words.ts';
import { because, type Found } from './causes.ts';

/** Enough for all kinds of messages that go round. */
const MANY = 100;

export function whyEndless({ events, isEndless }: Trace): Found[] {
  if (!isEndless) return [];
  const { all, replies } = messagesOf(events);
  const sent = all.filter(isBetweenNodes);
  const confirmsUnnumbered = ({ src, dest, body: { type } }: Sent): boolean =>
    sent
      .filter((other) => other.src === dest && other.dest === src)
      .some(({ body }) => `${String(body['type'])}_ok` === type && body['msg_id'] === undefined);
  const latest = sent.slice(-MANY);
  const needless = latest.find((each) => (isReply(each) ? !replies.has(each) : confirmsUnnumbered(each)));
  const example = needless ?? latest.findLast((each) => !isReply(each)) ?? latest.at(-1);
  if (example === undefined) return [];
  const { src, dest, body, exact } = example;
  return needless === undefined
    ? [because('never-stops', `${src} passed on to ${dest} what both knew: ${shown(body)}`, exact)]
    : [
        because(
          'answers-answers',
          `${src} answered a message of ${dest} that was no request: ${shown(body)}`,
          exact,
        ),
      ];
}
