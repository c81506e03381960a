/**
 * Decides what an increment and a merge do, without I/O. retries.ts decides beforehand whether an increment is a retry.
 *
 * Both engines use these functions, and differ in where their log is. A disk decides first and logs the result. On etcd,
 * every server decides each request of the log, so a change of any outcome here needs a new format there (etcd/entry.ts).
 * Each function throws an ApiError to refuse, and changes nothing: the engine stores what it returns.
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
import { visitorHash } from './visitors.ts';

/** The state after all earlier requests, as an engine shows it to the next one. */
export interface StoreView extends RecordView {
  identity(): Identity;
  /** The number of counters. */
  counters(): number;
  stateOf(key: string): CounterState | undefined;
  hasVisitor(hash: string): boolean;
  /** The entry that remembers a visitor of a counter from now on. */
  visitOf(key: string, hash: string): string;
}

/** The increments with the hash of each visitor as `once`. No engine stores the text. */
export const withHashes = (increments: readonly Increment[]): readonly Increment[] =>
  increments.some(({ once }) => once !== undefined)
    ? increments.map((each) =>
        each.once === undefined ? each : { ...each, once: visitorHash(each.key, each.once) },
      )
    : increments;

interface Incremented {
  /** The changed counters. */
  readonly states: ReadonlyMap<string, CounterState>;
  /** How many of them are new. */
  readonly added: number;
  /** The entries of the visitors who count for the first time, by hash. */
  readonly visits: ReadonlyMap<string, string>;
  /** The value after each increment, and whether it counts. */
  readonly values: readonly number[];
  readonly hasCounted: readonly boolean[];
}

/** Decides the increments of one request, from `withHashes`. All count or none does, apart from known visitors. */
export function increment(
  view: StoreView,
  increments: readonly Increment[],
  limits: Pick<StoreLimits, 'maxCounters'>,
): Incremented {
  const identity = view.identity();
  const states = new Map<string, CounterState>();
  const visits = new Map<string, string>();
  const values: number[] = [];
  const hasCounted: boolean[] = [];
  let added = 0;
  for (const { key, amount, once, maxAmount } of increments) {
    const before = states.get(key) ?? view.stateOf(key);
    const value = before?.value ?? 0;
    const isKnown = once !== undefined && (visits.has(once) || view.hasVisitor(once));
    hasCounted.push(!isKnown);
    if (isKnown) {
      values.push(value);
      continue;
    }
    if (once !== undefined) visits.set(once, view.visitOf(key, once));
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
  if (added > 0) checkRoom(view, added, limits);
  return { states, added, visits, values, hasCounted };
}

interface Merged {
  readonly state: CounterState;
  /** The parts that have changed. If there are none, there is nothing to store. */
  readonly changes: GCounter;
  readonly isNew: boolean;
  /** Set if the parts have a larger total under the store's own replica id: it continues under this one. */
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
    throw new ApiError('too_many_nodes', `a counter can have totals of at most ${limits.maxNodes} nodes`);
  }
  const isNew = found === undefined && changes.size > 0;
  if (isNew) checkRoom(view, 1, limits);
  return { state, changes, isNew, identity: next };
}

function checkRoom(view: StoreView, added: number, { maxCounters }: Pick<StoreLimits, 'maxCounters'>): void {
  if (view.counters() + added <= maxCounters) return;
  throw new ApiError('too_many_counters', `there can be at most ${maxCounters} counters`);
}
