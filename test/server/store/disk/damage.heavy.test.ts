/** Tests a store whose `counters.json` or older segments are deleted or resized while it runs. */
import { beforeAll, describe, expect, test, vi } from 'vitest';
import { HOUR_MS } from '../../../../src/common/runtime/clock.ts';
import { killed, range, segmentsOf, stopped } from '../../../support/store/long-log.ts';
import { DiskError, everything, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

const SNAPSHOT = 'counters.json';
const COUNTERS = 3000;
const options = { minLogBytes: 2 ** 13, limits: { maxCounters: COUNTERS + 1 } };
const ALL_COUNTERS = range(0, COUNTERS).map((n) => ({ key: `key-${n}`, amount: 1 }));

const begin = (files: MemoryFiles): Promise<SimDiskStore> => SimDiskStore.begin(files, options);

/** Resolves with the number of counters that a start on `files` finds. Rejects if the start is refused. */
async function countersIn(files: MemoryFiles): Promise<number> {
  files.space.totalBytes = Infinity;
  const sim = await begin(files);
  sim.end();
  return range(0, COUNTERS).filter((n) => sim.value(`key-${n}`) > 0).length;
}

/** The files after a clean stop, in which only `counters.json` has the counts. Snapshots are two minutes apart. */
let afterStop: MemoryFiles;

beforeAll(async () => {
  const sim = await begin(new MemoryFiles());
  await sim.run(sim.addAll(ALL_COUNTERS));
  afterStop = await stopped(sim);
  afterStop.space.totalBytes = 1e7;
});

const restarted = (): Promise<SimDiskStore> => begin(afterStop.clone());

/** Fills the disk, and sends an increment that fails, after which the store tries to repair its log. */
async function fill(sim: SimDiskStore): Promise<void> {
  sim.files.leaveFree(0);
  expect(await sim.run(sim.add('other'))).toBe('unknown_outcome');
}

const failWrites = (files: MemoryFiles, name: string): void => {
  files.before = async (operation) => {
    if (operation.startsWith(`append ${name} `)) throw new DiskError('ENOSPC');
  };
};

const snapshotsOf = (sim: SimDiskStore): number => sim.store.statistics.snapshots;

describe.each<[string, string, (files: MemoryFiles) => void]>([
  ['deleted', 'deleted or emptied', (files) => files.delete(SNAPSHOT)],
  ['emptied', 'deleted or emptied', (files) => files.put(SNAPSHOT, Buffer.alloc(0))],
  ['shortened', 'shortened or extended', (files) => files.put(SNAPSHOT, files.bytes(SNAPSHOT).subarray(1))],
  [
    'extended',
    'shortened or extended',
    (files) => files.put(SNAPSHOT, Buffer.concat([files.bytes(SNAPSHOT), Buffer.from('\n')])),
  ],
])('if counters.json is %s while the store runs,', (_, finding, damage) => {
  const damaged = `${SNAPSHOT} has been ${finding}`;
  const rewritten = expect.stringMatching(
    `^${damaged}, so the server has rewritten its snapshot:.*cleaning jobs`,
  );
  const advice = expect.stringMatching(`${damaged}.*free some space.*backup.*before you stop`);

  test('a stop writes the file again although no counter has changed, and warns', async () => {
    const sim = await restarted();
    damage(sim.files);
    expect(await countersIn(await stopped(sim))).toBe(COUNTERS);
    expect([sim.failures, sim.warnings]).toEqual([[], [rewritten]]);
  });

  test('the next snapshot writes the file again, and warns', async () => {
    const sim = await restarted();
    damage(sim.files);
    await sim.run(sim.add('other'));
    await sim.pass(HOUR_MS);
    expect([await countersIn(killed(sim)), sim.warnings]).toEqual([COUNTERS, [rewritten]]);
  });

  test.each([
    ['no counter has changed, and the snapshot does not fit', () => {}],
    [
      'a counter has changed, and the snapshot does not fit',
      (sim: SimDiskStore) => sim.run(sim.add('other')),
    ],
    ['the log cannot be written', fill],
  ])('a stop fails, and says that the counts are not saved, if %s', async (_when, prepare) => {
    const sim = await restarted();
    await prepare(sim);
    damage(sim.files);
    failWrites(sim.files, `${SNAPSHOT}.tmp`);
    await stopped(sim);
    expect(sim.store.failure).toBeDefined();
    expect(sim.explanations.at(-1)).toContain('the counts were not saved');
    expect(String(sim.failures.at(-1))).toContain(damaged);
    expect(sim.warnings).toEqual([]);
  });

  test('a failed snapshot names the file, and says how to save the counts', async () => {
    const sim = await restarted();
    damage(sim.files);
    failWrites(sim.files, `${SNAPSHOT}.tmp`);
    await sim.run(sim.add('other'));
    await sim.pass(HOUR_MS);
    expect(sim.warnings).toEqual([advice]);
  });

  test('the next attempt to repair the log names the file, and later attempts do not repeat that', async () => {
    const sim = await restarted();
    await fill(sim);
    damage(sim.files);
    await sim.pass(2100);
    expect(sim.warnings).toEqual([advice]);
    await sim.pass(HOUR_MS);
    expect(sim.warnings).toEqual([advice]);
  });

  test('a repair that succeeds is followed by a snapshot at once, so that a kill loses nothing', async () => {
    const sim = await restarted();
    await fill(sim);
    damage(sim.files);
    await sim.pass(2100);
    sim.files.leaveFree(5e6);
    await sim.pass(2100);
    expect(sim.warnings.at(-1)).toBe('counters.json can be written again');
    expect(await countersIn(killed(sim))).toBe(COUNTERS);
  });

  test('a stop just after space has been freed saves the counts, without waiting for the next repair', async () => {
    const sim = await restarted();
    await fill(sim);
    damage(sim.files);
    sim.files.leaveFree(5e6);
    expect([await countersIn(await stopped(sim)), sim.store.failure]).toEqual([COUNTERS, undefined]);
  });
});

describe('on a full disk, a deleted counters.json', () => {
  const ADVICE = /counters\.json has been deleted.*backup/;
  const advicesOf = (sim: SimDiskStore): string[] => sim.warnings.filter((line) => ADVICE.test(line));

  test('is named again if it has been put back, and is deleted once more', async () => {
    const sim = await restarted();
    const bytes = sim.files.bytes(SNAPSHOT);
    for (const times of [1, 2]) {
      await fill(sim);
      sim.files.delete(SNAPSHOT);
      await sim.pass(2100);
      expect(advicesOf(sim)).toHaveLength(times);
      sim.files.put(SNAPSHOT, bytes);
      sim.files.leaveFree(5e6);
      await sim.pass(2100);
    }
  });

  test('is named after the directory has been missing and is back, and a stop with room then saves the counts', async () => {
    const sim = await restarted();
    await fill(sim);
    const list = vi.spyOn(sim.files, 'list').mockRejectedValue(new DiskError('ENOENT'));
    await sim.pass(2100);
    expect(sim.store.failure?.message).toContain('missing');
    list.mockRestore();
    await sim.pass(2100);
    sim.files.delete(SNAPSHOT);
    await sim.pass(2100);
    expect(advicesOf(sim)).toHaveLength(1);
    sim.files.leaveFree(5e6);
    expect([await countersIn(await stopped(sim)), sim.store.failure]).toEqual([COUNTERS, undefined]);
  });

  test('is written at once after a repair, even if a snapshot from before the repair is still about to fail', async () => {
    const sim = await restarted();
    await sim.run(sim.add('other'));
    sim.files.fail(`sync ${SNAPSHOT}.tmp`, new DiskError('ENOSPC'));
    const release = sim.files.hold(`sync ${SNAPSHOT}.tmp`);
    await sim.pass(HOUR_MS);
    await fill(sim);
    sim.files.delete(SNAPSHOT);
    sim.files.leaveFree(5e6);
    await sim.pass(2100);
    release();
    await sim.pass(100);
    expect(await countersIn(killed(sim))).toBe(COUNTERS);
  });

  test('is written by one snapshot at a time, even if two repairs have waited for the same failing snapshot', async () => {
    const sim = await restarted();
    await sim.run(sim.add('other'));
    sim.files.fail(`sync ${SNAPSHOT}.tmp`, new DiskError('ENOSPC'));
    const release = sim.files.hold(`sync ${SNAPSHOT}.tmp`);
    await sim.pass(HOUR_MS);
    sim.files.delete(SNAPSHOT);
    for (const _ of range(0, 2)) {
      await fill(sim);
      sim.files.leaveFree(5e6);
      await sim.pass(2100);
    }
    const open = vi.spyOn(sim.files, 'open');
    release();
    await sim.pass(100);
    const begun = open.mock.calls.filter(([name]) => name === `${SNAPSHOT}.tmp`);
    expect([begun.length, await countersIn(killed(sim))]).toEqual([1, COUNTERS]);
  });
});

describe('while the log begins with segment 1,', () => {
  async function withWholeLog(): Promise<SimDiskStore> {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { limits: options.limits });
    await sim.run(sim.addAll(ALL_COUNTERS));
    await sim.pass(1000);
    expect(sim.files.names()).toEqual(['counters-000001.log', SNAPSHOT]);
    return sim;
  }

  test('a deleted counters.json is no damage, so a stop whose snapshot fails only warns, and loses nothing', async () => {
    const sim = await withWholeLog();
    sim.files.delete(SNAPSHOT);
    failWrites(sim.files, `${SNAPSHOT}.tmp`);
    expect(await countersIn(await stopped(sim))).toBe(COUNTERS);
    expect([sim.failures, sim.warnings]).toEqual([[], [expect.stringContaining('No increments are lost')]]);
  });

  test('an emptied counters.json is damage, because a start refuses that file', async () => {
    const sim = await withWholeLog();
    sim.files.put(SNAPSHOT, Buffer.alloc(0));
    failWrites(sim.files, `${SNAPSHOT}.tmp`);
    await expect(countersIn(await stopped(sim))).rejects.toThrow(SNAPSHOT);
    expect(sim.explanations.at(-1)).toContain('the counts were not saved');
  });
});

describe('a store with several segments', () => {
  const VISITS = range(0, 2000).map((n) => ({ key: 'key-0', amount: 1, once: `${n}` }));

  /** Resolves with an idle store that has older segments, because its last stop had no room for a truncation. */
  async function withSegments(): Promise<[SimDiskStore, oldest: string]> {
    const first = await restarted();
    await first.run(first.addAll(VISITS));
    await first.run(first.add('key-1'));
    first.files.freeBytes = () => 1;
    const sim = await begin(await stopped(first));
    expect(segmentsOf(sim.files).length).toBeGreaterThan(2);
    return [sim, segmentsOf(sim.files)[0] ?? ''];
  }

  /** Resolves with the value of the visited counter after a start on `files` and a repeat of all visits. */
  async function visitsIn(files: MemoryFiles): Promise<number> {
    const sim = await begin(files);
    await sim.run(sim.addAll(VISITS));
    return sim.value('key-0') - 1;
  }

  test('names a deleted segment at the next attempt to repair its log, and replaces it as soon as there is room', async () => {
    const [sim, oldest] = await withSegments();
    await fill(sim);
    sim.files.delete(oldest);
    await sim.pass(2100);
    expect(sim.warnings).toEqual([expect.stringMatching(`${oldest} has been deleted.*backup`)]);
    sim.files.leaveFree(5e6);
    await sim.pass(2100);
    expect(sim.warnings.at(-1)).toBe('counters.json can be written again');
    expect(await visitsIn(killed(sim))).toBe(VISITS.length);
  });

  test('leaves the room that is freed alone while its visitors do not fit, says how much it needs, and replaces a deleted segment within seconds of getting that', async () => {
    const [sim, oldest] = await withSegments();
    await fill(sim);
    sim.files.delete(oldest);
    sim.files.leaveFree(5e6);
    const freeBytes = vi.spyOn(sim.files, 'freeBytes').mockReturnValue(16 * VISITS.length - 1);
    await sim.pass(60_000);
    expect([snapshotsOf(sim), await sim.run(sim.add('other'))]).toEqual([0, 1]);
    expect(sim.warnings).toEqual([
      expect.stringContaining('the disk works again'),
      expect.stringContaining('until 1 MB are free'),
      expect.stringMatching(`${oldest} has been deleted.*backup`),
    ]);
    freeBytes.mockRestore();
    await sim.pass(5100);
    expect(await visitsIn(killed(sim))).toBe(VISITS.length);
  });

  test('writes a deleted counters.json at once after a repair, even if its visitors do not fit', async () => {
    const [sim] = await withSegments();
    await fill(sim);
    sim.files.delete(SNAPSHOT);
    sim.files.leaveFree(5e6);
    sim.files.freeBytes = () => 1;
    await sim.pass(2100);
    expect(await countersIn(killed(sim))).toBe(COUNTERS);
  });

  test('names only the oldest of several deleted segments, so that the warning stays short', async () => {
    const [sim, oldest] = await withSegments();
    for (const name of segmentsOf(sim.files).slice(0, -1)) sim.files.delete(name);
    await stopped(sim);
    expect(sim.warnings.join().match(/counters-\d+\.log/g)).toEqual([oldest]);
  });

  test('names counters.json too if that file is deleted after a segment', async () => {
    const [sim, oldest] = await withSegments();
    await fill(sim);
    for (const name of [oldest, SNAPSHOT]) {
      sim.files.delete(name);
      await sim.pass(2100);
    }
    expect(sim.warnings).toEqual([expect.stringContaining(oldest), expect.stringContaining(SNAPSHOT)]);
  });

  test('names a deleted segment if the truncation replaces that segment, and then fails', async () => {
    const [sim, oldest] = await withSegments();
    sim.files.delete(oldest);
    sim.files.fail(`remove ${segmentsOf(sim.files)[0]}`, new DiskError('EIO'));
    const files = await stopped(sim);
    expect(sim.warnings).toContainEqual(
      expect.stringMatching(`^${oldest} has been deleted.*rewritten its log`),
    );
    expect([sim.failures, await visitsIn(files)]).toEqual([[], VISITS.length]);
  });

  test('does not truncate its log for a deleted counters.json if the disk has no room for the visitors', async () => {
    const [sim, oldest] = await withSegments();
    sim.files.delete(SNAPSHOT);
    sim.files.freeBytes = () => 1;
    const files = await stopped(sim);
    expect([files.names().includes(oldest), await countersIn(files)]).toEqual([true, COUNTERS]);
  });
});

describe('an idle stop', () => {
  test.each<[string, (files: MemoryFiles) => unknown]>([
    ['its files are intact', () => {}],
    ['its directory has been emptied', (files) => files.names().map((name) => files.delete(name))],
    [
      'the lengths of its files cannot be read',
      (files) =>
        vi.spyOn(files, 'sizeOf').mockImplementation(() => {
          throw new DiskError('EIO');
        }),
    ],
  ])('writes nothing, and reports nothing, if %s', async (_, prepare) => {
    const sim = await restarted();
    prepare(sim.files);
    sim.files.operations.length = 0;
    await stopped(sim);
    expect([sim.files.operations, sim.failures, sim.warnings]).toEqual([[], [], []]);
  });

  test('leaves a directory alone that has been replaced, although its counters.json has another length', async () => {
    const other = await begin(new MemoryFiles());
    await other.run(other.add('other'));
    const replacement = await stopped(other);
    const sim = await restarted();
    for (const name of sim.files.names()) sim.files.delete(name);
    for (const name of replacement.names()) sim.files.put(name, replacement.bytes(name));
    expect((await stopped(sim)).contents()).toEqual(replacement.contents());
    expect([sim.store.failure, sim.failures, sim.warnings]).toEqual([undefined, [], []]);
  });
});

describe('a store whose files nobody has touched', () => {
  test('starts no snapshot after a repair of its log', async () => {
    const sim = await restarted();
    await fill(sim);
    sim.files.leaveFree(5e6);
    await sim.pass(HOUR_MS);
    expect([snapshotsOf(sim), sim.warnings]).toEqual([0, [expect.stringContaining('the disk works again')]]);
  });

  test.each(['rename counters.json.tmp', 'syncDirectory'])(
    'reports no damage if the log fails while a longer snapshot waits at "%s"',
    async (operation) => {
      const sim = await restarted();
      await sim.run(sim.add('other'));
      const release = sim.files.hold(operation);
      await sim.pass(HOUR_MS);
      await fill(sim);
      await sim.pass(10_000);
      release();
      expect(sim.warnings).toEqual([]);
    },
  );

  test('reports no damage, and only writes one snapshot, after a kill or a power failure at any step of a snapshot', async () => {
    const sim = await restarted();
    await sim.run(sim.add('other'));
    const remains: MemoryFiles[] = [];
    sim.files.before = async () => {
      remains.push(sim.files.clone(), sim.files.crash(nothing), sim.files.crash(everything));
    };
    await stopped(sim);
    expect(remains.length).toBeGreaterThan(30);
    for (const files of remains) {
      const next = await begin(files);
      await fill(next);
      await next.pass(2100);
      next.files.leaveFree(5e6);
      await next.pass(2100);
      const last = await begin(await stopped(next));
      await stopped(last);
      expect([next.warnings.join(), snapshotsOf(last)]).toEqual([expect.not.stringContaining('has been'), 0]);
      expect(snapshotsOf(next)).toBeLessThanOrEqual(1);
    }
  });
});
