/** Tests how decisions to remove a server, or to register it again, are recorded and merged. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import {
  type Removals,
  MAX_AHEAD_MS,
  MAX_REMOVALS,
  mergeRemovals,
  redated,
  withRemoval,
  withRemovalAdvice,
} from '../../../src/server/cluster/removals.ts';

const removal = fc.record({ version: fc.nat(5), removed: fc.boolean() });
const id = fc.constantFrom('node-1', 'node-2', 'node-3', '__proto__', '1');
const removals: fc.Arbitrary<Removals> = fc
  .array(fc.tuple(id, removal), { maxLength: 6 })
  .map((entries) => new Map(entries));

const many = (count: number, removed: boolean, prefix = 'node'): Removals =>
  new Map(Array.from({ length: count }, (_, at) => [`${prefix}-${at}`, { version: at + 1, removed }]));

describe('decisions to remove or register servers', () => {
  test('merge commutatively and associatively', () => {
    fc.assert(
      fc.property(removals, removals, removals, (a, b, c) => {
        expect(mergeRemovals(b, a)).toEqual(mergeRemovals(a, b));
        expect(mergeRemovals(a, mergeRemovals(b, c))).toEqual(mergeRemovals(mergeRemovals(a, b), c));
      }),
    );
  });

  test('merge idempotently', () => {
    fc.assert(
      fc.property(removals, removals, (a, b) => {
        expect(mergeRemovals(a, a)).toEqual(a);
        const merged = mergeRemovals(a, b);
        expect(mergeRemovals(merged, b)).toEqual(merged);
        expect(mergeRemovals(merged, new Map())).toEqual(merged);
      }),
    );
  });

  test('get a higher version than the decision that they replace, and do not affect other servers', () => {
    fc.assert(
      fc.property(removals, id, fc.boolean(), fc.nat(9), (known, about, removed, nowMs) => {
        const after = withRemoval(known, about, removed, nowMs);
        expect(after.get(about)?.removed).toBe(removed);
        expect(after.get(about)?.version).toBeGreaterThanOrEqual(nowMs);
        expect(after.get(about)?.version).toBeGreaterThan(known.get(about)?.version ?? -1);
        const others = (all: Removals) => [...all].filter(([other]) => other !== about);
        expect(others(after)).toEqual(others(known));
        expect(mergeRemovals(known, after)).toEqual(after);
      }),
    );
  });
});

test('a removal wins over a registration with the same version', () => {
  const known = withRemoval(new Map(), 'node-1', false, 7);
  const [removed, kept] = [withRemoval(known, 'node-1', true, 7), withRemoval(known, 'node-1', false, 7)];
  expect(mergeRemovals(removed, kept).get('node-1')?.removed).toBe(true);
  expect(mergeRemovals(kept, removed).get('node-1')?.removed).toBe(true);
});

test('a registration wins over the earlier removal when old gossip repeats that removal', () => {
  const removed = withRemoval(new Map(), 'node-1', true, 7);
  const registered = withRemoval(removed, 'node-1', false, 7);
  expect(mergeRemovals(registered, removed).get('node-1')?.removed).toBe(false);
});

test('a merge keeps at most MAX_REMOVALS decisions', () => {
  const merged = mergeRemovals(many(MAX_REMOVALS, true), many(MAX_REMOVALS, false, 'other'));
  expect(merged.size).toBe(MAX_REMOVALS);
  expect(mergeRemovals(merged, many(3 * MAX_REMOVALS, true, 'third')).size).toBe(MAX_REMOVALS);
});

test('a merge with more than MAX_REMOVALS entries forgets the oldest registrations first, and the oldest removals only if no registration is left', () => {
  const merged = mergeRemovals(many(MAX_REMOVALS - 1, true), many(3, false, 'other'));
  expect([...merged.values()].filter(({ removed }) => removed)).toHaveLength(MAX_REMOVALS - 1);
  expect(merged.has('other-2')).toBe(true);
  const full = mergeRemovals(
    many(MAX_REMOVALS, true),
    new Map([['candidate', { version: 5000, removed: true }]]),
  );
  expect([full.has('candidate'), full.has('node-0'), full.has('node-1')]).toEqual([true, false, true]);
});

test('a merge that exceeds the limit on decisions gives the same result in either order', () => {
  const [a, b] = [many(800, true), many(800, false, 'other')];
  expect(mergeRemovals(b, a)).toEqual(mergeRemovals(a, b));
});

test('redated resets timestamps that are more than an hour ahead to the present, and keeps the others', () => {
  const known: Removals = new Map([
    ['a', { version: 7, removed: true }],
    ['b', { version: 8 + MAX_AHEAD_MS, removed: true }],
    ['c', { version: Number.MAX_SAFE_INTEGER, removed: false }],
  ]);
  expect(redated(known, 8)).toEqual(new Map([...known, ['c', { version: 8, removed: false }]]));
  expect(redated(redated(known, 7), 7).get('b')).toEqual({ version: 7, removed: true });
});

test('the advice for an address names --peers before the removal, which would only last until the next look-up', () => {
  expect(withRemovalAdvice('no answer', ['10.0.0.7:8080'])).toMatch(/from --peers .* POST \/remove-peer$/);
  expect(withRemovalAdvice('no answer', ['node-2'])).not.toContain('--peers');
});
