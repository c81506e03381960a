/** Tests a store with many visitors on a disk of a fixed size, which another program shares. */
import { beforeAll, describe, expect, test, vi } from 'vitest';
import { HOUR_MS, within } from '../../../../src/common/runtime/clock.ts';
import { below, pick, streams } from '../../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { killed, range, segmentsOf, stopped, trickle } from '../../../support/store/long-log.ts';
import { DiskError, MemoryFiles } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';
import { scaled } from '../../../support/suite.ts';

/** This stands for 16 MiB. A segment is full at twice this size. */
const minLogBytes = 2 ** 17;
const options = { minLogBytes, limits: { windowMs: 24 * HOUR_MS } };

const VISITORS = 100_000;
const COPY_BYTES = 16 * VISITORS;
const TRUNCATION_BYTES = COPY_BYTES + minLogBytes;
/** A start or a repair copies the newest segment, which can be nearly full before it gets a record of about 1 MiB. */
const REPAIR_BYTES = 2 * minLogBytes + 1_150_000;
/** The size that "Sizing" in the manual asks for. */
const DISK_BYTES = 4 * minLogBytes + 5 * COPY_BYTES;

const OLDEST = 'counters-000001.log';
const NO_ROOM = /^the disk is nearly full/;

/** Increments `jobs` once for each of these visitors. */
const visit = (sim: SimDiskStore, from: number, count: number, id?: string) =>
  sim.run(
    sim.addAll(
      range(from, count).map((n) => ({ key: 'jobs', amount: 1, once: `${n}` })),
      id,
    ),
  );

/** These increments take about 10 kB in the log. */
const PLAIN = range(0, 45).map((n) => ({ key: `${n}`.padEnd(200, 'x'), amount: 1 }));

/** Sends plain increments while `goesOn` is true. Resolves with false if one is refused. */
async function addWhile(sim: SimDiskStore, goesOn: () => boolean): Promise<boolean> {
  while (goesOn()) {
    if (typeof (await sim.run(sim.addAll(PLAIN))) === 'string') return false;
    await sim.pass(1);
  }
  return true;
}

const logBytes = (sim: SimDiskStore): number => sim.store.statistics.logBytes;

/** Adds to the log until a truncation is due. Resolves with false if an increment is refused. */
const outgrow = (sim: SimDiskStore): Promise<boolean> =>
  addWhile(sim, () => logBytes(sim) < 3.05 * COPY_BYTES && sim.files.names().includes(OLDEST));

/** Starts a server on a roomy disk, repeats all visitors, and resolves with how many count again. */
async function recounted(files: MemoryFiles): Promise<number> {
  files.space.totalBytes = Infinity;
  const sim = await SimDiskStore.begin(files, options);
  await visit(sim, 0, VISITORS);
  sim.end();
  return sim.value('jobs') - VISITORS;
}

/** The files of a store whose first truncation is nearly due. */
let nearlyDue: MemoryFiles;

beforeAll(async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), options);
  for (let from = 0; from < VISITORS; from += 1000) await visit(sim, from, 1000);
  await addWhile(sim, () => logBytes(sim) < 2.98 * COPY_BYTES);
  await sim.pass(HOUR_MS);
  nearlyDue = killed(sim);
  nearlyDue.space.totalBytes = DISK_BYTES;
});

async function withFree(bytes: number): Promise<SimDiskStore> {
  const sim = await SimDiskStore.begin(nearlyDue.clone(), options);
  sim.files.leaveFree(bytes);
  return sim;
}

/** Resolves with a store whose truncation is due, on a disk that has room for a repair but not for the copy. */
async function waiting(): Promise<SimDiskStore> {
  const sim = await withFree(0.85 * COPY_BYTES);
  expect(await outgrow(sim)).toBe(true);
  return sim;
}

describe('a store whose disk has no room for a copy of its visitors', () => {
  test('keeps counting and taking snapshots, and copies nothing', async () => {
    const sim = await waiting();
    const { snapshots } = sim.store.statistics;
    expect(await trickle(sim, 60)).toBeLessThan(0.05 * COPY_BYTES);
    expect([sim.value('other'), sim.failures]).toEqual([60, []]);
    expect(sim.store.statistics.snapshots).toBeGreaterThan(snapshots);
    expect(await recounted(killed(sim))).toBe(0);
  });

  test('warns once an hour how much room it needs, and that the files of the log must stay', async () => {
    const sim = await waiting();
    await trickle(sim, 60);
    expect(sim.warnings).toEqual([
      expect.stringMatching(/until 2 MB are free.* not delete the \.log files or counters\.json/),
    ]);
    await sim.pass(HOUR_MS);
    await trickle(sim, 60);
    expect(sim.warnings).toEqual([expect.stringMatching(NO_ROOM), expect.stringMatching(NO_ROOM)]);
  });

  test('does not ask for the room, start a segment or take a snapshot at every commit', async () => {
    const sim = await waiting();
    const { mock } = vi.spyOn(sim.files, 'freeBytes');
    const [segments, { snapshots }] = [segmentsOf(sim.files), sim.store.statistics];
    for (let commit = 0; commit < 500; commit++) {
      await sim.run(sim.add('other'));
      await sim.pass(20);
    }
    expect(sim.value('other')).toBe(500);
    expect(mock.calls.length).toBeLessThanOrEqual(3);
    expect(segmentsOf(sim.files).length).toBeLessThanOrEqual(segments.length + 1);
    expect(sim.store.statistics.snapshots).toBeLessThanOrEqual(snapshots + 1);
  });

  test('truncates its log within seconds of getting the room, although its next snapshot is far off', async () => {
    const sim = await waiting();
    // With 50 kB of counters, snapshots are over a minute apart.
    await sim.run(sim.addAll(range(0, 250).map((n) => ({ key: `${n}`.padEnd(200, 'y'), amount: 1 }))));
    await sim.pass(60_000);
    sim.files.leaveFree(0.85 * COPY_BYTES);
    await trickle(sim, 1);
    sim.files.leaveFree(TRUNCATION_BYTES + 10_000);
    await trickle(sim, 7);
    expect(logBytes(sim)).toBeLessThan(1.1 * COPY_BYTES);
    expect(await recounted(killed(sim))).toBe(0);
  });

  test('keeps its segments at a stop, writes its snapshot, and starts again', async () => {
    const sim = await waiting();
    const [segments, bytes] = [segmentsOf(sim.files), sim.files.usedBytes];
    await sim.run(sim.add('last'));
    const files = await stopped(sim);
    expect(sim.failures).toEqual([]);
    expect(segmentsOf(files)).toEqual(expect.arrayContaining(segments));
    expect(files.usedBytes).toBeLessThan(bytes + 2000);
    expect(files.contents()['counters.json']).toContain('"last"');
    expect(await recounted(files)).toBe(0);
  });

  test('truncates its log at a stop that follows at once when it has got the room', async () => {
    const sim = await waiting();
    sim.files.leaveFree(DISK_BYTES);
    expect((await stopped(sim)).usedBytes).toBeLessThan(1.1 * COPY_BYTES);
  });

  test('counts again after an outage once there is room for a repair, and does not take that room', async () => {
    const sim = await waiting();
    await addWhile(sim, () => true);
    expect(await sim.run(sim.add('other'))).toBe('no_space');
    sim.files.leaveFree(REPAIR_BYTES);
    await sim.pass(2000);
    await trickle(sim, 60);
    expect(sim.value('other')).toBe(60);
    expect(sim.files.freeBytes()).toBeGreaterThan(0.9 * REPAIR_BYTES);
  });
});

describe('a truncation', () => {
  test.each([
    { visitors: VISITORS, bytes: COPY_BYTES + minLogBytes },
    { visitors: 1000, bytes: 2 * 16_000 },
  ])(
    'of $visitors visitors begins with $bytes bytes free, and not with fewer',
    async ({ visitors, bytes }) => {
      const sim = await SimDiskStore.begin(new MemoryFiles(), options);
      await visit(sim, 0, visitors);
      const files = killed(sim);
      const beginsWith = async (freeBytes: number): Promise<boolean> => {
        const next = await SimDiskStore.begin(files.clone(), options);
        next.files.freeBytes = () => freeBytes;
        return !(await stopped(next)).names().includes(OLDEST);
      };
      expect([await beginsWith(bytes - 1), await beginsWith(bytes)]).toEqual([false, true]);
    },
  );

  test('does not begin if another program takes the room during the snapshot', async () => {
    const sim = await withFree(DISK_BYTES);
    sim.files.before = async (operation) => {
      if (operation.startsWith('rename counters.json.tmp')) sim.files.leaveFree(COPY_BYTES / 2);
    };
    expect(await outgrow(sim)).toBe(true);
    await trickle(sim, 10);
    expect([sim.failures, sim.warnings]).toEqual([[], [expect.stringMatching(NO_ROOM)]]);
  });

  test.each<[string, () => number]>([
    ['reports no room at all, as it does for root on reserved blocks', () => 0],
    [
      'cannot tell its room',
      () => {
        throw new DiskError('ENOSYS');
      },
    ],
  ])('is tried if the file system %s', async (_, freeBytes) => {
    const sim = await withFree(DISK_BYTES);
    sim.files.freeBytes = freeBytes;
    await outgrow(sim);
    await sim.pass(1000);
    expect(logBytes(sim)).toBeLessThan(1.1 * COPY_BYTES);
    expect(sim.warnings).toEqual([]);
  });
});

/** Takes the directory away until a snapshot has noticed that, and puts it back with one bit changed. */
async function putBackChanged(sim: SimDiskStore): Promise<void> {
  await sim.run(sim.add('other'));
  const list = vi.spyOn(sim.files, 'list').mockRejectedValue(new DiskError('ENOENT'));
  await sim.pass(60_000);
  expect(sim.store.failure?.message).toContain('missing');
  list.mockRestore();
  sim.files.flip(OLDEST, 80_000);
}

describe.each<[string, (sim: SimDiskStore) => unknown]>([
  ['is missing', ({ files }) => files.delete(OLDEST)],
  ['is shortened', ({ files }) => files.put(OLDEST, files.bytes(OLDEST).subarray(0, -1))],
  ['has been put back', putBackChanged],
])('if an older segment %s, a store that is waiting for room', (_, damage) => {
  /** The disk has room for the copy, but not for the margin. */
  async function damaged(): Promise<SimDiskStore> {
    const sim = await waiting();
    await damage(sim);
    sim.files.leaveFree(COPY_BYTES + minLogBytes / 2);
    return sim;
  }

  test('saves its visitors at its next snapshot', async () => {
    const sim = await damaged();
    await trickle(sim, 60);
    expect(await recounted(killed(sim))).toBe(0);
  });

  test('saves its visitors at a stop', async () => {
    expect(await recounted(await stopped(await damaged()))).toBe(0);
  });

  test('reports a failure, and does not say that the counts are saved, if the copy does not fit at a stop', async () => {
    const sim = await damaged();
    sim.files.leaveFree(COPY_BYTES / 2);
    await stopped(sim);
    expect(sim.failures).toContainEqual(expect.objectContaining({ code: 'ENOSPC' }));
    expect(sim.warnings.join()).not.toContain('counts saved');
  });
});

/** Resolves with a store that has counted ten more, on a disk where its log can grow but no other file can be written. */
async function withFailingSnapshots(code = 'ENOSPC'): Promise<SimDiskStore> {
  const sim = await withFree(DISK_BYTES);
  sim.files.before = async (operation) => {
    if (/^append \S+\.tmp /.test(operation)) throw new DiskError(code);
  };
  expect(await sim.run(sim.add('other', 10))).toBe(10);
  return sim;
}

const NO_LOSS = /No increments are lost/;
const adviceOn = (finding: string) =>
  expect.stringMatching(
    `${OLDEST} has been ${finding}.*free some space.*stop the clients.*backup.*before you stop`,
  );

describe.each<[string, (files: MemoryFiles) => void]>([
  ['deleted', (files) => files.delete(OLDEST)],
  ['shortened', (files) => files.put(OLDEST, files.bytes(OLDEST).subarray(0, -1))],
  [
    'shortened or extended',
    (files) => files.put(OLDEST, Buffer.concat([files.bytes(OLDEST), Buffer.from('x')])),
  ],
])('if an older segment has been %s, and the disk is full,', (finding, damage) => {
  test('a stop whose snapshot fails ends in a failure, names the segment, and says that the counts are not saved', async () => {
    const sim = await withFailingSnapshots();
    damage(sim.files);
    await stopped(sim);
    expect(sim.store.failure).toBeDefined();
    expect(sim.explanations.at(-1)).toContain('the counts were not saved');
    expect(String(sim.failures.at(-1))).toContain(`${OLDEST} has been ${finding}`);
    expect(sim.warnings).toEqual([]);
  });

  test('failed snapshots name the segment once, and say how to save the counts, while the store keeps counting', async () => {
    const sim = await withFailingSnapshots();
    damage(sim.files);
    await trickle(sim, 120);
    expect([sim.value('other'), sim.warnings]).toEqual([130, [adviceOn(finding)]]);
    expect(sim.warnings.join()).not.toMatch(/rewrit|are lost/);
  });

  test('a failed snapshot names the segment although an earlier failure has been logged', async () => {
    const sim = await withFailingSnapshots();
    await trickle(sim, 60);
    damage(sim.files);
    await trickle(sim, 60);
    expect(sim.warnings).toEqual([expect.stringMatching(NO_LOSS), adviceOn(finding)]);
  });

  test('a failed snapshot names the segment although the store already refuses increments', async () => {
    const sim = await withFree(0);
    expect(await sim.run(sim.add('other'))).not.toBe(1);
    damage(sim.files);
    sim.files.leaveFree(0);
    await sim.pass(60_000);
    expect(sim.warnings).toEqual([adviceOn(finding)]);
    await stopped(sim);
    expect(sim.explanations.at(-1)).toContain('the counts were not saved');
  });

  test('a snapshot whose truncation does not fit names the segment, and does not claim to rewrite the log', async () => {
    const sim = await withFree(DISK_BYTES);
    damage(sim.files);
    sim.files.leaveFree(COPY_BYTES / 2);
    await trickle(sim, 60);
    expect(sim.warnings).toEqual([adviceOn(finding)]);
  });

  test('freeing space as advised lets a stop save every count and every visitor', async () => {
    const sim = await withFailingSnapshots();
    damage(sim.files);
    await sim.pass(60_000);
    sim.files.before = () => Promise.resolve();
    const files = await stopped(sim);
    expect([sim.store.failure, sim.failures]).toEqual([undefined, []]);
    expect((await SimDiskStore.begin(files.clone(), options)).value('other')).toBe(10);
    expect(await recounted(files)).toBe(0);
  });
});

test('a snapshot that fails in an emptied directory does not blame an older segment, because the directory is missing', async () => {
  const sim = await withFailingSnapshots();
  for (const name of sim.files.names()) sim.files.delete(name);
  await sim.pass(60_000);
  expect(sim.store.failure?.message).toContain('missing');
  expect(sim.warnings.join()).not.toContain(OLDEST);
});

test('a snapshot that fails beside a deleted segment does not ask for space if the disk is not full', async () => {
  const sim = await withFailingSnapshots('EIO');
  sim.files.delete(OLDEST);
  await sim.pass(60_000);
  expect(sim.warnings).toEqual([expect.stringMatching(/EIO.*has been deleted.*: fix that error.*backup/)]);
});

test.each<[string, (files: MemoryFiles) => unknown]>([
  ['are intact', () => {}],
  [
    'cannot be examined',
    (files) =>
      vi.spyOn(files, 'sizeOf').mockImplementation(() => {
        throw new DiskError('EIO');
      }),
  ],
])(
  'a stop whose snapshot fails only warns if the segments %s, and the next start has every count',
  async (_, prepare) => {
    const sim = await withFailingSnapshots();
    prepare(sim.files);
    const files = await stopped(sim);
    expect([sim.store.failure, sim.failures, sim.warnings]).toEqual([
      undefined,
      [],
      [expect.stringMatching(NO_LOSS)],
    ]);
    expect((await SimDiskStore.begin(files, options)).value('other')).toBe(10);
  },
);

test('a stop replaces the only segment if it has just been put back, although the disk reports too little room', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), options);
  await visit(sim, 0, 1000);
  await putBackChanged(sim);
  sim.files.freeBytes = () => 1;
  const next = await SimDiskStore.begin(await stopped(sim), options);
  await visit(next, 0, 1000);
  expect(next.value('jobs')).toBe(1000);
});

/** Frees the room for a repair, unless there is more. If the log itself has filled the disk, the disk is enlarged. */
function makeRoom(files: MemoryFiles): void {
  files.space.totalBytes = Math.max(files.space.totalBytes, files.usedBytes + REPAIR_BYTES);
  files.leaveFree(Math.max(files.freeBytes(), REPAIR_BYTES));
}

test.each(range(Number(process.env['FUZZ_SEED'] ?? 1), scaled(40, 6)))(
  'while another program fills and frees the disk, stops and kills lose no count and no id, and the room for a repair is enough to count again (seed %i)',
  async (seed) => {
    const random = streams(seed)('operator');
    let sim = await withFree(pick(random, [0.2, 0.8, 1.05]) * COPY_BYTES);
    let visitors = VISITORS;
    /** The requests with new visitors. Each has an idempotency key, and also increments `keyed`, which shows a lost key. */
    const requests: (() => Promise<unknown>)[] = [];

    async function restart(files: MemoryFiles): Promise<void> {
      makeRoom(files);
      const clock = new VirtualClock();
      const opening = SimDiskStore.open(files, { ...options, clock });
      sim = await clock.run(
        within(clock, 1000, opening, () => expect.unreachable('the start waits for room')),
      );
    }

    /** Sends new visitors. If the disk is full, repeats them once there is room for a repair. */
    async function count(): Promise<void> {
      const [from, id] = [visitors, `request-${visitors}`];
      const visits = range(from, 100).map((n) => ({ key: 'jobs', amount: 1, once: `${n}` }));
      const send = () => sim.run(sim.addAll([...visits, { key: 'keyed', amount: 1 }], id));
      visitors += visits.length;
      requests.push(send);
      if (typeof (await send()) !== 'string') return;
      makeRoom(sim.files);
      await sim.pass(2000);
      expect(await send()).toBeInstanceOf(Array);
      const failures = sim.failures.length;
      await trickle(sim, 40);
      expect(sim.failures).toHaveLength(failures);
    }

    const steps: (() => unknown)[] = [
      () => sim.files.leaveFree(pick(random, [0, 0.01, 0.3, 0.9, 1.05, 1.2]) * COPY_BYTES),
      () => {
        let batches = below(random, 150);
        return addWhile(sim, () => batches-- > 0);
      },
      () => sim.pass(below(random, 40_000)),
      async () => restart(await stopped(sim)),
      // The power fails at some step of a stop, which can be in the middle of its truncation.
      async () => {
        let left = below(random, 60);
        sim.files.before = () => (left-- > 0 ? Promise.resolve() : new Promise(() => {}));
        void sim.store.close();
        await sim.pass(1);
        sim.end();
        await restart(sim.files.crash((bound) => below(random, bound)));
      },
      () => restart(killed(sim)),
    ];
    for (let step = 0; step < 15; step++) {
      await pick(random, [...steps, ...steps.slice(0, 2)])();
      await count();
      expect([sim.value('jobs'), sim.value('keyed')]).toEqual([visitors, requests.length]);
    }

    const files = killed(sim);
    files.space.totalBytes = Infinity;
    sim = await SimDiskStore.begin(files, options);
    for (const send of requests) await send();
    await visit(sim, 0, visitors);
    expect([sim.value('jobs'), sim.value('keyed')]).toEqual([visitors, requests.length]);
  },
);
