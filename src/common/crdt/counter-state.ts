/**
 * The state of one counter on a server, and pure functions that increment, merge and restore it.
 *
 * A counter is a G-Counter, with one total for each replica id, plus an optional lower bound on its value. The totals
 * and the lower bound together are called its parts. The server's own total is stored separately from the others,
 * because most counters have no other total and most changes affect only that one.
 */
import { type GCounter, merge, plus, value as valueOf } from './g-counter.ts';
import { type Identity, isEarlierOwn, replicaIdOf } from './replica-id.ts';

export interface CounterState {
  /** This server's own total. It belongs to the replica id that consists of the node id and `suffix`. */
  readonly own: number;
  readonly suffix: number;
  /** The totals under all other replica ids. Zeros are left out. */
  readonly others: GCounter;
  /**
   * A minimum for the counter's value that a client has set, or 0. It is not added to any replica's total, because the
   * client may have got the number from totals that have yet to reach this server, and those would then count twice.
   */
  readonly lowerBound: number;
  /** The sum of all totals, or the lower bound if that is larger. */
  readonly value: number;
}

const noTotals: GCounter = new Map();

export const zero: CounterState = { own: 0, suffix: 1, others: noTotals, lowerBound: 0, value: 0 };

/**
 * The key under which the lower bound appears in a map of a counter's parts. It cannot collide, as no replica id is
 * empty.
 */
export const LOWER_BOUND = '';

/** The name of the total that takes the place of a lower bound in a cluster (see server/cluster/lower-bounds.ts). */
export const DIFFERENCE = 'sync~difference';

/** Maps the keys of several counters to their parts: the totals by replica id, and the lower bound if there is one. */
export type Totals = ReadonlyMap<string, GCounter>;

/** Returns all totals by replica id, sorted by id. */
export function nodesOf(
  { nodeId }: Pick<Identity, 'nodeId'>,
  { own, suffix, others }: Pick<CounterState, 'own' | 'suffix' | 'others'>,
): GCounter {
  // Fast paths for the usual case of a single total, because a listing calls this for a thousand counters at a time.
  if (own === 0 && others.size <= 1) return others;
  const name = replicaIdOf(nodeId, suffix);
  if (others.size === 0) return new Map<string, number>().set(name, own);
  const nodes = [...others];
  if (own > 0) nodes.push([name, own]);
  return new Map(nodes.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/** Returns the number of replica ids that have a total. */
export const nodeCount = ({ own, others }: Pick<CounterState, 'own' | 'others'>): number =>
  others.size + (own > 0 ? 1 : 0);

/** Returns the sum of a counter's totals, which is its value unless the lower bound is larger. */
function sumOf({ own, others }: CounterState): number {
  const foreign = valueOf(others);
  if (foreign === undefined)
    throw new Error('internal error: the totals of a stored counter exceed 2^53 - 1');
  return own + foreign;
}

/** Whether a counter's value comes from its lower bound, because the totals add up to less. */
export const isBounded = (state: CounterState): boolean =>
  state.lowerBound > 0 && state.lowerBound > sumOf(state);

/** Returns the total whose merge raises the sum of a counter's totals to `count`, or none if the sum has reached it. */
export function differenceUpTo(state: CounterState, count: number): GCounter {
  const lacking = count - sumOf(state);
  return lacking > 0 ? new Map([[DIFFERENCE, (state.others.get(DIFFERENCE) ?? 0) + lacking]]) : noTotals;
}

/**
 * Returns the totals by replica id, and the lower bound under LOWER_BOUND. Both merge by taking the larger value, so
 * code that stores or sends parts treats them alike.
 */
export function partsOf(identity: Pick<Identity, 'nodeId'>, state: CounterState): GCounter {
  const nodes = nodesOf(identity, state);
  return state.lowerBound === 0 ? nodes : new Map([[LOWER_BOUND, state.lowerBound], ...nodes]);
}

/** Returns the parts that an increment at this server can change: its own total and the lower bound. */
export function ownPartsOf(
  { nodeId }: Pick<Identity, 'nodeId'>,
  { own, suffix, lowerBound }: CounterState,
): GCounter {
  const parts = new Map<string, number>();
  if (own > 0) parts.set(replicaIdOf(nodeId, suffix), own);
  return lowerBound === 0 ? parts : parts.set(LOWER_BOUND, lowerBound);
}

/**
 * Returns an equivalent state in which `own` is the total of the server's current replica id. If the server has taken a
 * new id since the counter last changed, the old own total moves to `others`.
 */
function asPresent(identity: Identity, state: CounterState): CounterState {
  if (state.suffix === identity.suffix) return state;
  const { suffix } = identity;
  const { lowerBound, value } = state;
  if (nodeCount(state) === 0) return { own: 0, suffix, others: noTotals, lowerBound, value };
  const others = new Map(nodesOf(identity, state));
  const name = replicaIdOf(identity.nodeId, identity.suffix);
  const own = others.get(name) ?? 0;
  others.delete(name);
  return { own, suffix, others: others.size === 0 ? noTotals : others, lowerBound, value };
}

/**
 * Returns the counter after an increment at this server, or undefined if its value would exceed 2^53 − 1. If the lower
 * bound is above the sum of the totals, it is raised by the same amount, because otherwise the value would not change.
 */
export function incremented(
  identity: Identity,
  state: CounterState,
  amount: number,
): CounterState | undefined {
  const { own, suffix, others, lowerBound, value } = asPresent(identity, state);
  if (lowerBound === 0) {
    const sum = plus(value, amount);
    return sum === undefined ? undefined : { own: own + amount, suffix, others, lowerBound, value: sum };
  }
  const raisedLowerBound = isBounded(state) ? plus(lowerBound, amount) : lowerBound;
  if (raisedLowerBound === undefined) return undefined;
  return checked(own + amount, suffix, others, raisedLowerBound);
}

/**
 * Whether `shown`, the parts from another server or a client, has a larger total for this server's current replica id
 * than the server itself. Only this server increments that total, so it must have lost increments, for example in a
 * restore from a backup. It must then take a new replica id before it merges those parts.
 */
export function showsMore(identity: Identity, state: CounterState, shown: GCounter): boolean {
  const total = shown.get(replicaIdOf(identity.nodeId, identity.suffix));
  return total !== undefined && total > asPresent(identity, state).own;
}

/**
 * Merges the parts `shown` into a counter by taking the larger value of each part. Returns undefined if the value would
 * exceed 2^53 − 1. The caller must first check that `showsMore` is false.
 *
 * There is one special case. If `shown` has a larger total under a non-random replica id that this server used earlier,
 * then another server has counted under the same id. This server's increments under that id then move to its current
 * id, so that the larger total does not hide them.
 */
export function merged(
  identity: Identity,
  key: string,
  state: CounterState,
  shown: GCounter,
): CounterState | undefined {
  const present = replicaIdOf(identity.nodeId, identity.suffix);
  // Fast path: when a peer sends counters in bulk, nearly all are new to this server, so `shown` can be used without a
  // copy.
  if (state === zero && areOthers(shown, present)) return checked(0, identity.suffix, shown, 0);
  const before = asPresent(identity, state);
  const theirs = new Map<string, number>();
  let { own, lowerBound } = before;
  for (const [name, total] of shown) {
    if (name === LOWER_BOUND) {
      lowerBound = Math.max(lowerBound, total);
      continue;
    }
    const held = before.others.get(name) ?? 0;
    if (name === present || total <= held) continue;
    theirs.set(name, total);
    if (isEarlierOwn(identity, name, key)) own += held;
  }
  if (theirs.size === 0 && lowerBound === before.lowerBound) return before;
  const others = theirs.size === 0 ? before.others : merge(before.others, theirs);
  return checked(own, identity.suffix, others, lowerBound);
}

/** Whether `parts` contains only non-zero totals of replica ids other than `present`, and no lower bound. */
function areOthers(parts: GCounter, present: string): boolean {
  for (const [name, total] of parts)
    if (total === 0 || name === present || name === LOWER_BOUND) return false;
  return true;
}

/**
 * Merges parts that were read from this server's own disk into a counter. Unlike `merged`, this may also raise the
 * server's own total. Returns undefined if the value would exceed 2^53 − 1.
 */
export function restored(identity: Identity, state: CounterState, parts: GCounter): CounterState | undefined {
  const before = asPresent(identity, state);
  const { suffix } = before;
  const present = replicaIdOf(identity.nodeId, identity.suffix);
  const own = Math.max(before.own, parts.get(present) ?? 0);
  const lowerBound = Math.max(before.lowerBound, parts.get(LOWER_BOUND) ?? 0);
  const known = (parts.has(present) ? 1 : 0) + (parts.has(LOWER_BOUND) ? 1 : 0);
  if (parts.size === known) return checked(own, suffix, before.others, lowerBound);
  const others = new Map([...parts].filter(([id]) => id !== present && id !== LOWER_BOUND));
  return checked(own, suffix, merge(before.others, others), lowerBound);
}

function checked(
  own: number,
  suffix: number,
  others: GCounter,
  lowerBound: number,
): CounterState | undefined {
  const foreign = valueOf(others);
  const sum = foreign === undefined ? undefined : plus(foreign, own);
  return sum === undefined
    ? undefined
    : { own, suffix, others, lowerBound, value: Math.max(sum, lowerBound) };
}

/** Returns the parts of `after` that differ from `before`. */
export function changedParts(identity: Identity, before: CounterState, after: CounterState): GCounter {
  const had = partsOf(identity, before);
  if (had.size === 0) return partsOf(identity, after);
  return new Map([...partsOf(identity, after)].filter(([name, part]) => had.get(name) !== part));
}
