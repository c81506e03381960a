import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { GCounter } from '../../../src/common/crdt/g-counter.ts';
import {
  type Identity,
  copyOf,
  firstIdentity,
  hasRandomSuffix,
  outgrow,
  randomSuffix,
  replicaIdOf,
  withSuffix,
} from '../../../src/common/crdt/replica-id.ts';
import {
  type CounterState,
  changedParts,
  merged,
  nodeCount,
  nodesOf,
  ownPartsOf,
  LOWER_BOUND,
  incremented,
  restored,
  showsMore,
  zero,
} from '../../../src/common/crdt/counter-state.ts';

const KEY = 'likes';

const me = firstIdentity('node-1');

const mapOf = (nodes: Record<string, number>): GCounter => new Map(Object.entries(nodes));

const orThrow = (state: CounterState | undefined): CounterState => {
  if (state === undefined) throw new Error('this passes 2^53 - 1');
  return state;
};

/** A counter and the identity of its server, as a store keeps them. */
interface Kept {
  readonly identity: Identity;
  readonly state: CounterState;
}

const born = (nodeId: string): Kept => ({ identity: firstIdentity(nodeId), state: zero });

const increment = ({ identity, state }: Kept, amount: number): Kept => ({
  identity,
  state: orThrow(incremented(identity, state, amount)),
});

let drawn = 0;

/** Merges `shown` as a store does, which first switches to a new replica id if that is necessary. */
function mergeInto({ identity, state }: Kept, shown: GCounter): Kept {
  const isForgetful = showsMore(identity, state, shown);
  const identityNow = isForgetful
    ? withSuffix(identity, randomSuffix(++drawn / 1_000_000))
    : copyOf(identity);
  const after = orThrow(merged(identityNow, KEY, state, shown));
  outgrow(identityNow, KEY, changedParts(identityNow, state, after).keys());
  return { identity: identityNow, state: after };
}

const nodes = ({ identity, state }: Kept): GCounter => nodesOf(identity, state);

const amount = fc.integer({ min: 1, max: 9 });
const foreign = fc
  .dictionary(fc.constantFrom('node-2', 'node-2~2', 'node-10', '__proto__', 'b'), fc.nat(99))
  .map(mapOf);

describe('merging the totals of other nodes into a counter', () => {
  const kept = fc
    .tuple(foreign, amount)
    .map(([shown, own]) => mergeInto(increment(born('node-1'), own), shown));

  test('is commutative and associative', () => {
    fc.assert(
      fc.property(kept, foreign, foreign, (before, a, b) => {
        const inOrder = mergeInto(mergeInto(before, a), b);
        expect(nodes(mergeInto(mergeInto(before, b), a))).toEqual(nodes(inOrder));
        const together = nodes(mergeInto(mergeInto(born('node-3'), a), b));
        expect(nodes(mergeInto(before, together))).toEqual(nodes(inOrder));
      }),
    );
  });

  test('changes nothing if the totals are repeated, already known or empty', () => {
    fc.assert(
      fc.property(kept, foreign, (before, a) => {
        const once = mergeInto(before, a);
        expect(mergeInto(once, a)).toEqual(once);
        expect(mergeInto(once, nodes(once))).toEqual(once);
        expect(mergeInto(once, new Map())).toEqual(once);
      }),
    );
  });

  test('keeps the maximum of each total, and makes the value their sum', () => {
    fc.assert(
      fc.property(kept, foreign, (before, a) => {
        const after = mergeInto(before, a);
        const most = new Map(
          [...nodes(before), ...a].map(([name]) => [
            name,
            Math.max(nodes(before).get(name) ?? 0, a.get(name) ?? 0),
          ]),
        );
        expect(nodes(after)).toEqual(new Map([...most].filter(([, total]) => total > 0)));
        expect(after.state.value).toBe([...nodes(after).values()].reduce((sum, total) => sum + total, 0));
      }),
    );
  });
});

test('two servers that increment and exchange current or stale totals in any order converge on the exact sum, and keep their replica ids', () => {
  const step = fc.oneof(
    fc.record({ does: fc.constant('count'), first: fc.boolean(), amount }),
    fc.record({ does: fc.constantFrom('show', 'echo'), first: fc.boolean(), amount }),
  );
  fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
      let [a, b] = [born('node-1'), born('node-2')];
      let sum = 0;
      let late: GCounter = new Map();
      for (const { does, first, amount: by } of steps) {
        if (does === 'count') {
          sum += by;
          if (first) a = increment(a, by);
          else b = increment(b, by);
        } else {
          const shown = does === 'echo' ? late : nodes(first ? a : b);
          late = nodes(first ? b : a);
          if (first) b = mergeInto(b, shown);
          else a = mergeInto(a, shown);
        }
      }
      a = mergeInto(a, nodes(b));
      b = mergeInto(b, nodes(a));
      expect([a.state.value, b.state.value]).toEqual([sum, sum]);
      expect([a.identity.suffix, b.identity.suffix]).toEqual([1, 1]);
    }),
  );
});

describe('a server that has lost its disk', () => {
  /**
   * The totals of earlier disks. They are larger than anything that the test counts, because a server only recognizes a
   * total as that of an earlier disk if it exceeds its own.
   */
  const earlier = fc
    .dictionary(
      fc.constantFrom('node-1', 'node-1~2', 'node-1~3', 'node-2'),
      fc.integer({ min: 1000, max: 9999 }),
    )
    .map(mapOf);
  const step = fc.oneof(
    fc.record({ does: fc.constantFrom('count', 'echo'), by: amount, shown: fc.constant(mapOf({})) }),
    fc.record({ does: fc.constant('merge'), by: amount, shown: earlier }),
  );

  test('ends up with the largest old totals that it receives plus all of its new increments, in any order of merges and increments', () => {
    fc.assert(
      fc.property(fc.array(step, { maxLength: 20 }), (steps) => {
        let kept = born('node-1');
        let peer = born('peer');
        let counted = 0;
        const shown = new Map<string, number>();
        for (const next of steps) {
          if (next.does === 'count') {
            kept = increment(kept, next.by);
            counted += next.by;
          }
          for (const [name, total] of next.shown) shown.set(name, Math.max(total, shown.get(name) ?? 0));
          kept = mergeInto(kept, next.does === 'echo' ? nodes(peer) : next.shown);
          peer = mergeInto(peer, nodes(kept));
        }
        const sum = [...shown.values()].reduce((total, more) => total + more, counted);
        expect(kept.state.value).toBe(sum);
        expect(mergeInto(peer, nodes(kept)).state.value).toBe(sum);
        for (const [name, total] of shown) expect(nodes(kept).get(name)).toBe(total);
      }),
    );
  });

  test('keeps the larger old total that it receives for its node id, and moves its new increments to a random replica id', () => {
    const kept = mergeInto(increment(born('node-1'), 3), mapOf({ 'node-1': 10, 'node-2': 1 }));
    const own = replicaIdOf('node-1', kept.identity.suffix);
    expect(hasRandomSuffix(kept.identity.suffix)).toBe(true);
    expect(nodes(kept)).toEqual(mapOf({ 'node-1': 10, [own]: 3, 'node-2': 1 }));
    expect(nodes(increment(kept, 4))).toEqual(mapOf({ 'node-1': 10, [own]: 7, 'node-2': 1 }));
  });

  test.each(['node-1~2', 'node-1~7', 'node-1~999999', 'node-1~1000000', 'node-1~9007199254740991'])(
    'treats %s as the replica id of another disk, whatever the number in its suffix',
    (name) => {
      const kept = mergeInto(increment(born('node-1'), 3), mapOf({ 'node-1': 2, [name]: 5 }));
      expect(nodes(increment(kept, 1))).toEqual(mapOf({ 'node-1': 4, [name]: 5 }));
    },
  );

  test('merges further totals for its old replica id by maximum, and does not move its increments a second time', () => {
    const kept = mergeInto(increment(born('node-1'), 3), mapOf({ 'node-1': 10 }));
    const own = replicaIdOf('node-1', kept.identity.suffix);
    expect(nodes(mergeInto(kept, mapOf({ 'node-1': 12 })))).toEqual(mapOf({ 'node-1': 12, [own]: 3 }));
    expect(nodes(mergeInto(kept, mapOf({ 'node-1': 8 })))).toEqual(nodes(kept));
  });
});

test('a server whose disk is repeatedly restored from a backup counts nothing twice, and loses nothing that its peer has', () => {
  const step = fc.record({ does: fc.constantFrom('count', 'save', 'put back'), by: amount });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 20 }), (steps) => {
      const first = born('node-1');
      let kept: Kept = { ...first, identity: withSuffix(first.identity, randomSuffix(++drawn / 1_000_000)) };
      let peer = born('peer');
      let saved = kept;
      let sum = 0;
      for (const { does, by } of steps) {
        if (does === 'save') saved = kept;
        if (does === 'put back') kept = mergeInto(saved, nodes(peer));
        if (does === 'count') {
          kept = increment(kept, by);
          sum += by;
        }
        peer = mergeInto(peer, nodes(kept));
        expect([kept.state.value, peer.state.value]).toEqual([sum, sum]);
      }
    }),
  );
});

test('merging a total for the own replica id that is not larger than the own total changes nothing', () => {
  const kept = increment(born('node-1'), 3);
  for (const total of [0, 1, 3]) expect(mergeInto(kept, mapOf({ 'node-1': total }))).toEqual(kept);
});

test('restoring totals from the disk of the server can raise its own total, never lowers it, and keeps its replica id', () => {
  const state = orThrow(restored(me, zero, mapOf({ 'node-1': 3, 'node-2': 4 })));
  expect(state).toEqual({ own: 3, suffix: 1, others: mapOf({ 'node-2': 4 }), lowerBound: 0, value: 7 });
  expect(restored(me, state, mapOf({ 'node-1': 2 }))).toEqual(state);
});

test('after the replica id has changed, an increment goes to the total of the new id, and the total of the old id is kept', () => {
  const state = orThrow(restored(me, zero, mapOf({ 'node-1': 3, 'node-1~2': 4 })));
  const later = { ...me, suffix: 2 };
  const after = orThrow(incremented(later, state, 1));
  expect(after).toEqual({ own: 5, suffix: 2, others: mapOf({ 'node-1': 3 }), lowerBound: 0, value: 8 });
  expect(changedParts(later, state, after)).toEqual(mapOf({ 'node-1~2': 5 }));
});

test('an increment or a merge returns undefined if the value would exceed 2^53 - 1', () => {
  const most = Number.MAX_SAFE_INTEGER;
  const state = orThrow(incremented(me, zero, most - 1));
  expect(incremented(me, state, 1)?.value).toBe(most);
  expect(incremented(me, state, 2)).toBeUndefined();
  expect(incremented(me, state, most)).toBeUndefined();
  expect(merged(me, KEY, state, mapOf({ 'node-2': 1 }))?.value).toBe(most);
  expect(merged(me, KEY, state, mapOf({ 'node-2': 2 }))).toBeUndefined();
  expect(merged(me, KEY, zero, mapOf({ a: most, b: most, c: most }))).toBeUndefined();
});

test('nodesOf returns the totals sorted by replica id', () => {
  const kept = mergeInto(
    increment(born('node-1'), 1),
    mapOf({ 'node-2': 2, a: 3, 'node-0': 4, '\u{1F511}': 5 }),
  );
  expect([...nodes(kept).keys()]).toEqual(['a', 'node-0', 'node-1', 'node-2', '\u{1F511}']);
});

test('merging totals of zero leaves the state unchanged', () => {
  for (const zeros of [{ 'node-2': 0, 'node-1': 0 }, { 'node-2': 0 }])
    expect(mergeInto(born('node-1'), mapOf(zeros))).toEqual(born('node-1'));
});

test('nodesOf also sorts the totals of a counter that this server has not incremented, and nodeCount counts only totals that exist', () => {
  const kept = mergeInto(born('node-1'), mapOf({ b: 1, a: 2 }));
  expect([...nodes(kept).keys()]).toEqual(['a', 'b']);
  expect([nodeCount(kept.state), nodeCount(increment(kept, 1).state)]).toEqual([2, 3]);
});

test.each([
  [{ 'node-1': 3, 'node-2': 4 }, { 'node-1': 3 }],
  [
    { 'node-1': 3, [LOWER_BOUND]: 9 },
    { 'node-1': 3, [LOWER_BOUND]: 9 },
  ],
  [{ 'node-2': 4, [LOWER_BOUND]: 9 }, { [LOWER_BOUND]: 9 }],
])('of the parts %j, an increment stores and sends %j', (parts, own) => {
  expect(ownPartsOf(me, orThrow(restored(me, zero, mapOf(parts))))).toEqual(mapOf(own));
});

test('restoring a lower bound together with the own total and another total keeps all three', () => {
  const state = restored(me, zero, mapOf({ 'node-1': 3, 'node-2': 4, [LOWER_BOUND]: 5 }));
  expect(state).toEqual({ own: 3, suffix: 1, others: mapOf({ 'node-2': 4 }), lowerBound: 5, value: 7 });
});
