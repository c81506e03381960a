/**
 * Declares `Replica`, the interface through which a cluster reads and updates the local store.
 *
 * In a cluster, every disk counts under a random replica id. ../store/new-replica-id.ts explains why.
 */
import {
  hasRandomSuffix,
  type Identity,
  isRandom,
  nodeIdOf,
  replicaIdOf,
} from '../../common/crdt/replica-id.ts';
import type { Log } from '../../common/runtime/log.ts';
import type { Totals } from '../../common/crdt/counter-state.ts';
import type { Counters } from '../store/counters.ts';

export interface Replica {
  readonly identity: Identity;
  /**
   * The counters, with only the totals that are already on the disk. Peers must never see a total that a crash can
   * undo.
   */
  readonly counters: Counters;
  /** Whether the disk does not respond to a write. That write has failed for now, but it may still take effect. */
  readonly isStalled: boolean;
  /**
   * Merges totals from a peer into the counters. Resolves when they are on the disk, with false if some could not be
   * merged, for example because of `--max-counters`. Rejects if the disk has failed.
   */
  merge(totals: Totals): Promise<boolean>;
  /**
   * Switches to a random replica id, unless the disk already has one. Later increments use the new id immediately. The
   * promise resolves when the id is on the disk.
   */
  useRandomReplicaId(): Promise<void>;
}

/**
 * Whether this disk may hold counts under a replica id that is not random, such as the plain node id. Another server
 * with the same node id may have used that replica id too, and then nobody can tell whose total a peer holds.
 */
export const mayShareReplicaId = ({ identity, counters }: Pick<Replica, 'identity' | 'counters'>): boolean =>
  counters.size > 0 && (!hasRandomSuffix(identity.suffix) || ![...identity.earlier.keys()].every(isRandom));

/**
 * Returns the node ids that occur in the random replica ids of all counters, apart from this disk's present replica id.
 * Every server in a cluster uses a random replica id, so these include all peers whose counts have arrived here.
 */
export function nodeIdsIn({ counters }: Pick<Replica, 'counters'>): string[] {
  const replicaIds = new Set<string>();
  for (const { others } of counters.list('')) for (const id of others.keys()) replicaIds.add(id);
  return [...replicaIds].filter(isRandom).map(nodeIdOf);
}

/** Whether any counter has a total of the server with this node id, under a plain or a random replica id. */
export function hasTotalOf({ counters }: Pick<Replica, 'counters'>, nodeId: string): boolean {
  if (nodeId === '' || nodeId.includes('~')) return false;
  const isItsId = (replicaId: string): boolean => nodeIdOf(replicaId) === nodeId;
  for (const { others } of counters.list('')) if ([...others.keys()].some(isItsId)) return true;
  return false;
}

/** Switches to a random replica id unless the disk already has one, and logs the change together with `reason`. */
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
