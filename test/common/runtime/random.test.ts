import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Random, uniqueIntegers } from '../../../src/common/runtime/random.ts';

const draw = fc.double({ min: 0, max: 1, maxExcluded: true, noNaN: true });

/** Returns a `Random` that yields `draws` in order, and throws after that. */
function scripted(...draws: number[]): Random {
  return {
    next() {
      const next = draws.shift();
      if (next === undefined) throw new Error('more was drawn than expected');
      return next;
    },
  };
}

const start = (random: number): number => uniqueIntegers(scripted(random))();

test('uniqueIntegers yields increasing safe integers from any random start', () => {
  fc.assert(
    fc.property(draw, (random) => {
      const next = uniqueIntegers(scripted(random));
      let previous = next();
      expect(previous).toBeGreaterThanOrEqual(0);
      for (let count = 0; count < 100; count++) {
        const integer = next();
        expect(Number.isSafeInteger(integer)).toBe(true);
        expect(integer).toBeGreaterThan(previous);
        previous = integer;
      }
    }),
  );
});

test('even the highest random start of uniqueIntegers leaves room for 2^52 safe integers', () => {
  expect(start(1 - 2 ** -53) + 2 ** 52 - 1).toBeLessThanOrEqual(Number.MAX_SAFE_INTEGER);
});

test('the start of uniqueIntegers is proportional to the random draw, over the whole range up to 2^52', () => {
  expect(start(0.5) - start(0)).toBe(2 ** 51);
  expect(start(2 ** -52) - start(0)).toBe(1);
});
