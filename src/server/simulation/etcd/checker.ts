/**
 * Checks the history of simulated servers on etcd.
 *
 * For each counter, one order of all operations must exist, whichever server they went to:
 *   1. an answer includes everything that any client had been told before the operation was invoked;
 *   2. no two increments cover the same range of values, and no read is from within such a range;
 *   3. no value exceeds the sum of all requests so far;
 *   4. in the end all servers agree on the acknowledged increments, plus any subset of those with an unknown outcome.
 * clients.ts checks that repeated idempotent requests always get the same answer, and that visitors count once.
 */
import { formatRanges, includes, subsetSums } from '../../../common/sim/ranges.ts';
import type { FinalValues } from '../server-run.ts';

/** Returns the problems, one sentence each. */
export function judgeEtcd({ operations, final, problems }: EtcdHistory): string[] {
  const byKey = new Map<string, EtcdOperation[]>();
  for (const operation of operations) {
    const ofKey = byKey.get(operation.key);
    if (ofKey === undefined) byKey.set(operation.key, [operation]);
    else ofKey.push(operation);
  }
  return [
    ...problems,
    ...[...byKey].flatMap(([key, ofKey]) => [
      ...judgeOrder(ofKey),
      ...judgeGround(ofKey),
      ...judgeFinal(key, ofKey, final),
    ]),
  ];
}

/** An operation that was answered. */
interface Told {
  readonly operation: EtcdOperation;
  readonly answeredMs: number;
  /** The counter's value before it, as far as the answer tells, and after it. */
  readonly before: number;
  readonly after: number;
}

function* told(operations: readonly EtcdOperation[]): Generator<Told> {
  for (const operation of operations) {
    const { answeredMs, value } = operation;
    if (answeredMs === undefined || value === undefined) continue;
    const before = operation.f === 'increment' ? value - operation.amount : value;
    yield { operation, answeredMs, before, after: value };
  }
}

/** Walks through the history once, in the order of its events. Of those at the same moment, answers come last. */
function judgeOrder(operations: readonly EtcdOperation[]): string[] {
  const problems: string[] = [];
  let shown = 0;
  let asked = 0;
  const events: { readonly atMs: number; readonly order: number; readonly happen: () => void }[] = [];
  const mostTotals = new Map<string, number>();
  for (const operation of operations) {
    events.push({
      atMs: operation.invokedMs,
      order: 0,
      happen: () => {
        if (operation.f === 'increment') asked += operation.isRefused ? 0 : operation.amount;
        else if (operation.f !== 'read') {
          const { name, total } = operation;
          mostTotals.set(name, Math.max(mostTotals.get(name) ?? 0, total));
        }
      },
    });
  }
  for (const { operation, answeredMs, before, after } of told(operations)) {
    let least = 0;
    events.push({ atMs: operation.invokedMs, order: 0, happen: () => (least = shown) });
    events.push({
      atMs: answeredMs,
      order: 1,
      happen: () => {
        if (operation.f === 'increment' || operation.f === 'read') {
          if (before < least) problems.push(`${described(operation)}, after ${least} had been shown`);
        } else if (after < Math.max(least, operation.total)) {
          problems.push(`${described(operation)}, after ${least} had been shown`);
        }
        const most = asked + [...mostTotals.values()].reduce((sum, total) => sum + total, 0);
        if (after > most) problems.push(`${described(operation)}, but only ${most} had been requested`);
        shown = Math.max(shown, after);
      },
    });
  }
  for (const event of events.toSorted((a, b) => a.atMs - b.atMs || a.order - b.order)) event.happen();
  return problems;
}

function judgeGround(operations: readonly EtcdOperation[]): string[] {
  const problems: string[] = [];
  const all = [...told(operations)].toSorted((a, b) => a.before - b.before || a.after - b.after);
  let last: Told | undefined;
  for (const each of all) {
    if (last !== undefined && each.before < last.after) {
      problems.push(`${described(each.operation)}, and ${described(last.operation)}: they overlap`);
    }
    if (each.operation.f === 'increment') last = each;
  }
  return problems;
}

function described(operation: EtcdOperation): string {
  const { f, key, value, invokedMs } = operation;
  const what = f === 'increment' ? `increment by ${operation.amount}` : f;
  return `the ${what} of ${key} at ${(invokedMs / 1000).toFixed(3)} s was told ${value}`;
}

function judgeFinal(
  key: string,
  operations: readonly EtcdOperation[],
  final: readonly FinalValues[],
): string[] {
  const silent = final.filter(({ values }) => values === undefined);
  if (silent.length > 0) return silent.map(({ node }) => `${node} does not answer in the end`);
  const values = final.map((each) => each.values?.get(key) ?? 0);
  const [value = 0] = values;
  if (values.some((other) => other !== value))
    return [`the servers do not agree on ${key}: ${values.join(', ')}`];
  const increments = operations.filter((operation) => operation.f === 'increment');
  const others = operations.filter(
    (operation): operation is OtherOperation => operation.f === 'merge' || operation.f === 'raise',
  );
  return others.length === 0 ? judgeSum(key, value, increments) : judgeBounds(key, value, increments, others);
}

function judgeSum(key: string, value: number, increments: readonly IncrementOperation[]): string[] {
  const acknowledged = increments.filter(({ answeredMs }) => answeredMs !== undefined);
  const unknown = increments.filter(({ answeredMs, isRefused }) => answeredMs === undefined && !isRefused);
  const sums = subsetSums(
    sumOf(acknowledged),
    unknown.map(({ amount }) => amount),
  );
  return includes(sums, value) ? [] : [`${key} is ${value} in the end; acceptable is ${formatRanges(sums)}`];
}

/** Merged and raised totals may contain increments, so only bounds are known. */
function judgeBounds(
  key: string,
  value: number,
  increments: readonly IncrementOperation[],
  others: readonly OtherOperation[],
): string[] {
  const acknowledged = sumOf(increments.filter(({ answeredMs }) => answeredMs !== undefined));
  const least = Math.max(
    acknowledged,
    ...others.map(({ answeredMs, total }) => (answeredMs === undefined ? 0 : total)),
  );
  return value < least ? [`${key} is ${value} in the end, and at least ${least} was acknowledged`] : [];
}

const sumOf = (increments: readonly IncrementOperation[]): number =>
  increments.reduce((sum, { amount }) => sum + amount, 0);

/**
 * A client's operation on one counter. A batch is an operation for each of its increments. Times are in ms on the
 * run's clock.
 */
export type EtcdOperation = IncrementOperation | OtherOperation;

interface Common {
  readonly key: string;
  readonly invokedMs: number;
  /** When it was answered with a value; undefined if it never was. */
  answeredMs: number | undefined;
  /** The counter's value then. */
  value: number | undefined;
}

export interface IncrementOperation extends Common {
  readonly f: 'increment';
  readonly amount: number;
  /** Whether it was refused with an error that means "not counted". */
  isRefused: boolean;
}

/** A read; a merge of the total of a name; or a raise to `total`. */
export interface OtherOperation extends Common {
  readonly f: 'read' | 'merge' | 'raise';
  /** 0 for reads. */
  readonly total: number;
  /** Whose total it is; empty for reads and raises. */
  readonly name: string;
}

/** The record of a run, which the checker judges. */
export interface EtcdHistory {
  readonly operations: readonly EtcdOperation[];
  /** The values that each server shows at the end, by counter; undefined if it did not answer. */
  readonly final: readonly FinalValues[];
  /** The problems seen during the run, one sentence each. */
  readonly problems: readonly string[];
}
