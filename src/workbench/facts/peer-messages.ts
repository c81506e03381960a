/** Finds the messages between two places of a trace. */
import { isBetweenNodes } from '../hosts/addresses.ts';
import type { Event, Operation } from '../run/trace.ts';

/** Whether a place lies between the beginning of an operation and its end. */
export const isWithin = ({ invoked, completed }: Operation, at: number): boolean =>
  at > invoked.index && at < completed.index;

export type MessageEvent = Event & { readonly kind: 'message' };

export const isPeerMessage = (event: Event): event is MessageEvent =>
  event.kind === 'message' && isBetweenNodes(event.delivery.message);

/** All messages from a node between two places. */
export const sentBy = (
  events: readonly Event[],
  node: string,
  from: number,
  to = events.length,
): MessageEvent[] =>
  events
    .slice(from, to)
    .filter((event) => event.kind === 'message')
    .filter(({ delivery }) => delivery.message.src === node);

/** The messages from a node to other nodes between two places. */
export const peerMessagesFrom = (
  events: readonly Event[],
  node: string,
  from: number,
  to: number,
): MessageEvent[] => sentBy(events, node, from, to).filter(isPeerMessage);

/** The messages from others that reached a node between two places. */
export const peerMessagesTo = (
  events: readonly Event[],
  node: string,
  from: number,
  to: number,
): MessageEvent[] =>
  events
    .slice(from, to)
    .filter(isPeerMessage)
    .filter(({ delivery }) => delivery.message.dest === node && delivery.receivedMs !== undefined);

export const typeOf = ({ delivery }: MessageEvent): unknown => delivery.message.body['type'];

export function contentOf({ delivery }: MessageEvent): unknown {
  const { dest, body } = delivery.message;
  const { msg_id: _, in_reply_to: __, ...content } = body;
  return [dest, content];
}
