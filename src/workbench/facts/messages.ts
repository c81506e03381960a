/** Lists the messages of a run, and matches each request with its replies. */
import type { Message } from '../../common/message.ts';
import type { Delivery } from '../../common/sim/network.ts';
import { isService } from '../hosts/addresses.ts';
import { rounded } from '../hosts/node-lines.ts';
import type { Event } from '../run/trace.ts';
import { shown } from '../run/words.ts';

/**
 * A message with its delivery times. If the network duplicated the message, the times are those of the first copy that
 * arrived. Ids increase in the order of sending.
 */
export interface SentMessage extends Message, Omit<Delivery, 'message'> {
  /** The index of this message in the events of the trace. */
  readonly at: number;
  /** The original message. Unlike `body`, it keeps all digits of numbers that JavaScript would round. */
  readonly exact: Message;
}

export interface Exchange {
  readonly request: SentMessage;
  /** The replies to the request. There can be several, for example if the network duplicated the request. */
  readonly replies: readonly SentMessage[];
}

export interface Messages {
  /** All messages in the order of sending, without the duplicates that the network made. */
  readonly all: readonly SentMessage[];
  readonly exchanges: readonly Exchange[];
  /** The first reply to each request. */
  readonly replies: ReadonlySet<SentMessage>;
}

/**
 * Caches the result of `compute` for each list of events, because verdicts and causes need the same results many times.
 */
export function oncePerRun<T>(compute: (events: readonly Event[]) => T): (events: readonly Event[]) => T {
  const known = new WeakMap<readonly Event[], T>();
  return (events) => {
    const result = known.get(events) ?? compute(events);
    known.set(events, result);
    return result;
  };
}

export const messagesOf = oncePerRun((events): Messages => {
  const all = merged(events);
  const exchanges = exchangesAmong(all);
  return { all, exchanges, replies: new Set(exchanges.flatMap(({ replies }) => replies.slice(0, 1))) };
});

/**
 * Returns the messages in the order of sending. Duplicates that the network made share an id, and are merged into one.
 */
function merged(events: readonly Event[]): SentMessage[] {
  const byId = new Map<number, SentMessage>();
  for (const [at, event] of events.entries()) {
    // Events are in the order of arrival, so this keeps the first copy that was delivered.
    if (event.kind !== 'message' || byId.get(event.delivery.id)?.receivedMs !== undefined) continue;
    const { id, message: exact, sentMs, receivedMs } = event.delivery;
    const { src, dest, body } = exact;
    byId.set(id, { id, src, dest, body: rounded(body), sentMs, receivedMs, at, exact });
  }
  return [...byId.values()].toSorted((a, b) => a.id - b.id);
}

/**
 * Whether a message is shown as a reply. Rust writes null for an unset `in_reply_to`. The value 0 counts, because many
 * programs number their messages from 0.
 */
export const hasReplyId = ({ body }: Message): boolean => (body['in_reply_to'] ?? null) !== null;

/** Whether a message is certainly a reply. The value 0 does not count here, because Go writes 0 for an unset field. */
export const isReply = ({ body }: Message): boolean => (body['in_reply_to'] ?? 0) !== 0;

function exchangesAmong(messages: readonly SentMessage[]): Exchange[] {
  const exchanges: { readonly request: SentMessage; readonly replies: SentMessage[] }[] = [];
  const byNumber = new Map<string, typeof exchanges>();
  const isOpen = (each: Exchange | undefined): boolean =>
    each?.replies.length === 0 && each.request.receivedMs !== undefined;
  for (const message of messages) {
    const { src, dest, body } = message;
    const asked = byNumber.get(`${dest} ${src} ${shown(body['in_reply_to'])}`) ?? [];
    // Programs may reuse a msg_id. The reply then belongs to the oldest unanswered request with that id, or to the
    // latest request if all have been answered.
    while (asked.length > 1 && !isOpen(asked[0])) asked.shift();
    asked[0]?.replies.push(message);
    if (asked.length > 0 || (isReply(message) && !isService(dest))) continue;
    const exchange = { request: message, replies: [] };
    exchanges.push(exchange);
    if ((body['msg_id'] ?? null) !== null)
      listIn(byNumber, `${src} ${dest} ${shown(body['msg_id'])}`).push(exchange);
  }
  return exchanges;
}

/** Returns the list that `lists` holds for `name`, after inserting an empty list if there is none. */
export function listIn<Name, T>(lists: Map<Name, T[]>, name: Name): T[] {
  const list = lists.get(name) ?? [];
  lists.set(name, list);
  return list;
}
