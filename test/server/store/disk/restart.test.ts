/**
 * Tests processes that crash in quick succession, followed by a power loss. The data that a process finds at startup
 * may exist only in the page cache, so the store must sync it before any client sees it.
 */
import { expect, test } from 'vitest';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { look } from '../../../support/store/data-directory.ts';
import { type Choose, everything, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

test('a copied directory that was never synced is synced at startup, so its counts survive a power loss', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(sim.add('likes', 1));
  await sim.pass(1000);
  await sim.run(sim.add('likes', 2));
  const copy = await SimDiskStore.begin(await sim.files.unsyncedCopy());
  expect(await copy.run(copy.add('likes', 4))).toBe(7);
  expect(await look(copy.files.crash(nothing))).toMatchObject({
    content: { counters: { likes: { 'node-1': 3, [copy.replicaId]: 4 } } },
  });
});

test.each([
  ['the directory', async (files: MemoryFiles) => files],
  ['a copy of the directory that was never synced', (files: MemoryFiles) => files.unsyncedCopy()],
])(
  'if a restarted server dies between starting a segment and writing its snapshot, %s keeps all counts through a power loss',
  async (_, take) => {
    const first = await SimDiskStore.begin(new MemoryFiles());
    await first.run(Promise.all([first.add('likes', 1), first.store.close()]));
    const second = await SimDiskStore.begin(first.files.clone(), { minLogBytes: 1 });
    second.files.hold('create counters.json.tmp');
    await second.run(second.add('views', 2));
    await second.pass(1000);
    await second.run(second.add('stars', 3));
    expect(second.files.names().filter((name) => name.endsWith('.log')).length).toBeGreaterThan(1);

    const files = await take(second.files.clone());
    files.hold('create counters.json.tmp');
    await SimDiskStore.begin(files);
    const last = await SimDiskStore.begin(files.crash(nothing));
    expect(['likes', 'views', 'stars'].map((key) => last.value(key))).toEqual([1, 2, 3]);
  },
);

/** Starts to open a store, and lets it run for 10 ms or until it blocks on a file operation. */
async function tryToOpen(files: MemoryFiles): Promise<void> {
  const clock = new VirtualClock();
  void SimDiskStore.open(files, { clock });
  await clock.run(new Promise<void>((resolve) => clock.after(10, resolve)));
}

/** Increments `likes`, and stops the server just before it renames the new snapshot to `counters.json`. */
async function interruptSnapshot(files: MemoryFiles): Promise<MemoryFiles> {
  const sim = await SimDiskStore.begin(files);
  files.hold('rename');
  await sim.run(sim.add('likes', 1));
  await sim.pass(1000);
  sim.end();
  return files;
}

const ways: Record<string, (files: MemoryFiles) => MemoryFiles> = {
  'a power loss that keeps all unsynced data': (files) => files.crash(everything),
  'a power loss that discards all unsynced data': (files) => files.crash(nothing),
  'a crash of the process': (files) => files.clone(),
};

test.each(Object.entries(ways))(
  'no increment is lost if snapshots are repeatedly interrupted by %s',
  async (_, die) => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 1));
    await sim.pass(1000);
    let { files } = sim;
    for (let round = 2; round <= 5; round++) {
      files = die(await interruptSnapshot(die(files)));
      expect(await look(files.clone())).toMatchObject({
        content: { counters: { likes: { 'node-1': round } } },
      });
    }
  },
);

test('recovery distinguishes the current snapshot from an interrupted one with the same first slice, and still detects corruption in it', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  // These keys fill more than one slice of the snapshot, and `likes` sorts after them.
  const keys = Array.from({ length: 900 }, (_, at) => `${at}`.padEnd(150, '.'));
  await sim.run(sim.addAll(keys.map((key, at) => ({ key, amount: at + 1 }))));
  await sim.pass(1000);
  const files = await interruptSnapshot(sim.files.clone());
  const counters = Object.fromEntries(keys.map((key, at) => [key, { 'node-1': at + 1 }]));
  expect(await look(files.clone())).toMatchObject({
    content: { counters: { ...counters, likes: { 'node-1': 1 } } },
  });
  files.flip('counters.json', 8 * (files.bytes('counters.json').length - 10));
  expect(await look(files)).toMatchObject({
    message: expect.stringMatching(/^counters\.json is corrupt at byte [1-9]/),
  });
});

test('no increment is lost if a power loss undoes the rename of a snapshot while the next snapshot is being written', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(sim.add('likes', 1));
  await sim.pass(1000);
  await sim.run(sim.add('likes', 1));
  sim.files.hold('syncDirectory');
  await sim.pass(1000);
  const second = await interruptSnapshot(sim.files.clone());
  expect(await look(second.crash(nothing))).toMatchObject({
    content: { counters: { likes: { 'node-1': 3 } } },
  });
});

test('a copied directory that loses power during its first start still counts under a new replica id afterward', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(sim.add('likes', 1));
  const choices: Choose[] = [nothing, everything];
  for (const choose of choices) {
    const copy = sim.files.copy();
    copy.hold('sync');
    await tryToOpen(copy);
    const next = await SimDiskStore.begin(copy.crash(choose));
    await next.run(next.add('likes', 1));
    expect(next.nodes('likes')).toEqual({ 'node-1': 1, [next.replicaId]: 1 });
    expect(next.replicaId).toMatch(/~[a-z]/);
  }
});
