/** The strict check warns about ids that are unique in a small run, but may fail in Maelstrom. */
import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import type { Level } from '../../../src/workbench/challenges/challenge.ts';
import { uniqueIds } from '../../../src/workbench/challenges/unique-ids.ts';
import { ExactNumber } from '../../../src/workbench/hosts/node-lines.ts';
import { traceOf } from './histories.ts';

const hex = (nth: number, digits: number): string =>
  createHash('sha256').update(String(nth)).digest('hex').slice(0, digits);
const dice = (nth: number, range: number): number => Number.parseInt(hex(nth, 13), 16) % range;

type IdOf = (nth: number, node: string) => unknown;

function causes(idOf: IdOf, level: Level = 'strict', length = 1002): unknown[] {
  const nodeOf = (nth: number): string => `n${nth % 3}`;
  const trace = traceOf(
    Array.from({ length }, (_, nth) => ['generate', {}, idOf(nth, nodeOf(nth)), { node: nodeOf(nth) }]),
  );
  return [...uniqueIds.check(trace, level)].map(({ whyFromReplies }) => whyFromReplies?.()?.id);
}

test.each<[what: string, idOf: IdOf, id: string]>([
  ['random numbers below 100 million', (nth) => dice(nth, 1e8), 'few-bits'],
  ['random signed 32-bit numbers', (nth) => dice(nth, 2 ** 32) - 2 ** 31, 'few-bits'],
  ['eight random hex digits', (nth) => hex(nth, 8), 'few-bits'],
  ['a node name and a small random number', (nth, node) => `${node}-${dice(nth, 1e8)}`, 'few-bits'],
  ['objects', (nth, node) => ({ node, nth }), 'object-id'],
])('ids that are %s get one warning at the strict level, and none at the required level', (_, idOf, id) => {
  expect([causes(idOf), causes(idOf, 'required')]).toEqual([[id], []]);
});

test.each<[what: string, idOf: IdOf]>([
  ['counters', (nth) => nth],
  ['decreasing counters', (nth) => -nth],
  ['counters as text', (nth, node) => `${nth.toString(36)}-${node}`],
  ['lists', (nth, node) => [node, nth]],
  ['large counters', (nth) => new ExactNumber(String(2n ** 60n + BigInt(nth)))],
  ['a random prefix and a counter', (nth) => `${hex(nth, 4)}-${nth}`],
  ['milliseconds with a random suffix', (nth) => `${1.7e12 + Math.floor(nth / 50)}-${hex(nth, 6)}`],
  ['seconds with a random suffix', (nth) => `1700000000-${hex(nth, 8)}`],
  ['random fractions', (nth) => dice(nth, 2 ** 52) / 2 ** 52],
  ['48 random bits', (nth) => dice(nth, 2 ** 48)],
  ['UUIDs', (nth) => hex(nth, 32)],
])('ids that are %s get no warning', (_, idOf) => {
  expect([causes(idOf), causes(idOf, 'strict', 5000)]).toEqual([[], []]);
});

test('fewer than 1,000 ids get no warning about a small range, but a duplicate is reported at both levels', () => {
  expect(causes((nth) => dice(nth, 1e8), 'strict', 999)).toEqual([]);
  for (const level of ['required', 'strict'] as const)
    expect(causes(() => 1, level, 2)).toEqual(['shared-ids']);
});
