/** Tests merges between standalone stores that all have the node id `node-1`. */
import { createReadStream } from 'node:fs';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { LOWER_BOUND } from '../../../../src/common/crdt/counter-state.ts';
import { restoreBackup } from '../../../../src/server/store/disk/backup.ts';
import { MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { orRefusal, SimDiskStore } from '../../../support/store/sim-disk-store.ts';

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

type State = Awaited<ReturnType<typeof stateOf>>;

/** Resolves with the value after the merge, or with the error code if the store refuses. */
const mergeInto = (to: SimDiskStore, { key, nodes, source }: State) =>
  to.run(orRefusal(to.store.merge(key, nodes, source).then(({ value }) => value)));

/** Resolves with the message with which a store refuses a merge. */
const refusalOf = (to: SimDiskStore, { key, nodes, source }: State) =>
  to.run(to.store.merge(key, nodes, source).catch((error: unknown) => Object(error).message));

const show = async (from: SimDiskStore, to: SimDiskStore, key = 'k') =>
  mergeInto(to, await stateOf(from, key));

/** Returns a state with its plain total under the name of its source, as the refusal advises if nothing else helps. */
const renamed = (state: State): State => ({
  ...state,
  nodes: new Map(
    [...state.nodes].map(([name, total]) => [name === 'node-1' ? (state.source ?? name) : name, total]),
  ),
});

/** Merges a counter, and follows the advice of a refusal. Resolves with the value. */
async function showAsAdvised(from: SimDiskStore, to: SimDiskStore, key = 'k') {
  const result = await show(from, to, key);
  if (result !== 'same_node_id') return result;
  const isReversed = (await show(to, from, key)) !== 'same_node_id';
  return isReversed ? show(from, to, key) : mergeInto(to, renamed(await stateOf(from, key)));
}

async function restoredFrom(sim: SimDiskStore) {
  const files = new MemoryFiles();
  await sim.run(restoreBackup(sim.store.backup(), files));
  return SimDiskStore.begin(files);
}

/** Restores a backup that has no source, and in which `node-1` has counted 3 for `shop/orders`. */
async function restoredFromEarlierRelease() {
  const files = new MemoryFiles();
  await restoreBackup(createReadStream('test/fixtures/stored/backup-1.1.25/counters.backup'), files);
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

test('a merge of a smaller total from another directory is refused and changes nothing, and the other direction gives the sum', async () => {
  const [a, b] = [await storeWith({ k: 5 }), await storeWith({ k: 3 })];
  expect([await show(b, a), a.nodes('k')]).toEqual(['same_node_id', { 'node-1': 5 }]);
  expect([await show(a, b), await show(b, a)]).toEqual([8, 8]);
});

test('a store that has counted accepts the larger totals of several counters in a row, and gets each sum', async () => {
  const [a, b] = [await storeWith({ k: 5, l: 6 }), await storeWith({ k: 3, l: 1 })];
  expect([await show(a, b, 'k'), await show(a, b, 'l')]).toEqual([8, 7]);
});

test.each([
  [5, 3],
  [3, 5],
  [4, 4],
])(
  'two stores that have counted %i and %i get the sum by following the refusals, and keep it after restarts',
  async (ofA, ofB) => {
    for (const isAFirst of [true, false]) {
      let [a, b] = [await storeWith({ k: ofA, l: ofB }), await storeWith({ k: ofB, l: ofA })];
      if (!isAFirst) [a, b] = [b, a];
      for (const key of ['k', 'l']) expect(await showAsAdvised(b, a, key)).toBe(8);
      [a, b] = [
        await SimDiskStore.begin(a.files.crash(nothing)),
        await SimDiskStore.begin(b.files.crash(nothing)),
      ];
      for (const key of ['k', 'l']) expect([await show(a, b, key), await show(b, a, key)]).toEqual([8, 8]);
    }
  },
);

test('if two stores with equal totals merge the earlier state of each other, exactly one of them accepts', async () => {
  const [a, b] = [await storeWith({ k: 4 }), await storeWith({ k: 4 })];
  const [ofA, ofB] = [await stateOf(a), await stateOf(b)];
  for (let round = 0; round < 2; round++)
    expect(new Set([await mergeInto(a, ofB), await mergeInto(b, ofA)])).toEqual(new Set([8, 'same_node_id']));
});

test('a store that has moved its equal total does not move it again when the other total grows', async () => {
  const [one, two] = [await storeWith({ k: 4 }), await storeWith({ k: 4 })];
  const [moved, other] = (await show(one, two)) === 8 ? [two, one] : [one, two];
  await show(other, moved);
  await other.run(other.add('k'));
  expect(await show(other, await SimDiskStore.begin(moved.files.crash(nothing)))).toBe(9);
});

test('equal totals are refused in both directions if they come with a lower bound', async () => {
  const [a, b] = [await storeWith({ k: 4 }), await storeWith({ k: 4 })];
  const bounded = (state: State) => ({ ...state, nodes: new Map(state.nodes).set(LOWER_BOUND, 100) });
  expect(await mergeInto(a, bounded(await stateOf(b)))).toBe('same_node_id');
  expect(await mergeInto(b, bounded(await stateOf(a)))).toBe('same_node_id');
});

test.each(Object.entries(moves))(
  'after %s, a store accepts its own earlier state, and gets the sum with a smaller, equal or larger total',
  async (_, move) => {
    for (const ofB of [3, 5, 7]) {
      const original = await storeWith({ k: 4 });
      const earlier = await stateOf(original);
      await original.run(original.add('k'));
      const a = await move(await move(original));
      const b = await storeWith({ k: ofB });
      expect(await mergeInto(a, earlier)).toBe(5);
      for (let round = 0; round < 2; round++)
        expect([await showAsAdvised(b, a), await showAsAdvised(a, b)]).toEqual([5 + ofB, 5 + ofB]);
    }
  },
);

test('once a total has been renamed, its growth is refused under the old name instead of counting twice', async () => {
  const [a, b] = [await storeWith({ k: 5 }), await storeWith({ k: 3 })];
  expect(await mergeInto(a, renamed(await stateOf(b)))).toBe(8);
  expect([await show(a, b), await showAsAdvised(a, b)]).toEqual(['same_node_id', 8]);
  await b.run(b.add('k', 10));
  const onlyPlain = { ...(await stateOf(b)), nodes: new Map([['node-1', 13]]) };
  expect([await mergeInto(a, onlyPlain), await showAsAdvised(b, a)]).toEqual(['same_node_id', 18]);
});

test('a total that has been merged with its source does not count again when it comes without one, as in an export', async () => {
  const all: Record<string, number>[] = [{}, { other: 1 }, { k: 3 }];
  for (const counts of all) {
    const [a, b] = [await storeWith({ k: 5 }), await storeWith(counts)];
    const sum = await show(a, b);
    expect([sum, await b.run(b.merge('k', { 'node-1': 5 }))]).toEqual([5 + (counts['k'] ?? 0), sum]);
  }
});

test("a restored store that has got another server's total through its original does not pass that total off as its own", async () => {
  const [a, b] = [await storeWith({ k: 3 }), await storeWith({ k: 5 })];
  const restored = await restoredFrom(a);
  expect([await show(b, a), await show(a, restored), await show(restored, b)]).toEqual([8, 8, 8]);
});

test('a store that is restored to a time before a merge in both directions, and then counts, is told to leave out the source, which gives the sum', async () => {
  const [a, b] = [await storeWith({ k: 3 }), await storeWith({ k: 5 })];
  const restored = await restoredFrom(a);
  expect([await show(b, a), await show(a, b)]).toEqual([8, 8]);
  await restored.run(restored.add('k', 2));
  expect(await refusalOf(restored, await stateOf(b))).toMatch(
    /smaller total is 3\. If both counters already include .* leave out "source"/,
  );
  expect(await mergeInto(restored, { ...(await stateOf(b)), source: undefined })).toBe(10);
  expect([await show(restored, b), await show(b, restored)]).toEqual([10, 10]);
});

test("a store that is restored from a backup without a source, and then counts, is told to merge its original's later state without the source, which gives the sum", async () => {
  const key = 'shop/orders';
  const [restored, original] = [await restoredFromEarlierRelease(), await storeWith({ [key]: 3 + 5 })];
  await restored.run(restored.add(key, 2));
  const saved = await stateOf(original, key);
  expect(await refusalOf(restored, saved)).toMatch(
    /smaller total is 3\..* a backup of the other directory, leave out "source"/,
  );
  expect(await mergeInto(restored, { ...saved, source: undefined })).toBe(10);
});

test('a restored store that has merged its own export still refuses to hide its total', async () => {
  const [restored, b] = [await restoredFrom(await storeWith({ k: 3 })), await storeWith({ k: 5 })];
  await restored.run(restored.merge('k', { 'node-1': 3 }));
  expect(await refusalOf(restored, await stateOf(b))).toMatch(/rename "node-1" to "node-1~[\w-]{12}" in/);
  expect(await showAsAdvised(b, restored)).toBe(8);
});

test('a store that is restored to a time before a merge in one direction gets the sum again by following the refusals', async () => {
  const [a, b] = [await storeWith({ k: 3 }), await storeWith({ k: 5 })];
  const restored = await restoredFrom(a);
  expect([await show(b, a), await showAsAdvised(b, restored)]).toEqual([8, 8]);
});

test.each([2, 3, 5])(
  'a store that is restored from a backup without a source gets the sum with a total of %i, in both directions',
  async (ofB) => {
    const key = 'shop/orders';
    for (const isRestoredFirst of [true, false]) {
      const stores = [await restoredFromEarlierRelease(), await storeWith({ [key]: ofB })] as const;
      const [a, b] = isRestoredFirst ? stores : [stores[1], stores[0]];
      expect([await showAsAdvised(a, b, key), await showAsAdvised(b, a, key)]).toEqual([3 + ofB, 3 + ofB]);
    }
  },
);

test('no store moves a total that equals the one from a backup without a source, because the backup may be its own', async () => {
  const key = 'shop/orders';
  // The order of two sources is random, so one pair of stores could be refused by chance.
  for (let round = 0; round < 20; round++) {
    const [restored, original] = [await restoredFromEarlierRelease(), await storeWith({ [key]: 3 })];
    expect(await show(restored, original, key)).toBe('same_node_id');
    expect(await show(original, restored, key)).toBe('same_node_id');
  }
});

test('a restored store gets its own later total back from a store that has renamed it', async () => {
  const [a, b] = [await storeWith({ k: 1 }), await storeWith({ k: 5 })];
  const restored = await restoredFrom(a);
  await a.run(a.add('k', 2));
  await mergeInto(b, renamed(await stateOf(a)));
  expect(await mergeInto(restored, renamed(await stateOf(b)))).toBe(8);
});

test('a restored store catches up with a later state of its original without counting twice', async () => {
  const original = await storeWith({ k: 5 });
  const restored = await restoredFrom(original);
  await original.run(original.add('k', 2));
  expect(await show(original, restored)).toBe(7);
});

test.each(Object.entries(moves))(
  'a copy keeps accepting the growing total of another store for a counter that it has never counted, also after %s',
  async (_, move) => {
    const [copy, b] = [await restoredFrom(await storeWith({ other: 1 })), await storeWith({ k: 3 })];
    await show(b, copy);
    await b.run(b.add('k'));
    expect(await show(b, await move(copy))).toBe(4);
  },
);

test('a new disk takes the saved states of a lost disk in any order, and counts on top of them', async () => {
  const lost = await storeWith({ k: 4 });
  const earlier = await stateOf(lost);
  await lost.run(lost.add('k'));
  const a = await storeWith({});
  expect([await show(lost, a), await mergeInto(a, earlier), a.nodes('k')]).toEqual([5, 5, { 'node-1': 5 }]);
  expect([await a.run(a.add('k')), await show(lost, a)]).toEqual([6, 6]);
});

test('a new disk that has already counted adds a larger saved state of a lost disk to its own count', async () => {
  const saved = await stateOf(await storeWith({ k: 5 }));
  const a = await storeWith({ k: 2 });
  expect([await mergeInto(a, saved), await mergeInto(a, saved)]).toEqual([7, 7]);
});

test.each([
  [5, 3],
  [3, 5],
])('an empty store that collects %i and then %i from two stores gets their sum', async (ofA, ofB) => {
  const [a, b, collector] = [await storeWith({ k: ofA }), await storeWith({ k: ofB }), await storeWith({})];
  expect([await show(a, collector), await show(b, collector), await showAsAdvised(b, collector)]).toEqual([
    ofA,
    'same_node_id',
    8,
  ]);
});

test('a store that was filled from an export refuses to hide a smaller total of another store', async () => {
  const [a, b] = [await storeWith({}), await storeWith({ k: 3 })];
  await a.run(a.merge('k', { 'node-1': 5 }));
  expect([await show(b, a), await showAsAdvised(b, a)]).toEqual(['same_node_id', 8]);
});

test('a store that was filled from an export accepts a later state of the exported store', async () => {
  const [a, exported] = [await storeWith({}), await storeWith({ k: 7 })];
  await a.run(a.merge('k', { 'node-1': 5 }));
  expect(await show(exported, a)).toBe(7);
});

test('a total under another node id keeps its name, and is never refused', async () => {
  const a = await storeWith({ k: 5 });
  const b = await SimDiskStore.begin(new MemoryFiles(), { nodeId: 'node-2' });
  await b.run(b.add('k', 3));
  const earlier = await stateOf(a);
  await a.run(a.add('k'));
  expect([await show(b, a), await show(a, b), await mergeInto(b, earlier)]).toEqual([9, 9, 9]);
  expect(b.nodes('k')).toEqual({ 'node-1': 6, 'node-2': 3 });
});

test('a new disk that gets its lost total back from a store with another node id does not take over the source of that store', async () => {
  const b = await SimDiskStore.begin(new MemoryFiles(), { nodeId: 'node-2' });
  await b.run(b.add('k', 3));
  await show(await storeWith({ k: 5 }), b);
  const a = await storeWith({});
  expect([await show(b, a), (await stateOf(a)).source]).toEqual([8, undefined]);
});

test('two stores that count, restart and merge as advised in any order end with the exact sums', async () => {
  const at = fc.constantFrom(0 as const, 1 as const);
  const key = fc.constantFrom('k' as const, 'l' as const);
  const step = fc.oneof(
    fc.record({ at, key, amount: fc.integer({ min: 1, max: 2 }) }),
    fc.record({ at, key }),
    fc.record({ at }),
  );
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 20, size: 'max' }), async (steps) => {
      const stores: [SimDiskStore, SimDiskStore] = [await storeWith({}), await storeWith({})];
      const sums = { k: 0, l: 0 };
      for (const each of steps) {
        const [sim, other] = [stores[each.at], stores[each.at === 0 ? 1 : 0]];
        if ('amount' in each) {
          await sim.run(sim.add(each.key, each.amount));
          sums[each.key] += each.amount;
        } else if ('key' in each) await showAsAdvised(other, sim, each.key);
        else stores[each.at] = await SimDiskStore.begin(sim.files.crash(nothing));
      }
      const [a, b] = stores;
      for (const name of ['k', 'l'] as const)
        expect([await showAsAdvised(a, b, name), await showAsAdvised(b, a, name)]).toEqual([
          sums[name],
          sums[name],
        ]);
    }),
    { numRuns: 60, seed: 1 },
  );
});

test('among restores of earlier backups, a merge that follows the refusals counts each increment of both stores once', async () => {
  // Each increment is a different power of two, so the bits of a total show which increments that total includes.
  const bitsOf = ({ nodes }: State) => [...nodes.values()].reduce((bits, total) => bits | total, 0);
  const step = fc.record({
    at: fc.constantFrom(0 as const, 1 as const),
    action: fc.constantFrom('add', 'merge', 'back up', 'restore'),
  });
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 16, size: 'max' }), async (steps) => {
      const stores: [SimDiskStore, SimDiskStore] = [await storeWith({ k: 1 }), await storeWith({ k: 2 })];
      const backups: [SimDiskStore, SimDiskStore] = [
        await restoredFrom(stores[0]),
        await restoredFrom(stores[1]),
      ];
      for (const [index, { at, action }] of steps.entries()) {
        const [to, from] = [stores[at], stores[at === 0 ? 1 : 0]];
        if (action === 'add') await to.run(to.add('k', 4 << index));
        else if (action === 'back up') backups[at] = await restoredFrom(to);
        else if (action === 'restore') stores[at] = await restoredFrom(backups[at]);
        if (action !== 'merge') continue;
        const [ours, theirs] = [await stateOf(to), await stateOf(from)];
        const advice = String(await refusalOf(to, theirs));
        const smaller = Number(/smaller total is (\d+)/.exec(advice)?.[1]);
        const isInBoth = (bitsOf(ours) & bitsOf(theirs) & smaller) === smaller;
        const merged = isInBoth ? mergeInto(to, { ...theirs, source: undefined }) : showAsAdvised(from, to);
        expect(await merged).toBe(bitsOf(ours) | bitsOf(theirs));
      }
    }),
    { numRuns: 150, seed: 1 },
  );
});
