/**
 * Decides whether a node has had the chance to correct a final answer, so that it does not need Maelstrom's full 10 s.
 *
 * Lockstep only sees the next timer of each node, so a periodic timer can hide a slower one that polls, saves or
 * gossips. No number of intervals rules that out, and so the decision rests on what the nodes have done while they
 * waited. One more read of the store is not enough, because another node may not have saved its total yet, or because
 * only a timer's write makes the reads fresh.
 */
import type { Message } from '../../common/message.ts';
import { isClient } from '../../common/sim/network.ts';
import { isService } from '../hosts/addresses.ts';
import { isEqual } from './services.ts';

/**
 * Whether `node` has written to the store, and has then polled a key that each other node has written. `messages` begin
 * after the node's first answer, and end with its second.
 */
export function hasHadItsChance(
  node: string,
  nodeIds: readonly string[],
  messages: readonly Message[],
): boolean {
  const byTimers = messages.slice(
    0,
    messages.findLastIndex(({ src }) => isClient(src)),
  );
  const savedAt = byTimers.findIndex((message) => message.src === node && isWrite(message));
  const others = nodeIds.filter((other) => other !== node);
  return (
    savedAt !== -1 && others.length > 0 && others.every((other) => hasPolled(node, other, byTimers, savedAt))
  );
}

/**
 * Whether `node` has read a key after `other` has written it, and after its own write at `savedAt`. A read of a key
 * that `node` writes too is no poll, because it may only prepare a cas.
 */
function hasPolled(node: string, other: string, messages: readonly Message[], savedAt: number): boolean {
  const keysOf = (src: string, isKind: typeof isRead, from = 0): unknown[] =>
    messages
      .slice(from)
      .filter((message) => message.src === src && isKind(message))
      .map(({ body }) => body['key']);
  const ownKeys = keysOf(node, isWrite);
  return messages.some((message, at) => {
    if (message.src !== other || !isWrite(message)) return false;
    const isItsKey = (key: unknown): boolean => isEqual(key, message.body['key']);
    return !ownKeys.some(isItsKey) && keysOf(node, isRead, Math.max(at, savedAt)).some(isItsKey);
  });
}

const isRead = ({ dest, body }: Message): boolean => isService(dest) && body['type'] === 'read';

const isWrite = ({ dest, body }: Message): boolean =>
  isService(dest) && (body['type'] === 'write' || body['type'] === 'cas');
