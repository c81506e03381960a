/** Tests when the log is truncated, what that writes, and that no segment is optional while it has the only copy of an id. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { HOUR_MS, pause } from '../../../../src/common/runtime/clock.ts';
import { IdempotencyRecords } from '../../../../src/server/store/idempotency.ts';
import { VisitTable } from '../../../../src/server/store/visit-table.ts';
import { look } from '../../../support/store/data-directory.ts';
import {
  appendsOf,
  killed,
  range,
  segmentsOf,
  stopped,
  trickle,
  writtenTo,
} from '../../../support/store/long-log.ts';
import { DiskError, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { orRefusal, SimDiskStore, type SimDiskStoreOptions } from '../../../support/store/sim-disk-store.ts';

const DAY_MS = 24 * HOUR_MS;
/** With this setting, a segment is full at 20,000 bytes. */
const minLogBytes = 10_000;
const limits = { windowMs: DAY_MS, onceWindowMs: DAY_MS, maxIdempotencyRecords: 100_000 };
const options = { minLogBytes, limits };

/** A kind of id. `send` increments `jobs` once for each of the ids with these numbers. */
interface Kind {
  readonly kind: string;
  /** The size of one id, as "Sizing" in the manual gives it. */
  readonly bytes: number;
  readonly send: (sim: SimDiskStore, numbers: readonly number[]) => Promise<unknown>;
}

const VISITORS: Kind = {
  kind: 'visitors',
  bytes: 16,
  send: (sim, numbers) => sim.addAll(numbers.map((n) => ({ key: 'jobs', amount: 1, once: `${n}` }))),
};
const fingerprint = 'f'.repeat(22);
const KEYS: Kind = {
  kind: 'idempotency keys',
  bytes: 55 + 8,
  send: (sim, numbers) =>
    Promise.all(
      numbers.map((n) => {
        const id = `${n}`.padStart(8, '0');
        return orRefusal(sim.store.increment([{ key: 'jobs', amount: 1 }], { id, fingerprint }));
      }),
    ),
};

/** Sends the ids with the numbers from `from` on, in a hundred steps that each leave time for a snapshot. */
async function fill(sim: SimDiskStore, { send }: Kind, from: number, count: number): Promise<void> {
  for (let step = 0; step < 100; step++) {
    await sim.run(send(sim, range(from + (step * count) / 100, count / 100)));
    if (step % 5 === 4) await sim.pass(1000);
  }
}

describe.each([VISITORS, KEYS])('a store whose $kind fill several segments', (kind) => {
  const COUNT = 100 * Math.round(1000 / kind.bytes);
  const DATA_BYTES = COUNT * kind.bytes;

  async function large(settings: SimDiskStoreOptions = options): Promise<SimDiskStore> {
    const sim = await SimDiskStore.begin(new MemoryFiles(), settings);
    await fill(sim, kind, 0, COUNT);
    expect(segmentsOf(sim.files).length).toBeGreaterThan(3);
    return sim;
  }

  /** Starts a server and repeats all ids. Resolves with how many count again, or with 'refused' if it does not start. */
  async function recounted(files: MemoryFiles): Promise<number | 'refused'> {
    if ((await look(files)) instanceof Error) return 'refused';
    const sim = await SimDiskStore.begin(files, options);
    await sim.run(kind.send(sim, range(0, COUNT)));
    sim.end();
    return sim.value('jobs') - COUNT;
  }

  /** Makes plain increments until the oldest segment is deleted. Calls `before` at each file operation. */
  async function outgrow(sim: SimDiskStore, before: (operation: string) => void = () => {}): Promise<void> {
    const [oldest = ''] = segmentsOf(sim.files);
    sim.files.before = async (operation) => before(operation);
    for (let count = 0; sim.files.names().includes(oldest); count++) {
      expect(count).toBeLessThan(1000);
      await sim.run(sim.add('x'.repeat(250)));
      await sim.pass(1);
    }
    await sim.pass(1000);
  }

  test('writes less than twice their size while they are added', async () => {
    expect(writtenTo((await large()).files)).toBeLessThan(2 * DATA_BYTES);
  });

  test.each<[string, (sim: SimDiskStore) => Promise<SimDiskStore>]>([
    ['after they were added', async (sim) => sim],
    ['after a stop and a start', async (sim) => SimDiskStore.begin(await stopped(sim), options)],
    ['after a kill and a start', (sim) => SimDiskStore.begin(killed(sim), options)],
    ['after a truncation', (sim) => outgrow(sim).then(() => sim)],
  ])('writes less than 1 kB for an increment and its snapshot %s', async (_, prepare) => {
    const sim = await prepare(await large());
    const { snapshots } = sim.store.statistics;
    expect(await trickle(sim, 20)).toBeLessThan(20 * 1000);
    expect(sim.store.statistics.snapshots).toBeGreaterThan(snapshots + 3);
    expect(await recounted(killed(sim))).toBe(0);
  });

  test('reads its files hardly more often for one increment a second than an empty store does', async () => {
    const readsOf = async (sim: SimDiskStore): Promise<number> => {
      const { mock } = vi.spyOn(sim.files, 'pieces');
      await trickle(sim, 60);
      return mock.calls.length;
    };
    const empty = await SimDiskStore.begin(new MemoryFiles());
    expect(await readsOf(await large())).toBeLessThan(2.5 * (await readsOf(empty)));
  });

  test('truncates its log when the log has grown to three times their size, and not before', async () => {
    const sim = await large();
    let mostBytes = 0;
    await outgrow(sim, (operation) => {
      if (operation === 'create counters.json.tmp')
        mostBytes = Math.max(mostBytes, sim.store.statistics.logBytes);
    });
    expect(mostBytes / DATA_BYTES).toSatisfy((ratio) => ratio > 2.9 && ratio < 3.1);
    expect(sim.store.statistics.logBytes).toBeLessThan(1.1 * DATA_BYTES);
  });

  test('truncates its log at the first plain increment after they have all expired', async () => {
    const sim = await large();
    await sim.pass(DAY_MS + HOUR_MS);
    await trickle(sim, 1);
    expect(sim.files.usedBytes).toBeLessThan(1000);
  });

  test('truncates its log at a stop, so that restarts leave no segments behind', async () => {
    let sim = await large();
    for (let restart = 0; restart < 5; restart++) {
      const before = segmentsOf(sim.files);
      await trickle(sim, 1);
      const files = await stopped(sim);
      expect(segmentsOf(files).filter((name) => before.includes(name))).toEqual([]);
      expect(files.usedBytes).toBeLessThan(1.1 * DATA_BYTES);
      sim = await SimDiskStore.begin(files, options);
    }
    expect(await recounted(killed(sim))).toBe(0);
  });

  test('never takes more than five times their size on the disk while they expire and are replaced', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), options);
    let mostBytes = 0;
    sim.files.before = async () => void (mostBytes = Math.max(mostBytes, sim.files.usedBytes));
    // A visitor is remembered for up to 25 hours.
    const perHour = Math.floor(COUNT / 25);
    for (let hour = 0; hour < 200; hour++) {
      await sim.run(kind.send(sim, range(hour * perHour, perHour)));
      await sim.pass(HOUR_MS);
    }
    expect(mostBytes).toBeLessThan(5 * DATA_BYTES);
    // Each id is written once, and half as many copies are made.
    expect(writtenTo(sim.files)).toBeLessThan(2 * 200 * perHour * kind.bytes);
  });

  test('never takes more than four segments beyond five times their size after one kill at any step of a truncation', async () => {
    const sim = await large();
    const kills: MemoryFiles[] = [];
    await outgrow(sim, () => {
      if (sim.store.statistics.logBytes > 3 * DATA_BYTES) kills.push(sim.files.clone());
    });
    expect(kills.length).toBeGreaterThan(10);
    for (const files of kills) {
      let mostBytes = 0;
      files.before = async () => void (mostBytes = Math.max(mostBytes, files.usedBytes));
      const next = await SimDiskStore.begin(files, options);
      await trickle(next, 1);
      await stopped(next);
      expect(mostBytes).toBeLessThan(4 * minLogBytes + 5 * DATA_BYTES);
    }
  });

  test('does not start without its oldest segment after a snapshot that has not truncated the log', async () => {
    const sim = await large();
    const { snapshots } = sim.store.statistics;
    while (sim.store.statistics.snapshots === snapshots) await trickle(sim, 1);
    const files = killed(sim);
    const [oldest = ''] = segmentsOf(files);
    files.delete(oldest);
    expect(await look(files)).toMatchObject({ message: expect.stringContaining(`${oldest} is missing`) });
  });

  test('counts none of them again if it is killed at any step of a truncation, and then loses its oldest segment', async () => {
    const sim = await large();
    const kills: MemoryFiles[] = [];
    sim.files.before = async () => void kills.push(sim.files.clone());
    await stopped(sim);
    const outcomes = new Set<unknown>();
    for (const files of kills) {
      files.delete(segmentsOf(files)[0] ?? '');
      outcomes.add(await recounted(files));
    }
    expect(outcomes).toEqual(new Set(['refused', 0]));
  });

  describe.each<[string, (files: MemoryFiles, segments: readonly string[]) => void]>([
    ['its oldest segment is deleted', (files, [oldest = '']) => files.delete(oldest)],
    ['a segment in the middle is deleted', (files, [, middle = '']) => files.delete(middle)],
    ['a segment in the middle is emptied', (files, [, middle = '']) => files.put(middle, Buffer.alloc(0))],
    [
      'its oldest segment is shortened',
      (files, [oldest = '']) => files.put(oldest, files.bytes(oldest).subarray(0, -1)),
    ],
    [
      'something is appended to its oldest segment',
      (files, [oldest = '']) => files.put(oldest, Buffer.concat([files.bytes(oldest), Buffer.from('text')])),
    ],
  ])('if %s while it runs,', (_, damage) => {
    test('saves them all at its next snapshot, and does not copy them at later snapshots', async () => {
      const sim = await large();
      damage(sim.files, segmentsOf(sim.files));
      await trickle(sim, 4);
      expect(await recounted(sim.files.crash(nothing))).toBe(0);
      expect(await trickle(sim, 20)).toBeLessThan(20 * 1000);
    });

    test('warns once that files must be left alone', async () => {
      const sim = await large();
      damage(sim.files, segmentsOf(sim.files));
      await trickle(sim, 20);
      expect(sim.warnings).toEqual([
        expect.stringMatching(/^counters-00000[12]\.log has been .*has rewritten its log.*cleaning/),
      ]);
    });

    test('saves them all at a stop', async () => {
      const sim = await large();
      damage(sim.files, segmentsOf(sim.files));
      expect(await recounted(await stopped(sim))).toBe(0);
    });
  });

  test('warns once an hour if a cleaning job keeps deleting its oldest segment', async () => {
    const sim = await large();
    const clean = async (): Promise<number> => {
      sim.files.delete(segmentsOf(sim.files)[0] ?? '');
      await trickle(sim, 5);
      return sim.warnings.length;
    };
    expect([await clean(), await clean()]).toEqual([1, 1]);
    await sim.pass(HOUR_MS);
    expect(await clean()).toBe(2);
  });

  test('does not rely on older segments that were put back after its log had been lost', async () => {
    const sim = await large();
    const segments = segmentsOf(sim.files);
    const copy = sim.files.copy();
    for (const name of segments) sim.files.delete(name);
    await trickle(sim, 5);
    expect(sim.store.failure).toBeDefined();
    copy.flip(segments[0] ?? '', 80_000);
    for (const name of segments) sim.files.put(name, copy.bytes(name));
    await trickle(sim, 10);
    expect(await recounted(killed(sim))).toBe(0);
  });

  test('replaces a segment whose length cannot be read, without a warning', async () => {
    const sim = await large();
    const [oldest = ''] = segmentsOf(sim.files);
    const sizeOfFile = sim.files.sizeOf.bind(sim.files);
    sim.files.sizeOf = (name) => {
      if (name === oldest) throw new DiskError('EIO');
      return sizeOfFile(name);
    };
    await trickle(sim, 4);
    expect(segmentsOf(sim.files)).not.toContain(oldest);
    expect(sim.warnings).toEqual([]);
  });

  test('starts after a kill at any step of a truncation in which a deletion takes effect but reports an error', async () => {
    const sim = await large();
    const kills: MemoryFiles[] = [];
    const remove = sim.files.remove.bind(sim.files);
    sim.files.remove = async (name) => {
      await remove(name);
      if (name === 'counters-000001.log') throw new DiskError('EIO');
    };
    await outgrow(sim, () => {
      if (!sim.files.names().includes('counters-000001.log')) kills.push(sim.files.clone());
    });
    await sim.pass(10_000);
    for (const files of kills) expect(await look(files)).not.toBeInstanceOf(Error);
    expect(await recounted(killed(sim))).toBe(0);
  });

  test('loses none of them if it is killed again and again while it runs and truncates its log', async () => {
    const sim = await large();
    sim.files.hold('create counters.json.tmp');
    while (sim.store.statistics.logBytes < 5 * DATA_BYTES) await sim.run(sim.add('x'.repeat(250)));
    let files = killed(sim);
    const [oldest = ''] = segmentsOf(files);
    for (let steps = 5; files.names().includes(oldest); steps *= 2) {
      expect(steps).toBeLessThan(1000);
      const next = await SimDiskStore.begin(files, options);
      let left = steps;
      files.before = () => (left-- > 0 ? Promise.resolve() : new Promise(() => {}));
      await next.pass(1000);
      files = killed(next);
      expect(await recounted(files.clone())).toBe(0);
    }
  });

  test('saves them all at a stop if all of its files have been deleted', async () => {
    const sim = await large();
    for (const name of sim.files.names()) sim.files.delete(name);
    expect(await recounted(await stopped(sim))).toBe(0);
  });
});

test('a store with little to copy deletes its older segments at the next snapshot, although its log has not outgrown that snapshot', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), options);
  const increments = range(0, 900).map((n) => ({ key: `${n}`.padEnd(30, 'x'), amount: 1 }));
  await sim.run(sim.addAll([...increments, { key: 'jobs', amount: 1, once: 'ann' }]));
  await sim.pass(1000);
  await sim.run(sim.addAll(increments));
  await trickle(sim, 1);
  expect(segmentsOf(sim.files)).toHaveLength(2);
  await sim.pass(HOUR_MS);
  expect(segmentsOf(sim.files)).toHaveLength(1);
});

test('a store with little to copy also warns of a deleted segment', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), options);
  const increments = range(0, 900).map((n) => ({ key: `${n}`.padEnd(30, 'x'), amount: 1 }));
  await sim.run(sim.addAll(increments));
  await sim.pass(1000);
  await sim.run(sim.addAll(increments));
  await trickle(sim, 1);
  const [oldest = ''] = segmentsOf(sim.files);
  sim.files.delete(oldest);
  await sim.pass(HOUR_MS);
  expect(sim.warnings).toEqual([expect.stringContaining(`${oldest} has been deleted`)]);
});

test('a store with a single segment copies nothing at its snapshots', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(VISITORS.send(sim, range(0, 1000)));
  expect(await trickle(sim, 10)).toBeLessThan(10 * 1000);
});

test('a plain increment does not wait until expired idempotency records have been dropped', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), options);
  await sim.run(KEYS.send(sim, range(0, 1000)));
  await sim.pass(DAY_MS);
  await trickle(sim, 1);
  expect(sim.store.statistics.idempotencyRecords).toBe(1000);
});

describe('after a kill of a store whose idempotency records were copied while others arrived,', () => {
  const settings = { minLogBytes, limits: { ...limits, windowMs: 20_000 } };

  /** Sends 200 keys a second to a store whose syncs take time. Calls `check` every five seconds, through two truncations. */
  async function underLoad(check: (sim: SimDiskStore, round: number) => Promise<void>): Promise<void> {
    const sim = await SimDiskStore.begin(new MemoryFiles(), settings);
    sim.files.before = async (operation) => {
      if (operation.startsWith('sync')) await pause(sim.clock, 2);
    };
    const load = async (): Promise<void> => {
      for (let from = 0; ; from += 4)
        await Promise.all([KEYS.send(sim, range(from, 4)), pause(sim.clock, 20)]);
    };
    void load();
    for (let round = 0; round < 20; round++) {
      await sim.pass(5000);
      await check(sim, round);
    }
    expect(sim.files.names()).not.toContain('counters-000001.log');
  }

  test('a start holds hardly more records than the server had', async () => {
    let most = 0;
    const restore = Reflect.get(IdempotencyRecords.prototype, 'restore');
    const spy = vi.spyOn(IdempotencyRecords.prototype, 'restore');
    spy.mockImplementation(function (this: IdempotencyRecords, ...args) {
      restore.apply(this, args);
      most = Math.max(most, this.size);
    });
    onTestFinished(() => spy.mockRestore());
    await underLoad(async (sim) => (await SimDiskStore.begin(sim.files.clone(), settings)).end());
    expect(most).toSatisfy((records) => records >= 4000 && records < 1.2 * 4000);
  });

  test('a retry does not count again if its client has the name of one whose records have just expired', async () => {
    const send = (sim: SimDiskStore, id: string): Promise<unknown> => sim.run(sim.add('reused', 1, id));
    await underLoad(async (sim, round) => {
      const client = `client-${round % 5}`;
      const value = await send(sim, `${client};n=1;done=0`);
      const next = await SimDiskStore.begin(sim.files.clone(), settings);
      expect([await send(next, `${client};n=1;done=0`), next.value('reused')]).toEqual([value, value]);
      next.end();
      await send(sim, `${client};n=2;done=1`);
    });
  });
});

test('a retry does not count again after a kill if its client has the name of one that expired in the same commit', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), { limits });
  for (const id of ['job;n=1;done=0', 'job;n=2;done=1']) await sim.run(sim.add('earlier', 1, id));
  await sim.pass(DAY_MS);
  await sim.run(Promise.all([sim.add('other', 1, 'key'), sim.add('jobs', 1, 'job;n=1;done=0')]));
  const next = await SimDiskStore.begin(killed(sim), { limits });
  expect([next.value('jobs'), await next.run(next.add('jobs', 1, 'job;n=1;done=0'))]).toEqual([1, 1]);
});

test.each([50, 100, 120, 200, 1000])(
  'a store does not keep copying %i idempotency records that are much longer in the log than in memory',
  async (count) => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), options);
    // Equal values take one byte each in memory.
    const increments = range(0, 9).map((n) => ({ key: `${n}`, amount: 1 }));
    await sim.run(sim.addAll(increments.map(({ key }) => ({ key, amount: 2 ** 52 }))));
    await sim.run(
      Promise.all(range(0, count).map((n) => sim.store.increment(increments, { id: `${n}`, fingerprint }))),
    );
    await trickle(sim, 5);
    const next = await SimDiskStore.begin(await stopped(sim), options);
    expect(await trickle(next, 2)).toBeLessThan(2000);
  },
);

describe.each([VISITORS, KEYS])('a truncation that copies 3 MB of $kind', (kind) => {
  const COUNT = 100 * Math.round(30_000 / kind.bytes);

  /** Resolves with a store whose next snapshot truncates the log, because a segment is missing. */
  async function beforeTruncation(): Promise<SimDiskStore> {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { minLogBytes: 2 ** 20, limits });
    await fill(sim, kind, 0, COUNT);
    await sim.pass(10_000);
    sim.files.delete('counters-000001.log');
    sim.files.operations.length = 0;
    return sim;
  }

  test('writes short records while the server runs, so that no increment waits long', async () => {
    const sim = await beforeTruncation();
    expect(await trickle(sim, 1)).toBeGreaterThan(2_000_000);
    expect(Math.max(...appendsOf(sim.files))).toBeLessThan(140_000);
  });

  test('needs few syncs once the server stops, even if it has begun before, and loses none of them', async () => {
    const sim = await beforeTruncation();
    let closed: Promise<void> | undefined;
    sim.files.before = async (operation) => {
      if (/^append .* \d{5}\d*$/.test(operation)) closed ??= sim.store.close();
    };
    await trickle(sim, 1);
    await sim.run(closed ?? Promise.reject(new Error('no truncation has begun')));
    expect(sim.files.operations.filter((each) => each.startsWith('sync ')).length).toBeLessThan(30);
    const next = await SimDiskStore.begin(killed(sim), { limits });
    await next.run(kind.send(next, range(0, COUNT)));
    expect(next.value('jobs')).toBe(COUNT);
  });
});

test('a start never holds many more visitors than the server had, although its log also has expired ones', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), { limits });
  for (let hour = 0; hour < 75; hour++) {
    await sim.pass(HOUR_MS);
    await sim.run(VISITORS.send(sim, range(hour * 100, 100)));
  }
  let most = 0;
  const add = Reflect.get(VisitTable.prototype, 'add');
  const spy = vi.spyOn(VisitTable.prototype, 'add').mockImplementation(function (this: VisitTable, ...args) {
    add.apply(this, args);
    most = Math.max(most, this.size);
  });
  onTestFinished(() => spy.mockRestore());
  const next = await SimDiskStore.begin(killed(sim), { limits });
  expect([next.store.statistics.visitors, most]).toEqual([2500, 2600]);
  await next.run(VISITORS.send(next, range(5000, 2500)));
  expect(next.value('jobs')).toBe(7500);
});

test('a longer window for visitors brings back the expired ones that are still in the log', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), { limits });
  await sim.run(VISITORS.send(sim, [1]));
  await sim.pass(2 * DAY_MS);
  await sim.run(VISITORS.send(sim, [2]));
  expect(sim.store.statistics.visitors).toBe(1);
  const next = await SimDiskStore.begin(killed(sim), { limits: { onceWindowMs: 3 * DAY_MS } });
  expect(next.store.statistics.visitors).toBe(2);
});
