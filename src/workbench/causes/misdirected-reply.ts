/** Recognizes a node that sent the reply for a client to a store or to a node, so that the client never got it. */
import { isClient } from '../../common/sim/network.ts';
import { messagesOf } from '../facts/messages.ts';
import { isWithin } from '../facts/peer-messages.ts';
import type { Operation, Trace } from '../run/trace.ts';
import { shown } from '../run/words.ts';
import { because, type Finding } from './causes.ts';

/**
 * Finds a client's request whose reply went to somebody else. If an operation has failed, only that operation's request
 * is considered. A reply that went to another client is a violation of the protocol, which protocol.ts reports.
 */
export function misdirectedReply({ events }: Trace, failed: Operation | undefined): Finding | undefined {
  const { all, exchanges, replies } = messagesOf(events);
  // Nodes number their own requests, so a reply to one of those can have the same id as a client's request.
  const strays = all.filter((message) => !isClient(message.dest) && !replies.has(message));
  for (const { request, replies: answers } of exchanges) {
    if (!isClient(request.src) || answers.length > 0) continue;
    if (failed !== undefined && (request.dest !== failed.node || !isWithin(failed, request.at))) continue;
    const type = shown(request.body['type']);
    const reply = strays.find(
      ({ id, src, body }) =>
        id > request.id &&
        src === request.dest &&
        body['in_reply_to'] === request.body['msg_id'] &&
        (body['type'] === `${type}_ok` || body['type'] === 'error'),
    );
    if (reply === undefined) continue;
    const receiver = reply.dest === reply.src ? 'itself' : reply.dest;
    const evidence = `${reply.src} received the ${type} request from the client ${request.src}, but sent its ${shown(reply.body['type'])} to ${receiver}.`;
    return because('reply-to-somebody-else', evidence, reply.exact);
  }
  return undefined;
}
