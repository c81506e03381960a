/**
 * Reconstructs the requests that nodes sent to key-value stores, with each reply and the value that the key held at the
 * time.
 */
import type { Message } from '../../common/message.ts';
import { parseJson } from '../../common/runtime/json.ts';
import { isNode, isService } from '../hosts/addresses.ts';
import { isEqual, mapKey } from '../run/services.ts';
import { messagesOf, oncePerRun } from './messages.ts';

/** A request from a node to a key-value store, together with its outcome. */
export interface StoreCall {
  readonly node: string;
  readonly store: string;
  readonly type: string;
  readonly key: unknown;
  readonly request: Message;
  /** The index of the event at which the request reached the store. */
  readonly at: number;
  readonly reply: Message | undefined;
  /** The index of the event at which the reply reached the node, or Infinity if the reply was lost. */
  readonly answeredAt: number;
  /**
   * The latest value of the key just before this call, or undefined if the key did not exist. A stale read returns an
   * older value than this.
   */
  readonly held: unknown;
  /** The new value of the key, or undefined if this call did not change it. */
  readonly written: unknown;
  /** Whether this is a successful write or cas that changed nothing, because the new value equals the old one. */
  readonly isNoOp: boolean;
}

/** Returns all calls that reached a store, in the order of their arrival. */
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
      // In seq-kv, a cas from a value to itself can succeed against a stale state, so that value need not be the
      // latest.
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

/**
 * Whether `value` contains a number that satisfies `isIt`, at any depth. Strings that contain JSON are searched too.
 */
export function hasNumber(value: unknown, isIt: (number: number) => boolean): boolean {
  if (typeof value === 'number') return isIt(value);
  if (typeof value === 'string') return /^[\d{["]/.test(value) && hasNumber(parsed(value), isIt);
  return (
    typeof value === 'object' && value !== null && Object.values(value).some((each) => hasNumber(each, isIt))
  );
}

/**
 * Parses a string as JSON, because some programs store their data that way. Returns undefined if it is not valid JSON.
 */
function parsed(text: string): unknown {
  try {
    return parseJson(text);
  } catch {
    return undefined;
  }
}
