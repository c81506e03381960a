/**
 * Records and merges operators' decisions to remove servers from the cluster, or to register them again.
 *
 * The decisions form a last-writer-wins map from node id to the latest decision. Merging is commutative, associative
 * and idempotent, so gossip brings all servers to the same result. A removal stays in the map as a tombstone, which
 * keeps the server out until an operator registers it again.
 */
import { exact } from '../../common/runtime/codec.ts';
import { boolean, integer } from '../../common/runtime/decode.ts';
import { normalAddress } from './address.ts';

/** The latest decision of an operator about a node: removed, or registered again. */
export const Removal = exact('a removal', {
  /**
   * The timestamp of the decision on a hybrid logical clock (Kulkarni et al., OPODIS 2014): milliseconds since 1970, or
   * the version of the previous decision plus 1 if that is larger.
   */
  version: integer,
  removed: boolean,
});
export type Removal = ReturnType<typeof Removal>;

/** The latest decision about each server, by node id. */
export type Removals = ReadonlyMap<string, Removal>;

/** How far the timestamp of a removal may be ahead of our clock. Correct clocks differ by much less. */
export const MAX_AHEAD_MS = 3_600_000;

export const MAX_REMOVALS = 1000;

/** Returns `known` with a new decision about a node: a removal if `removed` is true, and a registration otherwise. */
export function withRemoval(
  known: Removals,
  nodeId: string,
  removed: boolean,
  wallClockMs: number,
): Removals {
  const latest = known.get(nodeId)?.version ?? 0;
  const version = Math.max(latest + 1, Math.floor(wallClockMs));
  return mergeRemovals(known, new Map([[nodeId, { version, removed }]]));
}

/**
 * Merges the decisions about each node: the higher version wins, and a removal wins over a registration of the same version.
 * Beyond MAX_REMOVALS it drops the oldest, registrations first.
 */
export function mergeRemovals(a: Removals, b: Removals): Removals {
  const merged = new Map(a);
  for (const [nodeId, removal] of b) {
    const known = merged.get(nodeId);
    if (known === undefined || isLater(removal, known)) merged.set(nodeId, removal);
  }
  if (merged.size <= MAX_REMOVALS) return merged;
  const kept = [...merged].toSorted(([idA, x], [idB, y]) => {
    if (x.removed !== y.removed) return x.removed ? -1 : 1;
    return y.version - x.version || (idA < idB ? -1 : 1);
  });
  return new Map(kept.slice(0, MAX_REMOVALS));
}

/**
 * Whether a decision is dated implausibly far ahead of our clock. Servers ignore such a decision in gossip, because no
 * operator could override it until that date.
 */
export const isFarAhead = ({ version }: Removal, wallClockMs: number): boolean =>
  version > wallClockMs + MAX_AHEAD_MS;

/**
 * Returns the removals with every timestamp that is far in the future reset to the present. This server stored such
 * timestamps while its own clock was wrong.
 */
export function redated(removals: Removals, wallClockMs: number): Removals {
  if (![...removals.values()].some((removal) => isFarAhead(removal, wallClockMs))) return removals;
  const version = Math.floor(wallClockMs);
  return new Map(
    [...removals].map(([id, removal]) => [
      id,
      isFarAhead(removal, wallClockMs) ? { ...removal, version } : removal,
    ]),
  );
}

const isLater = (a: Removal, b: Removal): boolean =>
  a.version > b.version || (a.version === b.version && a.removed && !b.removed);

export function sameRemovals(a: Removals, b: Removals): boolean {
  if (a.size !== b.size) return false;
  return [...a].every(([id, { version, removed }]) => {
    const other = b.get(id);
    return other?.version === version && other.removed === removed;
  });
}

/** Returns the node ids for which `after` has a different decision than `before`. */
export function changedNodeIds(before: Removals, after: Removals): Set<string> {
  const changed = [...after].filter(([id, { version }]) => before.get(id)?.version !== version);
  return new Set(changed.map(([id]) => id));
}

/** Returns a line for each removal, for the digest of the membership. */
export const removalLines = (removals: Removals): string[] =>
  [...removals].map(([id, { version, removed }]) => `${id} ${version} ${removed}`);

/**
 * Appends to a log line how to remove the servers in `missing`, which has their node ids or, if those are unknown, their
 * addresses. Returns the line unchanged if `missing` is empty.
 */
export function withRemovalAdvice(line: string, [first, ...others]: readonly string[]): string {
  if (first === undefined) return line;
  const request = `send ${JSON.stringify({ id: first })} to POST /remove-peer`;
  const rest = others.length === 0 ? '' : `. The same goes for ${others.join(', ')}`;
  // An address in `--peers` at which no known server has answered is expected again soon after its removal.
  const hasAddress = [first, ...others].some((id) => normalAddress(id) !== undefined);
  const flag = hasAddress
    ? 'delete its address from --peers and restart, if that flag lists it. Otherwise, '
    : '';
  return `${line}. If ${first} is gone for good, remove it: ${flag}${request}${rest}`;
}
