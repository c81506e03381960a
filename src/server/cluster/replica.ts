/**
 * Declares the port to the store that a cluster replicates.
 *
 * In a cluster, a disk counts under a random replica id, because it can be the replacement of a lost disk.
 */
import { hasRandomSuffix, type Identity, isRandom, replicaIdOf } from '../../common/crdt/replica-id.ts';
import type { Log } from '../../common/runtime/log.ts';
import type { Totals } from '../../common/crdt/counter-state.ts';
import type { Counters } from '../store/counters.ts';

export interface Replica {
  readonly identity: Identity;
  /** Only totals that are on the disk: a server must not lose totals that its peers have seen. */
  readonly counters: Counters;
  /**
   * Merges parts of counters. Resolves when they are on the disk, with whether it could merge all of them. Rejects if the disk has
   * failed.
   */
  merge(totals: Totals): Promise<boolean>;
  /**
   * Changes to a random replica id, which no other disk has had, unless the disk has one. All later increments count under the new
   * id, even before the promise resolves, which is when the id is on the disk.
   */
  useRandomReplicaId(): Promise<void>;
}

/**
 * Whether another server with the same node id can have counted under a replica id that this disk has used. Then nobody can tell
 * whose total a peer has.
 */
export const mayShareReplicaId = ({ identity, counters }: Pick<Replica, 'identity' | 'counters'>): boolean =>
  counters.size > 0 && (!hasRandomSuffix(identity.suffix) || ![...identity.earlier.keys()].every(isRandom));

/** Returns the node ids of the disks that have counted under a random replica id, as all do in a cluster. */
export function nodeIdsIn({ counters }: Pick<Replica, 'counters'>): string[] {
  const replicaIds = new Set<string>();
  for (const { others } of counters.list('')) for (const id of others.keys()) replicaIds.add(id);
  return [...replicaIds].filter(isRandom).map((id) => id.slice(0, id.lastIndexOf('~')));
}

/** Changes to a random replica id as `useRandomReplicaId` does, and logs a change with its reason. */
export async function enterCluster(
  replica: Pick<Replica, 'identity' | 'useRandomReplicaId'>,
  reason: string,
  log: Log,
): Promise<void> {
  const before = replicaIdOf(replica.identity.nodeId, replica.identity.suffix);
  const changed = replica.useRandomReplicaId();
  const after = replicaIdOf(replica.identity.nodeId, replica.identity.suffix);
  await changed;
  if (after !== before) log(`this server now counts as ${after} instead of ${before}: ${reason}`);
}
