/** Tests a store whose data directory disappears while it runs. */
import { describe, expect, test } from 'vitest';
import { pause } from '../../../../src/common/runtime/clock.ts';
import { restoreBackup } from '../../../../src/server/store/disk/backup.ts';
import { DiskError, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

const ADVICE = /data directory .* missing.* put it back.* backup.* before you stop/;
const NOT_RESCUED = expect.stringMatching(/cannot be saved in the data directory .* Take a backup/);
const RESCUED = expect.stringContaining('counts are saved in data/rescued-');
const REASSURANCE = 'No increments are lost';

/** Files whose directory can be moved away. As on a real system, the files that are open can still be written. */
class MovableFiles extends MemoryFiles {
  /** The error code of every operation that needs the directory's path, or undefined while the directory is there. */
  code: string | undefined;

  #findDirectory(): void {
    if (this.code !== undefined) throw new DiskError(this.code);
  }

  override async list() {
    await this.before('list');
    this.#findDirectory();
    return super.list();
  }

  protected override perform(operation: string, effect: () => void) {
    return super.perform(operation, () => {
      if (!/^(?:append|sync) /.test(operation)) this.#findDirectory();
      effect();
    });
  }
}

async function valueInBackup(sim: SimDiskStore) {
  const restored = new MemoryFiles();
  await sim.run(restoreBackup(sim.store.backup(), restored));
  return (await SimDiskStore.begin(restored)).value('n');
}

/** Starts a store with three busy clients, and moves its directory away before the operation with the number `step`. */
async function underLoad(minLogBytes: number, step: number) {
  const files = new MovableFiles();
  const sim = await SimDiskStore.begin(files, { minLogBytes });
  const run = { sim, files, steps: 0, acknowledged: 0, isLoaded: true };
  files.before = async () => {
    await pause(sim.clock, 20);
    if (run.steps++ === step) files.code = 'ENOENT';
  };
  const clients = [11, 23, 37].map(async (gapMs) => {
    for (let call = 0; run.isLoaded; call++) {
      // Only the first calls have keys, because a log that consists of unexpired keys is not truncated.
      const isCounted = typeof (await sim.add('n', 1, call === 0 ? `${gapMs}` : undefined)) === 'number';
      if (isCounted) run.acknowledged++;
      await pause(sim.clock, isCounted ? gapMs : 500);
    }
  });
  const endLoad = () => {
    run.isLoaded = false;
    return sim.run(Promise.all(clients));
  };
  return Object.assign(run, { endLoad });
}

test.each([
  { does: 'keeps', minLogBytes: 2 ** 20 },
  { does: 'truncates', minLogBytes: 500 },
])(
  'if the directory disappears at any step of a snapshot that $does the log, the store refuses increments, loses none, and resumes when it is back',
  async ({ does, minLogBytes }) => {
    const whole = await underLoad(minLogBytes, Infinity);
    while (whole.sim.store.statistics.snapshots !== 2) await whole.sim.pass(20);
    expect(whole.files.operations.includes('remove counters-000001.log')).toBe(does === 'truncates');
    for (let step = 0; step <= whole.steps; step++) {
      const run = await underLoad(minLogBytes, step);
      const { sim, files } = run;
      await sim.pass(15_000);
      expect(await sim.run(sim.add('n')), `step ${step}`).toBe('read_only');
      expect(sim.failures.map(String)).toEqual([expect.stringMatching(ADVICE)]);
      expect(sim.warnings).toEqual([NOT_RESCUED]);
      const before = run.acknowledged;
      expect([sim.value('n'), await valueInBackup(sim)]).toEqual([before, before]);

      files.code = undefined;
      await sim.pass(5000);
      await run.endLoad();
      expect(run.acknowledged).toBeGreaterThan(before);
      // If the directory returns just after a repair has failed, it gets a rescued file, which the next snapshot deletes.
      const back = 'the data directory is back: increments are stored again';
      expect(sim.warnings).toBeOneOf([
        [NOT_RESCUED, back],
        [NOT_RESCUED, RESCUED, back, expect.stringMatching(/^deleted data\/rescued-/)],
      ]);
      expect(files.names().filter((name) => name.startsWith('rescu'))).toEqual([]);
      expect((await SimDiskStore.begin(files.crash(nothing))).value('n')).toBe(run.acknowledged);
    }
  },
);

describe('a store with one increment that no snapshot has yet', () => {
  async function begin() {
    const files = new MovableFiles();
    const sim = await SimDiskStore.begin(files);
    await sim.run(sim.add('n'));
    return { sim, files };
  }

  test('refuses increments if its directory is replaced by an empty one, and leaves only a snapshot and a rescued file there', async () => {
    const { sim, files } = await begin();
    for (const name of files.names()) files.delete(name);
    await sim.pass(60_000);
    expect(await sim.run(sim.add('n'))).toBe('read_only');
    expect(sim.failures.map(String)).toEqual([expect.stringMatching(ADVICE)]);
    expect([files.names(), await valueInBackup(sim)]).toEqual([
      ['counters.json', expect.stringMatching(/^rescued-/)],
      1,
    ]);
    expect(JSON.parse(files.bytes('counters.json').toString())).toEqual({ n: { 'node-1': 1 } });
  });

  test('refuses increments if its directory is replaced by a file', async () => {
    const { sim, files } = await begin();
    files.code = 'ENOTDIR';
    await sim.pass(1000);
    expect(await sim.run(sim.add('n'))).toBe('read_only');
  });

  test('does not resume on a copy that lacks an acknowledged increment', async () => {
    const { sim, files } = await begin();
    const copy = files.copy();
    files.code = 'ENOENT';
    expect(await sim.run(sim.add('n'))).toBe(2);
    await sim.pass(1000);
    for (const name of copy.names()) files.put(name, copy.bytes(name));
    files.code = undefined;
    await sim.pass(60_000);
    expect([await sim.run(sim.add('n')), await valueInBackup(sim)]).toEqual(['read_only', 2]);
  });

  describe.each([
    { when: 'before', missingMs: 0 },
    { when: 'after', missingMs: 10_000 },
  ])('that is closed $when it has noticed the loss', ({ missingMs }) => {
    test.each(['the original', 'an empty directory', 'an older copy', 'a directory without logs'])(
      'saves all counts and idempotency keys if it finds %s',
      async (found) => {
        const { sim, files } = await begin();
        await sim.pass(1000);
        const copy = files.copy();
        files.code = 'ENOENT';
        await sim.run(sim.add('n', 1, 'a key'));
        await sim.pass(missingMs);
        if (found !== 'the original')
          for (const name of files.names())
            if (found !== 'a directory without logs' || name.endsWith('.log')) files.delete(name);
        if (found === 'an older copy') for (const name of copy.names()) files.put(name, copy.bytes(name));
        files.code = undefined;
        await sim.run(sim.store.close());
        const saved = expect.stringContaining('all counts saved in the data directory data');
        const damage = expect.stringMatching(/^counters-000001\.log has been (?:deleted|shortened)/);
        const isOriginal = found === 'the original';
        const atStop = isOriginal ? [] : [damage, saved];
        const next = await SimDiskStore.begin(files.crash(nothing));
        expect([next.value('n'), await next.run(next.add('n', 1, 'a key')), sim.warnings]).toEqual([
          2,
          2,
          missingMs > 0 ? [NOT_RESCUED, ...(isOriginal ? [saved] : atStop)] : atStop,
        ]);
      },
    );
  });

  test.each([
    ['append', ['create rescuing', 'append rescuing', 'sync rescuing', 'rename rescuing', 'syncDirectory']],
    ['syncDirectory', []],
  ])(
    'does not write to its old log file at the end if %s has failed besides the loss of the directory',
    async (operation, atStop) => {
      const { sim, files } = await begin();
      files.code = 'ENOENT';
      files.fail(operation, new DiskError('EIO'));
      await sim.run(sim.add('n'));
      await sim.pass(1000);
      files.code = undefined;
      // The repair syncs the directory after it has replaced the log file.
      if (operation === 'syncDirectory') await sim.pass(2000);
      files.operations.length = 0;
      await sim.run(sim.store.close());
      // The stop only writes a rescued file, unless the failed repair has already done so.
      expect(files.operations.map((each) => each.replace(/(?<=rescuing).*/, ''))).toEqual(atStop);
    },
  );

  test('refuses increments if its directory is emptied during a snapshot that succeeds', async () => {
    const { sim, files } = await begin();
    const release = files.hold('sync counters.json.tmp');
    await sim.pass(1000);
    for (const name of files.names()) files.delete(name);
    release();
    await sim.pass(1);
    expect(await sim.run(sim.add('n'))).toBe('read_only');
  });

  test('logs the full disk and then the missing directory, once each, if the directory disappears while the disk is full', async () => {
    const { sim, files } = await begin();
    files.fail('append', new DiskError('ENOSPC'));
    await sim.run(sim.add('n'));
    files.code = 'ENOENT';
    await sim.pass(60_000);
    expect([...sim.explanations, ...sim.warnings]).toEqual([
      expect.stringContaining('is full'),
      expect.stringMatching(ADVICE),
      NOT_RESCUED,
    ]);
    expect(sim.store.statistics.fault?.message).toMatch(ADVICE);
  });

  test('logs only once that its log is missing if that file is deleted to make room on a full disk', async () => {
    const { sim, files } = await begin();
    files.fail('append', new DiskError('ENOSPC'));
    await sim.run(sim.add('n'));
    files.delete('counters-000001.log');
    await sim.pass(60_000);
    expect([...sim.explanations, ...sim.warnings]).toEqual([
      expect.stringContaining('is full'),
      expect.stringMatching(ADVICE),
      RESCUED,
    ]);
    expect(sim.store.statistics.fault?.message).toMatch(ADVICE);
  });

  test('reports a failure if only its last snapshot finds that the directory is missing', async () => {
    const { sim, files } = await begin();
    files.code = 'ENOENT';
    await sim.run(sim.store.close());
    expect([sim.store.failure?.code, sim.warnings]).toEqual(['read_only', []]);
    expect(sim.explanations).toEqual([expect.stringContaining('the counts were not saved')]);
  });

  test.each(['append counters.log.tmp', 'append counters.json.tmp'])(
    'reports that its counts were not saved if it stops into an emptied directory, and the disk is full at the rescue and at: %s',
    async (operation) => {
      const { sim, files } = await begin();
      for (const name of files.names()) files.delete(name);
      files.fail(operation, new DiskError('ENOSPC'));
      files.fail('append rescuing', new DiskError('ENOSPC'));
      await sim.run(sim.store.close());
      expect([sim.store.failure?.code, sim.warnings]).toEqual(['read_only', []]);
      expect(sim.explanations).toEqual([expect.stringContaining('the counts were not saved')]);
    },
  );

  test.each(['EACCES', 'EMFILE', 'EIO'])(
    'keeps counting if its directory cannot be listed: %s',
    async (code) => {
      const { sim, files } = await begin();
      files.code = code;
      await sim.pass(60_000);
      expect(await sim.run(sim.add('n'))).toBe(2);
      expect(sim.warnings).toEqual([expect.stringContaining(REASSURANCE)]);
    },
  );
});

test('a large store gets more than 5 s to save its counts into an emptied directory when it is closed', async () => {
  const files = new MemoryFiles();
  const sim = await SimDiskStore.begin(files);
  await sim.run(sim.addAll(Array.from({ length: 1000 }, (_, index) => ({ key: `n${index}`, amount: 1 }))));
  for (const name of files.names()) files.delete(name);
  await sim.pass(1000);
  expect(sim.store.failure?.code).toBe('read_only');
  // A thousand counters extend the timeout by 20 ms.
  sim.clock.after(5010, files.hold('sync counters.json.tmp'));
  await sim.run(sim.store.close());
  expect((await SimDiskStore.begin(files.crash(nothing))).store.counters.size).toBe(1000);
});
