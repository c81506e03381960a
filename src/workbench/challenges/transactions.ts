/** Challenge 6: transactions that always succeed, also in a partition. */
import { callsOf } from '../causes/calls.ts';
import type { Found } from '../causes/causes.ts';
import { ending } from '../causes/endless.ts';
import { isPeerMessage } from '../causes/peer-messages.ts';
import { available } from '../causes/silence.ts';
import { isBetweenNodes } from '../hosts/addresses.ts';
import { isEqual } from '../run/services.ts';
import type { Operation, Trace } from '../run/trace.ts';
import { listed, shown } from '../run/words.ts';
import type { Challenge, Violation } from './challenge.ts';

/** A read or a write of a key. */
type Part = readonly [f: unknown, key: unknown, value: unknown];

/** `w1 r2`, with a value of its own for each write. */
function partsFrom(words: readonly string[], nth: number): readonly Part[] | undefined {
  const parts = words.flatMap((word, at): Part[] => {
    const [, f, key] = /^([rw])(\d)$/.exec(word) ?? [];
    return f === undefined ? [] : [[f, Number(key), f === 'r' ? null : 10 * (nth + 1) + at]];
  });
  return parts.length === words.length ? parts : undefined;
}

const isPart = (json: unknown): boolean =>
  Array.isArray(json) && json.length === 3 && (json[0] === 'r' || json[0] === 'w');

/** Another node is asked while the writes of a transaction are on their way. */
const HALFWAY = 'txn w1 w1 w2 n0 + pause 3 + txn r1 r2 n1';

const base: Omit<Challenge, 'name' | 'title' | 'nodes' | 'first' | 'plans' | 'check'> = {
  requests: {
    txn: {
      fields(words, nth) {
        const txn = partsFrom(words.length === 0 ? ['r1', 'r2', 'r3'] : words, nth);
        return txn && { txn };
      },
      returns: {
        name: 'txn',
        valueOf: (json) => (Array.isArray(json) && json.every(isPart) ? json : undefined),
        text: 'a list of [“r” or “w”, key, value]',
      },
    },
  },
  last: 'txn',
  isAvailable: true,
  afterStart: 'rest, txn w1 n0',
  hasManyClients: true,
  overlooked: 'Maelstrom overlooks the following:',
  remedies: {
    ...available,
    ...ending,
    'changes-transaction':
      'Answer with the operations of the request, in their order, with the values that were read in place of null.',
    'half-applied':
      'Tell the other nodes all writes of a transaction in one message, the last one for each key, and apply them at once, ' +
      'under one lock.',
    'in-circles':
      'Do one transaction after the other: let each hold a lock from its first operation to its last.',
    'tells-nobody': 'Tell the other nodes of each write, again until they confirm it.',
    'last-arrived':
      'Give each write a version that all nodes compare alike, such as a counter and the name of the node, and keep the highest.',
  },
};

const alone = ['txn w1 n0', 'txn r1 w1 r2 n0', 'txn w1 n0, txn r1 w1 n0', 'txn w1 r2 n0 + txn w2 r1 n0'];
const among = {
  ...base,
  nodes: 2,
  first: [...alone, HALFWAY],
  plans: {
    required: [
      'txn w1 r2 n0 + txn w2 r1 n1',
      'txn r1 w1 n0 + txn r1 w1 n1, txn r1 w1 n0 + txn r1 w1 n1',
      'partition n0, txn r1 w1 n0 + txn r1 w1 n1, heal, txn r1 w1 n0',
      'partition n0, txn w1 w2 n0, txn r1 r2 n1, heal, txn r1 w1 n1',
    ],
    strict: [
      'txn w1 n0',
      'txn w1 n0, txn w1 n1',
      'txn w1 n0 + txn w1 n1',
      'partition n0, txn w1 n0, txn w1 n1',
    ],
  },
  variations: { required: [{ f: 'delay', plan: HALFWAY, isHit: isBetweenNodes }] },
} as const;

const checkerOf =
  (isCommitted: boolean): Challenge['check'] =>
  (trace, level) =>
    level === 'strict' ? differenceIn(trace) : contradictionIn(trace, isCommitted);

export const transactions: readonly Challenge[] = [
  {
    ...base,
    name: '6a',
    title: 'transactions at one node',
    nodes: 1,
    first: alone,
    plans: { strict: ['txn w1 n0, txn r1 n0', 'txn w1 r2 n0'] },
    check: checkerOf(false),
  },
  { ...among, name: '6b', title: 'transactions with read uncommitted', check: checkerOf(false) },
  { ...among, name: '6c', title: 'transactions with read committed', check: checkerOf(true) },
];

const partsIn = (json: unknown): readonly Part[] =>
  Array.isArray(json) ? json.map((part) => [part[0], part[1], part[2]]) : [];
const partsOf = ({ value }: Operation): readonly Part[] => partsIn(value);
const nameOf = (key: unknown, value: unknown): string => JSON.stringify([key, value]);

/** Each write by key and value, with its transaction, and whether that wrote the key no more. */
function writesIn(operations: readonly Operation[]) {
  const writes = new Map<string, { readonly operation: Operation; readonly isLast: boolean }>();
  for (const operation of operations) {
    const parts = partsOf(operation);
    for (const [at, [f, key, value]] of parts.entries()) {
      const isLast = !parts.slice(at + 1).some(([g, other]) => g === 'w' && isEqual(other, key));
      if (f === 'w') writes.set(nameOf(key, value), { operation, isLast });
    }
  }
  return writes;
}

/**
 * Finds what Maelstrom refuses. A transaction that reads a version and writes another puts them in order, and no order may go
 * in circles. With read committed, that includes who has read from whom, and nobody sees what a transaction replaced itself.
 */
function contradictionIn({ operations }: Trace, isCommitted: boolean): Violation | undefined {
  const writes = writesIn(operations);
  const later = new Map<Operation, Set<Operation>>();
  const putInOrder = (from: Operation | undefined, to: Operation): void => {
    if (from !== undefined && from !== to) later.set(from, (later.get(from) ?? new Set()).add(to));
  };
  for (const operation of operations) {
    const held = new Map<unknown, unknown>();
    for (const [f, key, value] of partsOf(operation)) {
      if (f === 'r' && !held.has(key) && isCommitted) {
        const write = writes.get(nameOf(key, value));
        if (write !== undefined && !write.isLast && write.operation !== operation)
          return {
            operation,
            problem: `${operation.node} returned ${shown(value)} for key ${shown(key)}, which its transaction had replaced itself`,
            cause: {
              id: 'half-applied',
              evidence: `${operation.node} saw a part of what a transaction at ${write.operation.node} wrote.`,
            },
            isContradiction: true,
          };
        putInOrder(write?.operation, operation);
      }
      if (f === 'w' && held.has(key))
        putInOrder(writes.get(nameOf(key, held.get(key)))?.operation, operation);
      if (f === 'w' || !held.has(key)) held.set(key, value);
    }
  }
  const operation = operations.find((each) => reaches(later, each, each));
  if (operation === undefined) return undefined;
  const others = [...later.keys()].filter(
    (each) => reaches(later, each, operation) && reaches(later, operation, each),
  );
  return {
    operation,
    problem: `no order of the transactions explains what ${operation.node} returned: ${shown(operation.value)}`,
    cause: {
      id: 'in-circles',
      evidence: `Each of these comes before the other: ${listed(others.map(({ value }) => shown(value)))}.`,
    },
    isContradiction: true,
  };
}

function reaches(
  later: ReadonlyMap<Operation, ReadonlySet<Operation>>,
  from: Operation,
  to: Operation,
): boolean {
  const known = new Set(later.get(from));
  for (const each of known) for (const next of later.get(each) ?? []) known.add(next);
  return known.has(to);
}

/** An answer has to be its request with the reads filled in, and after a rest, all nodes return the same. */
function differenceIn(trace: Trace): Violation | undefined {
  const { operations } = trace;
  for (const operation of operations) {
    const asked = partsIn(operation.fields['txn']);
    const got = partsOf(operation);
    const isSame = ([f, key, value]: Part, at: number): boolean =>
      isEqual(got[at]?.slice(0, f === 'r' ? 2 : 3), f === 'r' ? [f, key] : [f, key, value]);
    if (operation.outcome !== 'ok' || (asked.length === got.length && asked.every(isSame))) continue;
    return {
      operation,
      problem: `${operation.node} answered ${shown(asked)} with ${shown(got)}`,
      cause: { id: 'changes-transaction', evidence: 'The answer has other operations than the request.' },
      isContradiction: true,
    };
  }
  const writes = writesIn(operations);
  const finals = operations.filter(({ final, outcome }) => final && outcome === 'ok');
  const [first] = finals;
  for (const operation of finals) {
    const isWritten = (key: unknown): boolean =>
      [...writes.keys()].some((name) => name.startsWith(`[${JSON.stringify(key)},`));
    const lost = partsOf(operation).find(
      ([, key, value]) => isWritten(key) && !writes.has(nameOf(key, value)),
    );
    if (lost === undefined && (first === undefined || isEqual(operation.value, first.value))) continue;
    const problem =
      lost === undefined
        ? `${first?.node} returned ${shown(first?.value)}, and ${operation.node} ${shown(operation.value)}`
        : `${operation.node} returned ${shown(lost[2])} for key ${shown(lost[1])}, and nobody had written that`;
    return { operation, problem, cause: whyDifferent(trace, lost === undefined) };
  }
  return undefined;
}

function whyDifferent({ events }: Trace, hasAll: boolean): Found | undefined {
  if (!events.some(isPeerMessage) && callsOf(events).length === 0)
    return { id: 'tells-nobody', evidence: 'The nodes told each other nothing.' };
  return hasAll
    ? {
        id: 'last-arrived',
        evidence: 'Both nodes have both writes, and each keeps the one that reached it last.',
      }
    : undefined;
}
