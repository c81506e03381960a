/**
 * Decides what an increment and a merge do, without I/O. retries.ts decides beforehand whether an increment is a retry.
 *
 * Both engines use these functions. The disk engine decides first and then logs the result. The etcd engine logs the
 * request, and every server decides it when it applies the log. All servers must reach the same outcome, so changing an
 * outcome here requires a new log format on etcd (etcd/entry.ts).
 *
 * The functions change nothing themselves: the engine stores what they return. They refuse a request by throwing an
 * ApiError.
 */
import {
  changedParts,
  type CounterState,
  incremented,
  merged,
  nodeCount,
  zero,
} from '../../common/crdt/counter-state.ts';
import type { GCounter } from '../../common/crdt/g-counter.ts';
import type { Identity } from '../../common/crdt/replica-id.ts';
import { ApiError, overflow } from './api-error.ts';
import { decideReplicaId } from './new-replica-id.ts';
import type { RecordView } from './retries.ts';
import type { Increment, StoreLimits } from './store.ts';
import { visitorHash } from './visit-entry.ts';
import { isViewed, type VisitorLimits } from './visitors.ts';

/** The state that a request is decided against, which includes the effects of all earlier requests. */
export interface StoreView extends RecordView {
  identity(): Identity;
  /** The number of counters. */
  counters(): number;
  stateOf(key: string): CounterState | undefined;
  hasVisitor(hash: string): boolean;
  /** The number of visitors, without those of views. */
  keptVisitors(): number;
  /** Returns the encoded entry that the engine must store to remember a visitor. */
  visitOf(hash: string, isView: boolean): string;
}

/**
 * Returns the increments with each visitor's text replaced by its hash, so that no engine stores the text. The members
 * are listed, because spreading an object takes about as long as computing its hash.
 */
export const withHashes = (increments: readonly Increment[]): readonly Increment[] =>
  increments.some(({ once }) => once !== undefined)
    ? increments.map(({ key, amount, once, maxAmount }) => ({
        key,
        amount,
        once: once === undefined ? undefined : visitorHash(key, once),
        maxAmount,
      }))
    : increments;

export interface Incremented {
  /** The changed counters. */
  readonly states: ReadonlyMap<string, CounterState>;
  /** How many of the changed counters are new. */
  readonly added: number;
  /** The entries of the visitors who count for the first time, by hash. */
  readonly visits: ReadonlyMap<string, string>;
  /** How many of those visitors are not visitors of views. */
  readonly keptVisitors: number;
  /** The counter's value after each increment. `hasCounted` is false for an increment from a known visitor. */
  readonly values: readonly number[];
  readonly hasCounted: readonly boolean[];
}

/**
 * Decides the increments of one request, which must have passed through `withHashes`. Increments from known visitors
 * are skipped. If any other increment is refused, none counts.
 */
export function increment(
  view: StoreView,
  increments: readonly Increment[],
  limits: Pick<StoreLimits, 'maxCounters'> & VisitorLimits,
): Incremented {
  const identity = view.identity();
  const states = new Map<string, CounterState>();
  const visits = new Map<string, string>();
  const values: number[] = [];
  const hasCounted: boolean[] = [];
  let added = 0;
  let keptVisitors = 0;
  for (const { key, amount, once, maxAmount } of increments) {
    const before = states.get(key) ?? view.stateOf(key);
    const value = before?.value ?? 0;
    const isKnown = once !== undefined && (visits.has(once) || view.hasVisitor(once));
    hasCounted.push(!isKnown);
    if (isKnown) {
      values.push(value);
      continue;
    }
    if (once !== undefined) {
      const isView = isViewed(limits, key);
      visits.set(once, view.visitOf(once, isView));
      if (!isView) keptVisitors++;
    }
    if (maxAmount !== undefined && value - (view.stateOf(key)?.value ?? 0) + amount > maxAmount) {
      const what = `incrementing ${JSON.stringify(key)} by more than ${maxAmount} at a time`;
      throw new ApiError('forbidden', `this token does not permit ${what}`);
    }
    if (before === undefined) added++;
    const after = incremented(identity, before ?? zero, amount);
    if (after === undefined) throw overflow(key);
    states.set(key, after);
    values.push(after.value);
  }
  if (added > 0) checkRoomForCounters(view, added, limits);
  if (keptVisitors > 0) checkRoomForVisitors(view.keptVisitors() + keptVisitors, increments, limits);
  return { states, added, visits, keptVisitors, values, hasCounted };
}

interface Merged {
  readonly state: CounterState;
  /** The totals and the lower bound that the merge has changed. If this is empty, there is nothing to store. */
  readonly changes: GCounter;
  readonly isNew: boolean;
  /** The store's new identity, if the merge brought a larger total under its own replica id. Otherwise undefined. */
  readonly identity: Identity | undefined;
}

/** Decides a merge. `nextIdentity` returns the store's identity with a new random suffix. */
export function merge(
  view: StoreView,
  key: string,
  parts: GCounter,
  limits: Pick<StoreLimits, 'maxCounters' | 'maxNodes'>,
  nextIdentity: () => Identity,
): Merged {
  const found = view.stateOf(key);
  const before = found ?? zero;
  const decision = decideReplicaId({ kind: 'merge', identity: view.identity(), state: before, parts });
  const next = decision === 'renew' ? nextIdentity() : undefined;
  const identity = next ?? view.identity();
  const state = merged(identity, key, before, parts);
  if (state === undefined) throw overflow(key);
  const changes = changedParts(identity, before, state);
  if (nodeCount(state) > limits.maxNodes && nodeCount(state) > nodeCount(before)) {
    throw new ApiError(
      'too_many_nodes',
      `a counter can have totals of at most ${limits.maxNodes} nodes; raise --max-nodes to allow more`,
    );
  }
  const isNew = found === undefined && changes.size > 0;
  if (isNew) checkRoomForCounters(view, 1, limits);
  return { state, changes, isNew, identity: next };
}

function checkRoomForCounters(
  view: StoreView,
  added: number,
  { maxCounters }: Pick<StoreLimits, 'maxCounters'>,
): void {
  if (view.counters() + added <= maxCounters) return;
  throw new ApiError(
    'too_many_counters',
    `there can be at most ${maxCounters} counters; raise --max-counters to allow more`,
  );
}

/**
 * The share of the limit on visitors that is open to a token with a limit on the amount. Web pages publish such tokens,
 * so a stranger can invent any number of visitors with one. The rest of the room stays free for other programs.
 */
const PERCENT_FOR_LIMITED_TOKENS = 90;

/** Throws an ApiError if a request with these increments may not raise the number of kept visitors to `needed`. */
function checkRoomForVisitors(
  needed: number,
  increments: readonly Increment[],
  { maxVisitors = Infinity }: VisitorLimits,
): void {
  const isLimited = increments.some(({ maxAmount }) => maxAmount !== undefined);
  if (100 * needed <= (isLimited ? PERCENT_FOR_LIMITED_TOKENS : 100) * maxVisitors) return;
  const why = isLimited
    ? `a token that limits the amount can only add visitors until the server has ${PERCENT_FOR_LIMITED_TOKENS}% of its limit of ${maxVisitors}`
    : `the server can remember at most ${maxVisitors} visitors`;
  throw new ApiError('too_many_visitors', `${why}; raise --max-visitors to allow more`);
}
