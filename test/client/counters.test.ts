/** Tests the immutable `GCounter` and `PNCounter` classes against the laws that their doc comments promise. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { GCounter } from '../../src/client/g-counter.ts';
import type { Order } from '../../src/client/order.ts';
import { PNCounter } from '../../src/client/pn-counter.ts';
import { parseJson } from '../../src/common/runtime/json.ts';

const MOST = Number.MAX_SAFE_INTEGER;
const node = fc.constantFrom('a', 'b', 'c', '__proto__', '1', '');
const steps = (least: number): fc.Arbitrary<[node: string, amount: number][]> =>
  fc.array(fc.tuple(node, fc.integer({ min: least, max: 5 })), { maxLength: 6 });

interface Counter<Self> {
  readonly value: number;
  increment(node: string, amount?: number): Self;
  merge(other: Self): Self;
  compare(other: Self): Order;
  toJSON(): object;
}

function describeCounter<Self extends Counter<Self>>(
  name: string,
  zero: Self,
  fromJSON: (json: unknown) => Self,
  least: number,
): void {
  const counter = steps(least).map((all) =>
    all.reduce((sum, [at, amount]) => sum.increment(at, amount), zero),
  );
  const law = (claim: string, holds: (a: Self, b: Self, c: Self) => void): void =>
    test(`for any counters, ${claim}`, () => {
      const check = fc.property(counter, counter, counter, (a, b, c) => {
        holds(a, b, c);
      });
      expect(() => fc.assert(check, { seed: 1 })).not.toThrow();
    });
  const same = (a: Self, b: Self): void => {
    expect(a.compare(b)).toBe('equal');
    expect(a.toJSON()).toEqual(b.toJSON());
  };

  describe(`the class ${name}`, () => {
    law(
      'merge is commutative, associative and idempotent, and the empty counter is its identity',
      (a, b, c) => {
        same(a.merge(b), b.merge(a));
        same(a.merge(b).merge(c), a.merge(b.merge(c)));
        same(a.merge(a), a);
        same(zero.merge(a), a);
      },
    );

    law('merge returns the least upper bound of the two counters', (a, b, c) => {
      const merged = a.merge(b);
      const includes = (one: Self, other: Self): boolean => ['equal', 'after'].includes(one.compare(other));
      expect(includes(merged, a) && includes(merged, b)).toBe(true);
      if (includes(c, a) && includes(c, b)) expect(includes(c, merged)).toBe(true);
    });

    law('swapping the operands of compare reverses the result', (a, b) => {
      const opposite = { before: 'after', after: 'before', equal: 'equal', concurrent: 'concurrent' };
      expect(b.compare(a)).toBe(opposite[a.compare(b)]);
    });

    law(
      'increment returns a counter that compares as after the original, and whose value is larger by the amount',
      (a, b) => {
        const incremented = a.increment('b', 3);
        expect(incremented.compare(a)).toBe('after');
        expect(incremented.value).toBe(a.value + 3);
        expect(b.merge(a).merge(incremented).merge(a).compare(b.merge(incremented))).toBe('equal');
      },
    );

    law('increment and merge do not modify the original counter', (a, b) => {
      const before = JSON.stringify(a);
      a.increment('a');
      a.merge(b);
      expect(JSON.stringify(a)).toBe(before);
    });

    law('a round trip through JSON gives an equal counter', (a) =>
      same(fromJSON(parseJson(JSON.stringify(a))), a),
    );

    test.each([null, undefined, 5, 'a', [], [1], { a: '1' }, { a: -1 }, { a: 1.5 }, { a: [1] }])(
      'fromJSON throws a TypeError for %j',
      (json) => expect(() => fromJSON(json)).toThrow(TypeError),
    );

    test.each([0.5, Number.NaN, MOST + 1, Infinity])(
      'increment throws a TypeError for the amount %s, which is not a safe integer',
      (amount) => expect(() => zero.increment('a', amount)).toThrow(TypeError),
    );

    test('throws a RangeError if an increment or the value of a merged counter exceeds 2^53 - 1', () => {
      const full = zero.increment('a', MOST);
      expect(() => full.increment('a')).toThrow(RangeError);
      expect(() => full.increment('b')).toThrow(RangeError);
      const merged = full.merge(zero.increment('b'));
      expect(() => merged.value).toThrow(RangeError);
      expect(full.value).toBe(MOST);
    });
  });
}

describeCounter('a G-Counter', new GCounter(), (json) => GCounter.fromJSON(json), 0);
describeCounter('a PN-Counter', new PNCounter(), (json) => PNCounter.fromJSON(json), -5);

test('a G-Counter rejects a negative amount, and a PN-Counter subtracts it', () => {
  expect(() => new GCounter().increment('a', -1)).toThrow(TypeError);
  expect(new PNCounter().increment('a', 2).increment('a', -5).value).toBe(-3);
});

test('GCounter.fromJSON accepts the totals by replica id that a server returns as nodes', () => {
  const counter = GCounter.fromJSON({ 'node-1': 5, 'node-2~k3f9qz': 3 });
  expect([counter.value, counter.increment('node-1').value]).toEqual([8, 9]);
});

describe.each([
  ['GCounter', GCounter, new GCounter().increment('a', 2)],
  ['PNCounter', PNCounter, new PNCounter().increment('a', 2)],
] as const)('the argument of merge and compare of a %s', (name, Class, other) => {
  const counter = new Class().increment('b');

  test('may be a counter from another copy of the package, because import and require each load their own copy', () => {
    const foreign = Object({ toJSON: () => other.toJSON() });
    expect(counter.merge(foreign).value).toBe(3);
    expect(counter.compare(foreign)).toBe('concurrent');
  });

  test.each([
    ['plain JSON', other.toJSON()],
    ['a structuredClone', structuredClone(other)],
    ['an empty object', undefined],
    ['a string', 'a'],
  ])('is rejected with a TypeError that suggests fromJSON if it is %s', (_, json) => {
    const wrong = Object(json);
    expect(() => counter.merge(wrong)).toThrow(`${name}.fromJSON`);
    expect(() => counter.compare(wrong)).toThrow(TypeError);
  });
});
