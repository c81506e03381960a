/** Tests what happens to operations that share a batch, or that arrive while a batch is being written. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { DiskError, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

const begin = (limits = {}): Promise<SimDiskStore> => SimDiskStore.begin(new MemoryFiles(), { limits });

describe('a power loss keeps all operations of one batch', () => {
  const operations = {
    add: (sim: SimDiskStore) => sim.add('likes'),
    merge: (sim: SimDiskStore) => sim.merge('likes', { b: 10 }),
    'new id': (sim: SimDiskStore) => sim.store.renewReplicaId(),
  };

  test.each<[(keyof typeof operations)[], number]>([
    [['add', 'merge'], 11],
    [['merge', 'add'], 11],
    [['add', 'new id', 'add'], 2],
    [['add', 'new id', 'add', 'add', 'new id', 'merge', 'add'], 14],
  ])('if they are %j', async (names, value) => {
    const sim = await begin();
    await sim.run(Promise.all(names.map((name) => operations[name](sim))));
    expect([sim.batches.length, sim.value('likes')]).toEqual([1, value]);
    const restarted = await SimDiskStore.begin(sim.files.crash(nothing));
    expect(restarted.nodes('likes')).toEqual(sim.nodes('likes'));
  });
});

describe('while a batch is being written', () => {
  test('a new visitor counts, and a visitor in that batch does not count again', async () => {
    const sim = await begin();
    const like = (once: string) => sim.addAll([{ key: 'likes', amount: 1, once }]);
    const release = sim.files.hold('sync');
    const first = like('ann');
    await sim.pass(1);
    const later = [like('bob'), like('ann')];
    release();
    expect(await sim.run(Promise.all([first, ...later]))).toEqual([[1], [2], [2]]);
  });

  test('closing the store waits for that batch and for the next', async () => {
    const sim = await begin();
    const release = sim.files.hold('sync');
    const first = sim.add('likes');
    await sim.pass(1);
    const second = sim.add('likes');
    sim.clock.after(1000, release);
    expect(await sim.run(Promise.all([first, second, sim.store.close()]))).toEqual([1, 2, undefined]);
    expect((await SimDiskStore.begin(sim.files.crash(nothing))).value('likes')).toBe(2);
  });
});

test('closing the store commits a batch that has not begun to be written, and includes it in counters.json', async () => {
  const sim = await begin();
  expect(await sim.run(Promise.all([sim.add('likes'), sim.store.close()]))).toEqual([1, undefined]);
  expect((await SimDiskStore.begin(sim.files.crash(nothing))).value('likes')).toBe(1);
  expect(JSON.parse(sim.files.bytes('counters.json').toString())).toEqual({ likes: { 'node-1': 1 } });
});

test('merges into an existing counter, and merges that change nothing, take up no room for counters', async () => {
  const sim = await begin({ maxCounters: 2 });
  await sim.run(sim.add('likes'));
  const requests = [sim.merge('likes', { b: 1 }), sim.add('views'), sim.merge('empty', { b: 0 })];
  expect(await sim.run(Promise.all(requests))).toEqual([2, 1, 0]);
  expect(await sim.run(sim.merge('likes', { b: 2 }))).toBe(3);
});

test('a write that takes more than 5 s makes the store read-only until it ends, and then counts', async () => {
  const sim = await begin();
  const release = sim.files.hold('sync');
  expect(await sim.run(sim.add('likes', 1, 'key'))).toBe('unknown_outcome');
  expect([sim.clock.nowMs(), sim.store.isStalled]).toEqual([5000, true]);
  expect([sim.store.failure?.code, await sim.run(sim.add('likes'))]).toEqual(['read_only', 'read_only']);
  release();
  await sim.pass(1);
  expect(sim.store.isStalled).toBe(false);
  expect([await sim.run(sim.add('likes', 1, 'key')), await sim.run(sim.add('likes'))]).toEqual([1, 2]);
});

test('a write that ends just as its timeout expires, as after a pause of the process, is not taken for a stall', async () => {
  const sim = await begin();
  const release = sim.files.hold('sync');
  const added = sim.add('likes');
  await sim.pass(1);
  sim.clock.after(4999, release);
  expect(await sim.run(added)).toBe(1);
  await sim.pass(10_000);
  expect([sim.failures, sim.store.isStalled]).toEqual([[], false]);
});

test('--max-nodes does not refuse a merge that only raises an existing total, even if the counter is already over that limit', async () => {
  const sim = await begin({ maxNodes: 1 });
  await sim.run(sim.store.mergeAll(new Map([['likes', new Map(Object.entries({ b: 1, c: 1 }))]])));
  expect(await sim.run(sim.merge('likes', { b: 2 }))).toBe(3);
});

test('the failure of a write that no request waits for does not end the process', async () => {
  const onUnhandled = vi.fn<() => void>();
  process.on('unhandledRejection', onUnhandled);
  onTestFinished(() => void process.off('unhandledRejection', onUnhandled));
  const sim = await begin();
  const { replicaId } = sim;
  // The store repeats a failed change of its replica id by itself, and that write fails too.
  for (let writes = 0; writes < 2; writes++) sim.files.fail('append counters-', new DiskError('ENOSPC'));
  await sim.run(sim.store.renewReplicaId().catch(() => {}));
  await sim.pass(60_000);
  expect([sim.failures.length, sim.store.failure, sim.replicaId === replicaId]).toEqual([
    2,
    undefined,
    false,
  ]);
  await new Promise(setImmediate);
  expect(onUnhandled).not.toHaveBeenCalled();
});
