/** Pairs what nodes asked of the stores in a small run with the answers, and with what the stores held. */
import type { Message } from '../../common/message.ts';
import { parseJson } from '../../common/runtime/json.ts';
import { isNode, isService } from '../hosts/addresses.ts';
import { isEqual, mapKey } from '../run/services.ts';
import { messagesOf, oncePerRun } from './messages.ts';

/** A request of a node to a store. Places are indexes of the run's events. */
export interface StoreCall {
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
  readonly isNoOp: boolean;
}

/** All calls that reached a store, in order. */
export const callsOf = oncePerRun((events): readonly StoreCall[] => {
  const newest = new Map<string, Map<unknown, unknown>>();
  return messagesOf(events)
    .exchanges.filter(({ request }) => isNode(request.src) && isService(request.dest))
    .filter(({ request }) => request.receivedMs !== undefined)
    .toSorted((a, b) => a.request.at - b.request.at)
    .map(({ request: { exact: request, at }, replies: [answer] }) => {
      const { src: node, dest: store, body } = request;
      const { key } = body;
      const reply = answer?.exact;
      const content = newest.get(store) ?? new Map<unknown, unknown>();
      newest.set(store, content);
      const held = content.get(mapKey(key));
      const next = reply?.body['type'] === 'write_ok' ? body['value'] : body['to'];
      const isDone = ['write_ok', 'cas_ok'].includes(String(reply?.body['type']));
      // A value can be swapped for itself in an old state too.
      const isNoOp = isDone && held !== undefined && (isEqual(held, next) || isEqual(body['from'], next));
      const written = isDone && !isNoOp ? next : undefined;
      if (written !== undefined) content.set(mapKey(key), written);
      const answeredAt = answer?.receivedMs === undefined ? Infinity : answer.at;
      return {
        node,
        store,
        type: String(body['type']),
        key,
        request,
        at,
        reply,
        answeredAt,
        held,
        written,
        isNoOp,
      };
    });
});

export const hasSameKey = (one: StoreCall, other: StoreCall): boolean =>
  one.store === other.store && isEqual(one.key, other.key);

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
