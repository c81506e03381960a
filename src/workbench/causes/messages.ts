/**
 * Arranges a run's messages for the search for causes.
 *
 * Each message appears once, in the order of sending, with the time when it first arrived; requests come with their
 * replies.
 */
import type { Message } from '../../common/message.ts';
import type { Delivery } from '../../common/sim/network.ts';
import { rounded } from '../hosts/node-lines.ts';
import { shown } from '../run/words.ts';

/** A message with the fate of its first copy that arrived. Ids ascend in the order of sending. */
export type Sent = Message & Omit<Delivery, 'message'>;

export interface Exchange {
  readonly request: Sent;
  /** Several if the request arrived more than once. */
  readonly replies: readonly Sent[];
}

export class Messages {
  readonly all: readonly Sent[];
  readonly exchanges: readonly Exchange[];
  readonly #bySender = new Map<string, Exchange[]>();
  readonly #byReceiver = new Map<string, Exchange[]>();

  constructor(deliveries: readonly Delivery[]) {
    this.all = merged(deliveries);
    this.exchanges = exchangesAmong(this.all);
    for (const exchange of this.exchanges) {
      const { src, dest } = exchange.request;
      listIn(this.#bySender, src).push(exchange);
      listIn(this.#byReceiver, dest).push(exchange);
    }
  }

  /** The requests of `name`, in order. */
  requestsOf(name: string): readonly Exchange[] {
    return this.#bySender.get(name) ?? [];
  }

  /** The requests to `name`, in order. */
  requestsTo(name: string): readonly Exchange[] {
    return this.#byReceiver.get(name) ?? [];
  }
}

/** Each message once: a copy that was duplicated arrives under the same id. */
function merged(deliveries: readonly Delivery[]): Sent[] {
  const byId = new Map<number, Sent>();
  for (const { id, message, sentMs, receivedMs } of deliveries) {
    const { src, dest } = message;
    const body = rounded(message.body);
    const known = byId.get(id);
    // They come in the order of arrival, so the first that arrived stays.
    if (known?.receivedMs === undefined) byId.set(id, { id, src, dest, body, sentMs, receivedMs });
  }
  return [...byId.values()].toSorted((a, b) => a.id - b.id);
}

function exchangesAmong(messages: readonly Sent[]): Exchange[] {
  const exchanges: { readonly request: Sent; readonly replies: Sent[] }[] = [];
  const open = new Map<string, (typeof exchanges)[number]>();
  for (const message of messages) {
    const { src, dest, body } = message;
    const { msg_id: id, in_reply_to: inReplyTo } = body;
    if ((inReplyTo ?? null) !== null) open.get(`${dest} ${src} ${shown(inReplyTo)}`)?.replies.push(message);
    else {
      const exchange = { request: message, replies: [] };
      exchanges.push(exchange);
      // A restarted node may number its requests from the beginning again, so the latest of a number counts.
      if (id !== undefined) open.set(`${src} ${dest} ${shown(id)}`, exchange);
    }
  }
  return exchanges;
}

/** Returns the list under a name, and creates it if there is none. */
export function listIn<Name, T>(lists: Map<Name, T[]>, name: Name): T[] {
  const list = lists.get(name) ?? [];
  lists.set(name, list);
  return list;
}
