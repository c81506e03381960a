/**
 * Keeps a merge from hiding a total when two data directories have the same node id.
 *
 * A standalone server counts under its plain node id, and a merge keeps the larger total for each name. New directories
 * get random node ids, so they never share a name. But two directories can have been given the same `--node-id`, or can
 * both be `node-1`. The response of `/counter/sync` therefore has a *source*, such as `node-1~q83vEjRWeJA1`, if the total
 * under the plain node id is the directory's own. The source names that directory. The rule:
 *
 * A server refuses a counter from another data directory with its own node id, if both hold their own total of that
 * counter under that id.
 *
 * A total is not the directory's own once the counter is *outgrown*, which means that a merge has brought the total from
 * elsewhere. A copy or a restored backup keeps the source of its original, and a directory that has never counted takes
 * over the first source that it merges. Such directories therefore accept every state of their original.
 */
import { hash } from 'node:crypto';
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
 * That source has a second `~`, because an original that runs 2.0.0 would otherwise add an equal total to its own.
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

/** A counter's totals, with the source that `/counter/sync` gives for them. */
interface SourcedCounter {
  readonly nodes: GCounter;
  readonly source: string | undefined;
}

/** Returns the source of a directory's counter, or undefined unless its total under the plain node id is its own. */
export const sourceOf = (
  nodeId: string,
  owner: PlainOwner | undefined,
  key: string,
  nodes: GCounter,
): string | undefined => (nodes.has(nodeId) && owner?.outgrown.has(key) === false ? owner.source : undefined);

/** Throws an ApiError if two data directories each hold their own total of a counter under `nodeId`. */
export function checkSources(
  nodeId: string,
  key: string,
  ours: SourcedCounter,
  theirs: SourcedCounter,
): void {
  const hasOwnTotal = ({ nodes, source }: SourcedCounter): boolean =>
    isSourceOf(nodeId, source) && (nodes.get(nodeId) ?? 0) > 0;
  if (!hasOwnTotal(ours) || !hasOwnTotal(theirs) || ours.source === theirs.source) return;
  throw new ApiError(
    'same_node_id',
    `two data directories have counted ${JSON.stringify(key)} as ${nodeId}, so one total would hide the other. ` +
      'If both go back to one directory, through a copy or a restored backup, leave out "source". ' +
      'Otherwise, give each server its own node id, after you have added up the counts as in docs/backups.md#two-disks-with-the-same-node-id',
  );
}

/**
 * Whether a merge outgrows a counter in a copy, or in another directory that has taken over a source.
 *
 * Suppose that a copy has never counted `likes`, and merges a stranger's `{"node-1": 3}`. Unless the counter is marked as
 * outgrown, the copy takes that total for its original's, and refuses the stranger's next merge. A directory that has
 * counted under the plain node id itself needs no such check, because `outgrow` marks its counters.
 */
export const outgrowsCopy = (
  { nodeId, plainOwner }: Identity,
  ours: GCounter,
  theirs: SourcedCounter,
): boolean =>
  plainOwner !== undefined &&
  theirs.source !== plainOwner.source &&
  (theirs.nodes.get(nodeId) ?? 0) > (ours.get(nodeId) ?? 0);

/**
 * Returns the totals of an incoming merge, in which a total that is named after this directory's source is renamed to the
 * plain node id.
 *
 * Other servers can hold this directory's total under that name, because the manual of release 2.0.0 advised merging it
 * that way. Suppose that this directory has `{"node-1": 5}`, and such a server sends `{"node-1~q83vEjRWeJA1": 5}`. Both
 * are the same five increments, but totals with different names add up, so the value would become 10.
 */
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
