/**
 * Checks transactions for the anomalies that read uncommitted and read committed forbid. The rules follow Elle,
 * Jepsen's transaction checker, and the names come from Adya's definitions of isolation levels.
 *
 * Each value is written to a key only once, so a read identifies the transaction that wrote it. If a transaction reads
 * a key and then writes it, its write must come after the one that it read. Read uncommitted forbids cycles in this
 * order of writes (G0). Read committed also forbids reading a write of an aborted transaction (G1a), reading a write
 * that its own transaction later overwrote (G1b), and cycles of transactions that read from each other (G1c).
 */
import { listIn } from '../../facts/messages.ts';
import { toJson } from '../../hosts/node-lines.ts';
import { isEqual } from '../../run/services.ts';
import type { Operation, Trace } from '../../run/trace.ts';
import { listed, shown, shownInFull } from '../../run/words.ts';
import { besides, type Challenge, succeeded, type Violation } from '../challenge.ts';
import { whyDifferent, whyHalf, whyHalfFromReplies } from './causes.ts';
import { type Part, partsIn, partsOf } from './parts.ts';

const nameOf = (key: unknown, value: unknown): string =>
  typeof key === 'number' && typeof value === 'number' ? `${key} ${value}` : toJson([key, value]);

interface Write {
  readonly operation: Operation;
  /** Whether this is the transaction's last write to the key. */
  readonly isLast: boolean;
}

/** Indexes all writes by `nameOf(key, value)`. */
function writesIn(operations: readonly Operation[]): Map<string, Write> {
  const writes = new Map<string, Write>();
  for (const operation of operations) {
    const written = new Set<unknown>();
    for (const [f, key, value] of partsOf(operation).toReversed()) {
      if (f !== 'w') continue;
      writes.set(nameOf(key, value), { operation, isLast: !written.has(key) });
      written.add(key);
    }
  }
  return writes;
}

/**
 * Returns the keys that a transaction wrote, and its external reads: the first value that it read from each key that it
 * had not written yet.
 */
function accessesOf(operation: Operation): {
  readonly read: Map<unknown, unknown>;
  readonly written: Set<unknown>;
} {
  const read = new Map<unknown, unknown>();
  const written = new Set<unknown>();
  for (const [f, key, value] of partsOf(operation)) {
    if (f === 'w') written.add(key);
    else if (!written.has(key) && !read.has(key)) read.set(key, value);
  }
  return { read, written };
}

/** Returns the checker for read committed if `isCommitted` is true, and for read uncommitted otherwise. */
export const checkerOf =
  (isCommitted: boolean): Challenge['check'] =>
  (trace, level) =>
    level === 'strict' ? overlookedIn(trace) : anomaliesIn(trace, isCommitted);

function* anomaliesIn(trace: Trace, isCommitted: boolean): Iterable<Violation> {
  const { operations } = trace;
  const writes = writesIn(operations);
  const answered = succeeded(operations, 'txn');
  yield* refusedAnswers(answered);
  if (isCommitted) for (const operation of answered) yield* dirtyReads(trace, operation, writes);
  // The dependency graphs. They map each transaction to those that overwrote its writes, and to those that read its
  // writes.
  const overwriters = new Map<Operation, Operation[]>();
  const readers = new Map<Operation, Operation[]>();
  for (const operation of answered) {
    const { read, written } = accessesOf(operation);
    for (const [key, value] of read) {
      const write = writes.get(nameOf(key, value));
      if (!write?.isLast || write.operation === operation || write.operation.outcome === 'fail') continue;
      listIn(readers, write.operation).push(operation);
      if (written.has(key)) listIn(overwriters, write.operation).push(operation);
    }
  }
  const ofWrites = cyclesIn(overwriters);
  for (const cycle of ofWrites) yield* violationOf(cycle, 'G0');
  const reported = new Set(ofWrites.flat());
  for (const cycle of isCommitted ? cyclesIn(readers) : [])
    if (!cycle.some((each) => reported.has(each))) yield* violationOf(cycle, 'G1c');
}

function* dirtyReads(
  trace: Trace,
  operation: Operation,
  writes: ReadonlyMap<string, Write>,
): Iterable<Violation> {
  const { node } = operation;
  for (const [f, key, value] of partsOf(operation)) {
    const write = f === 'r' ? writes.get(nameOf(key, value)) : undefined;
    if (write === undefined || write.operation === operation) continue;
    const isAborted = write.operation.outcome === 'fail';
    if (write.isLast && !isAborted) continue;
    const returned = `${node} returned ${shown(value)} for key ${shown(key)}`;
    const found: Omit<Violation, 'operation'> = isAborted
      ? {
          anomaly: 'G1a',
          problem: `${returned}, which was written by a transaction that ${write.operation.node} had rejected`,
          whyFromReplies: () => ({
            id: 'refused-but-stored',
            evidence: `${write.operation.node} answered that transaction with a definite error, which means that it had no effect, but its write was kept.`,
          }),
        }
      : {
          anomaly: 'G1b',
          problem: `${returned}, an intermediate value that the writing transaction later overwrote`,
          why: () => whyHalf(trace, operation, { operation: write.operation, key, value }),
          whyFromReplies: () => whyHalfFromReplies(operation, { operation: write.operation, key, value }),
        };
    yield { operation, others: [write.operation], ...found, isContradiction: true };
  }
}

function* violationOf(cycle: readonly Operation[], anomaly: 'G0' | 'G1c'): Iterable<Violation> {
  const inOrder = cycle.toSorted((a, b) => a.completed.index - b.completed.index);
  const operation = inOrder.at(-1);
  if (operation === undefined) return;
  const evidence = `Each of these transactions read a value that another of them wrote, so none of them can have run first: ${listed(inOrder.map((each) => shownInFull(partsOf(each))))}.`;
  yield {
    operation,
    others: inOrder.slice(0, -1),
    anomaly,
    problem: `no order of the transactions explains what ${operation.node} returned: ${shownInFull(operation.value)}`,
    whyFromReplies: () => ({ id: 'in-circles', evidence }),
    isContradiction: true,
  };
}

/**
 * The maximum number of cycles to report. Each costs another search of the graph, and one is enough for the verdict.
 */
const MAX_CYCLES = 10;

/**
 * Returns up to `MAX_CYCLES` cycles of the graph whose edges are in `next`. Each is the shortest cycle through one of
 * its members.
 */
function cyclesIn<T>(next: ReadonlyMap<T, readonly T[]>): T[][] {
  const cycles: T[][] = [];
  const inCycles = new Set<T>();
  // The depth-first search is iterative, because a path can have thousands of members and would overflow the stack.
  const isOnPath = new Map<T, boolean>();
  for (const root of next.keys()) {
    const path = isOnPath.has(root) ? [] : [{ member: root, done: 0 }];
    for (let top = path.at(-1); top !== undefined; top = path.at(-1)) {
      const other = next.get(top.member)?.[top.done++];
      isOnPath.set(top.member, other !== undefined);
      if (other === undefined) path.pop();
      else if (!isOnPath.has(other)) path.push({ member: other, done: 0 });
      else if (isOnPath.get(other) && !inCycles.has(other)) {
        const cycle = shortestCycle(next, other);
        for (const member of cycle) inCycles.add(member);
        cycles.push(cycle);
        if (cycles.length === MAX_CYCLES) return cycles;
      }
    }
  }
  return cycles;
}

function shortestCycle<T>(next: ReadonlyMap<T, readonly T[]>, start: T): T[] {
  const cameFrom = new Map<T, T | undefined>([[start, undefined]]);
  for (const member of cameFrom.keys()) {
    for (const other of next.get(member) ?? []) {
      if (!cameFrom.has(other)) cameFrom.set(other, member);
      if (other !== start) continue;
      const cycle: T[] = [];
      for (let each: T | undefined = member; each !== undefined; each = cameFrom.get(each)) cycle.push(each);
      return cycle;
    }
  }
  return [];
}

/**
 * Whether Elle's dependency graph for this run would contain any transaction. If not, Elle reports the run as invalid.
 * A transaction is in the graph if it reads a write of a transaction, reads null from a key that some transaction
 * writes, or reads a key and then writes it.
 */
export function hasDependencies({ operations }: Trace): boolean {
  const answered = succeeded(operations, 'txn');
  const writes = writesIn(answered);
  const accesses = answered.map(accessesOf);
  const everWritten = new Set(accesses.flatMap(({ written }) => [...written]));
  return accesses.some(({ read, written }) =>
    [...read].some(
      ([key, value]) =>
        written.has(key) || (value === null ? everWritten.has(key) : writes.get(nameOf(key, value))?.isLast),
    ),
  );
}

const changed = (operation: Operation, evidence: string): Violation => ({
  operation,
  anomaly: 'changed-transaction',
  problem: `${operation.node} answered ${shownInFull(operation.fields['txn'])} with ${shownInFull(operation.value)}`,
  whyFromReplies: () => ({ id: 'changes-transaction', evidence }),
  isContradiction: true,
});

const hasWrite = (json: unknown): boolean => partsIn(json).some(([f]) => f === 'w');

/**
 * Yields a violation for the two kinds of altered reply that make Maelstrom fail a run: keys that are returned as
 * strings, and writes that are missing from all replies.
 */
function* refusedAnswers(answered: readonly Operation[]): Iterable<Violation> {
  const showsWrites = answered.some(({ value }) => hasWrite(value));
  for (const operation of answered) {
    if (partsOf(operation).some(([, key]) => typeof key === 'string'))
      yield changed(operation, 'The keys are numbers in the request, but strings in the reply.');
    else if (!showsWrites && hasWrite(operation.fields['txn']))
      yield changed(operation, 'The reply leaves out the writes of the request.');
  }
}

/**
 * Checks two properties that Maelstrom does not: each reply equals its request with the reads filled in, and in the end
 * all nodes return the same values, which transactions must have written.
 */
function* overlookedIn(trace: Trace): Iterable<Violation> {
  const answered = succeeded(trace.operations, 'txn');
  for (const operation of answered) {
    const asked = partsIn(operation.fields['txn']);
    const got = partsOf(operation);
    const isSame = ([f, key, value]: Part, at: number): boolean =>
      got[at]?.[0] === f && isEqual(got[at]?.[1], key) && (f === 'r' || isEqual(got[at]?.[2], value));
    if (asked.length !== got.length || !asked.every(isSame))
      yield changed(
        operation,
        'The reply does not have the same operations, in the same order, as the request.',
      );
  }
  const finals = answered.filter(({ final }) => final);
  const [first] = finals;
  if (first === undefined) return;
  const writes = writesIn(answered);
  const lastWriters = new Map(
    answered.flatMap((operation) => [...accessesOf(operation).written].map((key) => [key, operation])),
  );
  for (const operation of finals) {
    const lost = partsOf(operation).find(
      ([, key, value]) => lastWriters.has(key) && !writes.has(nameOf(key, value)),
    );
    if (lost === undefined && isEqual(operation.value, first.value)) continue;
    const problem =
      lost === undefined
        ? `in the end, ${first.node} returned ${shownInFull(first.value)}, but ${operation.node} returned ${shownInFull(operation.value)}`
        : lost[2] === null
          ? `${operation.node} returned null for key ${shown(lost[1])}, although a write to that key had been acknowledged`
          : `${operation.node} returned ${shownInFull(toJson(lost[2]))} for key ${shown(lost[1])}, but no transaction wrote that value`;
    const writersIn = (final: Operation): (Operation | undefined)[] =>
      partsOf(final).map(([, key, value], at) =>
        isEqual(partsOf(first)[at], partsOf(operation)[at])
          ? undefined
          : writes.get(nameOf(key, value))?.operation,
      );
    const others =
      lost === undefined
        ? besides(operation, first, ...writersIn(first), ...writersIn(operation))
        : besides(operation, lastWriters.get(lost[1]));
    const [, key] = lost ?? partsOf(operation).find((part, at) => !isEqual(part, partsOf(first)[at])) ?? [];
    yield {
      operation,
      others,
      anomaly: 'divergence',
      problem,
      why: () => whyDifferent(trace, key),
    };
  }
}
