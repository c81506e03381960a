/**
 * Decides what an increment, a retry and a merge do, without I/O.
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
import { hasCountedFrom, type IdempotencyRecord, valuesAfterEach } from './idempotency.ts';
import { idOf, keyIn } from './key-owners.ts';
import { decideReplicaId } from './new-replica-id.ts';
import type { Counted, Idempotency, Increment, StoreLimits } from './store.ts';
import { visitorHash } from './visitors.ts';

/** The state after all earlier requests, as an engine shows it to the next one. */
export interface Known {
  identity(): Identity;
  /** The number of counters. */
  counters(): number;
  stateOf(key: string): CounterState | undefined;
  hasVisitor(hash: string): boolean;
  /** The entry that remembers a visitor of a counter from now on. */
  visitOf(key: string, hash: string): string;
  recordOf(id: string): IdempotencyRecord | undefined;
  /** The owners that can have records. */
  owners(): readonly string[];
  /** Whether the client of a request has said that it knows the outcome. */
  isDone(id: string): boolean;
  hasRoomForRecord(): boolean;
}

/** The increments with the hash of each visitor as `once`. No engine stores the text. */
export const withHashes = (increments: readonly Increment[]): readonly Increment[] =>
  increments.some(({ once }) => once !== undefined)
    ? increments.map((each) =>
        each.once === undefined ? each : { ...each, once: visitorHash(each.key, each.once) },
      )
    : increments;

/**
 * Returns the idempotency of a request as it was first sent, perhaps with another token. This comes before the log, so it
 * is no part of the format on etcd.
 */
export function asFirstSent(known: Known, idempotency: Idempotency): Idempotency {
  const { id, fingerprint, isRival } = idempotency;
  const key = keyIn(id);
  const owners = known.owners();
  if (key === id && owners.length === 1) return idempotency;
  const ids = [id, ...owners.map((owner) => idOf(owner, key))];
  const first = ids.find((each) => known.recordOf(each)?.fingerprint === fingerprint);
  if (first !== undefined) return { id: first, fingerprint };
  if (owners.some((owner) => known.isDone(idOf(owner, key)) && isRival?.(owner) !== true)) throw done();
  return idempotency;
}

/** The answer to a retry, and the record that has it. */
interface Retry extends Omit<Counted, 'nodeId'> {
  readonly record: IdempotencyRecord;
}

/** Recognizes a retry. Returns undefined for a new request whose record has room. */
export function retryOf(
  known: Known,
  increments: readonly Increment[],
  { id, fingerprint }: Idempotency,
): Retry | undefined {
  const record = known.recordOf(id);
  if (record?.fingerprint === fingerprint) {
    return {
      record,
      values: valuesAfterEach(increments, record.values),
      hasCounted: hasCountedFrom(increments, record.values),
    };
  }
  if (record !== undefined) throw reused('this idempotency key belongs to another request');
  if (known.isDone(id)) throw done();
  if (known.hasRoomForRecord()) return undefined;
  throw new ApiError(
    'too_many_idempotency_keys',
    'too many idempotency keys are remembered; try again later, or without one',
  );
}

const reused = (message: string): ApiError => new ApiError('idempotency_key_reused', message);
const done = (): ApiError => reused('the client has said that it knows the outcome of this request');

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
  known: Known,
  increments: readonly Increment[],
  limits: Pick<StoreLimits, 'maxCounters'>,
): Incremented {
  const identity = known.identity();
  const states = new Map<string, CounterState>();
  const visits = new Map<string, string>();
  const values: number[] = [];
  const hasCounted: boolean[] = [];
  let added = 0;
  for (const { key, amount, once, maxAmount } of increments) {
    const before = states.get(key) ?? known.stateOf(key);
    const value = before?.value ?? 0;
    const isKnown = once !== undefined && (visits.has(once) || known.hasVisitor(once));
    hasCounted.push(!isKnown);
    if (isKnown) {
      values.push(value);
      continue;
    }
    if (once !== undefined) visits.set(once, known.visitOf(key, once));
    if (maxAmount !== undefined && value - (known.stateOf(key)?.value ?? 0) + amount > maxAmount) {
      const what = `incrementing ${JSON.stringify(key)} by more than ${maxAmount} at a time`;
      throw new ApiError('forbidden', `this token does not permit ${what}`);
    }
    if (before === undefined) added++;
    const after = incremented(identity, before ?? zero, amount);
    if (after === undefined) throw overflow(key);
    states.set(key, after);
    values.push(after.value);
  }
  if (added > 0) checkRoom(known, added, limits);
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
  known: Known,
  key: string,
  parts: GCounter,
  limits: Pick<StoreLimits, 'maxCounters' | 'maxNodes'>,
  nextIdentity: () => Identity,
): Merged {
  const found = known.stateOf(key);
  const before = found ?? zero;
  const decision = decideReplicaId({ kind: 'merge', identity: known.identity(), state: before, parts });
  const next = decision === 'renew' ? nextIdentity() : undefined;
  const identity = next ?? known.identity();
  const state = merged(identity, key, before, parts);
  if (state === undefined) throw overflow(key);
  const changes = changedParts(identity, before, state);
  if (nodeCount(state) > limits.maxNodes && nodeCount(state) > nodeCount(before)) {
    throw new ApiError('too_many_nodes', `a counter can have totals of at most ${limits.maxNodes} nodes`);
  }
  const isNew = found === undefined && changes.size > 0;
  if (isNew) checkRoom(known, 1, limits);
  return { state, changes, isNew, identity: next };
}

function checkRoom(known: Known, added: number, { maxCounters }: Pick<StoreLimits, 'maxCounters'>): void {
  if (known.counters() + added <= maxCounters) return;
  throw new ApiError('too_many_counters', `there can be at most ${maxCounters} counters`);
}
