/**
 * The conformance suite of the `Store` interface: the behaviour that every storage engine must have. To test a new
 * engine, call `describeStore` with a function that opens an empty store (see conformance.test.ts).
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { LOWER_BOUND } from '../../../src/common/crdt/counter-state.ts';
import type { Increment, Store, StoreLimits } from '../../../src/server/store/store.ts';
import { orCode, StoreClient, type StoreUnderTest, shownOf } from './store-client.ts';

export type OpenStore = (limits: StoreLimits) => Promise<StoreUnderTest>;

const MOST = Number.MAX_SAFE_INTEGER;
const LIMITS: StoreLimits = {
  maxCounters: 1000,
  maxNodes: 100,
  windowMs: 60_000,
  maxIdempotencyRecords: 1000,
};

/** Limits so low that a few requests reach each of them. */
const TIGHT = { maxCounters: 2, maxNodes: 3, maxIdempotencyRecords: 1, maxVisitors: 2 };

const someKey = fc.constantFrom('a', 'b', 'c');
const someAmount = fc.constantFrom(1, 2, 3, MOST - 3, MOST);
const someIncrement = fc.record(
  { key: someKey, amount: someAmount, once: fc.constantFrom('ann', 'bob', 'cy'), maxAmount: fc.constant(2) },
  { requiredKeys: ['key', 'amount'] },
);

/**
 * A random request. In a merge, the name `own` stands for the store's replica id, and `more` is the number of extra
 * totals with long names.
 */
const someRequest = fc.oneof(
  fc.record({
    type: fc.constant('increment'),
    increments: fc.array(someIncrement, { minLength: 1, maxLength: 3 }),
    id: fc.constantFrom(undefined, 'x', 'y', 'c;n=1;done=0', 'c;n=2;done=1'),
  }),
  fc.record({
    type: fc.constant('merge'),
    key: someKey,
    parts: fc.array(fc.tuple(fc.constantFrom('own', LOWER_BOUND, 'p', 'q', 'r', 's~k3f9qz'), someAmount), {
      maxLength: 4,
    }),
    more: fc.constantFrom(0, 0, 0, 0, 0, 0, 4, 1100, 3200),
  }),
  fc.record({ type: fc.constant('raise'), key: someKey, lowerBound: someAmount }),
);

function send(
  store: Store,
  replicaId: string,
  request: typeof someRequest extends fc.Arbitrary<infer T> ? T : never,
): Promise<unknown> {
  if (request.type === 'raise') return store.raiseTo(request.key, request.lowerBound);
  if (request.type === 'increment') {
    const { increments, id } = request;
    return store.increment(
      increments,
      id === undefined ? id : { id, fingerprint: JSON.stringify(increments) },
    );
  }
  const parts = new Map<string, number>(
    request.parts.map(([name, total]) => [name === 'own' ? replicaId : name, total]),
  );
  for (let n = 0; n < request.more; n++) parts.set(`${n}`.padEnd(250, 'x'), 1);
  return store.merge(request.key, parts);
}

/** Declares the conformance tests for an engine. `open` must return an empty store. */
export function describeStore(engine: string, open: OpenStore): void {
  describe(`${engine} as a store`, () => {
    const begin = async (limits: Partial<StoreLimits> = {}): Promise<StoreClient> =>
      new StoreClient(await open({ ...LIMITS, ...limits }));

    describe('an increment', () => {
      test('resolves with the new value, and a later read includes the increment', async () => {
        const client = await begin();
        expect(await client.add('likes', 3)).toBe(3);
        expect(await client.add('likes', 4)).toBe(7);
        expect(await client.read('likes')).toEqual([7, { [client.replicaId]: 7 }, 0]);
      });

      test('of several counters in one batch resolves with the value after each increment', async () => {
        const client = await begin();
        expect(await client.addAll(['a', 1], ['b', 2], ['a', 3])).toEqual([1, 2, 4]);
        expect([await client.value('a'), await client.value('b')]).toEqual([4, 2]);
      });

      test('of several counters in one batch changes none of them if one would overflow', async () => {
        const client = await begin();
        await client.add('full', MOST);
        expect(await client.addAll(['a', 1], ['full', 1])).toBe('overflow');
        expect(await client.addAll(['b', MOST], ['b', 1])).toBe('overflow');
        expect(await client.keys('')).toEqual(['full']);
      });

      test('is counted and gets a distinct value when 50 increments arrive concurrently', async () => {
        const client = await begin();
        const values = await Promise.all(Array.from({ length: 50 }, () => client.add('likes', 2)));
        expect(new Set(values)).toEqual(new Set(Array.from({ length: 50 }, (_, at) => 2 * at + 2)));
        expect(await client.value('likes')).toBe(100);
      });

      test('can raise a counter to 2^53 - 1, and is refused if it would exceed that', async () => {
        const client = await begin();
        expect(await client.add('likes', MOST - 1)).toBe(MOST - 1);
        expect(await client.add('likes', 2)).toBe('overflow');
        expect(await client.add('likes', 1)).toBe(MOST);
      });

      test('counts only once for each visitor, and a retry returns the same value as its first attempt', async () => {
        const client = await begin();
        const like = async (once: string, id: string): Promise<unknown> => {
          const request = client.store.increment([{ key: 'likes', amount: 1, once }], {
            id,
            fingerprint: once,
          });
          return (await client.run(request)).values;
        };
        expect([await like('ann', '1'), await like('ann', '2'), await like('bob', '3')]).toEqual([
          [1],
          [1],
          [2],
        ]);
        expect(await like('ann', '2')).toEqual([1]);
      });

      test('without a visitor always counts, even in a batch with one that has a visitor', async () => {
        const client = await begin();
        const plain = { key: 'likes', amount: 1 };
        const add = () => client.run(client.store.increment([plain, { ...plain, once: 'ann' }, plain]));
        expect([(await add()).values, (await add()).values]).toEqual([
          [1, 2, 3],
          [4, 4, 5],
        ]);
      });

      test('is refused if its batch adds more than maxAmount to a counter, not counting increments from known visitors', async () => {
        const client = await begin();
        const add = (...all: readonly Partial<Increment>[]): Promise<unknown> =>
          client.run(
            client.store.increment(all.map((each) => ({ key: 'likes', amount: 2, maxAmount: 3, ...each }))),
          );
        await expect(add({}, {})).rejects.toMatchObject({ code: 'forbidden' });
        expect(await add({ once: 'ann' })).toMatchObject({ values: [2] });
        expect(await add({ once: 'ann' }, {})).toMatchObject({ values: [2, 4] });
        expect(await add({}, { amount: 1 })).toMatchObject({ values: [6, 7] });
      });

      test('is refused if it would create more counters than maxCounters allows', async () => {
        const client = await begin({ maxCounters: 2 });
        await client.add('a');
        expect(await client.addAll(['b', 1], ['c', 1])).toBe('too_many_counters');
        expect(await client.addAll(['b', 1], ['a', 1])).toEqual([1, 2]);
        expect(await client.add('c')).toBe('too_many_counters');
      });
    });

    describe('a retry with the same idempotency key', () => {
      test('resolves with the same value and adds nothing', async () => {
        const client = await begin();
        expect(await client.add('likes', 3, 'once')).toBe(3);
        await client.add('likes', 4);
        expect(await client.add('likes', 3, 'once')).toBe(3);
        expect(await client.value('likes')).toBe(7);
      });

      test('counts once if it arrives concurrently with the first attempt', async () => {
        const client = await begin();
        const values = await Promise.all([1, 2, 3].map(() => client.add('likes', 5, 'once')));
        expect([values, await client.value('likes')]).toEqual([[5, 5, 5], 5]);
      });

      test('is refused and changes nothing if its amount differs from the first attempt', async () => {
        const client = await begin();
        await client.add('likes', 3, 'once');
        expect(await client.add('likes', 4, 'once')).toBe('idempotency_key_reused');
        expect(await client.value('likes')).toBe(3);
      });

      test('is treated as a new request if the first attempt was refused', async () => {
        const client = await begin();
        await client.add('full', MOST);
        expect(await client.addAllOnce('once', ['a', 1], ['full', 1])).toBe('overflow');
        expect(await client.add('a', 1, 'once')).toBe(1);
      });

      test('counts again after the idempotency window has passed', async () => {
        const client = await begin({ windowMs: 1000 });
        await client.add('likes', 1, 'once');
        await client.pass(1001);
        expect(await client.add('likes', 1, 'once')).toBe(2);
      });

      test('does not count again if it is a late copy of a numbered request that its client has marked as done', async () => {
        const client = await begin();
        for (const id of ['c;n=1;done=0', 'c;n=2;done=1', 'd;n=1;done=0']) await client.add('likes', 1, id);
        await client.add('likes', 1, 'c;n=1;done=0');
        expect(await client.value('likes')).toBe(3);
      });

      test('is still recognized when the limit on idempotency records is reached and new keys are refused', async () => {
        const client = await begin({ maxIdempotencyRecords: 1 });
        expect(await client.add('likes', 1, 'first')).toBe(1);
        expect(await client.add('likes', 1, 'second')).toBe('too_many_idempotency_keys');
        expect(await client.add('likes', 1, 'first')).toBe(1);
        expect(await client.add('likes', 1)).toBe(2);
      });
    });

    describe('a merge', () => {
      test('keeps the larger total for each replica id, and resolves with the merged counter', async () => {
        const client = await begin();
        await client.add('likes', 5);
        expect(await client.merge('likes', { b: 7, c: 1 })).toEqual([
          13,
          { b: 7, c: 1, [client.replicaId]: 5 },
          0,
        ]);
        expect(await client.merge('likes', { b: 6, c: 2, [client.replicaId]: 4 })).toEqual([
          14,
          { b: 7, c: 2, [client.replicaId]: 5 },
          0,
        ]);
        expect(await client.value('likes')).toBe(14);
      });

      test('is idempotent: repeating it gives the same counter', async () => {
        const client = await begin();
        const once = await client.merge('likes', { b: 7, [LOWER_BOUND]: 3 });
        expect(await client.merge('likes', { b: 7, [LOWER_BOUND]: 3 })).toEqual(once);
      });

      test('whose only total is 0 does not create a counter', async () => {
        const client = await begin();
        expect(await client.merge('likes', { b: 0 })).toEqual([0, {}, 0]);
        expect(await client.keys('')).toEqual([]);
      });

      test.each(['__proto__', 'constructor', '1', '🧮'])(
        'treats %j as an ordinary replica id',
        async (name) => {
          const client = await begin();
          await client.mergeParts('likes', new Map([[name, 3]]));
          expect((await client.run(client.store.read('likes'))).nodes).toEqual(new Map([[name, 3]]));
        },
      );

      test('is refused and changes nothing if it would overflow the value or create too many counters', async () => {
        const client = await begin({ maxCounters: 1, maxNodes: 2 });
        await client.merge('likes', { b: 1, c: MOST - 1 });
        expect(await client.merge('likes', { b: 2 })).toBe('overflow');
        expect(await client.merge('likes', { d: 0, e: 0, b: 1, [`${client.nodeId}~1000000`]: 1 })).toBe(
          'overflow',
        );
        expect(await client.merge('views', { b: 1 })).toBe('too_many_counters');
        expect(await client.read('likes')).toEqual([MOST, { b: 1, c: MOST - 1 }, 0]);
      });

      test('is refused if it would give a counter more totals than maxNodes allows, but can still raise existing totals', async () => {
        const client = await begin({ maxNodes: 2 });
        await client.merge('likes', { b: 1, c: 1 });
        expect(await client.merge('likes', { d: 1 })).toBe('too_many_nodes');
        expect(await client.merge('likes', { b: 2 })).toEqual([3, { b: 2, c: 1 }, 0]);
      });
    });

    test('a refused request changes nothing in the store, whichever limit or check refuses it', async () => {
      const codes = new Set<string>();
      const property = fc.asyncProperty(
        fc.array(someRequest, { minLength: 20, maxLength: 20 }),
        async (requests) => {
          const under = await open({ ...LIMITS, ...TIGHT });
          const { store, replicaId = store.nodeId } = under;
          const everything = async (): Promise<unknown> => {
            const { counters, idempotencyRecords, visitors } = await under.run(store.health());
            const listed = (await under.run(store.list('', undefined, 10))).map(shownOf);
            const { position } = await under.run(store.changesAfter(undefined, '', 1));
            return [listed, position, counters, idempotencyRecords, visitors, under.stored?.()];
          };
          let before = await everything();
          for (const request of requests) {
            const outcome = await under.run(orCode(send(store, replicaId, request)));
            const after = await everything();
            const isRefused = typeof outcome === 'string';
            if (isRefused) codes.add(outcome);
            expect(after).toEqual(isRefused ? before : after);
            before = after;
          }
        },
      );
      await fc.assert(property, { numRuns: 12, seed: 1 });
      expect([...codes].toSorted()).toEqual([
        'forbidden',
        'idempotency_key_reused',
        'overflow',
        'too_many_counters',
        'too_many_idempotency_keys',
        'too_many_nodes',
        'too_many_visitors',
      ]);
    });

    describe('a lower bound', () => {
      test('raises a smaller value to the bound, and never lowers the value', async () => {
        const client = await begin();
        expect(await client.raiseTo('likes', 10)).toBe(10);
        expect(await client.raiseTo('likes', 4)).toBe(10);
        expect(await client.read('likes')).toEqual([10, {}, 10]);
      });

      test('that exceeds the sum of the totals grows with each increment', async () => {
        const client = await begin();
        await client.raiseTo('likes', 10);
        expect(await client.add('likes', 2)).toBe(12);
        expect(await client.read('likes')).toEqual([12, { [client.replicaId]: 2 }, 12]);
      });
    });

    describe('a read', () => {
      test('of a counter that was never incremented returns 0 and does not create the counter', async () => {
        const client = await begin();
        expect(await client.read('likes')).toEqual([0, {}, 0]);
        expect(await client.keys('')).toEqual([]);
      });
    });

    describe('a list', () => {
      test('returns the counters with the given prefix, sorted by key', async () => {
        const client = await begin();
        for (const key of ['b', 'ab', 'abc', 'a', '__proto__', 'aba', 'B']) await client.add(key);
        expect(await client.keys('ab')).toEqual(['ab', 'aba', 'abc']);
        expect(await client.keys('')).toEqual(['B', '__proto__', 'a', 'ab', 'aba', 'abc', 'b']);
      });

      test('starts after the given key, whether or not that key exists, and stops at the limit', async () => {
        const client = await begin();
        for (const key of ['a1', 'a2', 'a4', 'b']) await client.add(key);
        expect(await client.keys('a', 'a1')).toEqual(['a2', 'a4']);
        expect(await client.keys('a', 'a3')).toEqual(['a4']);
        expect(await client.keys('', undefined, 2)).toEqual(['a1', 'a2']);
        expect(await client.keys('', 'a2', 1)).toEqual(['a4']);
      });
    });

    describe('a query for the largest counters', () => {
      test('returns counters by descending value up to the limit, and sorts equal values by key', async () => {
        const client = await begin();
        for (const [key, amount] of [
          ['b', 5],
          ['a', 7],
          ['c', 5],
          ['__proto__', 5],
          ['d', 9],
        ] as const)
          await client.add(key, amount);
        await client.merge('a', { other: 1 });
        expect(await client.largest('', 100)).toEqual([
          ['d', 9],
          ['a', 8],
          ['__proto__', 5],
          ['b', 5],
          ['c', 5],
        ]);
        expect(await client.largest('', 4)).toEqual((await client.largest('', 100)).slice(0, 4));
      });

      test('only considers the counters with the given prefix', async () => {
        const client = await begin();
        await client.addAll(['a', 9], ['ab', 1], ['abc', 3], ['ac', 8], ['b', 7]);
        expect(await client.largest('ab', 2)).toEqual([
          ['abc', 3],
          ['ab', 1],
        ]);
        expect(await client.largest('z', 2)).toEqual([]);
      });

      test('returns each counter with its totals and lower bound, as a read does', async () => {
        const client = await begin();
        await client.merge('a', { b: 7, c: 1 });
        const [first] = await client.run(client.store.largest('', 1));
        expect(first && shownOf(first)).toEqual(await client.read('a'));
      });

      test('includes every increment acknowledged before the query, even if an identical query started earlier', async () => {
        const client = await begin();
        await client.add('a', 1);
        for (let value = 2; value < 6; value++) {
          const earlier = client.run(client.store.largest('', 1));
          await client.add('a', 1);
          expect(await client.largest('', 1)).toEqual([['a', value]]);
          await earlier;
        }
      });
    });

    describe('a query for the changes after a position', () => {
      test('returns only the latest position, and no counters, if no position is given', async () => {
        const client = await begin();
        await client.add('likes');
        const { counters, position } = await client.run(client.store.changesAfter(undefined, '', 100));
        expect(counters).toBeUndefined();
        expect(await client.changes(position)).toEqual([]);
      });

      test('lists each changed counter with the prefix once, with its current value, ordered by its latest change', async () => {
        const client = await begin();
        const start = await client.position();
        for (const key of ['a1', 'b', 'a2', 'a1']) await client.add(key);
        const changes = (await client.changes(start, 'a')) ?? [];
        expect(changes.map(({ key, value }) => [key, value])).toEqual([
          ['a2', 1],
          ['a1', 2],
        ]);
        expect(changes[0]?.changedAt).toBeLessThan(changes[1]?.changedAt ?? 0);
      });

      test('returns only the later changes when given the position of a change', async () => {
        const client = await begin();
        const start = await client.position();
        for (const key of ['a', 'b', 'c']) await client.add(key);
        const [first] = (await client.changes(start)) ?? [];
        const rest = await client.changes(first?.changedAt);
        expect(rest?.map(({ key }) => key)).toEqual(['b', 'c']);
      });

      test('stops at the limit, and returns a position from which the next query continues', async () => {
        const client = await begin();
        const start = await client.position();
        for (const key of ['a', 'b', 'c']) await client.add(key);
        const { counters, position } = await client.run(client.store.changesAfter(start, '', 2));
        expect(counters?.map(({ key }) => key)).toEqual(['a', 'b']);
        expect((await client.changes(position))?.map(({ key }) => key)).toEqual(['c']);
      });

      test('returns no list if the position is in the future', async () => {
        const client = await begin();
        expect(await client.changes((await client.position()) + 1)).toBeUndefined();
      });
    });

    test('reports how long idempotency keys are remembered, and by which servers', async () => {
      const client = await begin({ windowMs: 5000 });
      expect(client.store.memory.windowMs).toBe(5000);
      expect(['server', 'store']).toContain(client.store.memory.scope);
    });

    test('reports in its health that it is writable, and the numbers of counters and idempotency records', async () => {
      const client = await begin();
      await client.add('a', 1, 'once');
      await client.add('b');
      const health = await client.run(client.store.health());
      expect(health).toMatchObject({ isWritable: true, counters: 2, idempotencyRecords: 1 });
    });
  });
}
