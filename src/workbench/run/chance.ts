/**
 * Decides whether a node has had the chance to correct a final answer, so that it does not need Maelstrom's full 10 s.
 *
 * Lockstep only sees the next timer of each node, so a periodic timer can hide a slower one that polls, saves or
 * gossips. No number of intervals rules that out, and so the decision rests on what the nodes have done while they
 * waited. One more read of the store is not enough, because another node may not have saved its total yet.
 */
import type { Message } from '../../common/message.ts';
import { isClient } from '../../common/sim/network.ts';
import { isService } from '../hosts/addresses.ts';
import type { Hosting } from '../hosts/host.ts';
import { isEqual } from './services.ts';

/** `messages` begin after the node's first answer, and end with its second. */
export function hasHadItsChance(
  node: string,
  nodeIds: readonly string[],
  messages: readonly Message[],
  { hasTimers, intervalMs }: Pick<Hosting, 'hasTimers' | 'intervalMs'>,
): boolean {
  if (!hasTimers) return true;
  // Timers that only requests have set are usually timeouts that nobody has cancelled. A node that reads the store
  // again does not rely on them.
  if (intervalMs === 0) return messages.some((message) => message.src === node && isRead(message));
  const byTimers = messages.slice(
    0,
    messages.findLastIndex(({ src }) => isClient(src)),
  );
  return hasPolledAfterAllWrote(node, nodeIds, byTimers);
}

/**
 * Whether every node has written to a store, and `node` has then read a key that only other nodes write. A read of a
 * key that the node writes too is no poll, because it may only prepare a cas.
 */
function hasPolledAfterAllWrote(
  node: string,
  nodeIds: readonly string[],
  messages: readonly Message[],
): boolean {
  const writes = messages.filter(isWrite);
  const isPoll = (read: Message): boolean => {
    const ofKey = writes.filter(({ body }) => isEqual(body['key'], read.body['key']));
    return ofKey.length > 0 && ofKey.every(({ src }) => src !== node);
  };
  const firstWrites = nodeIds.map((each) =>
    messages.findIndex((message) => message.src === each && isWrite(message)),
  );
  if (firstWrites.includes(-1)) return false;
  return messages
    .slice(Math.max(...firstWrites))
    .some((message) => message.src === node && isRead(message) && isPoll(message));
}

const isRead = ({ dest, body }: Message): boolean => isService(dest) && body['type'] === 'read';

const isWrite = ({ dest, body }: Message): boolean =>
  isService(dest) && (body['type'] === 'write' || body['type'] === 'cas');
