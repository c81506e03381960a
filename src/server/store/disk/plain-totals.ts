/**
 * Keeps a merge from hiding a total when two standalone servers have the same node id.
 *
 * A standalone server counts under its plain node id, which is `node-1` by default. A merge keeps the larger total for
 * each name, so one server's `node-1` can hide the other's. The response of `/counter/sync` therefore has a *source*, such
 * as `node-1~q83vEjRWeJA1`, which names the data directory that has counted the total under the plain node id.
 *
 * Only the server with the smaller total can make room: it moves its total to a random replica id (see `merged` in
 * counter-state.ts). If a has counted 5 and b has counted 3, a merge into b gives `{"node-1": 5, "node-1~k3f9qz": 3}`, and
 * that state is safe to merge anywhere. A merge of b's 3 into a is refused. If the totals are equal, the order of the
 * sources decides which server moves, because the total would count twice if both did.
 *
 * A copy or a restored backup keeps the source of its original, and a directory that has never counted takes over the
 * first source that it merges. Such a directory never moves the total, because the original may move it too. If no server
 * can move, the user sends the total under the name of its source. The server never renames a total by itself, because
 * the same total can arrive without a source, as in an export, and would then count under both names.
 */
import { hash } from 'node:crypto';
import { LOWER_BOUND } from '../../../common/crdt/counter-state.ts';
import { type GCounter, merge } from '../../../common/crdt/g-counter.ts';
import type { Identity, PlainOwner } from '../../../common/crdt/replica-id.ts';
import { ApiError } from '../api-error.ts';

/** Returns a name of 12 characters that reveals nothing about `text`. */
export const shortHash = (text: string): string => hash('sha256', text, 'base64url').slice(0, 12);

/**
 * Returns who has counted a directory's totals under the plain node id, or undefined if that is unknown. `directory` is
 * the id in the heads of the directory's log.
 */
export function plainOwnerOf(identity: Identity, directory: string | undefined): PlainOwner | undefined {
  const { nodeId, suffix, earlier, plainOwner } = identity;
  const outgrown = suffix === 1 ? new Set<string>() : earlier.get(nodeId);
  if (outgrown === undefined || directory === undefined) return plainOwner;
  return { source: `${nodeId}~${shortHash(directory)}`, outgrown };
}

/**
 * Returns who has counted the plain totals of a copy or a restored backup. `file` is the fingerprint of its log.
 *
 * A backup from a release without sources does not name its original, so the restored directory gets a source of its own.
 * The original may still run, and would count twice if it moved an equal total. The second `~` prevents that, because it
 * sorts such a source after all others.
 */
export function originalOwnerOf(
  identity: Identity,
  directory: string | undefined,
  file: string,
): PlainOwner | undefined {
  const known = plainOwnerOf(identity, directory);
  if (known !== undefined) return known;
  const own = plainOwnerOf(identity, file);
  return own && { ...own, source: own.source.replace('~', '~~') };
}

/** Whether `source` names a data directory of a server with this node id. */
export const isSourceOf = (nodeId: string, source: string | undefined): source is string =>
  source?.startsWith(`${nodeId}~`) === true;

/** A client's merge, with what the store has of that counter. */
interface Merge {
  readonly key: string;
  readonly parts: GCounter;
  readonly source: string | undefined;
  /** The totals that the counter has before the merge. */
  readonly held: GCounter;
}

/**
 * Says what has to follow a merge, or throws an ApiError if the merge would hide a total under the plain node id.
 *
 * - `move`: Both totals are equal, and the store has to move its own to a random replica id.
 * - `note`: The merge raises the total of a copy, which then cannot be sure that the total is its original's.
 */
export function judgeMerge(
  { nodeId, plainOwner: original }: Identity,
  owner: PlainOwner | undefined,
  { key, parts, source, held }: Merge,
): 'move' | 'note' | undefined {
  const [theirs = 0, ours = 0] = [parts.get(nodeId), held.get(nodeId)];
  if (theirs === 0 || (owner !== undefined && source === owner.source)) return undefined;
  const accepted = theirs > ours && original !== undefined ? 'note' : undefined;
  if (!isSourceOf(nodeId, source)) return accepted;
  // Once a user has renamed one of the two totals, moving the other would count it twice.
  if (held.has(source) || (owner !== undefined && parts.has(owner.source)))
    throw renamedBefore(nodeId, key, source);
  if (theirs < ours) throw sameNodeId(nodeId, key, source, theirs);
  if (ours === 0 || owner === undefined || owner.outgrown.has(key)) return accepted;
  if (original !== undefined) throw sameNodeId(nodeId, key, source, ours);
  if (theirs > ours) return undefined;
  // A move after the merge would add to a lower bound that the merge has brought.
  if (source < owner.source && !parts.has(LOWER_BOUND)) return 'move';
  throw sameNodeId(nodeId, key, source, ours);
}

const conflict = (nodeId: string, key: string): string =>
  `two data directories have counted ${JSON.stringify(key)} as ${nodeId}, and one total would hide the other.`;

const renaming = (nodeId: string, source: string): string =>
  `rename ${JSON.stringify(nodeId)} to ${JSON.stringify(source)} in the "nodes" of this counter`;

/**
 * A merge without a source drops the smaller total, so it is exact if the other counter includes those increments. Only
 * the user can know that. This choice adds nothing, and comes first because the other choices cannot be undone.
 */
const sameNodeId = (nodeId: string, key: string, source: string, smaller: number): ApiError =>
  new ApiError(
    'same_node_id',
    `${conflict(nodeId, key)} The smaller total is ${smaller}. If both counters already include those increments, ` +
      'for example because one directory was restored from a backup of the other directory, leave out "source". ' +
      "Otherwise, to get the sum, first merge this server's /counter/sync for this counter alone into the other server, and then merge that server's new response here. " +
      `If that server is gone or refuses this counter too, ${renaming(nodeId, source)}`,
  );

const renamedBefore = (nodeId: string, key: string, source: string): ApiError =>
  new ApiError(
    'same_node_id',
    `${conflict(nodeId, key)} One of them has been renamed before, so to get the sum, ${renaming(nodeId, source)}`,
  );

/** Gives this directory's own total its plain name back, if a user has renamed that total at another server. */
export function withOwnName(
  { nodeId }: Identity,
  owner: PlainOwner | undefined,
  key: string,
  parts: GCounter,
): GCounter {
  const own = owner && parts.get(owner.source);
  if (owner === undefined || own === undefined) return parts;
  const others = new Map([...parts].filter(([name]) => name !== owner.source));
  // In an outgrown counter, the plain name holds another server's total, and ours is already under another name.
  return owner.outgrown.has(key) ? others : merge(others, new Map([[nodeId, own]]));
}
