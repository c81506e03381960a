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
  if (intervalMs === 0) return messages.some(isCall(node, 'read'));
  // Otherwise the timers must have done a whole round: every node has saved, and this node has then polled.
  const byTimers = messages.slice(
    0,
    messages.findLastIndex(({ src }) => isClient(src)),
  );
  const saves = nodeIds.map((each) => byTimers.findIndex(isCall(each, 'write', 'cas')));
  return !saves.includes(-1) && byTimers.slice(Math.max(...saves)).some(isCall(node, 'read'));
}

/** Returns a test for a request from `node` to a store that has one of these types. */
const isCall =
  (node: string, ...types: readonly string[]) =>
  ({ src, dest, body }: Message): boolean =>
    src === node && isService(dest) && types.includes(String(body['type']));
