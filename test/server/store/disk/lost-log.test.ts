/** Tests a store whose open log is deleted, truncated or replaced while it runs. */
import { describe, expect, test } from 'vitest';
import { restoreBackup } from '../../../../src/server/store/disk/backup.ts';
import { DiskError, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

const LOG = 'counters-000001.log';

/** Starts a store whose counter `n` has the value 1, and whose next snapshot is at least half a second away. */
async function begin(options = {}) {
  const files = new MemoryFiles();
  const sim = await SimDiskStore.begin(files, options);
  await sim.run(sim.add('n'));
  return { sim, files };
}

async function rescuedValue(sim: SimDiskStore, files: MemoryFiles) {
  const restored = new MemoryFiles();
  const name = files.names().find((each) => each.startsWith('rescued-')) ?? 'no rescued file';
  await sim.run(restoreBackup(files.pieces(name), restored));
  return (await SimDiskStore.begin(restored)).value('n');
}

const accidents: Record<string, (files: MemoryFiles) => void> = {
  deleted: (files) => files.delete(LOG),
  'deleted with all other files': (files) => files.names().forEach((name) => files.delete(name)),
  emptied: (files) => files.put(LOG, Buffer.alloc(0)),
  'cut short by one byte': (files) => files.put(LOG, files.bytes(LOG).subarray(0, -1)),
};

describe.each(Object.entries(accidents))('if the open log is %s', (_, damage) => {
  test('if the open log is lost, the store acknowledges no further increment or merge, and its health says that the log is missing', async () => {
    const { sim, files } = await begin();
    damage(files);
    expect(await sim.run(sim.add('n'))).toBe('unknown_outcome');
    for (const waitMs of [0, 100, 60_000]) {
      await sim.pass(waitMs);
      expect([await sim.run(sim.add('n')), await sim.run(sim.merge('n', { other: 1 }))]).toEqual([
        'read_only',
        'read_only',
      ]);
    }
    expect(sim.value('n')).toBe(1);
    expect(sim.store.statistics.fault?.message).toMatch(/log file is missing/);
    expect(sim.explanations).toHaveLength(1);
  });

  test('if the open log is lost, the store saves its counts in a rescued file at once, so that a kill does not lose them', async () => {
    const { sim, files } = await begin();
    damage(files);
    await sim.run(sim.add('n'));
    await sim.pass(10);
    expect(await rescuedValue(sim, files.crash(nothing))).toBe(1);
  });

  test('if the open log is lost while the disk is full, the next repair reports that once, and saves the counts in a rescued file', async () => {
    const { sim, files } = await begin();
    files.fail('append', new DiskError('ENOSPC'));
    await sim.run(sim.add('n'));
    damage(files);
    await sim.pass(2010);
    expect(await rescuedValue(sim, files.crash(nothing))).toBe(1);
    await sim.pass(60_000);
    expect([...sim.explanations, ...sim.warnings]).toEqual([
      expect.stringContaining('is full'),
      expect.stringContaining('log file is missing'),
      expect.stringContaining('counts are saved in data/rescued-'),
    ]);
    expect(sim.store.statistics.fault?.message).toMatch(/log file is missing/);
  });

  test.each([0, 10_000])(
    'if the open log is lost, a clean stop after %i ms saves the counts, and the retry of the refused increment then counts once',
    async (waitMs) => {
      const { sim, files } = await begin();
      damage(files);
      await sim.run(sim.add('n', 1, 'a key'));
      await sim.pass(waitMs);
      await sim.run(sim.store.close());
      expect(files.names().filter((name) => name.startsWith('rescued-'))).toEqual([]);
      const next = await SimDiskStore.begin(files.crash(nothing));
      expect([next.value('n'), await next.run(next.add('n', 1, 'a key'))]).toEqual([1, 2]);
    },
  );
});

describe('if the open log is deleted, and no increment follows', () => {
  test.each(['sync counters.json.tmp', 'rename counters.json.tmp', 'syncDirectory'])(
    'a snapshot that was about to "%s" notices the loss, and the store rescues the increments that the snapshot lacks',
    async (operation) => {
      const { sim, files } = await begin();
      const release = files.hold(operation);
      await sim.pass(1000);
      expect(await sim.run(sim.add('n'))).toBe(2);
      files.delete(LOG);
      release();
      await sim.pass(10);
      expect(JSON.parse(files.bytes('counters.json').toString())).toEqual({ n: { 'node-1': 1 } });
      expect(await rescuedValue(sim, files.crash(nothing))).toBe(2);
    },
  );
});

test('if a complete copy takes the place of the open log, the store continues in that copy and loses nothing', async () => {
  const { sim, files } = await begin();
  const bytes = files.bytes(LOG);
  files.delete(LOG);
  files.put(LOG, bytes);
  expect(await sim.run(sim.add('n', 1, 'a key'))).toBe('unknown_outcome');
  await sim.pass(10);
  expect(await sim.run(sim.add('n', 1, 'a key'))).toBe(2);
  expect(files.names().filter((name) => name.startsWith('rescued-'))).toEqual([]);
  expect((await SimDiskStore.begin(files.crash(nothing))).value('n')).toBe(2);
});

test('if a longer log of another server overwrites the open log, the next increment finds the directory replaced', async () => {
  const other = await begin();
  for (let n = 0; n < 5; n++) await other.sim.run(other.sim.add('other'));
  const { sim, files } = await begin({ mayBeReplaced: true });
  files.put(LOG, other.files.bytes(LOG));
  expect(await sim.run(sim.add('n'))).toBe('unknown_outcome');
  await sim.pass(10);
  expect(sim.store.statistics.fault?.message).toMatch(/has been replaced/);
  expect(await rescuedValue(sim, files)).toBe(1);
});

test('a healthy store keeps counting on a file system that cannot report the length of a file', async () => {
  const files = new MemoryFiles();
  files.sizeOf = () => {
    throw new DiskError('EIO');
  };
  const sim = await SimDiskStore.begin(files, { minLogBytes: 500 });
  for (let n = 1; n <= 50; n++) {
    expect(await sim.run(sim.add('n'))).toBe(n);
    await sim.pass(100);
  }
  expect([sim.failures, sim.warnings]).toEqual([[], []]);
});
