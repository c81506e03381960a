import { describe, expect, test } from 'vitest';
import { parseJson } from '../../../../src/common/runtime/json.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';
import { DiskError, MemoryFiles, everything } from '../../../support/store/memory-files.ts';

const snapshotOf = ({ files }: SimDiskStore): unknown => parseJson(files.bytes('counters.json').toString());

describe('the snapshot', () => {
  test('is written within a second of a change, and covers all changes of about half a second at once', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    for (let count = 1; count <= 20; count++) {
      await sim.run(sim.add('likes'));
      await sim.pass(50);
    }
    await sim.pass(1000);
    expect(snapshotOf(sim)).toEqual({ likes: { 'node-1': 20 } });
    expect(sim.store.statistics.snapshots).toBeGreaterThanOrEqual(2);
    expect(sim.store.statistics.snapshots).toBeLessThanOrEqual(4);
  });

  test('omits a change that arrives while it is being written, and the next snapshot includes that change', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes'));
    const release = sim.files.hold('sync counters.json.tmp');
    await sim.pass(600);
    await sim.run(sim.add('likes'));
    release();
    await sim.pass(10);
    expect(snapshotOf(sim)).toEqual({ likes: { 'node-1': 1 } });
    await sim.pass(1000);
    expect(snapshotOf(sim)).toEqual({ likes: { 'node-1': 2 } });
  });

  test('in progress is finished when the store closes, and a final snapshot adds the later changes', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 3));
    const release = sim.files.hold('rename counters.json.tmp');
    await sim.pass(600);
    await sim.run(sim.add('likes', 4));
    const closed = sim.store.close();
    release();
    await sim.run(closed);
    expect(snapshotOf(sim)).toEqual({ likes: { 'node-1': 7 } });
    expect(sim.store.statistics.snapshots).toBe(2);
    expect(sim.failures).toEqual([]);
    expect(sim.warnings).toEqual([]);
    expect((await SimDiskStore.begin(sim.files.crash(everything))).value('likes')).toBe(7);
  });

  test('logs no warning of its own if the write-ahead log fails while the snapshot is being written', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes'));
    const release = sim.files.hold('sync counters.json.tmp');
    await sim.pass(600);
    sim.files.fail('append counters-', new DiskError('EIO'));
    await sim.run(sim.add('likes'));
    release();
    await sim.pass(10_000);
    expect(sim.warnings).toEqual(['the disk works again: increments are stored again']);
    expect(snapshotOf(sim)).toEqual({ likes: { 'node-1': 1 } });
  });

  test('of 9,001 counters is written so rarely that one increment per second causes less than 100 MB of writes per day', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { limits: { maxCounters: 9001 } });
    const keys = Array.from({ length: 9001 }, (_, at) => `key-${at}`);
    await sim.run(sim.addAll(keys.map((key) => ({ key, amount: 1 }))));
    await sim.pass(1000);
    sim.files.operations.length = 0;
    for (let second = 0; second < 1200; second++) {
      await sim.run(sim.add(`key-${second}`, 1, `id-${second}`));
      await sim.pass(1000);
    }
    const lengths = sim.files.operations.map((operation) =>
      Number(/^append .* (\d+)$/.exec(operation)?.[1] ?? 0),
    );
    expect(72 * lengths.reduce((sum, length) => sum + length, 0)).toBeLessThan(100e6);
    expect(sim.store.statistics.snapshots).toBeGreaterThan(1);
  });

  test('includes every counter, even if keys are prefixes of each other', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    const keys = Array.from({ length: 600 }, (_, at) => 'a'.repeat(at + 1));
    await sim.run(sim.addAll(keys.map((key) => ({ key, amount: 1 }))));
    await sim.run(sim.store.close());
    expect(Object.keys(Object(snapshotOf(sim)))).toHaveLength(keys.length);
  });
});
