/** Tests merges between standalone stores, which have the node id `node-1` unless a test says otherwise. */
import { createReadStream } from 'node:fs';
import { expect, test } from 'vitest';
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

/** Merges a counter without its source, as an export does. */
const showWithoutSource = async (from: SimDiskStore, to: SimDiskStore, key = 'k') =>
  mergeInto(to, { ...(await stateOf(from, key)), source: undefined });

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

test.each([
  [5, 3],
  [3, 5],
  [4, 4],
])(
  'a store that has counted %i refuses the %i of another directory, and changes nothing',
  async (ofA, ofB) => {
    const [a, b] = [await storeWith({ k: ofA }), await storeWith({ k: ofB })];
    await b.run(b.merge('k', { third: 1 }));
    expect([await show(b, a), a.nodes('k'), a.replicaId]).toEqual([
      'same_node_id',
      { 'node-1': ofA },
      'node-1',
    ]);
  },
);

test('a total that is still being written is protected too', async () => {
  const [a, b] = [await storeWith({}), await storeWith({ k: 3 })];
  const { nodes, source } = await stateOf(b);
  const results = Promise.all([a.add('k', 5), orRefusal(a.store.merge('k', nodes, source))]);
  expect(await a.run(results)).toEqual([5, 'same_node_id']);
});

test('a counter without a total under the node id has no source', async () => {
  const a = await storeWith({ other: 1 });
  await a.run(a.merge('k', { third: 3 }));
  expect((await stateOf(a)).source).toBeUndefined();
});

test('a copy that has to take a new replica id in a merge keeps its source, and does not take over the one in that merge', async () => {
  const [copy, b] = [await restoredFrom(await storeWith({ k: 5 })), await storeWith({ k: 3 })];
  const nodes = new Map([[copy.replicaId, 1]]);
  await mergeInto(copy, { ...(await stateOf(b)), key: 'other', nodes });
  expect(await show(b, copy)).toBe('same_node_id');
});

test('the refusal names the counter and the node id, the case in which to leave out the source, and the steps for two disks', async () => {
  const [a, b] = [await storeWith({ k: 5 }), await storeWith({ k: 3 })];
  expect(await refusalOf(a, await stateOf(b))).toMatch(
    /"k" as node-1.* copy or a restored backup, leave out "source".* own node id.*backups\.md#two-disks/,
  );
});

test('two stores with the same node id merge the counters that only one of them has counted, again and again', async () => {
  const [a, b] = [await storeWith({ k: 5 }), await storeWith({ l: 3 })];
  for (const more of [0, 1, 2]) {
    expect([await show(a, b, 'k'), await show(b, a, 'k')]).toEqual([5 + more, 5 + more]);
    expect([await show(b, a, 'l'), await show(a, b, 'l')]).toEqual([3 + more, 3 + more]);
    await a.run(a.add('k'));
    await b.run(b.add('l'));
  }
});

test('a counter that has no total under the node id is accepted, whatever its source', async () => {
  const [a, b] = [await storeWith({ k: 5 }), await storeWith({ k: 3 })];
  const nodes = new Map(Object.entries({ 'node-1': 0, third: 2 }));
  expect(await mergeInto(a, { ...(await stateOf(b)), nodes })).toBe(7);
});

test('a response that arrives after a newer one changes nothing', async () => {
  const [a, b] = [await storeWith({ k: 5 }), await storeWith({ other: 1 })];
  const late = await stateOf(a);
  await a.run(a.add('k', 2));
  expect([await show(a, b), await mergeInto(b, late)]).toEqual([7, 7]);
});

test.each(Object.entries(moves))(
  'after %s, a store accepts its own earlier state, and is refused with a smaller, equal or larger total of another directory',
  async (_, move) => {
    for (const ofB of [3, 5, 7]) {
      const original = await storeWith({ k: 4 });
      const earlier = await stateOf(original);
      await original.run(original.add('k'));
      const a = await move(await move(original));
      const b = await storeWith({ k: ofB });
      expect(await mergeInto(a, earlier)).toBe(5);
      expect([await show(b, a), await show(a, b)]).toEqual(['same_node_id', 'same_node_id']);
    }
  },
);

test.each(Object.entries(moves))(
  'after %s, a store that has moved its total aside for a larger one keeps merging with the store of that total',
  async (_, move) => {
    const [a, moved] = [await storeWith({ k: 5 }), await storeWith({ k: 3 })];
    expect(await showWithoutSource(a, moved)).toBe(8);
    const b = await move(moved);
    await a.run(a.add('k', 10));
    await b.run(b.add('k', 100));
    expect([await show(b, a), await show(a, b)]).toEqual([118, 118]);
  },
);

test('a total that another store holds under the name of its source does not count twice when it returns', async () => {
  const a = await storeWith({ k: 3 });
  const { source = '' } = await stateOf(a);
  expect([await a.run(a.merge('k', { [source]: 3, third: 5 })), a.nodes('k')]).toEqual([
    8,
    { 'node-1': 3, third: 5 },
  ]);
});

test('a total that has been moved aside does not count again when it returns under the name of its source', async () => {
  const a = await storeWith({ k: 3 });
  const { source = '' } = await stateOf(a);
  expect(await a.run(a.merge('k', { 'node-1': 5 }))).toBe(8);
  expect(await a.run(a.merge('k', { [source]: 3 }))).toBe(8);
  // Whatever its size, that total must not replace the other server's total under the plain name.
  await a.run(a.merge('k', { [source]: 6 }));
  expect(a.nodes('k')['node-1']).toBe(5);
});

test('a restored store gets its own later total back from a store that holds it under the name of its source', async () => {
  const restored = await restoredFrom(await storeWith({ k: 1 }));
  const { source = '' } = await stateOf(restored);
  expect(await restored.run(restored.merge('k', { [source]: 3, third: 5 }))).toBe(8);
});

test('a total that has been merged with its source does not count again when it comes without one, as in an export', async () => {
  const all: Record<string, number>[] = [{}, { other: 1 }];
  for (const counts of all) {
    const [a, b] = [await storeWith({ k: 5 }), await storeWith(counts)];
    expect([await show(a, b), await showWithoutSource(a, b)]).toEqual([5, 5]);
  }
});

test("a restored store that has got another server's total through its original does not pass that total off as its own", async () => {
  const [a, b] = [await storeWith({ k: 3 }), await storeWith({ k: 5 })];
  const restored = await restoredFrom(a);
  expect(await showWithoutSource(b, a)).toBe(8);
  expect([await show(a, restored), await show(restored, b)]).toEqual([8, 8]);
});

test('a store that is restored from a backup without a source and its original refuse each other, and get the sum without the source', async () => {
  const key = 'shop/orders';
  const [restored, original] = [await restoredFromEarlierRelease(), await storeWith({ [key]: 3 + 5 })];
  await restored.run(restored.add(key, 2));
  for (const [from, to] of [
    [restored, original],
    [original, restored],
  ] as const) {
    expect([await show(from, to, key), await showWithoutSource(from, to, key)]).toEqual(['same_node_id', 10]);
  }
});

test('a restored store that has merged its own export still refuses to hide its total', async () => {
  const [restored, b] = [await restoredFrom(await storeWith({ k: 3 })), await storeWith({ k: 5 })];
  await restored.run(restored.merge('k', { 'node-1': 3 }));
  expect(await show(b, restored)).toBe('same_node_id');
});

test('a restored store catches up with a later state of its original without counting twice, and still protects that total', async () => {
  const original = await storeWith({ k: 5 });
  const restored = await restoredFrom(original);
  await original.run(original.add('k', 2));
  expect(await show(original, restored)).toBe(7);
  expect(await show(await storeWith({ k: 9 }), restored)).toBe('same_node_id');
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

test.each([
  [5, 3],
  [3, 5],
])('an empty store that has collected %i from one store refuses %i from another', async (ofA, ofB) => {
  const [a, b, collector] = [await storeWith({ k: ofA }), await storeWith({ k: ofB }), await storeWith({})];
  expect([await show(a, collector), await show(b, collector)]).toEqual([ofA, 'same_node_id']);
});

test('a store that has counted keeps its own source when it merges from another directory, also after a new replica id', async () => {
  const [a, b] = [await storeWith({ k: 5 }), await storeWith({ l: 3, m: 1 })];
  const { source } = await stateOf(a);
  expect([await show(b, a, 'l'), (await stateOf(a)).source]).toEqual([3, source]);
  expect([await show(b, a, 'm'), (await stateOf(a)).source]).toEqual([1, source]);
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
