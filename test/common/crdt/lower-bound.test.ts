import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { GCounter } from '../../../src/common/crdt/g-counter.ts';
import {
  type Identity,
  firstIdentity,
  randomSuffix,
  replicaIdOf,
} from '../../../src/common/crdt/replica-id.ts';
import {
  type CounterState,
  LOWER_BOUND,
  changedParts,
  merged,
  showsMore,
  nodesOf,
  partsOf,
  incremented,
  restored,
  zero,
} from '../../../src/common/crdt/counter-state.ts';

const KEY = 'likes';
const me = firstIdentity('node-1');
const other = firstIdentity('node-2');

const orThrow = (state: CounterState | undefined): CounterState => {
  if (state === undefined) throw new Error('this passes 2^53 - 1');
  return state;
};
const merge = (state: CounterState, shown: GCounter, identity: Identity = me): CounterState =>
  orThrow(merged(identity, KEY, state, shown));
const increment = (state: CounterState, amount: number, identity: Identity = me): CounterState =>
  orThrow(incremented(identity, state, amount));
const withLowerBound = (lowerBound: number, state: CounterState = zero): CounterState =>
  merge(state, new Map([[LOWER_BOUND, lowerBound]]));
const sumOf = (state: CounterState, identity: Identity = me): number =>
  [...nodesOf(identity, state).values()].reduce((sum, total) => sum + total, 0);

const amount = fc.integer({ min: 1, max: 99 });
const shown: fc.Arbitrary<GCounter> = fc
  .array(fc.tuple(fc.constantFrom('node-2', 'node-3', '__proto__', LOWER_BOUND), fc.nat(300)))
  .map((entries) => new Map(entries));
const state = fc
  .tuple(fc.nat(99), shown)
  .map(([own, parts]) => merge(own === 0 ? zero : increment(zero, own), parts));

describe('for a counter that may have a lower bound', () => {
  test('merging is commutative and associative', () => {
    fc.assert(
      fc.property(state, shown, shown, (before, a, b) => {
        const inOrder = merge(merge(before, a), b);
        expect(merge(merge(before, b), a)).toEqual(inOrder);
        const fourth = firstIdentity('node-4');
        const together = partsOf(fourth, merge(merge(zero, a, fourth), b, fourth));
        expect(partsOf(me, merge(before, together))).toEqual(partsOf(me, inOrder));
      }),
    );
  });

  test('merging or restoring totals and lower bounds that are already known changes nothing', () => {
    fc.assert(
      fc.property(state, shown, (before, a) => {
        const once = merge(before, a);
        expect(merge(once, a)).toEqual(once);
        expect(merge(once, partsOf(me, once))).toEqual(once);
        expect(restored(me, once, partsOf(me, once))).toEqual(once);
        expect(changedParts(me, once, merge(once, a))).toEqual(new Map());
      }),
    );
  });

  test('a merge keeps the larger lower bound, and the value is the larger of that bound and the sum of the totals', () => {
    fc.assert(
      fc.property(state, shown, (before, a) => {
        const after = merge(before, a);
        expect(after.value).toBe(Math.max(sumOf(after), after.lowerBound));
        expect(after.lowerBound).toBe(Math.max(before.lowerBound, a.get(LOWER_BOUND) ?? 0));
      }),
    );
  });

  test('restoring the saved totals and lower bound gives the same counter, on the same server or on another', () => {
    fc.assert(
      fc.property(state, (before) => {
        const parts = partsOf(me, before);
        expect(restored(me, zero, parts)).toEqual(before);
        expect(partsOf(other, orThrow(restored(other, zero, parts)))).toEqual(parts);
        expect(orThrow(restored(other, zero, parts)).value).toBe(before.value);
      }),
    );
  });

  test('an increment raises the value by its amount, and raises the lower bound too if that is above the sum of the totals', () => {
    fc.assert(
      fc.property(state, amount, (before, by) => {
        const after = increment(before, by);
        expect(after.value).toBe(before.value + by);
        expect(sumOf(after)).toBe(sumOf(before) + by);
        expect(after.lowerBound).toBe(
          before.lowerBound > sumOf(before) ? before.lowerBound + by : before.lowerBound,
        );
      }),
    );
  });

  test('no sequence of increments and merges decreases the value, the lower bound or any total', () => {
    const step = fc.oneof(amount, shown);
    fc.assert(
      fc.property(state, fc.array(step), (before, steps) => {
        let now = before;
        for (const next of steps) {
          const after = typeof next === 'number' ? increment(now, next) : merge(now, next);
          expect(after.value).toBeGreaterThanOrEqual(now.value);
          expect(after.lowerBound).toBeGreaterThanOrEqual(now.lowerBound);
          for (const [name, total] of nodesOf(me, now)) {
            expect(nodesOf(me, after).get(name)).toBeGreaterThanOrEqual(total);
          }
          now = after;
        }
      }),
    );
  });

  test('two servers that exchange their state converge, and their totals add up to exactly the increments, whatever lower bounds they receive', () => {
    const step = fc.record({ first: fc.boolean(), by: fc.nat(9), lowerBound: fc.nat(60) });
    fc.assert(
      fc.property(fc.array(step), (steps) => {
        let [a, b, sum, most] = [zero, zero, 0, 0];
        for (const { first, by, lowerBound } of steps) {
          if (by > 0 && first) a = increment(a, by, me);
          else if (by > 0) b = increment(b, by, other);
          sum += by;
          const parts = new Map([...partsOf(first ? me : other, first ? a : b), [LOWER_BOUND, lowerBound]]);
          if (first) b = merge(b, parts, other);
          else a = merge(a, parts, me);
          most = Math.max(most, a.value, b.value);
        }
        a = merge(a, partsOf(other, b), me);
        b = merge(b, partsOf(me, a), other);
        expect([sumOf(a, me), sumOf(b, other)]).toEqual([sum, sum]);
        expect([a.value, b.value]).toEqual([Math.max(most, sum), Math.max(most, sum)]);
      }),
    );
  });
});

describe('the lower bound of a counter', () => {
  test('is kept apart from the totals: partsOf includes it, and nodesOf does not', () => {
    const after = increment(withLowerBound(10), 3);
    expect(nodesOf(me, after)).toEqual(new Map([['node-1', 3]]));
    expect(partsOf(me, after)).toEqual(
      new Map([
        [LOWER_BOUND, 13],
        ['node-1', 3],
      ]),
    );
  });

  test('does not affect the value, and does not rise with an increment, if it is below the sum of the totals', () => {
    const after = increment(withLowerBound(2, increment(zero, 5)), 1);
    expect(after).toMatchObject({ own: 6, lowerBound: 2, value: 6 });
  });

  test('does not rise with an increment if it equals the sum of the totals', () => {
    const after = increment(withLowerBound(5, increment(zero, 5)), 1);
    expect(after).toMatchObject({ own: 6, lowerBound: 5, value: 6 });
  });

  test('rises by the full amount of an increment that takes the sum of the totals past it', () => {
    expect(increment(withLowerBound(5, increment(zero, 4)), 3)).toMatchObject({
      own: 7,
      lowerBound: 8,
      value: 8,
    });
  });

  test('can be as large as 2^53 - 1, but an increment that would take it past that limit is refused', () => {
    const full = withLowerBound(Number.MAX_SAFE_INTEGER, increment(zero, 5));
    expect(full.value).toBe(Number.MAX_SAFE_INTEGER);
    expect(incremented(me, full, 1)).toBeUndefined();
    const nearly = withLowerBound(Number.MAX_SAFE_INTEGER - 1, increment(zero, 5));
    expect(incremented(me, nearly, 1)?.value).toBe(Number.MAX_SAFE_INTEGER);
    expect(incremented(me, nearly, 2)).toBeUndefined();
  });

  test('never makes a server switch to a new replica id', () => {
    for (const identity of [me, { ...me, suffix: randomSuffix(0.5) }]) {
      expect(showsMore(identity, zero, new Map([[LOWER_BOUND, 99]]))).toBe(false);
    }
  });

  test('is kept, and still rises with increments, after the server has switched to a new replica id', () => {
    const later = { ...me, suffix: randomSuffix(0.5) };
    const after = increment(withLowerBound(10, increment(zero, 3)), 2, later);
    expect(after).toMatchObject({ own: 2, lowerBound: 12, value: 12 });
    expect(partsOf(later, after)).toEqual(
      new Map([
        [LOWER_BOUND, 12],
        ['node-1', 3],
        [replicaIdOf('node-1', later.suffix), 2],
      ]),
    );
  });

  test('is not stored if it is zero', () => {
    expect(withLowerBound(0)).toEqual(zero);
    expect(partsOf(me, withLowerBound(0))).toEqual(new Map());
  });
});

describe('when a server merges totals from other servers', () => {
  const suffix = randomSuffix(0.25);
  const living = { ...me, suffix };
  const name = replicaIdOf('node-1', suffix);

  test('it needs a new replica id only if the total for its current random id is larger than its own', () => {
    const counted = increment(zero, 3, living);
    const isForgetful = (parts: Record<string, number>): boolean =>
      showsMore(living, counted, new Map(Object.entries(parts)));
    expect([4, 3, 2].map((total) => isForgetful({ [name]: total }))).toEqual([true, false, false]);
    expect(isForgetful({})).toBe(false);
  });

  test('it keeps its random replica id if the larger total is for any other id, even one of the same node', () => {
    const names = [
      'node-1',
      'node-1~2',
      'node-1~999999',
      'node-1~zik0zj',
      replicaIdOf('node-2', suffix),
      'a',
    ];
    for (const each of names) {
      expect(showsMore(living, zero, new Map([[each, 9]]))).toBe(false);
    }
  });

  test('a larger total for its earlier plain node id is adopted, and its own increments under that id move to its random id', () => {
    const identity = { ...living, earlier: new Map([['node-1', new Set<string>()]]) };
    const before = increment(increment(zero, 3), 2, identity);
    const after = merge(before, new Map([['node-1', 10]]), identity);
    expect(nodesOf(identity, after)).toEqual(
      new Map([
        ['node-1', 10],
        [name, 5],
      ]),
    );
    expect(after.value).toBe(15);
  });

  test('it keeps its plain node id if the larger totals are for other replica ids of the same node', () => {
    expect(showsMore(me, zero, new Map(Object.entries({ [name]: 9, 'node-1~4': 1 })))).toBe(false);
  });
});
