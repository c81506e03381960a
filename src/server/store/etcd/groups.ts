/**
 * Plans the transaction for a group of increments, with pure functions.
 *
 * Increments only add to totals of this server's slot, so servers can increment the same counters at once without a
 * conflict. There are two exceptions: a new counter is counted in `created/SLOT`, so only one server may create it;
 * and no value may pass 2^53 − 1.
 */
import { plus } from '../../../common/crdt/g-counter.ts';
import { ApiError, overflow } from '../api-error.ts';
import { type Compare, MAX_OPERATIONS, type Operation, type Txn } from './etcd.ts';
import { recordOf } from './idempotency-record.ts';
import type { Keyspace } from './keys.ts';
import type { Known, SoleWriter } from './knowledge.ts';
import type { Task } from './task.ts';

/** The most counters in one request: the limit of a transaction. */
export const MAX_COUNTERS_AT_ONCE = 60;

/**
 * Increments above this value, or by more than this amount, are guarded. Every server knows the value as of its
 * latest commit and adds at most this amount at a time to a smaller one. So even with thousands of servers and stale
 * knowledge, the value stays far below 2^53. A guarded increment compares the whole counter, and puts a mark that
 * makes other servers' plain increments fail.
 */
const LARGE_VALUE = 2 ** 50;
const LARGE_AMOUNT = 2 ** 40;

export const isLarge = (value: number, amount: number): boolean =>
  value > LARGE_VALUE || amount > LARGE_AMOUNT;

/**
 * The other operations of a transaction: four, one of them a nested transaction with two comparisons, which also
 * count.
 */
const OTHER_OPERATIONS = 6;

/** Whether a transaction with this many counters and idempotency keys is within etcd's limits. */
const fitsInTransaction = (counters: number, ids: number): boolean =>
  OTHER_OPERATIONS + 2 * counters + ids <= MAX_OPERATIONS;

/**
 * Chooses the tasks for the next transaction. The first always belongs to it. A task that does not fit waits, but
 * later ones can still join: on counters that are already in the transaction, they cost nothing.
 */
export function groupOf(tasks: Iterable<Task>): Task[] {
  const group: Task[] = [];
  const counters = new Set<string>();
  const ids = new Set<string>();
  for (const task of tasks) {
    const id = task.idempotency?.id;
    // Two requests with the same idempotency key need two commits: the second then finds the record of the first.
    if (task.isGuarded || (id !== undefined && ids.has(id))) continue;
    let added = 0;
    for (const counter of task.counters) if (!counters.has(counter)) added++;
    if (!fitsInTransaction(counters.size + added, ids.size + (id === undefined ? 0 : 1))) continue;
    for (const counter of task.counters) counters.add(counter);
    if (id !== undefined) ids.add(id);
    group.push(task);
  }
  return group;
}

export interface PlannedTask {
  readonly task: Task;
  /** The values after its increments, if no other server has incremented the counters. */
  readonly values: readonly number[];
}

export interface Plan {
  readonly tasks: readonly PlannedTask[];
  /** The tasks that would pass a limit. */
  readonly refused: readonly { readonly task: Task; readonly error: ApiError }[];
  /** This slot's total of each counter after the commit. */
  readonly owns: ReadonlyMap<string, number>;
  readonly created: number;
}

/**
 * Plans the tasks of a group, one after the other. Marks tasks that must be guarded and leaves them out. `room` is
 * the number of counters that can still be created.
 */
export function plan(tasks: readonly Task[], known: (counter: string) => Known, room: number): Plan {
  const owns = new Map<string, number>();
  const planned: PlannedTask[] = [];
  const refused: { task: Task; error: ApiError }[] = [];
  let created = 0;
  for (const task of tasks) {
    const after = new Map<string, number>();
    const values: number[] = [];
    let added = 0;
    let mustBeGuarded = false;
    let error: ApiError | undefined;
    for (const increment of task.increments) {
      const { key } = increment;
      const { own, others, isNew, isLarge: isMarked, fault } = known(key);
      error ??= fault;
      const amount = task.raisesTo === undefined ? increment.amount : task.raisesTo - own - others;
      if (amount <= 0) {
        values.push(own + others);
        continue;
      }
      const before = after.get(key) ?? owns.get(key);
      if (before === undefined && isNew) added++;
      const total = (before ?? own) + amount;
      if (isMarked || isLarge(total + others, amount)) mustBeGuarded = true;
      if (plus(total, others) === undefined) error ??= overflow(key);
      after.set(key, total);
      values.push(total + others);
    }
    if (mustBeGuarded && !task.isGuarded) {
      // The known totals can be old. It is planned again from new ones.
      task.isGuarded = true;
      continue;
    }
    if (added > 0 && created + added > room) error ??= tooManyCounters();
    if (error !== undefined) {
      refused.push({ task, error });
      continue;
    }
    created += added;
    for (const [key, total] of after) owns.set(key, total);
    planned.push({ task, values });
  }
  return { tasks: planned, refused, owns, created };
}

export const tooManyAtOnce = (counters: number): ApiError =>
  new ApiError(
    'too_many_at_once',
    `this store can increment ${MAX_COUNTERS_AT_ONCE} counters at once, not ${counters}`,
  );

export const tooManyCounters = (): ApiError =>
  new ApiError('too_many_counters', 'there are too many counters; see --max-counters');

interface CommitContext {
  readonly keys: Keyspace;
  readonly slot: string;
  /** The lease for idempotency records; empty without any. */
  readonly recordLease: string;
  readonly created: number;
}

/** The transaction of a group, without the comparisons and operations of the claim. */
interface GroupTxn extends Txn {
  /** Whether it succeeds only if the planned values are right. Otherwise it reads the counters. */
  readonly isExact: boolean;
  /** Whether it succeeds only if no other server has committed. */
  readonly assumesSoleWriter: boolean;
  /**
   * The range of its reads among the operations of `success`: first whether this is the only writer, then the
   * counters.
   */
  readonly reads: readonly [from: number, to: number];
}

/** Builds the transaction of a plan. If etcd refuses it, it returns the existing idempotency records. */
export function txnOf(
  { keys, slot, recordLease, created: createdBefore }: CommitContext,
  { tasks, owns, created }: Plan,
  known: (counter: string) => Known,
  soleWriter: SoleWriter,
): GroupTxn {
  const counters = [...owns.keys()];
  const puts: Operation[] = counters.map((counter) => ({
    put: keys.entry(counter, slot),
    value: String(owns.get(counter)),
  }));
  // A guarded task is alone in its plan.
  const isGuarded = tasks.some(({ task }) => task.isGuarded);
  const assumesSoleWriter =
    !isGuarded && counters.every((counter) => soleWriter.isStillRight(known(counter).revision));
  const isExact = isGuarded || assumesSoleWriter;
  const compare = assumesSoleWriter
    ? soleWriter.compare(keys)
    : counters.map((counter): Compare => {
        const { isNew, revision } = known(counter);
        if (!isNew && !isGuarded) return { key: keys.largeMark(counter), isAbsent: true };
        const { range: key, rangeEnd } = keys.entriesOf(counter);
        return { key, rangeEnd, notPutAfter: isNew ? 0 : revision };
      });
  for (const [counter, own] of isGuarded ? owns : []) {
    const { others, isLarge: isMarked } = known(counter);
    if (!isMarked && isLarge(own + others, 0)) puts.push({ put: keys.largeMark(counter), value: '' });
  }
  const records: Operation[] = [];
  for (const { task, values } of tasks) {
    const others = task.counters.map((counter) => known(counter).others);
    const record = recordOf(keys, task, { slot, others, values }, recordLease);
    if (record === undefined) continue;
    compare.push(record.compare);
    puts.push(record.put);
    records.push({ range: record.compare.key });
  }
  if (created > 0) puts.push({ put: keys.created(slot), value: String(createdBefore + created) });
  const isSoleWriter: Operation = { txn: { compare: soleWriter.compare(keys), success: [], failure: [] } };
  const reads = isExact ? [] : [isSoleWriter, ...counters.map(keys.entriesOf)];
  return {
    compare,
    success: [...puts, ...reads, ...(created > 0 ? [keys.all('created')] : [])],
    failure: records,
    isExact,
    assumesSoleWriter,
    reads: [puts.length, puts.length + reads.length],
  };
}
