import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  type Vector,
  decodeTotals,
  decodeVector,
  encodeVector,
  includes,
} from '../../../src/node/combined/vector.ts';
import { gTotal, merge } from '../../../src/common/crdt/g-counter.ts';
import { pnTotal } from '../../../src/common/crdt/pn-counter.ts';

const names = fc.constantFrom<string>('n0~a', 'n1~b', 'n2~c', '__proto__', 'constructor');
const totals = fc.array(fc.tuple(names, fc.maxSafeNat())).map((entries) => new Map(entries));
const vector: fc.Arbitrary<Vector<number>> = fc.record({
  version: fc.maxSafeNat(),
  totals,
});

test('a vector of totals is unchanged by a round trip through JSON', () => {
  fc.assert(
    fc.property(vector, (original) => {
      const json: unknown = JSON.parse(JSON.stringify(encodeVector(original)));
      expect(decodeVector(gTotal, json)).toEqual(original);
      // A decoded vector must encode to the same JSON, because the next compare-and-swap sends it as `from`.
      expect(encodeVector(decodeVector(gTotal, json) ?? original)).toEqual(json);
    }),
  );
});

test('includes(totals, claims) is true exactly if merging the claims into the totals changes nothing', () => {
  fc.assert(
    fc.property(totals, totals, (all, claims) => {
      const merged = merge(all, claims);
      expect(includes(gTotal, merged, claims)).toBe(true);
      const isUnchanged = [...merged].every(([name, total]) => all.get(name) === total);
      expect(includes(gTotal, all, claims)).toBe(isUnchanged);
    }),
  );
});

test('the totals of a PN-Counter do not include the first claim of a node', () => {
  expect(includes(pnTotal, new Map(), new Map([['n0~a', [0, 1] as const]]))).toBe(false);
});

test.each([
  undefined,
  null,
  7,
  [],
  {},
  { version: 1 },
  { version: '1', totals: {} },
  { version: 1, totals: [] },
  { version: 1, totals: { n0: -1 } },
  { version: 1, totals: { n0: '1' } },
])('decodeVector returns undefined for the invalid input %j', (json) => {
  expect(decodeVector(gTotal, json)).toBeUndefined();
});

test.each([undefined, null, 'n0', [], { n0: 0.5 }, { n0: [1, 2] }])(
  'decodeTotals returns undefined for the invalid input %j',
  (json) => {
    expect(decodeTotals(gTotal, json)).toBeUndefined();
  },
);
