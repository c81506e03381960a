/** Selects messages from a range of the events in a trace. A peer message is a message from one node to another. */
import { isBetweenNodes } from '../hosts/addresses.ts';
import type { Event, Operation } from '../run/trace.ts';

/** Whether the event at index `at` happened after the operation began and before it ended. */
export const isWithin = ({ invoked, completed }: Operation, at: number): boolean =>
  at > invoked.index && at < completed.index;

export type MessageEvent = Event & { readonly kind: 'message' };

export const isPeerMessage = (event: Event): event is MessageEvent =>
  event.kind === 'message' && isBetweenNodes(event.delivery.message);

/** Returns the messages that `node` sent to anyone, among the events from index `from` up to but excluding `to`. */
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

/**
 * Returns the messages that `node` sent to other nodes, among the events from index `from` up to but excluding `to`.
 */
export const peerMessagesFrom = (
  events: readonly Event[],
  node: string,
  from: number,
  to: number,
): MessageEvent[] => sentBy(events, node, from, to).filter(isPeerMessage);

/**
 * Returns the messages that `node` received from other nodes, among the events from index `from` up to but excluding
 * `to`.
 */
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

/** Returns the destination and body of a message without its ids, so that a resent message equals the original. */
export function contentOf({ delivery }: MessageEvent): unknown {
  const { dest, body } = delivery.message;
  const { msg_id: _, in_reply_to: __, ...content } = body;
  return [dest, content];
}
