/**
 * Assigns colours to nodes.
 *
 * A node gets the next colour from palette.css when the page first shows it, and keeps that colour. If a node has
 * several replica ids, they get different shades of its colour.
 */

const HUES = 6; // --c0 to --c5

/**
 * Matches the position where the suffix of a replica id begins. The suffix looks like `~2`, or `~k3f9qz` in a cluster.
 */
const SUFFIX = /(?=~(?:\d+|[a-z][\da-z]{5})$)/;

const hues = new Map<string, { readonly hue: string; readonly replicaIds: string[] }>();

/** Splits a replica id into the node id and a suffix, which can be empty. */
export function splitReplicaId(replicaId: string): [nodeId: string, suffix: string] {
  const [nodeId = '', suffix = ''] = replicaId.split(SUFFIX);
  return [nodeId, suffix];
}

/** Returns the CSS colour of a node. */
export const hueOf = (nodeId: string): string => entryOf(nodeId).hue;

/**
 * Returns the CSS colour of a replica id. The first replica id of a node has the node's colour, and each further one is
 * paler, down to a limit.
 */
export function shadeOf(replicaId: string): string {
  const { hue, replicaIds } = entryOf(splitReplicaId(replicaId)[0]);
  if (!replicaIds.includes(replicaId)) replicaIds.push(replicaId);
  const percent = Math.max(35, 100 - 30 * replicaIds.indexOf(replicaId));
  return `color-mix(in srgb, ${hue} ${percent}%, var(--page))`;
}

function entryOf(nodeId: string): { readonly hue: string; readonly replicaIds: string[] } {
  let entry = hues.get(nodeId);
  if (entry === undefined) {
    entry = { hue: `var(--c${hues.size % HUES})`, replicaIds: [] };
    hues.set(nodeId, entry);
  }
  return entry;
}
