/** Tests how often a long log is truncated. crash.test.ts checks that truncation loses nothing. */
import { expect, test } from 'vitest';
import { VirtualClock } from '../../../../src/common/sim/virtual-clock.ts';
import { MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

/** A fingerprint so long that one record makes the log large enough to be truncated. */
const LONG = 'x'.repeat(16 * 2 ** 20);

const addLong = (sim: SimDiskStore): Promise<unknown> =>
  sim.run(sim.store.increment([{ key: 'likes', amount: 1 }], { id: 'long', fingerprint: LONG }));

const createdBy = ({ files }: SimDiskStore): string[] =>
  files.operations
    .filter((operation) => /^rename .*log$/.test(operation))
    .map((operation) => operation.split(' ').at(-1) ?? '');

test('a truncated log is not truncated again until it has grown large again', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), { limits: { windowMs: 400 } });
  await addLong(sim);
  for (let second = 0; second < 5; second++) {
    await sim.pass(1000);
    await sim.run(sim.add('likes'));
  }
  expect(createdBy(sim)).toEqual(['counters-000001.log', 'counters-000002.log']);
});

test('a log that is large because of unexpired idempotency records is not truncated again after every change', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await addLong(sim);
  for (let second = 0; second < 5; second++) {
    await sim.pass(1000);
    await sim.run(sim.add('likes'));
  }
  expect(createdBy(sim).length).toBeLessThanOrEqual(3);
});

test('an old idempotency record that is copied forward during truncation does not replace a newer record with the same key', async () => {
  const clock = new VirtualClock();
  const first = await SimDiskStore.begin(new MemoryFiles(), {
    clock,
    limits: { maxIdempotencyRecords: 2000 },
  });
  const increments = Array.from({ length: 1000 }, (_, at) => first.add('views', 1, `id-${at}`));
  await first.run(Promise.all([...increments, first.add('likes', 1, 'again')]));
  // The log is only truncated if it has outgrown the records.
  for (let at = 0; at < 1000; at++) await first.run(first.add('x'.repeat(250)));
  await first.pass(59_000);
  // After a restart, the log's clock continues from the latest record. This record makes the others 59 s old.
  await first.run(first.add('views', 1, 'later'));
  const second = await SimDiskStore.begin(first.files.copy(), {
    clock,
    minLogBytes: 1000,
    limits: { maxIdempotencyRecords: 2000 },
  });
  let appends = 0;
  let request: Promise<unknown> | undefined;
  second.files.before = async (operation) => {
    // The first append records the snapshot, and the second copies the first thousand idempotency records.
    if (!operation.startsWith('append counters-000002.log') || ++appends !== 2) return;
    await new Promise<void>((resolve) => clock.after(1000, resolve));
    request = second.add('likes', 1, 'again');
    await new Promise<void>((resolve) => clock.after(1, resolve));
  };
  await second.pass(3000);
  expect(await request).toBe(2);
  const third = await SimDiskStore.begin(second.files.crash(nothing), { clock });
  expect(await third.run(third.add('likes', 1, 'again'))).toBe(2);
});
