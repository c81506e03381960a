/**
 * Checks that the history of a simulated run on etcd is linearizable.
 *
 * For each counter, the operations at all servers must fit into a single order:
 *
 *   1. A response includes everything that any client had seen before the operation began.
 *   2. No two increments cover the same values (an increment by 3 that returns 10 covers 8 to 10), and no read returns a
 *      value from the middle of an increment.
 *   3. No value exceeds the sum of all requests so far.
 *   4. At the end, all servers agree on a value. It is the sum of the acknowledged increments and of any subset of the
 *      increments whose outcome is unknown.
 *
 * In addition, clients.ts checks that retries always get the same response, and that the visitor of a like counts once.
 */
import { formatRanges, includes, subsetSums } from '../../../common/sim/ranges.ts';
import type { FinalValues } from '../server-run.ts';

/** Checks a history, and returns one sentence for each problem. An empty list means that the run is valid. */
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
      ...judgeOverlaps(ofKey),
      ...judgeFinal(key, ofKey, final),
    ]),
  ];
}

/** An operation that got a response with a value. */
interface Answered {
  readonly operation: EtcdOperation;
  readonly answeredMs: number;
  /**
   * The counter's value before the operation, as far as the response shows it. `after` is the value in the response.
   */
  readonly before: number;
  readonly after: number;
}

function* answeredOperations(operations: readonly EtcdOperation[]): Generator<Answered> {
  for (const operation of operations) {
    const { answeredMs, value } = operation;
    if (answeredMs === undefined || value === undefined) continue;
    const before = operation.f === 'increment' ? value - operation.amount : value;
    yield { operation, answeredMs, before, after: value };
  }
}

/**
 * Checks that no response is smaller than a value that was seen before its request began, or larger than the sum of all
 * requests. Events are processed in time order, with requests before responses at the same instant.
 */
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
  for (const { operation, answeredMs, before, after } of answeredOperations(operations)) {
    let least = 0;
    events.push({ atMs: operation.invokedMs, order: 0, happen: () => (least = shown) });
    events.push({
      atMs: answeredMs,
      order: 1,
      happen: () => {
        if (operation.f === 'increment' || operation.f === 'read') {
          if (before < least)
            problems.push(`${described(operation)}, after ${least} had already been returned`);
        } else if (after < Math.max(least, operation.total)) {
          problems.push(`${described(operation)}, after ${least} had already been returned`);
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

function judgeOverlaps(operations: readonly EtcdOperation[]): string[] {
  const problems: string[] = [];
  const all = [...answeredOperations(operations)].toSorted(
    (a, b) => a.before - b.before || a.after - b.after,
  );
  let last: Answered | undefined;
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
  return `the ${what} of ${key} at ${(invokedMs / 1000).toFixed(3)} s returned ${value}`;
}

function judgeFinal(
  key: string,
  operations: readonly EtcdOperation[],
  final: readonly FinalValues[],
): string[] {
  const silent = final.filter(({ values }) => values === undefined);
  if (silent.length > 0) return silent.map(({ node }) => `${node} did not answer the final reads`);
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
  return includes(sums, value)
    ? []
    : [`${key} is ${value} at the end, but it should be one of ${formatRanges(sums)}`];
}

/**
 * Checks the final value of a counter that had merges or raises. Those can overlap with increments, so only a lower
 * bound is checked.
 */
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
  return value < least ? [`${key} is ${value} at the end, but at least ${least} was acknowledged`] : [];
}

const sumOf = (increments: readonly IncrementOperation[]): number =>
  increments.reduce((sum, { amount }) => sum + amount, 0);

/**
 * One client operation on one counter. A batch is recorded as one operation for each of its increments. Times are in
 * milliseconds of virtual time.
 */
export type EtcdOperation = IncrementOperation | OtherOperation;

interface OperationBase {
  readonly key: string;
  readonly invokedMs: number;
  /** The time of the successful response, or undefined if there was none. */
  answeredMs: number | undefined;
  /** The counter's value in the response, or undefined if there was no successful response. */
  value: number | undefined;
}

export interface IncrementOperation extends OperationBase {
  readonly f: 'increment';
  readonly amount: number;
  /** Whether the increment failed with an error that guarantees that it did not count. */
  isRefused: boolean;
}

/** A read, a merge of one replica's total, or a request that raises the counter to at least `total`. */
export interface OtherOperation extends OperationBase {
  readonly f: 'read' | 'merge' | 'raise';
  /** The total that is merged, or the value that the counter is raised to. It is 0 for a read. */
  readonly total: number;
  /** The name of the replica whose total is merged. It is empty for reads and raises. */
  readonly name: string;
}

/** The record of a run, which the checker judges. */
export interface EtcdHistory {
  readonly operations: readonly EtcdOperation[];
  /** The counter values that each server returned at the end of the run. */
  readonly final: readonly FinalValues[];
  /** The problems seen during the run, one sentence each. */
  readonly problems: readonly string[];
}
