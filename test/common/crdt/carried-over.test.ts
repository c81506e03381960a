import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type Origin, carriedOver, carriedOverAs } from '../../../src/common/crdt/carried-over.ts';
import { type CounterState, incremented, merged, zero } from '../../../src/common/crdt/counter-state.ts';
import { type GCounter, merge, value } from '../../../src/common/crdt/g-counter.ts';
import { firstIdentity, randomSuffix, withSuffix } from '../../../src/common/crdt/replica-id.ts';

const SUFFIX = randomSuffix(0);
const OWN = 'node-1~a00000';
const identity = firstIdentity('node-1', SUFFIX);
const alone: Origin = { identity, wasAlone: true };
const member: Origin = { identity, wasAlone: false };

function stateOf(others: Record<string, number>, own = 0, lowerBound = 0): CounterState {
  const totals = new Map(Object.entries(others));
  const sum = own + (value(totals) ?? 0);
  return { own, suffix: SUFFIX, others: totals, lowerBound, value: Math.max(sum, lowerBound) };
}

const carried = (origin: Origin, state: CounterState): Record<string, number> =>
  Object.fromEntries(carriedOver(origin, state));

describe('the totals that a data directory contributes to an import into etcd', () => {
  test('include the total of the plain node id in the total of the random replica id, but only if the directory had no peers', () => {
    const state = stateOf({ 'node-1': 3, 'node-2': 4, 'node-3~b00000': 5 }, 1);
    expect(carried(alone, state)).toEqual({ [OWN]: 4, 'node-2~1': 4, 'node-3~b00000': 5 });
    expect(carried(member, state)).toEqual({ [OWN]: 1, 'node-1~1': 3, 'node-2~1': 4, 'node-3~b00000': 5 });
  });

  test.each([
    ['node-1~2', true],
    ['node-1~10', true],
    ['node-1~123', true],
    ['node-1~1', false],
    ['node-1~02', false],
    ['node-1~2x', false],
    ['node-1~x~2', false],
    ['node-1~b00000', false],
    ['node-2~2', false],
  ])(
    'of a directory without peers include %s in its own total only if it is a numbered id of its node (%s)',
    (name, isOwn) => {
      expect(carried(alone, stateOf({ [name]: 3 }, 1))).toEqual(
        isOwn ? { [OWN]: 4 } : { [OWN]: 1, [name]: 3 },
      );
    },
  );

  test('cannot be computed before the directory has a random replica id', () => {
    expect(() => carriedOver({ ...alone, identity: firstIdentity('node-1') }, zero)).toThrow(
      'no random replica id',
    );
  });

  test('all have a ~ in their names, so that they cannot collide with the node id of a server on etcd', () => {
    const name = fc.stringMatching(/^[a-z]{1,3}(~[0-9a-z]{1,6})?$/);
    fc.assert(
      fc.property(fc.dictionary(name, fc.integer({ min: 1, max: 9 })), fc.boolean(), (others, wasAlone) => {
        const names = [...carriedOver({ ...alone, wasAlone }, stateOf(others, 1)).keys()];
        expect(names.filter((each) => !each.includes('~'))).toEqual([]);
      }),
    );
  });

  test('include any excess of the lower bound over the sum, as part of the own total of the directory', () => {
    expect(carried(member, stateOf({}, 5, 10))).toEqual({ [OWN]: 10 });
    expect(carried(member, stateOf({ 'node-2': 20 }, 5, 10))).toEqual({ [OWN]: 5, 'node-2~1': 20 });
    expect(carried(member, zero)).toEqual({});
  });

  test('keep using the first random replica id of the directory after it has switched to another', () => {
    const later = withSuffix(member.identity, randomSuffix(0.5));
    expect(carriedOverAs(later)).toBe(OWN);
    const state = { ...stateOf({ 'node-1': 3, [OWN]: 2 }, 4), suffix: later.suffix };
    const totals = carriedOver({ ...alone, identity: later }, state);
    expect(totals.get(OWN)).toBe(5);
    expect(value(totals)).toBe(9);
  });

  test('add up to the value of the counter, even if the import is repeated at arbitrary times between increments', () => {
    const step = fc.record({ amount: fc.integer({ min: 1, max: 5 }), isCarried: fc.boolean() });
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 20 }), fc.array(step), (lowerBound, steps) => {
        let state = merged(identity, 'likes', zero, new Map([['', lowerBound]])) ?? zero;
        let store: GCounter = new Map();
        for (const { amount, isCarried } of steps) {
          state = incremented(identity, state, amount) ?? state;
          if (isCarried) store = merge(store, carriedOver(alone, state));
        }
        expect(value(merge(store, carriedOver(alone, state)))).toBe(state.value);
      }),
    );
  });
});
