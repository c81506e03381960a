/** Tells whether a node of a small run went on without an answer that it had asked for. */
import type { Message } from '../../common/message.ts';
import { isNode } from '../hosts/addresses.ts';
import { isEqual } from '../run/services.ts';
import { deliveriesIn, type Event } from '../run/trace.ts';
import { Messages } from './messages.ts';

interface Asked {
  readonly message: Message;
  readonly sentMs: number;
  /** When the answer was sent, and when it arrived; Infinity if there is none. Nobody can wait for a lost one. */
  readonly answeredMs: number;
  readonly endedMs: number;
}

/**
 * Whether a node answered the only one who waited for it, or repeated a request, before it had the answer to one of its own. On a
 * slow machine, a short time-out of a right program does that, so what follows proves nothing.
 */
export function hasGivenUp(events: readonly Event[]): boolean {
  const requests = requestsIn(events);
  return requests.some(({ message: { src, dest, body }, sentMs, answeredMs }, index) => {
    const isOpen = (request: Asked, node: string, atMs: number): boolean =>
      request.message.src === node && request.sentMs <= atMs && request.endedMs > atMs;
    const isRepeated =
      isNode(src) &&
      requests
        .slice(0, index)
        .some(
          (before) =>
            isOpen(before, src, sentMs) &&
            before.message.dest === dest &&
            isEqual({ ...before.message.body, msg_id: 0 }, { ...body, msg_id: 0 }),
        );
    if (isRepeated) return true;
    if (answeredMs === Infinity || !isNode(dest) || body['type'] === 'init') return false;
    const isServing = requests.some(
      ({ message, sentMs: fromMs, answeredMs: toMs }) =>
        message.dest === dest && fromMs <= answeredMs && toMs > answeredMs,
    );
    return !isServing && requests.some((request) => isOpen(request, dest, answeredMs));
  });
}

const requestsIn = (events: readonly Event[]): readonly Asked[] =>
  new Messages(deliveriesIn(events)).exchanges.flatMap(({ request, replies: [reply] }) => {
    if (request.body['in_reply_to'] !== undefined || request.body['msg_id'] === undefined) return [];
    const isLost = (reply ?? request).receivedMs === undefined;
    const endedMs = isLost ? -Infinity : (reply?.receivedMs ?? Infinity);
    return [{ message: request, sentMs: request.sentMs, answeredMs: reply?.sentMs ?? Infinity, endedMs }];
  });
