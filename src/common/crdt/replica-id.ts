/**
 * Replica ids: the names under which a server's data directory (its "disk") records its own total for each counter.
 *
 * Merging by maximum is correct only if each total has a single writer, which always knows the latest value. A disk
 * that was lost or restored from a backup does not know its latest total, so it must not continue under its old replica
 * id.
 *
 * A disk uses the plain node id, such as `node-1`, until another disk might use the same id: in a cluster, after the
 * disk was copied, or when another server holds a larger total for that id. It then continues under a replica id with a
 * random suffix, such as `node-1~k3f9qz`, and leaves its earlier total unchanged.
 */

/** The current replica id of a data directory, and the ids that it used before. */
export interface Identity {
  readonly nodeId: string;
  /**
   * Determines the replica id, together with `nodeId`. 1 means the plain node id. FIRST_RANDOM_SUFFIX or above is a
   * random suffix. Small numbers from 2 up were assigned by older releases.
   */
  readonly suffix: number;
  /**
   * Maps each replica id that this disk used before to the keys of the counters that are *outgrown* under that id. A
   * counter is outgrown when another server turns out to hold a larger total under the same non-random id. The larger
   * total then stays under the old id, and this disk's increments move to its current id. The set ensures that they
   * move only once.
   */
  readonly earlier: ReadonlyMap<string, Set<string>>;
  /**
   * If this disk is a copy of another, the first random replica id of the original. An import into etcd uses that id
   * for both.
   */
  readonly original?: string | undefined;
  /**
   * The data directory that originally counted this disk's totals under the plain node id, if that was another
   * directory, as after a restore (see server/store/disk/plain-totals.ts).
   */
  readonly plainOwner?: PlainOwner | undefined;
}

/** The data directory that has counted the totals under a plain node id. */
export interface PlainOwner {
  /** The name of the directory in the response of `/counter/sync`. */
  readonly source: string;
  /** The keys of the counters whose total under the plain node id was merged from another server, not counted there. */
  readonly outgrown: Set<string>;
}

/** Returns the identity of a new data directory, which has no earlier replica ids. `nodeId` must not contain `~`. */
export const firstIdentity = (nodeId: string, suffix = 1): Identity => ({
  nodeId,
  suffix,
  earlier: new Map(),
});

/**
 * Returns the identity after a switch to a new replica id with this suffix. The current id is added to the earlier
 * ones.
 */
export const withSuffix = (identity: Identity, suffix: number): Identity => ({
  ...identity,
  suffix,
  earlier: copyEarlier(identity.earlier).set(replicaIdOf(identity.nodeId, identity.suffix), new Set()),
});

/** A deep copy. */
export const copyOf = (identity: Identity): Identity => ({
  ...identity,
  earlier: copyEarlier(identity.earlier),
  ...(identity.plainOwner && {
    plainOwner: { ...identity.plainOwner, outgrown: new Set(identity.plainOwner.outgrown) },
  }),
});

const copyEarlier = (earlier: Identity['earlier']): Map<string, Set<string>> =>
  new Map([...earlier].map(([id, outgrown]) => [id, new Set(outgrown)]));

/**
 * Pairs of an earlier replica id of this disk and a counter's key, for which another server holds a larger total than
 * this disk did.
 */
export type Outgrown = readonly (readonly [replicaId: string, key: string])[];

export function noteOutgrown({ nodeId, earlier, plainOwner }: Identity, outgrown: Outgrown): void {
  for (const [id, key] of outgrown)
    (earlier.get(id) ?? (id === nodeId ? plainOwner?.outgrown : undefined))?.add(key);
}

/**
 * Records that another server holds larger totals for the counter `key` under the replica ids `ids`. Only this disk's
 * earlier, non-random ids are recorded, and the new records are returned. Call this after `merged`, which moves this
 * disk's increments from those ids to its current id.
 */
export function outgrow(identity: Identity, key: string, ids: Iterable<string>): Outgrown {
  if (identity.earlier.size === 0) return [];
  const outgrown = [...ids]
    .filter((id) => isEarlierOwn(identity, id, key))
    .map((id): Outgrown[number] => [id, key]);
  noteOutgrown(identity, outgrown);
  return outgrown;
}

/**
 * Whether the total of counter `key` under replica id `id` consists of this disk's own increments, and must be moved to
 * the current id if another server has a larger total there. That is true for an earlier, non-random id, until the
 * total has been moved. It is never true for a random id: no other disk counts under that id, so a larger total already
 * includes this disk's increments.
 */
export const isEarlierOwn = ({ earlier }: Identity, id: string, key: string): boolean =>
  earlier.get(id)?.has(key) === false && !isRandom(id);

/** In base 36, random suffixes have six characters and begin with a letter. */
const FIRST_RANDOM_SUFFIX = Number.parseInt('a00000', 36);
const RANDOM_SUFFIXES = 2 ** 31 - FIRST_RANDOM_SUFFIX;

export const hasRandomSuffix = (suffix: number): boolean => suffix >= FIRST_RANDOM_SUFFIX;

/** Whether a replica id has a random suffix. */
export const isRandom = (id: string): boolean => /~[a-z][\da-z]{5}$/.test(id);

/** Returns the node id that a replica id belongs to. Any other name, such as that of an imported total, is unchanged. */
export const nodeIdOf = (id: string): string => id.replace(/~(?:\d+|[a-z][\da-z]{5})$/, '');

/** Converts `random`, which is uniform in [0, 1), into one of about 1.5 billion suffixes for a replica id. */
export const randomSuffix = (random: number): number =>
  FIRST_RANDOM_SUFFIX + Math.floor(random * RANDOM_SUFFIXES);

/** The replica id of a node with a suffix. */
export function replicaIdOf(nodeId: string, suffix: number): string {
  if (suffix === 1) return nodeId;
  if (nodeId !== latest.nodeId || suffix !== latest.suffix) {
    latest = { nodeId, suffix, id: `${nodeId}~${suffix.toString(hasRandomSuffix(suffix) ? 36 : 10)}` };
  }
  return latest.id;
}

/**
 * The latest result of `replicaIdOf`. It is cached because a server needs its own id constantly, and base 36 conversion
 * is slow.
 */
let latest = { nodeId: '', suffix: 1, id: '' };
