/** A cause of a wrong transaction is named only if the trace has its evidence. */
import { expect, test } from 'vitest';
import { checkerOf } from '../../../src/workbench/challenges/transactions/checker.ts';
import { causeOf, traceOf, txn } from './histories.ts';
import { type Node, transactions } from './nodes.ts';
import { foundIn } from './told.ts';

const tellsOnce: Node = (ports) =>
  transactions()({ ...ports, ask: async (dest, body) => (await ports.ask(dest, body)) ?? {} });
const answering = (change: (part: readonly unknown[]) => readonly unknown[][]): Node =>
  transactions({ answers: (parts) => parts.flatMap((part) => change([...Object(part)])) });
const readsNull = answering(([f, key, value]) => [[f, key, f === 'r' ? null : value]]);

// prettier-ignore
test.each<[what: string, plan: string, node: Node, level: string, id: string]>([
  ['lost writes', 'partition n0, txn w1 n0, txn w1 n1', tellsOnce, 'strict', 'told-once'],
  ['one lost write', 'partition n0, txn w1 n0', tellsOnce, 'strict', 'told-once'],
  ['writes that cross', 'txn w1 n0 + txn w1 n1', transactions({ isOrdered: false }), 'strict', 'last-arrived'],
  ['empty reads', 'txn w1 n0', readsNull, 'strict', 'misses-own-write'],
  ['empty reads at the second node', 'txn w1 n1', readsNull, 'strict', 'misses-own-write'],
  ['answers without writes', 'txn r1 w1 n0', answering((part) => (part[0] === 'r' ? [[...part]] : [])), 'required', 'changes-transaction'],
  ['keys as text', 'txn w1 n0', answering(([f, key, value]) => [[f, String(key), value]]), 'required', 'changes-transaction'],
  ['answers without reads', 'txn r1 w1 n0', answering((part) => (part[0] === 'w' ? [[...part]] : [])), 'strict', 'changes-transaction'],
])('%s', async (_, plan, node, level, id) => {
  const found = await foundIn('6c', plan, node);
  expect([found.level, found.cause?.id]).toEqual([level, id]);
});

test('a node that keeps the first write of a finished transaction has not applied half of it', () => {
  const [first] = checkerOf(true)(traceOf([txn('w1=1 w1=2'), txn('r1=1')]), 'required');
  expect([first?.anomaly, causeOf(first)]).toEqual(['G1b', undefined]);
});
