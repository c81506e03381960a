/** Tests increments that count once for each visitor, including across crashes and at the limit on visitors. */
import { expect, test } from 'vitest';
import { restoreBackup } from '../../../../src/server/store/disk/backup.ts';
import { MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore, type SimDiskStoreOptions } from '../../../support/store/sim-disk-store.ts';

const DAY_MS = 86_400_000;

const begin = (options: SimDiskStoreOptions = {}): Promise<SimDiskStore> =>
  SimDiskStore.begin(new MemoryFiles(), options);

/** Restarts the server after a power loss that discards all unsynced data. */
const restarted = (
  { files, clock }: SimDiskStore,
  options: SimDiskStoreOptions = {},
): Promise<SimDiskStore> => SimDiskStore.begin(files.crash(nothing), { clock, ...options });

const like = (sim: SimDiskStore, once: string, key = 'likes', amount = 1): Promise<unknown> =>
  sim.run(sim.addAll([{ key, amount, once }]));

test('a visitor counts only once on each counter, even if a later increment has a different amount', async () => {
  const sim = await begin();
  expect(await like(sim, 'ann', 'likes', 5)).toEqual([5]);
  expect(await like(sim, 'ann', 'likes', 3)).toEqual([5]);
  expect(await like(sim, 'bob')).toEqual([6]);
  expect(await like(sim, 'ann', 'views')).toEqual([1]);
  expect(sim.store.statistics.visitors).toBe(3);
  expect(sim.batches).toEqual([1, 1, 1]);
});

test("a visitor's repeated increment is not acknowledged until the first increment is on the disk", async () => {
  const sim = await begin();
  const release = sim.files.hold('sync counters-000001.log');
  const answers: unknown[] = [];
  const click = (): Promise<unknown> =>
    sim.addAll([{ key: 'likes', amount: 1, once: 'ann' }]).then((values) => answers.push(values));
  const clicks = [click(), click()];
  await sim.pass(5);
  clicks.push(click());
  await sim.pass(5);
  expect(answers).toEqual([]);
  release();
  await sim.run(Promise.all(clicks));
  expect(answers).toEqual([[1], [1], [1]]);
});

test('in a batch, each visitor counts once, and a retry gets the same values', async () => {
  const sim = await begin();
  await like(sim, 'ann');
  const increments = ['ann', 'bob', 'bob', undefined].map((once) => ({
    key: 'likes',
    amount: 2,
    ...(once === undefined ? {} : { once }),
  }));
  expect(await sim.run(sim.addAll(increments, 'id'))).toEqual([1, 3, 3, 5]);
  await like(sim, 'cat');
  expect(await sim.run(sim.addAll(increments, 'id'))).toEqual([1, 3, 3, 5]);
});

test('visitors are still remembered after crashes, after their log segment is deleted, and in a restored backup', async () => {
  let sim = await begin({ minLogBytes: 1000 });
  for (let n = 0; n < 200; n++) {
    await like(sim, `visitor ${n}`);
    if (n % 50 === 49) {
      await sim.pass(1000);
      sim = await restarted(sim, { minLogBytes: 1000 });
    }
  }
  expect(sim.files.names().filter((name) => name.endsWith('.log'))).not.toContain('counters-000001.log');
  for (let n = 0; n < 200; n++) await like(sim, `visitor ${n}`);
  expect(sim.value('likes')).toBe(200);
  const copy = new MemoryFiles();
  await sim.run(restoreBackup(sim.store.backup(), copy));
  const restored = await SimDiskStore.begin(copy, { clock: sim.clock });
  expect(await like(restored, 'visitor 0')).toEqual([200]);
  expect(await like(restored, 'visitor 200')).toEqual([201]);
});

test('a visitor counts again after the visitor window has passed, but not before', async () => {
  const limits = { onceWindowMs: 2 * DAY_MS };
  const sim = await begin({ limits });
  await like(sim, 'ann');
  await sim.pass(2 * DAY_MS - 1);
  await like(sim, 'bob');
  expect(await like(sim, 'ann')).toEqual([2]);
  await sim.pass(3_600_001);
  await like(sim, 'cat');
  expect(await like(sim, 'ann')).toEqual([4]);
  const next = await restarted(sim, { limits });
  expect(await like(next, 'bob')).toEqual([4]);
});

test('a visitor counts once in each window even if no other visitor comes in between, including after a restart', async () => {
  const limits = { onceWindowMs: DAY_MS };
  const sim = await begin({ limits });
  for (const [index, days] of [0, 2, 30, 300].entries()) {
    await sim.pass(days * DAY_MS);
    expect(await like(sim, 'ann')).toEqual([index + 1]);
    expect(await like(sim, 'ann')).toEqual([index + 1]);
  }
  expect(sim.store.statistics.visitors).toBe(1);
  const next = await restarted(sim, { limits });
  expect(next.store.statistics.visitors).toBe(1);
  expect(await like(next, 'ann')).toEqual([4]);
  await next.pass(2 * DAY_MS);
  expect(await like(next, 'ann')).toEqual([5]);
});

test('visitors that are still being written count toward the limit, so concurrent requests cannot exceed it', async () => {
  const sim = await begin({ limits: { maxVisitors: 2 } });
  const release = sim.files.hold('sync counters-000001.log');
  const click = (once: string): Promise<unknown> => sim.addAll([{ key: 'likes', amount: 1, once }]);
  const clicks = [click('ann')];
  await sim.pass(5);
  clicks.push(click('bob'), click('cat'), click('ann'));
  release();
  expect(await sim.run(Promise.all(clicks))).toEqual([[1], [2], 'too_many_visitors', [2]]);
});

test('a backup has the visitors of the moment at which it began, so a later one counts on the restored server', async () => {
  const sim = await begin({ limits: { maxCounters: Infinity } });
  const increments = Array.from({ length: 10_000 }, (_, n) => ({ key: `${n}`, amount: 1, once: 'ann' }));
  await sim.run(sim.addAll(increments));
  async function* interrupted(): AsyncGenerator<Buffer> {
    for await (const piece of sim.store.backup()) {
      yield piece;
      await sim.addAll([{ key: '0', amount: 1, once: 'bob' }]);
    }
  }
  const copy = new MemoryFiles();
  await sim.run(restoreBackup(interrupted(), copy));
  const restored = await SimDiskStore.begin(copy, { clock: sim.clock });
  expect([await like(restored, 'ann', '0'), await like(restored, 'bob', '0')]).toEqual([[1], [2]]);
});

test('visitors of many counters under a views prefix do not evict those of a likes counter, even after restarts or in a restored backup', async () => {
  const options = { limits: { maxVisitors: 100, viewsPrefixes: ['views/'] }, minLogBytes: 1000 };
  let sim = await begin(options);
  const likeAgain = async (): Promise<void> => {
    for (let n = 0; n < 50; n++) await like(sim, `visitor ${n}`);
    expect(sim.value('likes')).toBe(50);
  };
  await likeAgain();
  for (let n = 0; n < 600; n++) {
    // The visitors of views are forgotten by the hour.
    if (n % 10 === 0) await sim.pass(3_600_000);
    await like(sim, `visitor ${n}`, `views/${n}`);
    if (n % 200 !== 199) continue;
    await likeAgain();
    await sim.pass(1000);
    sim = await restarted(sim, options);
    await likeAgain();
  }
  expect(sim.files.names()).not.toContain('counters-000001.log');
  expect(sim.store.statistics.visitors).toBe(100);
  // The most recent viewers are remembered too.
  expect(await like(sim, 'visitor 599', 'views/599')).toEqual([1]);
  const copy = new MemoryFiles();
  await sim.run(restoreBackup(sim.store.backup(), copy));
  sim = await SimDiskStore.begin(copy, { clock: sim.clock, ...options });
  await likeAgain();
});

test('visitors are still remembered after a restart with different views prefixes', async () => {
  let sim = await begin();
  for (const [index, viewsPrefixes] of [['views/'], [], ['v'], ['likes/']].entries()) {
    await like(sim, `visitor ${index}`, 'views/1');
    sim = await restarted(sim, { limits: { viewsPrefixes } });
    for (let n = 0; n <= index; n++) {
      expect(await like(sim, `visitor ${n}`, 'views/1')).toEqual([index + 1]);
    }
  }
});

test('visitors do not count toward the limit on idempotency records', async () => {
  const sim = await begin({ limits: { maxIdempotencyRecords: 1 } });
  for (const visitor of ['a', 'b', 'c']) await like(sim, visitor);
  expect(await sim.run(sim.add('likes', 1, 'key'))).toBe(4);
});
