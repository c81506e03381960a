import { describe, expect, test } from 'vitest';
import { MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore, WINDOW_MS } from '../../../support/store/sim-disk-store.ts';

const LOG = 'counters-000001.log';

/** Restarts the server after a power loss that discards all unsynced data. */
const restarted = ({ files, clock }: SimDiskStore): Promise<SimDiskStore> =>
  SimDiskStore.begin(files.crash(nothing), { clock });

describe('a retry with the same idempotency key', () => {
  test('gets the same response after a restart, with and without a snapshot', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 3, 'once'));
    await sim.run(sim.add('likes', 1));
    const second = await restarted(sim);
    expect(await second.run(second.add('likes', 3, 'once'))).toBe(3);
    await second.pass(1000);
    expect(second.store.statistics.snapshots).toBe(1);
    const third = await restarted(second);
    expect(await third.run(third.add('likes', 3, 'once'))).toBe(3);
    expect(third.value('likes')).toBe(4);
  });

  test.each([
    ['waits to be written', 0],
    ['is being written', 1],
  ])(
    'that arrives while the first attempt %s resolves together with that attempt, and counts once',
    async (_, elapsedMs) => {
      const sim = await SimDiskStore.begin(new MemoryFiles());
      const release = sim.files.hold(`append ${LOG}`);
      const answers: unknown[] = [];
      const ask = (): Promise<unknown> => sim.add('likes', 3, 'once').then((answer) => answers.push(answer));
      const requests = [ask()];
      if (elapsedMs > 0) await sim.pass(elapsedMs);
      requests.push(ask(), ask());
      await sim.pass(5);
      expect(answers).toEqual([]);
      release();
      await sim.run(Promise.all(requests));
      expect([answers, sim.value('likes'), sim.batches]).toEqual([[3, 3, 3], 3, [1]]);
    },
  );

  test('counts as a new increment once the idempotency window has passed', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 3, 'once'));
    await sim.pass(WINDOW_MS - 1);
    expect(await sim.run(sim.add('likes', 3, 'once'))).toBe(3);
    await sim.pass(1);
    expect(await sim.run(sim.add('likes', 4, 'once'))).toBe(7);
    expect(await sim.run(sim.add('likes', 4, 'once'))).toBe(7);
    const next = await restarted(sim);
    expect(await next.run(next.add('likes', 4, 'once'))).toBe(7);
  });

  test('of a batch that repeats counters gets the same value for each increment, before and after a restart', async () => {
    const increments = ['a', 'b', 'a', 'c', 'b', 'a'].map((key, at) => ({ key, amount: at + 1 }));
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.store.raiseTo('b', 100));
    const values = await sim.run(sim.addAll(increments, 'batch'));
    expect(values).toEqual([1, 102, 4, 4, 107, 10]);
    expect(await sim.run(sim.addAll(increments, 'batch'))).toEqual(values);
    const next = await restarted(sim);
    expect(await next.run(next.addAll(increments, 'batch'))).toEqual(values);
  });
});

test('a refused request leaves no idempotency record', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), { limits: { maxCounters: 1 } });
  expect(
    await sim.run(
      sim.addAll(
        [
          { key: 'a', amount: 1 },
          { key: 'b', amount: 1 },
        ],
        'id',
      ),
    ),
  ).toBe('too_many_counters');
  expect(await sim.run(sim.add('a', 1, 'id'))).toBe(1);
});

test('an increment and its idempotency record are stored atomically, so a retry counts once after a power loss at any byte', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  const release = sim.files.hold(`sync ${LOG}`);
  const request = sim.add('likes', 3, 'once');
  await sim.pass(1);
  for (let kept = 0; kept < 150; kept++) {
    const next = await SimDiskStore.begin(
      sim.files.crash((bound) => Math.min(kept, bound - 1)),
      { clock: sim.clock },
    );
    expect(await next.run(next.add('likes', 3, 'once'))).toBe(3);
    expect(next.value('likes')).toBe(3);
  }
  release();
  await sim.run(request);
});

describe('idempotency records', () => {
  const limits = { maxIdempotencyRecords: 2 };

  test('of a client that numbers its requests never reach the limit, and late copies are still refused after a crash', async () => {
    const files = new MemoryFiles();
    const sim = await SimDiskStore.begin(files, { limits, minLogBytes: 1000 });
    for (let n = 1; n <= 100; n++) {
      expect(await sim.run(sim.add('likes', 1, `c;n=${n};done=${n - 1}`))).toBe(n);
      if (n % 10 === 0) await sim.pass(600);
    }
    const next = await SimDiskStore.begin(files.crash(nothing), { clock: sim.clock, limits });
    expect(next.store.statistics.idempotencyRecords).toBe(1);
    expect(await next.run(next.add('likes', 1, 'c;n=100;done=99'))).toBe(100);
    for (const n of [1, 42, 99]) {
      expect(await next.run(next.add('likes', 1, `c;n=${n};done=${n - 1}`))).toBe('idempotency_key_reused');
    }
    expect(next.value('likes')).toBe(100);
  });

  test('never exceed the limit, counting those that are not committed yet', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { limits });
    const release = sim.files.hold(`sync ${LOG}`);
    const first = sim.add('likes', 1, 'a');
    await sim.pass(1);
    const rest = [sim.add('likes', 1, 'b'), sim.add('likes', 1, 'c'), sim.add('likes', 1)];
    release();
    expect(await sim.run(Promise.all([first, ...rest]))).toEqual([1, 2, 'too_many_idempotency_keys', 3]);
    expect(await sim.run(sim.add('likes', 1, 'c'))).toBe('too_many_idempotency_keys');
    expect(await sim.run(sim.add('likes', 1, 'a'))).toBe(1);
    expect(sim.value('likes')).toBe(3);
  });

  test('make room for new keys when their window has passed', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { limits });
    await sim.run(sim.add('likes', 1, 'a'));
    await sim.pass(10);
    await sim.run(sim.add('likes', 1, 'b'));
    await sim.pass(WINDOW_MS - 10);
    expect(await sim.run(Promise.all([sim.add('likes', 1, 'c'), sim.add('likes', 1, 'd')]))).toEqual([
      3,
      'too_many_idempotency_keys',
    ]);
    expect(sim.store.statistics.idempotencyRecords).toBe(2);
  });

  test('expire oldest first, even after a restart and after an expired key was used again', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { limits });
    await sim.run(sim.add('likes', 1, 'a'));
    await sim.pass(10);
    await sim.run(sim.add('likes', 1, 'b'));
    await sim.pass(WINDOW_MS - 10);
    expect(await sim.run(sim.add('likes', 1, 'a'))).toBe(3);
    const next = await SimDiskStore.begin(sim.files.crash(nothing), { clock: sim.clock, limits });
    await next.pass(10);
    expect(await next.run(next.add('likes', 1, 'c'))).toBe(4);
    expect(await next.run(next.add('likes', 1, 'a'))).toBe(3);
  });

  test('all survive a restart, and still count toward the limit', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { limits });
    await sim.run(Promise.all([sim.add('likes', 1, 'a'), sim.add('likes', 1, 'b')]));
    const next = await SimDiskStore.begin(sim.files.crash(nothing), { clock: sim.clock, limits });
    expect(await next.run(next.add('likes', 1, 'c'))).toBe('too_many_idempotency_keys');
    expect(await next.run(next.add('likes', 1, 'b'))).toBe(2);
  });
});

describe('a request that is addressed to an earlier name of this disk', () => {
  test('is accepted if the disk counted under that name before it took a random replica id', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    const name = sim.store.disk;
    await sim.run(sim.add('likes'));
    const next = await restarted(sim);
    await next.run(next.store.useRandomReplicaId());
    const last = await restarted(next);
    expect(last.store.disk).not.toBe(name);
    expect([name, last.store.disk].map((each) => last.store.isFor(each, 'new'))).toEqual([true, true]);
    expect(last.store.isFor('another name', 'new')).toBe(false);
  });

  test.each([
    ['took a random replica id before it counted anything', (files: MemoryFiles) => files.crash(nothing)],
    ['has been copied, as when a server moves', (files: MemoryFiles) => files.copy()],
  ])('is accepted only while its idempotency record exists, if the disk %s', async (_, end) => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    const name = sim.store.disk;
    await sim.run(sim.store.useRandomReplicaId());
    await sim.run(sim.add('likes', 1, 'known'));
    const next = await SimDiskStore.begin(end(sim.files), { clock: sim.clock });
    expect(next.store.disk).not.toBe(name);
    expect(['known', 'new'].map((id) => next.store.isFor(name, id))).toEqual([true, false]);
    await next.pass(WINDOW_MS);
    expect(next.store.isFor(name, 'known')).toBe(false);
  });
});
