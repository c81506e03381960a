/** Tests a store whose open log is deleted, truncated or replaced while it runs. */
import { describe, expect, test } from 'vitest';
import type { Inode } from '../../../../src/server/simulation/files.ts';
import { restoreBackup } from '../../../../src/server/store/disk/backup.ts';
import { DiskError, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

const LOG = 'counters-000001.log';
const RESCUED = expect.stringContaining('counts are saved in data/rescued-');

/** Files that can only hold `capacity` bytes in all. As on a real disk, a write that fails fills the room that is left. */
class SmallDisk extends MemoryFiles {
  capacity = Infinity;

  get used(): number {
    return this.names().reduce((sum, name) => sum + this.bytes(name).length, 0);
  }

  protected override async append(inode: Inode, bytes: Buffer): Promise<void> {
    const room = Math.max(0, this.capacity - this.used);
    await super.append(inode, bytes.subarray(0, room));
    if (bytes.length > room) throw new DiskError('ENOSPC');
  }
}

/** Starts a store whose counter `n` has the value 1, and whose next snapshot is at least half a second away. */
async function begin(options = {}) {
  const files = new SmallDisk();
  const sim = await SimDiskStore.begin(files, options);
  await sim.run(sim.add('n'));
  return { sim, files };
}

/** Like `begin`, but a further increment has just failed on a full disk. The first repair is 2 s away. */
async function afterFullDisk(options = {}) {
  const { sim, files } = await begin(options);
  files.capacity = files.used;
  expect(await sim.run(sim.add('n'))).toBe('unknown_outcome');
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

  test('if the open log is lost after a failed write, the next repair reports that once, and rescues the counts even on a nearly full disk', async () => {
    const { sim, files } = await afterFullDisk();
    files.capacity += 10_000;
    // This repair fails, and must not keep the room that it has tried to fill.
    await sim.pass(2010);
    damage(files);
    await sim.pass(2000);
    expect(await rescuedValue(sim, files.crash(nothing))).toBe(1);
    await sim.pass(60_000);
    expect([...sim.explanations, ...sim.warnings.filter((line) => line.includes('rescued-'))]).toEqual([
      expect.stringContaining('is full'),
      expect.stringContaining('log file is missing'),
      RESCUED,
    ]);
    expect(sim.store.statistics.fault?.message).toMatch(/log file is missing/);
  });

  test.each([
    ['before the next repair', 0],
    ['during the rescue', 2010],
    ['after the rescue', 10_000],
  ])(
    'if the open log is lost after a failed write, a clean stop %s ends with the counts in a rescued file, and names that file',
    async (_when, waitMs) => {
      const { sim, files } = await afterFullDisk();
      files.capacity = Infinity;
      damage(files);
      sim.clock.after(2200, files.hold('sync rescuing'));
      await sim.pass(waitMs);
      await sim.run(sim.store.close());
      expect(await rescuedValue(sim, files.crash(nothing))).toBe(1);
      expect(sim.warnings).toEqual([
        ...(waitMs > 0 ? [RESCUED] : []),
        expect.stringContaining('stopping with all counts saved in data/rescued-'),
      ]);
      expect(sim.explanations.join()).not.toContain('not saved');
    },
  );

  test('if the open log is lost, and no increment follows, the next snapshot notices that, and the store rescues its counts', async () => {
    const { sim, files } = await begin();
    const release = files.hold('rename counters.json.tmp');
    await sim.pass(1000);
    expect(await sim.run(sim.add('n'))).toBe(2);
    damage(files);
    release();
    await sim.pass(10);
    expect(await rescuedValue(sim, files.crash(nothing))).toBe(2);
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

test('if a repair finds that the log has the right length but other bytes, the store reports that and rescues its counts', async () => {
  const { sim, files } = await afterFullDisk();
  files.capacity = Infinity;
  files.flip(LOG, 8 * (files.bytes(LOG).length - 2));
  await sim.pass(2010);
  expect(sim.failures.at(-1)).toMatchObject({ evidence: `${LOG} does not match what was written to it` });
  expect(await rescuedValue(sim, files.crash(nothing))).toBe(1);
});

test('a store whose log is intact writes no rescued file while its repairs fail, or when it stops', async () => {
  const { sim, files } = await afterFullDisk();
  files.capacity += 10_000;
  await sim.pass(60_000);
  expect(await sim.run(sim.add('n'))).toBe('no_space');
  await sim.run(sim.store.close());
  expect(files.operations.filter((operation) => operation.includes('rescu'))).toEqual([]);
});

test('if a repair hangs, and the directory is then replaced, the store rescues its counts all the same', async () => {
  const other = await begin();
  const { sim, files } = await afterFullDisk({ mayBeReplaced: true });
  files.capacity = Infinity;
  files.hold('sync counters.log.tmp');
  await sim.pass(3000);
  files.put(LOG, other.files.bytes(LOG));
  await sim.pass(60_000);
  expect(await rescuedValue(sim, files)).toBe(1);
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
