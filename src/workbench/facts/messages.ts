/** Pairs the requests of a run with their replies. */
import type { Message } from '../../common/message.ts';
import type { Delivery } from '../../common/sim/network.ts';
import { isService } from '../hosts/addresses.ts';
import { rounded } from '../hosts/node-lines.ts';
import type { Event } from '../run/trace.ts';
import { shown } from '../run/words.ts';

/** A message with the fate of its first copy that arrived. Ids ascend in the order of sending. */
export interface SentMessage extends Message, Omit<Delivery, 'message'> {
  /** Its place among the events of the run. */
  readonly at: number;
  /** As it was written, with all digits of its numbers. */
  readonly exact: Message;
}

export interface Exchange {
  readonly request: SentMessage;
  /** Several if the request arrived more than once. */
  readonly replies: readonly SentMessage[];
}

export interface Messages {
  /** Each message once, in the order of sending. */
  readonly all: readonly SentMessage[];
  readonly exchanges: readonly Exchange[];
  /** The first reply to each request. */
  readonly replies: ReadonlySet<SentMessage>;
}

/** Remembers what `compute` returns for the events of a run: verdicts and causes ask many times. */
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

/** Each message once: a copy that was duplicated arrives under the same id. */
function merged(events: readonly Event[]): SentMessage[] {
  const byId = new Map<number, SentMessage>();
  for (const [at, event] of events.entries()) {
    // They come in the order of arrival, so the first that arrived stays.
    if (event.kind !== 'message' || byId.get(event.delivery.id)?.receivedMs !== undefined) continue;
    const { id, message: exact, sentMs, receivedMs } = event.delivery;
    const { src, dest, body } = exact;
    byId.set(id, { id, src, dest, body: rounded(body), sentMs, receivedMs, at, exact });
  }
  return [...byId.values()].toSorted((a, b) => a.id - b.id);
}

/** Whether a message calls itself a reply. Go writes a field that was not set as 0. */
export const isReply = ({ body }: Message): boolean => (body['in_reply_to'] ?? 0) !== 0;

function exchangesAmong(messages: readonly SentMessage[]): Exchange[] {
  const exchanges: { readonly request: SentMessage; readonly replies: SentMessage[] }[] = [];
  const byNumber = new Map<string, typeof exchanges>();
  const isOpen = (each: Exchange | undefined): boolean =>
    each?.replies.length === 0 && each.request.receivedMs !== undefined;
  for (const message of messages) {
    const { src, dest, body } = message;
    const asked = byNumber.get(`${dest} ${src} ${shown(body['in_reply_to'])}`) ?? [];
    // Programs can use a number again. The oldest open request gets the reply, or else the latest.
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

/** Returns the list under a name, and creates it if there is none. */
export function listIn<Name, T>(lists: Map<Name, T[]>, name: Name): T[] {
  const list = lists.get(name) ?? [];
  lists.set(name, list);
  return list;
}
