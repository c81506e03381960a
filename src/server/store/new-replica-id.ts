/**
 * Decides when a server takes a new replica id.
 *
 * A counter holds one total for each replica id, and merging keeps the larger total. That is only correct while a
 * replica id has one writer, and that writer knows the latest total. Suppose that a peer holds 60 for `a~k3f9qz`, and
 * the disk of server `a` is rolled back to a state with 10. If `a` counts 30 more under the same id, merging 40 with 60
 * gives 60, and 30 acknowledged increments are lost. Under a new id, the result is 60 + 30.
 *
 * So a server takes a new, random replica id whenever another disk may use the present id, or may hold a larger total
 * for it. A new id never loses anything, but it adds a total to every counter that is incremented afterward, so a
 * server keeps its id at all other times. These are all the triggers, each with the `kind` of its `Occasion`:
 *
 * 1. `open`: The data directory is a copy, or was restored from a backup. The original may still be counting.
 *
 * 2. `share`: The totals are about to be combined with those of other disks, and the id is not random yet. A new
 *    directory counts under the plain node id, such as `node-1`, which a lost disk or an unrelated server may have used
 *    too. This happens when a server starts with the settings of a cluster, when it meets its first peer, and when its
 *    directory is imported into etcd. A log on etcd gets its replica id in the same way, with its first entry.
 *
 * 3. `merge`: A peer or a client sends a larger total for the present id than the store has. This proves that the store
 *    has lost increments, or that somebody else has counted under the id.
 *
 * 4. `serve`: The server is about to accept its first increment under an id from an earlier run, and a peer that it
 *    knows has not confirmed the id. Nothing on a volume shows that it was rolled back to a snapshot, so only the peers
 *    can reveal a rollback. A peer confirms the id in a complete comparison of counters (../cluster/replication.ts),
 *    which fires trigger 3 if the peer holds more. Peers are identified by their node ids, so it does not matter at
 *    which address a peer answers, and no other server can confirm in its place. A configured address where nobody has
 *    ever answered counts as a peer that has not confirmed. So does a peer that the previous run knew, and that has been
 *    removed since.
 *
 * The number of ids has no limit, because a server that kept its id at some limit would lose increments after a
 * rollback. Counters grow by at most one total for each start, and only if the server increments them in that run.
 *
 * If the disk fails to store a new id, the server takes another one when the disk works again, before it counts. If
 * the server stops before a new id is stored, it has changed nothing on the disk, and the next run checks the same
 * triggers again.
 *
 * Some rollbacks go unnoticed, because no peer that the server waits for has the later totals, or because the server
 * does not start again. docs/exact-counts.md lists them.
 *
 * The callers gather the facts and store the new id: disk/recovery.ts for `open`, disk/own-identity.ts and
 * etcd/log-state.ts for `share`, state-machine.ts for `merge`, and ../life.ts for `serve`. All servers on etcd must
 * reach the same decisions from the log, so changing `share` or `merge` requires a new log format there.
 */
import { type CounterState, showsMore } from '../../common/crdt/counter-state.ts';
import type { GCounter } from '../../common/crdt/g-counter.ts';
import { hasRandomSuffix, type Identity } from '../../common/crdt/replica-id.ts';

/** A moment at which a server may need a new replica id, with the facts that decide it. */
export type Occasion =
  | {
      readonly kind: 'open';
      /** The fingerprint of the file that the newest log segment was written to, as recorded in the segment. */
      readonly writtenTo: string;
      /** The fingerprint of the file that holds the segment now. Copying a file changes its fingerprint. */
      readonly foundIn: string;
    }
  | { readonly kind: 'share'; readonly identity: Identity }
  | {
      readonly kind: 'merge';
      readonly identity: Identity;
      /** The counter as the store has it before the merge. */
      readonly state: CounterState;
      /** The totals, by replica id, that are to be merged into the counter. */
      readonly parts: GCounter;
    }
  | {
      readonly kind: 'serve';
      /** Whether an earlier run chose the replica id. No peer can hold more under an id that this run chose. */
      readonly isInherited: boolean;
      readonly peers: Confirmations;
    };

/** Which peers have to confirm a server's replica id after it starts, and which have done so. */
export interface Confirmations {
  /** The node ids of all other servers that are known to belong to the cluster, whether or not they answer. */
  readonly known: readonly string[];
  /** The node ids of the servers that have confirmed the replica id to this process. */
  readonly confirmed: ReadonlySet<string>;
  /** The addresses at which a peer is expected, but where no server has identified itself yet. */
  readonly unidentified: readonly string[];
}

/** `renew` means taking a new replica id. */
export type Decision = 'keep' | 'renew';

export function decideReplicaId(occasion: Occasion): Decision {
  switch (occasion.kind) {
    case 'open':
      return occasion.foundIn === occasion.writtenTo ? 'keep' : 'renew';
    case 'share':
      return hasRandomSuffix(occasion.identity.suffix) ? 'keep' : 'renew';
    case 'merge':
      return showsMore(occasion.identity, occasion.state, occasion.parts) ? 'renew' : 'keep';
    case 'serve':
      return occasion.isInherited && unconfirmedPeers(occasion.peers).length > 0 ? 'renew' : 'keep';
  }
}

/** Returns the peers that have not confirmed the replica id: their node ids, or their addresses if unidentified. */
export function unconfirmedPeers({ known, confirmed, unidentified }: Confirmations): string[] {
  return [...known.filter((nodeId) => !confirmed.has(nodeId)), ...unidentified];
}
