/** Tests merges between standalone stores that all have the node id `node-1`. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { restoreBackup } from '../../../../src/server/store/disk/backup.ts';
import { MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

async function storeWith(counts: Record<string, number>) {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  for (const [key, amount] of Object.entries(counts)) await sim.run(sim.add(key, amount));
  return sim;
}

/** Returns what `/counter/sync` responds with. */
async function stateOf({ store }: SimDiskStore, key = 'k') {
  const counter = await store.read(key);
  return { key, nodes: counter.nodes, source: store.sourceOf(counter) };
}

async function mergeInto(to: SimDiskStore, { key, nodes, source }: Awaited<ReturnType<typeof stateOf>>) {
  return (await to.run(to.store.merge(key, nodes, source))).value;
}

const show = async (from: SimDiskStore, to: SimDiskStore, key = 'k') =>
  mergeInto(to, await stateOf(from, key));

async function restoredFrom(sim: SimDiskStore) {
  const files = new MemoryFiles();
  await sim.run(restoreBackup(sim.store.backup(), files));
  return SimDiskStore.begin(files);
}

const moves: Record<string, (sim: SimDiskStore) => Promise<SimDiskStore>> = {
  'a restart': (sim) => SimDiskStore.begin(sim.files.crash(nothing)),
  'a new replica id': async (sim) => {
    await sim.run(sim.store.renewReplicaId());
    return sim;
  },
  'a copy of its directory': (sim) => SimDiskStore.begin(sim.files.copy()),
  'a restore from its backup': restoredFrom,
};

test.each([
  [5, 3],
  [3, 5],
  [4, 4],
])('two stores that have counted %i and %i both get the sum, however often they merge', async (ofA, ofB) => {
  const [a, b] = [await storeWith({ k: ofA }), await storeWith({ k: ofB })];
  for (let round = 0; round < 3; round++) expect([await show(b, a), await show(a, b)]).toEqual([8, 8]);
  expect([a.replicaId, b.replicaId]).toEqual(['node-1', 'node-1']);
});

test.each(Object.entries(moves))(
  'after %s, a store still adds the total of another store, and accepts its own earlier state without adding it',
  async (_, move) => {
    const original = await storeWith({ k: 5 });
    const earlier = await stateOf(original);
    const a = await move(await move(original));
    const b = await storeWith({ k: 3 });
    expect([await mergeInto(a, earlier), await show(b, a), await show(a, b)]).toEqual([5, 8, 8]);
  },
);

test('a restored store catches up with a later state of its original without counting twice', async () => {
  const original = await storeWith({ k: 5 });
  const restored = await restoredFrom(original);
  await original.run(original.add('k', 2));
  expect(await show(original, restored)).toBe(7);
});

test('a new disk takes the saved state of a lost disk under the old name, also twice, and counts on top of it', async () => {
  const saved = await stateOf(await storeWith({ k: 5 }));
  const a = await storeWith({});
  expect([await mergeInto(a, saved), await mergeInto(a, saved), a.nodes('k')]).toEqual([
    5,
    5,
    { 'node-1': 5 },
  ]);
  expect([await a.run(a.add('k')), await mergeInto(a, saved)]).toEqual([6, 6]);
});

test('a new disk that has already counted adds the saved state of a lost disk to its own count', async () => {
  const saved = await stateOf(await storeWith({ k: 1 }));
  const a = await storeWith({ k: 2 });
  expect([await mergeInto(a, saved), await mergeInto(a, saved)]).toEqual([3, 3]);
});

test('an empty store that collects the counts of two stores gets their sum', async () => {
  const [a, b, collector] = [await storeWith({ k: 5 }), await storeWith({ k: 3 }), await storeWith({})];
  expect([await show(a, collector), await show(b, collector), await show(collector, a)]).toEqual([5, 8, 8]);
});

test('a total under another node id keeps its name', async () => {
  const a = await storeWith({ k: 5 });
  const b = await SimDiskStore.begin(new MemoryFiles(), { nodeId: 'node-2' });
  await b.run(b.add('k', 3));
  await show(b, a);
  await show(a, b);
  const both = { 'node-1': 5, 'node-2': 3 };
  expect([a.nodes('k'), b.nodes('k')]).toEqual([both, both]);
});

test.each(Object.entries(moves))(
  'after %s, a total that was first merged without a source is not added again when it comes with one',
  async (_, move) => {
    const [first, b] = [await storeWith({ k: 3, other: 1 }), await storeWith({ k: 5, other: 1 })];
    expect(await show(first, b)).toBe(8);
    expect(await first.run(first.merge('k', { 'node-1': 5 }))).toBe(8);
    const a = await move(first);
    expect([await show(b, a), await show(b, a, 'other')]).toEqual([8, 2]);
    expect((await stateOf(a)).source).toBeUndefined();
  },
);

test('any sequence of increments, merges, restarts and moves among three stores ends with the exact sums', async () => {
  const store = fc.constantFrom(0 as const, 1 as const, 2 as const);
  const key = fc.constantFrom('k' as const, 'l' as const);
  const step = fc.oneof(
    fc.record({ at: store, key, amount: fc.integer({ min: 1, max: 3 }) }),
    fc.record({ at: store, key, from: store }),
    fc.record({ at: store, move: fc.constantFrom(...Object.values(moves)) }),
  );
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 20, size: 'max' }), async (steps) => {
      const stores: [SimDiskStore, SimDiskStore, SimDiskStore] = [
        await storeWith({ k: 1 }),
        await storeWith({ l: 1 }),
        await storeWith({ k: 2 }),
      ];
      const sums = { k: 3, l: 1 };
      for (const each of steps) {
        const sim = stores[each.at];
        if ('move' in each) stores[each.at] = await each.move(sim);
        else if ('from' in each) await show(stores[each.from], sim, each.key);
        else {
          await sim.run(sim.add(each.key, each.amount));
          sums[each.key] += each.amount;
        }
      }
      for (const name of ['k', 'l'] as const) {
        for (const from of stores) for (const to of stores) await show(from, to, name);
        expect(stores.map((sim) => sim.value(name))).toEqual(stores.map(() => sums[name]));
      }
    }),
    { numRuns: 40, seed: 1 },
  );
});
