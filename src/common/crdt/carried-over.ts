/**
 * Renames the totals in a data directory for import into a shared store (etcd).
 *
 * Every import of the same directory gives each total the same name, and a total never shrinks. Merging by maximum
 * therefore counts everything once, even if the import is repeated.
 *
 * Servers on etcd use replica ids without a `~`, such as `node-1`. A data directory may have used the same id for
 * different increments, so every imported name gets a `~` if it has none.
 */
import { type CounterState, nodesOf } from './counter-state.ts';
import type { GCounter } from './g-counter.ts';
import { type Identity, isRandom, replicaIdOf } from './replica-id.ts';

export interface Origin {
  /** The identity of the data directory that is being imported. It must already have a random replica id. */
  readonly identity: Identity;
  /**
   * Whether the directory had no peers when it was first imported. If so, no other directory has a copy of the total
   * under its plain node id, so that total is imported as part of the directory's own total.
   */
  readonly wasAlone: boolean;
}

/**
 * Returns the name under which a data directory's own total is imported: the first random replica id that the directory
 * ever had. That name stays the same when the directory takes a new id or is copied. Undefined if it never had a random
 * id.
 */
export const carriedOverAs = ({ nodeId, suffix, earlier, original }: Identity): string | undefined =>
  original ?? [...earlier.keys(), replicaIdOf(nodeId, suffix)].find(isRandom);

/**
 * Returns a counter's totals under the names that they get in the shared store. The totals add up to the counter's
 * value: if the lower bound exceeds their sum, the difference is added to the directory's own total.
 */
export function carriedOver({ identity, wasAlone }: Origin, state: CounterState): GCounter {
  const ownName = carriedOverAs(identity);
  if (ownName === undefined)
    throw new Error('internal error: an imported directory has no random replica id');
  const nodes = nodesOf(identity, state);
  const totals = new Map<string, number>();
  let own = state.value;
  for (const [name, total] of nodes) {
    // Leave these totals in `own`. Two directories without peers can both have used the same plain node id for
    // different increments, so that id must not become a shared name.
    if (name === ownName || (wasAlone && isPlainOf(identity, name))) continue;
    own -= total;
    const shared = sharedName(name);
    totals.set(shared, Math.max(total, totals.get(shared) ?? 0));
  }
  return own === 0 ? totals : totals.set(ownName, own);
}

/**
 * Returns the name in the shared store for a replica id whose total several directories may hold: `node-1` becomes
 * `node-1~1`.
 */
export const sharedName = (name: string): string => (name.includes('~') ? name : `${name}~1`);

/**
 * Whether `name` is a non-random replica id of this node: the node id itself, or a numbered id such as `node-1~2` from
 * older releases.
 */
const isPlainOf = ({ nodeId }: Identity, name: string): boolean =>
  name === nodeId || (name.startsWith(`${nodeId}~`) && NUMBER.test(name.slice(nodeId.length)));

const NUMBER = /^~(?:[2-9]|[1-9]\d+)$/;
