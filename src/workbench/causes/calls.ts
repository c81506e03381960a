/**
 * Pairs what nodes asked of the stores in a small run with the answers, and with what the stores held.
 */
import type { Message } from '../../common/message.ts';
import { parseJson } from '../../common/runtime/json.ts';
import { isNode, isService } from '../hosts/addresses.ts';
import { isEqual, mapKey } from '../run/services.ts';
import type { Event, Trace } from '../run/trace.ts';

/** A request of a node to a store. Places are indexes of the run's events. */
export interface Call {
  readonly node: string;
  readonly store: string;
  readonly type: string;
  readonly key: unknown;
  readonly request: Message;
  /** Where it arrived at the store. */
  readonly at: number;
  readonly reply: Message | undefined;
  /** Where the answer arrived at the node; Infinity if it is lost. */
  readonly answeredAt: number;
  /** What the newest state held under the key just before; undefined if there was no such key. */
  readonly held: unknown;
  /** What the call put there, if it changed anything. */
  readonly written: unknown;
  /** Whether it succeeded, although the key held that value already. */
  readonly isIdle: boolean;
}

/** All calls that reached a store, in order. */
export function callsOf(events: readonly Event[]): Call[] {
  const newest = new Map<string, Map<unknown, unknown>>();
  const answers = new Set<number>();
  return events.flatMap((event, at) => {
    if (event.kind !== 'message' || event.delivery.receivedMs === undefined) return [];
    const request = event.delivery.message;
    const { src: node, dest: store, body } = request;
    if (!isNode(node) || !isService(store)) return [];
    // Programs can use a msg_id again.
    let answeredAt = at + 1;
    while (answeredAt < events.length && (answers.has(answeredAt) || !isReply(events[answeredAt], request)))
      answeredAt++;
    answers.add(answeredAt);
    const answer = events[answeredAt];
    const delivery = answer?.kind === 'message' ? answer.delivery : undefined;
    const reply = delivery?.message;
    const content = newest.get(store) ?? new Map<unknown, unknown>();
    newest.set(store, content);
    const held = content.get(mapKey(body['key']));
    const next = reply?.body['type'] === 'write_ok' ? body['value'] : body['to'];
    const isDone = ['write_ok', 'cas_ok'].includes(String(reply?.body['type']));
    // A value can be swapped for itself in an old state too.
    const isIdle = isDone && held !== undefined && (isEqual(held, next) || isEqual(body['from'], next));
    const hasWritten = isDone && !isIdle;
    if (hasWritten) content.set(mapKey(body['key']), next);
    return [
      {
        node,
        store,
        type: String(body['type']),
        key: body['key'],
        request,
        at,
        reply,
        answeredAt: delivery?.receivedMs === undefined ? Infinity : answeredAt,
        held,
        written: hasWritten ? next : undefined,
        isIdle,
      },
    ];
  });
}

function isReply(event: Event | undefined, { src, dest, body }: Message): boolean {
  if (event?.kind !== 'message') return false;
  const { message } = event.delivery;
  const isAnswer = message.src === dest && message.dest === src && body['msg_id'] !== undefined;
  return isAnswer && message.body['in_reply_to'] === body['msg_id'];
}

/**
 * Whether a node wrote a smaller total over that of another node. No time-out excuses that, and the other may write its own again
 * for as long as it reads that from an old state.
 */
export function hasOverwritten({ events, operations }: Pick<Trace, 'events' | 'operations'>): boolean {
  // Larger numbers are no totals: some write random ones, so that they read what is new.
  const most = operations.reduce((sum, { fields }) => sum + Number(fields['delta'] ?? 0), 0);
  const writes = callsOf(events).filter(({ written }) => written !== undefined);
  return writes.some(({ node, store, type, key, held, written }, index) => {
    const isLess = typeof held === 'number' && typeof written === 'number' && written < held;
    if (type !== 'write' || !isLess || held > most) return false;
    const last = writes.slice(0, index).findLast((each) => each.store === store && isEqual(each.key, key));
    return last?.node !== node;
  });
}

/** Whether a stored or sent value has a number that is looked for, at any depth. */
export function hasNumber(value: unknown, isIt: (number: number) => boolean): boolean {
  if (typeof value === 'number') return isIt(value);
  if (typeof value === 'string') return /^[\d{["]/.test(value) && hasNumber(parsed(value), isIt);
  return (
    typeof value === 'object' && value !== null && Object.values(value).some((each) => hasNumber(each, isIt))
  );
}

/** Some programs store JSON as text. */
function parsed(text: string): unknown {
  try {
    return parseJson(text);
  } catch {
    return undefined;
  }
}
