/**
 * Tests a disk that fails or fills up at any moment. Acknowledged increments must survive, and the store must not
 * acknowledge anything that it has not stored.
 */
import { describe, expect, test } from 'vitest';
import { pause } from '../../../../src/common/runtime/clock.ts';
import { parseJson } from '../../../../src/common/runtime/json.ts';
import { ApiError } from '../../../../src/server/store/api-error.ts';
import { below, streams } from '../../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { DiskError, everything, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

const LOG = 'counters-000001.log';

/** The ways in which writing a batch to the log can fail. */
const failures: Record<string, [operation: string, error: DiskError]> = {
  'a failed append to the log': [`append ${LOG}`, new DiskError('EIO')],
  'an append to the log that fails after writing some bytes': [`append ${LOG}`, new DiskError('EIO', 30)],
  'a failed sync of the log': [`sync ${LOG}`, new DiskError('EIO')],
};

describe.each(Object.entries(failures))('after %s', (_, [operation, error]) => {
  const broken = async (): Promise<{ sim: SimDiskStore; answers: unknown[] }> => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 1, 'once'));
    const release = sim.files.hold(operation);
    sim.files.fail(operation, error);
    const committing = sim.add('likes', 2, 'twice');
    await sim.pass(1);
    const open = [sim.add('likes', 4), sim.merge('views', { 'node-2': 1 })];
    release();
    return { sim, answers: await sim.run(Promise.all([committing, ...open])) };
  };

  test('the batch that was being written fails with unknown_outcome, and waiting requests fail with read_only', async () => {
    const { answers } = await broken();
    expect(answers).toEqual(['unknown_outcome', 'read_only', 'read_only']);
  });

  test('reads return the committed values, and writes fail with read_only', async () => {
    const { sim } = await broken();
    expect([sim.value('likes'), sim.value('views')]).toEqual([1, 0]);
    const requests = [sim.add('likes'), sim.merge('likes', { 'node-2': 9 }), sim.add('views', 1, 'id')];
    expect(await sim.run(Promise.all(requests))).toEqual(['read_only', 'read_only', 'read_only']);
    expect(sim.value('likes')).toBe(1);
  });

  test('a retry of a committed request gets its original response, and a retry of the failed request gets unknown_outcome again', async () => {
    const { sim } = await broken();
    expect(await sim.run(sim.add('likes', 1, 'once'))).toBe(1);
    expect(await sim.run(sim.add('likes', 2, 'twice'))).toBe('unknown_outcome');
    expect(await sim.run(sim.merge('views', {}))).toBe(0);
  });

  test('the store reports the failure once, and resumes within 3 s in a new file that omits the failed batch', async () => {
    const { sim } = await broken();
    expect(sim.failures).toEqual([error]);
    expect(sim.store.statistics.fault?.message).toContain('the disk has failed');
    const failed = sim.files.directory.at(LOG);
    await sim.pass(3000);
    expect([sim.store.failure, sim.failures.length]).toEqual([undefined, 1]);
    expect(sim.warnings).toEqual(['the disk works again: increments are stored again']);
    expect(sim.files.directory.at(LOG)).not.toBe(failed);
    expect(await sim.run(sim.add('likes', 2, 'twice'))).toBe(3);
    expect((await SimDiskStore.begin(sim.files.crash(nothing))).value('likes')).toBe(3);
  });

  test.each([
    ['all unsynced data', everything],
    ['no unsynced data', nothing],
  ])('a retry of the failed request counts once after a power loss that kept %s', async (__, choose) => {
    const { sim } = await broken();
    const next = await SimDiskStore.begin(sim.files.crash(choose));
    expect(await next.run(next.add('likes', 2, 'twice'))).toBe(3);
    expect(next.value('likes')).toBe(3);
  });
});

describe('a disk that is full', () => {
  /** Makes every operation that needs disk space fail, until the returned function is called. */
  function fill(files: MemoryFiles, error = new DiskError('ENOSPC', 30)): () => void {
    const { before } = files;
    files.before = async (operation) => {
      await before(operation);
      if (/^(?:append|create)/.test(operation)) throw error;
    };
    return () => (files.before = before);
  }

  test.each(['ENOSPC', 'EDQUOT'])(
    'makes the store read-only after %s, until there is space again',
    async (code) => {
      const sim = await SimDiskStore.begin(new MemoryFiles());
      await sim.run(sim.add('likes', 1, 'once'));
      const empty = fill(sim.files, new DiskError(code));
      expect(await sim.run(sim.add('likes', 2, 'twice'))).toBe('unknown_outcome');
      await sim.pass(30_000);
      expect([await sim.run(sim.add('likes', 4)), sim.value('likes')]).toEqual(['no_space', 1]);
      expect(sim.failures).toHaveLength(1);
      empty();
      await sim.pass(3000);
      expect(sim.store.failure).toBeUndefined();
      expect(sim.warnings.at(-1)).toContain('works again');
      expect(await sim.run(sim.add('likes', 2, 'twice'))).toBe(3);
      expect(await sim.run(sim.add('likes', 1, 'once'))).toBe(1);
      await sim.run(sim.store.close());
      expect((await SimDiskStore.begin(sim.files.crash(nothing))).value('likes')).toBe(3);
    },
  );

  test('delays the start until there is room, and the store then accepts increments', async () => {
    const [files, clock] = [new MemoryFiles(), new VirtualClock()];
    clock.after(5000, fill(files));
    const sim = await SimDiskStore.begin(files, { clock });
    expect([await sim.run(sim.add('likes')), sim.warnings]).toEqual([
      1,
      [expect.stringContaining('the disk is full')],
    ]);
  });

  test('does not delay closing the store', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    fill(sim.files);
    await sim.run(sim.add('likes'));
    const startMs = sim.clock.nowMs();
    await sim.run(sim.store.close());
    expect(sim.clock.nowMs() - startMs).toBeLessThan(1000);
  });

  test('at random times never loses an acknowledged increment, and never makes a retry count twice', async () => {
    const random = streams(1)('full disks');
    let recoveries = 0;
    // The keys must outlast a round, which can take over a minute.
    const options = { minLogBytes: 1000, limits: { windowMs: 600_000 } };
    for (let round = 0; round < 60; round++) {
      const sim = await SimDiskStore.begin(new MemoryFiles(), options);
      let [acknowledged, asked, seen] = [0, 0, 0];
      let empty: (() => void) | undefined;
      for (let bit = 0; bit < 30; bit++) {
        if (random.next() < 0.2) {
          empty?.();
          empty =
            empty === undefined ? fill(sim.files, new DiskError('ENOSPC', below(random, 60))) : undefined;
        }
        const answer = sim.add('likes', 2 ** bit, `id ${bit}`);
        asked += 2 ** bit;
        await sim.pass(random.next() * 3000);
        if (typeof (await sim.run(answer)) === 'number') acknowledged += 2 ** bit;
        const value = sim.value('likes');
        expect([value & acknowledged, value & ~asked, value >= seen]).toEqual([acknowledged, 0, true]);
        seen = value;
      }
      empty?.();
      await sim.pass(5000);
      recoveries += sim.warnings.filter((text) => text.includes('works again')).length;
      for (let bit = 0; bit < 30; bit++) await sim.run(sim.add('likes', 2 ** bit, `id ${bit}`));
      expect(sim.value('likes')).toBe(2 ** 30 - 1);
      const left = sim.files.crash((bound) => below(random, bound));
      expect((await SimDiskStore.begin(left)).value('likes')).toBe(2 ** 30 - 1);
      sim.end();
    }
    expect(recoveries).toBeGreaterThan(30);
  });
});

test.each([
  ['when the disk works again at once', 0],
  ['when listing the directory also fails for a while', 20],
])(
  'the store recovers from a repair of the log whose rename takes effect but reports an error, %s',
  async (_, count) => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    const { files } = sim;
    await sim.run(sim.add('likes', 1, 'once'));
    files.fail('sync', new DiskError('EIO'));
    const rename = files.rename.bind(files);
    const list = files.list.bind(files);
    files.rename = async (from, to) => {
      await rename(from, to);
      Object.assign(files, { rename });
      let left = count;
      files.list = () => (left-- > 0 ? Promise.reject(new DiskError('EIO')) : list());
      throw new DiskError('EIO');
    };
    expect(await sim.run(sim.add('likes', 2, 'twice'))).toBe('unknown_outcome');
    await sim.pass(60_000);
    expect(await sim.run(sim.add('likes', 2, 'twice'))).toBe(3);
    expect((await SimDiskStore.begin(files.crash(nothing))).value('likes')).toBe(3);
  },
);

test.each([
  ['is due', 0, false],
  ['is running', 2500, false],
  ['is running and then fails', 2500, true],
])(
  'no file changes after the store has closed, even if a repair of the log %s',
  async (_, afterMs, fails) => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    sim.files.fail('sync', new DiskError('EIO'));
    await sim.run(sim.add('likes'));
    sim.clock.after(3000, sim.files.hold('rename counters.log.tmp'));
    if (fails) sim.files.fail('rename counters.log.tmp', new DiskError('EIO'));
    await sim.pass(afterMs);
    await sim.run(sim.store.close());
    const operations = [...sim.files.operations];
    await sim.pass(10_000);
    expect(sim.files.operations).toEqual(operations);
  },
);

test('a replica id that is stored after the start of a new segment has failed survives a restart', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), { minLogBytes: 1000 });
  sim.files.hold('create counters.json.tmp');
  sim.files.fail('syncDirectory', new DiskError('EIO'));
  await sim.run(sim.add('x'.repeat(1000)));
  await sim.run(sim.store.renewReplicaId());
  expect(sim.files.names()).toEqual([LOG, 'counters-000002.log']);
  expect((await SimDiskStore.begin(sim.files.crash(everything))).replicaId).toBe(sim.replicaId);
});

describe('a disk that does not respond', () => {
  test.each([
    ['succeeds', undefined, 3],
    ['fails', new DiskError('EIO'), 1],
  ])(
    'makes the store read-only after a timeout, and a retry counts once after the stalled write finally %s',
    async (_, error, value) => {
      const sim = await SimDiskStore.begin(new MemoryFiles());
      await sim.run(sim.add('likes', 1, 'once'));
      const release = sim.files.hold('sync');
      if (error !== undefined) sim.files.fail('sync', error);
      const answers = [sim.add('likes', 2, 'twice'), sim.pass(1).then(() => sim.add('likes', 4))];
      await sim.pass(4000);
      expect(sim.store.statistics.isWritable).toBe(true);
      expect(await sim.run(Promise.all(answers))).toEqual(['unknown_outcome', 'read_only']);
      expect(sim.store.statistics).toMatchObject({
        isWritable: false,
        fault: { code: 'read-only', message: expect.stringContaining('does not respond') },
      });
      expect(await sim.run(sim.add('likes', 1, 'once'))).toBe(1);
      expect(await sim.run(sim.add('likes', 2, 'twice'))).toBe('unknown_outcome');
      release();
      await sim.pass(3000);
      expect([sim.store.statistics.isWritable, sim.value('likes')]).toEqual([true, value]);
      expect(await sim.run(sim.add('likes', 2, 'twice'))).toBe(3);
      expect((await SimDiskStore.begin(sim.files.crash(nothing))).value('likes')).toBe(3);
    },
  );

  test('during a write does not prevent the store from closing', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    sim.files.hold('sync');
    void sim.add('likes');
    await sim.pass(6000);
    await sim.run(sim.store.close());
    expect(sim.store.failure).toBeDefined();
  });

  test.each(['', 'create', 'sync', 'rename', 'remove'])(
    'during shutdown delays closing by less than 6 s and loses nothing, if operations that start with %j hang',
    async (operation) => {
      const sim = await SimDiskStore.begin(new MemoryFiles());
      await sim.run(sim.add('likes', 1, 'id'));
      await sim.pass(10);
      sim.files.hold(operation);
      const startMs = sim.clock.nowMs();
      await sim.run(sim.store.close());
      expect(sim.clock.nowMs() - startMs).toBeLessThan(6000);
      expect(sim.failures).toEqual([new Error('no response for 5 s')]);
      expect(sim.store.failure).toBeDefined();
      expect((await SimDiskStore.begin(sim.files.crash(nothing))).value('likes')).toBe(1);
    },
  );

  test('is not reported if the final snapshot of 100,000 counters merely takes 6 s to sync', async () => {
    const count = 100_000;
    const sim = await SimDiskStore.begin(new MemoryFiles(), { limits: { maxCounters: count } });
    await sim.run(sim.addAll(Array.from({ length: count }, (_, at) => ({ key: `${at}`, amount: 1 }))));
    sim.files.before = (operation) => pause(sim.clock, operation === 'sync counters.json.tmp' ? 6000 : 0);
    await sim.run(sim.store.close());
    expect(sim.failures).toEqual([]);
    expect(Object.keys(Object(parseJson(sim.files.bytes('counters.json').toString())))).toHaveLength(count);
  });
});

test('a switch to a random replica id is rejected if the write fails, and is repeated when the disk works again', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(sim.add('likes', 3));
  sim.files.fail('sync', new DiskError('EIO'));
  await expect(sim.run(sim.store.useRandomReplicaId())).rejects.toMatchObject({ code: 'unknown_outcome' });
  await sim.pass(3000);
  const { replicaId } = sim;
  expect(replicaId).toMatch(/^node-1~/);
  await sim.run(sim.store.useRandomReplicaId());
  expect(sim.replicaId).toBe(replicaId);
  expect((await SimDiskStore.begin(sim.files.crash(nothing))).replicaId).toBe(replicaId);
});

/** Opens a store that has counted 1 under a random replica id. Its `merge` shows a total of 6 for that id. */
async function rolledBack() {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(sim.store.useRandomReplicaId());
  await sim.run(sim.add('likes', 1));
  const { replicaId } = sim;
  const merge = (into: SimDiskStore) => into.run(into.merge('likes', { [replicaId]: 6 }));
  return { sim, merge };
}

/** Like `rolledBack`, but a hanging write has made the store refuse the merge. `release` ends that write. */
async function refusedDuringHang() {
  const { sim, merge } = await rolledBack();
  const release = sim.files.hold('sync');
  await sim.run(sim.add('other'));
  expect(await merge(sim)).toBe('read_only');
  return { sim, merge, release };
}

describe('after a merge has shown a larger total for the replica id, no increment counts under that id', () => {
  test.each<[string, (sim: SimDiskStore) => unknown, string]>([
    ['fails to store the merge', () => {}, 'unknown_outcome'],
    ['has already failed', (sim) => sim.run(sim.add('other')), 'read_only'],
    [
      'has failed to store another id',
      (sim) => sim.run(sim.store.renewReplicaId().catch(() => {})),
      'read_only',
    ],
  ])('even if the disk %s, and the server restarts after the repair', async (_, before, refusal) => {
    const { sim, merge } = await rolledBack();
    sim.files.fail('sync', new DiskError('EIO'));
    await before(sim);
    expect(await merge(sim)).toBe(refusal);
    await sim.pass(3000);
    const next = await SimDiskStore.begin(sim.files.crash(nothing));
    await next.run(next.add('likes', 1));
    expect(await merge(next)).toBe(7);
  });

  /**
   * Resolves when the store accepts writes again, but before the event loop's next turn. Fails the test if the store has
   * not resumed after 1000 microtasks.
   */
  async function resumed({ store }: SimDiskStore): Promise<void> {
    for (let round = 0; round < 1000 && store.failure !== undefined; round++) await Promise.resolve();
    expect(store.failure).toBeUndefined();
  }

  test('even if the disk hangs, and a merge moves increments from the plain node id as soon as the disk responds', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 3));
    await sim.run(sim.store.useRandomReplicaId());
    const totals = { [sim.replicaId]: 6 };
    const release = sim.files.hold('sync');
    await sim.run(sim.add('other'));
    expect(await sim.run(sim.merge('likes', totals))).toBe('read_only');
    release();
    await resumed(sim);
    await sim.run(sim.merge('likes', { 'node-1': 10 }));
    expect(await sim.run(sim.merge('likes', totals))).toBe(3 + 6 + 10);
  });

  test('even if the disk hangs, and an increment arrives as soon as the disk responds', async () => {
    const { sim, merge, release } = await refusedDuringHang();
    release();
    await resumed(sim);
    await sim.run(sim.add('likes', 1));
    expect(await merge(sim)).toBe(7);
  });

  test('even if the disk hangs, and the server restarts after it responds', async () => {
    const { sim, merge, release } = await refusedDuringHang();
    release();
    await sim.pass(3000);
    const next = await SimDiskStore.begin(sim.files.crash(nothing));
    await next.run(next.add('likes', 1));
    expect(await merge(next)).toBe(7);
  });

  test('even if the disk hangs while it stores that id', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    const release = sim.files.hold('sync');
    await sim.run(sim.store.useRandomReplicaId().catch(() => {}));
    const totals = { [sim.replicaId]: 6 };
    expect(await sim.run(sim.merge('likes', totals))).toBe('read_only');
    release();
    await sim.pass(3000);
    await sim.run(sim.add('likes', 1));
    expect(await sim.run(sim.merge('likes', totals))).toBe(7);
  });
});

test('a store that was closed while its disk hung does not write a new replica id when the disk responds', async () => {
  const { sim, release } = await refusedDuringHang();
  const { replicaId } = sim;
  await sim.run(sim.store.close());
  release();
  await sim.pass(3000);
  expect((await SimDiskStore.begin(sim.files.crash(everything))).replicaId).toBe(replicaId);
});

test('an increment whose sync fails rejects with the ApiError unknown_outcome, and the next write with read_only', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  sim.files.fail('sync', new DiskError('EIO'));
  const errors = [
    sim.store.increment([{ key: 'likes', amount: 1 }]),
    sim.pass(1).then(() => sim.store.merge('likes', new Map([['b', 1]]))),
  ];
  const results = await sim.run(Promise.allSettled(errors));
  expect(results).toEqual([
    { status: 'rejected', reason: expect.objectContaining({ code: 'unknown_outcome' }) },
    { status: 'rejected', reason: expect.objectContaining({ code: 'read_only' }) },
  ]);
  expect(results.every((result) => result.status === 'rejected' && result.reason instanceof ApiError)).toBe(
    true,
  );
});

describe('a snapshot that fails', () => {
  const causes = [
    new DiskError('EMFILE'),
    new DiskError('ENFILE'),
    new DiskError('ENOSPC', 7),
    new DiskError('EDQUOT'),
    new DiskError('EIO'),
  ];
  const stages = [
    'create counters.json.tmp',
    'append counters.json.tmp',
    'sync counters.json.tmp',
    'rename',
    'syncDirectory',
    'remove counters-000001.log',
    'create counters.log.tmp',
    'append counters.log.tmp',
    'sync counters.log.tmp',
  ];
  /** The log is truncated when it exceeds this many bytes. */
  const minLogBytes = 2000;
  const ALL = 2 ** 40 - 1;

  test.each(stages.flatMap((stage) => causes.map((cause) => [stage, cause.code, cause] as const)))(
    'repeatedly at the operation "%s" with %s blocks no increment, and is written once the error stops',
    async (stage, _, cause) => {
      const sim = await SimDiskStore.begin(new MemoryFiles(), { minLogBytes });
      const { before } = sim.files;
      let isFailing = true;
      let hits = 0;
      let asked = 0;
      sim.files.before = async (operation) => {
        await before(operation);
        if (!isFailing || !operation.startsWith(stage)) return;
        hits++;
        throw cause;
      };
      const all: unknown[] = [];
      for (; asked < 40; asked++) {
        // Only a few requests have keys, because a log that consists of unexpired keys is not truncated.
        all.push(await sim.run(sim.add('likes', 2 ** asked, asked < 5 ? `id-${asked}` : undefined)));
        if (asked === 30) isFailing = false;
        await sim.pass(700);
        const next = await SimDiskStore.begin(sim.files.crash(nothing), { minLogBytes });
        expect(next.value('likes')).toBe(2 ** (asked + 1) - 1);
        expect(await next.run(next.add('likes', 1, 'id-0'))).toBe(1);
        next.end();
      }
      expect(all).toEqual(all.map((__, at) => 2 ** (at + 1) - 1));
      expect(hits).toBeGreaterThan(0);
      await sim.pass(60_000);
      expect(sim.failures).toEqual([]);
      expect(sim.store.failure).toBeUndefined();
      expect(sim.warnings).toEqual([
        expect.stringContaining(`counters.json cannot be written (${cause.code}`),
        'counters.json can be written again',
      ]);
      expect(parseJson(sim.files.bytes('counters.json').toString())).toEqual({ likes: { 'node-1': ALL } });
      expect(sim.files.names()).not.toContain('counters-000001.log');
    },
  );

  test('repeatedly at its rename leaves a directory that opens with the earlier snapshot', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes'));
    await sim.pass(1000);
    sim.files.before = async (operation) => {
      if (operation.startsWith('rename counters.json.tmp')) throw new DiskError('EIO');
    };
    for (let value = 2; value <= 5; value++) {
      await sim.run(sim.add('likes'));
      await sim.pass(30_000);
      expect((await SimDiskStore.begin(sim.files.crash(nothing))).value('likes')).toBe(value);
    }
  });

  test('repeatedly is retried with backoff, and causes only one warning', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    let attempts = 0;
    sim.files.before = async (operation) => {
      if (!operation.startsWith('create counters.json.tmp')) return;
      attempts++;
      throw new DiskError('EMFILE');
    };
    for (let second = 0; second < 600; second++) {
      await sim.run(sim.add('likes'));
      await sim.pass(1000);
    }
    expect(attempts).toBeLessThan(30);
    expect(sim.warnings).toHaveLength(1);
  });

  test('while the store closes causes a warning, and the log still has all increments', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 5));
    sim.files.fail('create counters.json.tmp', new DiskError('ENOSPC'));
    await sim.run(sim.store.close());
    expect(sim.warnings).toEqual([expect.stringContaining('ENOSPC')]);
    expect((await SimDiskStore.begin(sim.files.crash(nothing))).value('likes')).toBe(5);
  });
});

describe('a snapshot for which the disk has no room', () => {
  const MEGABYTE = 2 ** 20;

  /**
   * Limits the disk to `room` more bytes. Each operation takes 0.1 ms, and an append that does not fit writes as much
   * as it can before it fails.
   */
  function limit({ files, clock }: SimDiskStore, room: number): void {
    const length = (): number => files.names().reduce((sum, name) => sum + files.bytes(name).length, 0);
    const bound = length() + room;
    let used: number | undefined;
    files.before = async (operation) => {
      await pause(clock, 0.1);
      const bytes = Number(/^append .* (\d+)$/.exec(operation)?.[1] ?? 0);
      if (/^(?:remove|rename)/.test(operation)) used = undefined;
      if (bytes === 0) return;
      const left = bound - (used ??= length());
      used += Math.min(bytes, left);
      if (bytes > left) throw new DiskError('ENOSPC', left);
    };
  }

  /** Opens a store that has a 2 MB snapshot, one change that is not in the snapshot, and a short log. */
  async function large(): Promise<SimDiskStore> {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { minLogBytes: MEGABYTE });
    const keys = Array.from({ length: 900 }, (_, at) => `${at}`.padStart(2400, 'k'));
    await sim.run(sim.addAll(keys.map((key) => ({ key, amount: 1 }))));
    await sim.pass(1000);
    expect(sim.files.bytes('counters.json').length).toBeGreaterThan(2 * MEGABYTE);
    await sim.run(sim.add(keys[0] ?? ''));
    return sim;
  }

  test('causes a warning and frees its space again, so that increments can still be logged', async () => {
    const sim = await large();
    limit(sim, 1.5 * MEGABYTE);
    while (sim.warnings.length === 0) await sim.pass(500);
    await sim.pass(60_000);
    expect(sim.warnings).toEqual([expect.stringContaining('counters.json cannot be written (ENOSPC')]);
    expect(await sim.run(sim.add('likes'))).toBe(1);
    expect(sim.failures).toEqual([]);
  });

  test.each([
    ['could not be deleted at the first attempt', 1.5 * MEGABYTE, 'remove counters.json.tmp'],
    ['is complete, but could not be recorded in the log', undefined, 'nothing'],
  ])('does not block the repair of the log if its temporary file %s', async (_, room, failing) => {
    const sim = await large();
    limit(sim, room ?? sim.files.bytes('counters.json').length + 10);
    sim.files.fail(failing, new DiskError('EIO'));
    while (sim.warnings.length + sim.failures.length === 0) await sim.pass(500);
    await sim.run(sim.add('likes'));
    expect(sim.failures).not.toEqual([]);
    await sim.pass(60_000);
    expect(await sim.run(sim.add('views'))).toBe(1);
  });

  test('causes fewer than half of the increments to be refused under steady load', async () => {
    const sim = await large();
    limit(sim, 1.9 * MEGABYTE);
    while (sim.warnings.length === 0) await sim.pass(500);
    let refused = 0;
    for (let n = 0; n < 10_000; n++) {
      void sim.add('likes').then((answer) => (refused += Number(typeof answer === 'string')));
      await sim.pass(2);
    }
    expect(refused).toBeLessThan(5000);
  });
});

/**
 * Returns a directory on which `script` exercises every kind of write, including deleting old segments and copying
 * idempotency records forward.
 */
async function directory(): Promise<MemoryFiles> {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(sim.add('likes', 1, 'first'));
  await sim.pass(1000);
  await sim.run(sim.add('likes', 2));
  sim.end();
  return sim.files.copy();
}

interface Ran {
  /** The increments that were acknowledged, as bits of the value of `likes`. `asked` has all that were sent. */
  readonly acknowledged: number;
  readonly asked: number;
  readonly refused: readonly string[];
  readonly sim: SimDiskStore | undefined;
}

/** Opens a store, runs a fixed sequence of requests and closes it. Records which requests the store refused. */
async function script(files: MemoryFiles): Promise<Ran> {
  let acknowledged = 3;
  let asked = 3;
  const refused: string[] = [];
  const opened = await SimDiskStore.begin(files).catch((error: unknown) => error);
  if (!(opened instanceof SimDiskStore))
    return { acknowledged, asked, refused: [String(opened)], sim: undefined };
  const sim = opened;
  const add = async (amount: number, id?: string): Promise<void> => {
    asked += amount;
    const answer = await sim.add('likes', amount, id);
    if (typeof answer === 'number') acknowledged += amount;
    else refused.push(answer);
  };
  await sim.run(Promise.all([add(4), add(8, 'a')]));
  await sim.run(Promise.all([add(16), sim.merge('views', { 'node-2': 1 })]));
  await sim.pass(1000);
  await sim.run(add(32, 'b'));
  await sim.run(sim.merge('views', { 'node-1~2': 5 }));
  await sim.run(add(64));
  await sim.pass(1000);
  await sim.run(add(128));
  await sim.run(sim.store.close());
  return { acknowledged, asked, refused, sim };
}

const errors = [
  new DiskError('EIO'),
  new DiskError('ENOSPC'),
  new DiskError('ENOSPC', 1),
  new DiskError('ENOSPC', 90),
];

test('whichever single file operation fails, a restart finds every acknowledged increment and counts none twice', async () => {
  const start = await directory();
  const whole = start.clone();
  expect(await script(whole)).toMatchObject({ acknowledged: 255, asked: 255, refused: [] });
  const random = streams(1)('crashes');
  const codes = new Set<string>();
  for (const error of errors) {
    for (let nth = 1; nth <= whole.operations.length; nth++) {
      const files = start.clone();
      files.fail('', error, nth);
      const { acknowledged, asked, refused, sim } = await script(files);
      for (const code of refused) codes.add(code);
      const shown = sim?.value('likes') ?? acknowledged;
      expect([shown & acknowledged, shown & ~asked]).toEqual([acknowledged, 0]);
      const left = [
        files.clone(),
        ...[nothing, everything, (bound: number) => below(random, bound)].map((choose) =>
          files.crash(choose),
        ),
      ];
      for (const remains of left) {
        const value = (await SimDiskStore.begin(remains)).value('likes');
        expect(value & acknowledged, `operation ${nth}: ${files.operations[nth - 1]}`).toBe(acknowledged);
        expect(value & ~asked).toBe(0);
      }
    }
  }
  expect(codes).toEqual(
    new Set(['unknown_outcome', 'read_only', 'no_space', expect.stringContaining('EIO')]),
  );
});
