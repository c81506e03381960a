/** An incorrect transaction gets a cause only if the trace has evidence for that cause. */
import { expect, test } from 'vitest';
import { checkerOf } from '../../../src/workbench/challenges/transactions/checker.ts';
import { causeOf, traceOf, txn } from './histories.ts';
import { type Node, transactions } from './nodes.ts';
import { foundIn } from './first-counterexample.ts';

const tellsOnce: Node = (ports) =>
  transactions()({ ...ports, ask: async (dest, body) => (await ports.ask(dest, body)) ?? {} });
const answering = (change: (part: readonly unknown[]) => readonly unknown[][]): Node =>
  transactions({ answers: (parts) => parts.flatMap((part) => change([...Object(part)])) });
const readsNull = answering(([f, key, value]) => [[f, key, f === 'r' ? null : value]]);

// prettier-ignore
test.each<[what: string, plan: string, node: Node, level: string, id: string]>([
  ['loses writes in both directions during a partition', 'partition n0, txn w1 n0, txn w1 n1', tellsOnce, 'strict', 'told-once'],
  ['loses one write during a partition', 'partition n0, txn w1 n0', tellsOnce, 'strict', 'told-once'],
  ['applies concurrent writes in order of arrival', 'txn w1 n0 + txn w1 n1', transactions({ isOrdered: false }), 'strict', 'last-arrived'],
  ['returns null for every read, after a write at n0', 'txn w1 n0', readsNull, 'strict', 'misses-own-write'],
  ['returns null for every read, after a write at n1', 'txn w1 n1', readsNull, 'strict', 'misses-own-write'],
  ['omits the writes from its replies', 'txn r1 w1 n0', answering((part) => (part[0] === 'r' ? [[...part]] : [])), 'required', 'changes-transaction'],
  ['returns keys as strings', 'txn w1 n0', answering(([f, key, value]) => [[f, String(key), value]]), 'required', 'changes-transaction'],
  ['omits the reads from its replies', 'txn r1 w1 n0', answering((part) => (part[0] === 'w' ? [[...part]] : [])), 'strict', 'changes-transaction'],
])('a node that %s is reported at the expected level, with the expected cause', async (_, plan, node, level, id) => {
  const found = await foundIn('6c', plan, node);
  expect([found.level, found.cause?.id]).toEqual([level, id]);
});

test('a read of the intermediate write of a finished transaction is G1b, but is not diagnosed as half-applied', () => {
  const [first] = checkerOf(true)(traceOf([txn('w1=1 w1=2'), txn('r1=1')]), 'required');
  expect([first?.anomaly, causeOf(first)]).toEqual(['G1b', undefined]);
});
