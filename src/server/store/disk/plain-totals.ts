/**
 * Keeps the totals of two standalone servers apart when both have the same node id.
 *
 * A standalone server counts under its plain node id, which is `node-1` by default. A merge keeps the larger total for
 * each name, so one server's `node-1` would hide the other's. The response of `/counter/sync` therefore has a *source*,
 * such as `node-1~q83vEjRWeJA1`, which names the data directory that has counted the total under the plain node id. A
 * server with the same node id stores that total under the name of the source, unless the source is its own directory.
 *
 * Suppose that a has counted 5, and b has counted 3. After a merge from b, a has `{"node-1": 5, "node-1~B": 3}`. When
 * that state goes back, b recognizes its own total in `node-1~B`, and ends with `{"node-1": 3, "node-1~A": 5}`. Both
 * have 8, however often the merges are repeated.
 *
 * A source belongs to the counts and not to the files, so that the same counts never get a second name. A copy or a
 * restored backup keeps the source of its original. A directory that has never counted takes over the first source that
 * it merges, so that a new disk continues the counts of a lost disk under their old name.
 */
import { hash } from 'node:crypto';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import type { Identity, PlainOwner } from '../../../common/crdt/replica-id.ts';

const noKeys: ReadonlySet<string> = new Set();

/** Returns a name of 12 characters that reveals nothing about `text`. */
export const shortHash = (text: string): string => hash('sha256', text, 'base64url').slice(0, 12);

/**
 * Returns who has counted a directory's totals under the plain node id, or undefined if that is unknown. `directory` is
 * the id in the heads of the directory's log.
 */
export function plainOwnerOf(identity: Identity, directory: string | undefined): PlainOwner | undefined {
  const { nodeId, suffix, earlier, plainOwner } = identity;
  const outgrown = suffix === 1 ? noKeys : earlier.get(nodeId);
  if (outgrown === undefined || directory === undefined) return plainOwner;
  return { source: `${nodeId}~${shortHash(directory)}`, outgrown };
}

/** Whether `source` names a data directory of a server with this node id. */
export const isSourceOf = (nodeId: string, source: string | undefined): source is string =>
  source?.startsWith(`${nodeId}~`) === true;

/** Returns the identity of a directory that has never counted, once it has merged totals from `source`. */
export const takingOver = (identity: Identity, source: string): Identity => ({
  ...identity,
  plainOwner: { source, outgrown: noKeys },
});

/** Returns the parts of a merge from `source` with the names that they have in the directory of `owner`. */
export function withLocalNames(
  { nodeId, owner }: { readonly nodeId: string; readonly owner: PlainOwner },
  key: string,
  parts: GCounter,
  source: string | undefined,
): GCounter {
  const isOutgrown = owner.outgrown.has(key);
  const theirName = isSourceOf(nodeId, source) && source !== owner.source && !isOutgrown ? source : nodeId;
  const renamed = new Map<string, number>();
  for (const [name, total] of parts) {
    // In an outgrown counter (see `Identity.earlier`), this directory's total has moved to a random replica id, and the
    // plain node id holds another server's total. Merging our own total back in would count it twice.
    if (name === owner.source && isOutgrown) continue;
    const local = name === owner.source ? nodeId : name === nodeId ? theirName : name;
    renamed.set(local, Math.max(total, renamed.get(local) ?? 0));
  }
  return renamed;
}
