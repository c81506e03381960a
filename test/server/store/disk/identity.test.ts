/** Tests a server whose disk was lost or rolled back, while other servers still hold the totals that it had before. */
import { describe, expect, test } from 'vitest';
import { carriedOverAs } from '../../../../src/common/crdt/carried-over.ts';
import { hasRandomSuffix } from '../../../../src/common/crdt/replica-id.ts';
import { encodeFrame } from '../../../../src/server/store/disk/frame.ts';
import { encodeRecord } from '../../../../src/server/store/disk/record.ts';
import { DiskError, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';

const LOG = 'counters-000001.log';

const restarted = ({ files }: SimDiskStore): Promise<SimDiskStore> =>
  SimDiskStore.begin(files.crash(nothing));

describe('a server that has lost its disk', () => {
  test('switches to a random replica id when a merge brings a larger total for its node id, and keeps both counts', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 3));
    expect(await sim.run(sim.merge('likes', { 'node-1': 10 }))).toBe(13);
    expect(sim.nodes('likes')).toEqual({ 'node-1': 10, [sim.replicaId]: 3 });
    expect(sim.warnings).toEqual([expect.stringContaining(`continuing as ${sim.replicaId}`)]);
    expect(await sim.run(sim.add('likes', 4))).toBe(17);
    expect(sim.nodes('likes')).toEqual({ 'node-1': 10, [sim.replicaId]: 7 });
  });

  test('keeps its new replica id and its counts across restarts, with and without a snapshot', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(Promise.all([sim.add('likes', 3), sim.add('views', 2)]));
    await sim.run(sim.merge('likes', { 'node-1': 10 }));
    const second = await restarted(sim);
    expect(second.store.identity).toEqual(sim.store.identity);
    expect(second.nodes('likes')).toEqual({ 'node-1': 10, [sim.replicaId]: 3 });
    await second.run(second.add('likes', 1));
    await second.pass(1000);
    const third = await restarted(second);
    expect(third.nodes('likes')).toEqual({ 'node-1': 10, [sim.replicaId]: 4 });
    await third.run(third.merge('views', { 'node-1': 100 }));
    expect(third.nodes('views')).toEqual({ 'node-1': 100, [sim.replicaId]: 2 });
  });

  test.each([0, 1, 2])(
    'moves all its increments to the new replica id if only %i of 2 are committed when the merge arrives',
    async (stored) => {
      const sim = await SimDiskStore.begin(new MemoryFiles());
      const increments: Promise<unknown>[] = [];
      if (stored > 0) await sim.run(sim.add('likes', 1));
      if (stored > 1) await sim.run(sim.add('likes', 2));
      const release = sim.files.hold(`sync ${LOG}`);
      if (stored < 1) increments.push(sim.add('likes', 1));
      await sim.pass(1);
      if (stored < 2) increments.push(sim.add('likes', 2));
      const merge = sim.merge('likes', { 'node-1': 10 });
      increments.push(sim.add('likes', 4));
      release();
      expect(await sim.run(merge)).toBe(13);
      await sim.run(Promise.all(increments));
      expect(sim.nodes('likes')).toEqual({ 'node-1': 10, [sim.replicaId]: 7 });
      expect((await restarted(sim)).nodes('likes')).toEqual(sim.nodes('likes'));
    },
  );

  test('moves its count in each other counter to the new replica id only when a merge brings a larger total for that counter', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(Promise.all([sim.add('a', 1), sim.add('b', 2), sim.add('c', 4), sim.add('d', 8)]));
    await sim.run(sim.merge('a', { 'node-1': 100 }));
    await sim.run(sim.add('c', 16));
    expect([sim.nodes('b'), sim.nodes('c')]).toEqual([{ 'node-1': 2 }, { 'node-1': 4, [sim.replicaId]: 16 }]);
    const next = await restarted(sim);
    const values = [
      next.merge('b', { 'node-1': 100 }),
      next.merge('c', { 'node-1': 100 }),
      next.merge('d', { 'node-1': 5 }),
    ];
    expect(await next.run(Promise.all(values))).toEqual([102, 120, 8]);
    expect(next.nodes('b')).toEqual({ 'node-1': 100, [next.replicaId]: 2 });
    expect(next.nodes('c')).toEqual({ 'node-1': 100, [next.replicaId]: 20 });
    expect(next.nodes('d')).toEqual({ 'node-1': 8 });
  });

  test('moves its count to the new replica id only once, however often merges bring larger totals for its node id', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(Promise.all([sim.add('a', 1), sim.add('b', 2)]));
    await sim.run(sim.merge('a', { 'node-1': 100 }));
    for (const total of [100, 100, 200, 150]) await sim.run(sim.merge('b', { 'node-1': total }));
    expect(sim.nodes('b')).toEqual({ 'node-1': 200, [sim.replicaId]: 2 });
    const next = await restarted(sim);
    await next.run(next.merge('b', { 'node-1': 300 }));
    expect(next.nodes('b')).toEqual({ 'node-1': 300, [next.replicaId]: 2 });
    // A clean stop deletes the log record of the move, so the head of the next segment has to carry it.
    await sim.run(sim.store.close());
    const last = await restarted(sim);
    expect(await last.run(last.merge('b', { 'node-1': 300 }))).toBe(302);
  });

  test('attributes all merged totals under its plain node id to others if it had counted nothing under that id', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.merge('a', { 'node-2': 1 }));
    await sim.run(sim.store.useRandomReplicaId());
    for (const total of [100, 200]) await sim.run(sim.merge('a', { 'node-1': total }));
    expect(sim.nodes('a')).toEqual({ 'node-1': 200, 'node-2': 1 });
    expect(sim.store.identity.earlier).toEqual(new Map());
  });

  test('keeps the replica id under which it is imported into etcd, even after a merge under that id makes it switch ids', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('a', 5));
    await sim.run(sim.store.useRandomReplicaId());
    const shown = carriedOverAs(sim.store.identity) ?? '';
    await sim.run(sim.merge('a', { [shown]: 5 }));
    expect(sim.replicaId).not.toBe(shown);
    expect(carriedOverAs(sim.store.identity)).toBe(shown);
  });

  test('does not start new log segments for later increments after merging 900 counters with totals under its plain node id', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { minLogBytes: 5000 });
    await sim.run(sim.add('own'));
    await sim.run(sim.store.useRandomReplicaId());
    const keys = Array.from({ length: 900 }, (_, index) => `counter-${index}`);
    await sim.run(sim.store.mergeAll(new Map(keys.map((key) => [key, new Map([['node-1', 5]])]))));
    await sim.pass(5000);
    const { operations } = sim.files;
    operations.length = 0;
    for (let count = 0; count < 20; count++) await sim.run(sim.add('own'));
    expect(operations.filter((operation) => operation.startsWith('create'))).toEqual([]);
  });

  test('keeps the totals of two earlier disks that had its node id, and adds its new increments to them', async () => {
    const lost = await SimDiskStore.begin(new MemoryFiles());
    await lost.run(lost.add('a', 7));
    await lost.run(lost.merge('a', { 'node-1': 100 }));
    const shown = lost.nodes('a');
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(Promise.all([sim.add('a', 1), sim.add('b', 2)]));
    await sim.run(sim.merge('a', shown));
    await sim.run(sim.merge('b', { [lost.replicaId]: 60 }));
    expect(sim.replicaId).not.toBe(lost.replicaId);
    expect(sim.nodes('a')).toEqual({ 'node-1': 100, [lost.replicaId]: 7, [sim.replicaId]: 1 });
    expect(sim.nodes('b')).toEqual({ 'node-1': 2, [lost.replicaId]: 60 });
    await sim.run(sim.merge('b', { 'node-1': 70 }));
    expect(sim.nodes('b')).toEqual({ 'node-1': 70, [lost.replicaId]: 60, [sim.replicaId]: 2 });
  });

  test('keeps its replica id if the merge that brings its old total is refused', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles(), { limits: { maxNodes: 2, maxCounters: 1 } });
    await sim.run(sim.add('a', 1));
    const requests = [
      sim.merge('a', { 'node-1': 100, 'node-2': 1 }),
      sim.merge('b', { 'node-1': 100 }),
      sim.merge('a', { 'node-1': Number.MAX_SAFE_INTEGER }),
    ];
    expect(await sim.run(Promise.all(requests))).toEqual(['too_many_nodes', 'too_many_counters', 'overflow']);
    expect(sim.store.identity.suffix).toBe(1);
    expect(await sim.run(sim.add('a', 1))).toBe(2);
  });
});

describe('a server whose disk was restored from a backup', () => {
  test('counts under a random replica id, so that new increments add to those that it made after the backup', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 3));
    const backup = sim.files.copy();
    await sim.run(sim.add('likes', 4));
    const shown = sim.nodes('likes');
    const next = await SimDiskStore.begin(backup);
    expect(await next.run(next.add('likes', 1))).toBe(4);
    expect(await next.run(next.merge('likes', shown))).toBe(8);
    expect(next.nodes('likes')).toEqual({ 'node-1': 7, [next.replicaId]: 1 });
    expect(hasRandomSuffix(next.store.identity.suffix)).toBe(true);
  });

  test('does not count an increment twice if the original moved it to a new replica id after the backup', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(Promise.all([sim.add('a', 3), sim.add('b', 5)]));
    await sim.run(sim.merge('a', { 'node-1': 10 }));
    const backup = sim.files.copy();
    await sim.run(sim.merge('b', { 'node-1': 20 }));
    const shown = sim.nodes('b');
    const next = await SimDiskStore.begin(backup);
    expect(await next.run(next.merge('b', shown))).toBe(25);
    expect(next.nodes('b')).toEqual({ 'node-1': 20, [sim.replicaId]: 5 });
  });

  test('keeps its new replica id after a restart, and takes another one if the directory is copied again', async () => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    await sim.run(sim.add('likes', 3));
    const second = await SimDiskStore.begin(sim.files.copy());
    await second.run(second.add('likes', 1));
    const third = await restarted(second);
    expect(third.replicaId).toBe(second.replicaId);
    const fourth = await SimDiskStore.begin(third.files.copy());
    await fourth.run(fourth.add('likes', 1));
    expect(fourth.nodes('likes')).toEqual({ 'node-1': 3, [third.replicaId]: 1, [fourth.replicaId]: 1 });
    expect(fourth.replicaId).not.toBe(third.replicaId);
  });
});

describe('a cluster member whose disk was rolled back in place, so that it does not look like a copy,', () => {
  /**
   * Returns a disk that was rolled back to when two counters were 10, its replica id at that time, and the totals that
   * its peers hold: 15 and 17.
   */
  const putBack = async (): Promise<{ sim: SimDiskStore; past: string; shown: Record<string, number>[] }> => {
    const first = await SimDiskStore.begin(new MemoryFiles());
    await first.run(first.store.useRandomReplicaId());
    await first.run(Promise.all([first.add('a', 10), first.add('b', 10)]));
    const sim = await SimDiskStore.begin(first.files.clone());
    await first.run(Promise.all([first.add('a', 5), first.add('b', 7)]));
    return { sim, past: first.replicaId, shown: [first.nodes('a'), first.nodes('b')] };
  };

  test("does not add its own count to a peer's larger total for its random replica id, and counts further under a new id", async () => {
    const { sim, past, shown } = await putBack();
    expect(sim.replicaId).toBe(past);
    expect(await sim.run(sim.merge('a', shown[0] ?? {}))).toBe(15);
    expect(await sim.run(sim.add('a', 1))).toBe(16);
    expect(sim.nodes('a')).toEqual({ [past]: 15, [sim.replicaId]: 1 });
  });

  test('does not count twice in a counter whose larger total only arrives later, after a restart', async () => {
    const { sim, past, shown } = await putBack();
    await sim.run(sim.merge('a', shown[0] ?? {}));
    expect(await sim.run(sim.add('b', 2))).toBe(12);
    const next = await restarted(sim);
    expect(await next.run(next.merge('b', shown[1] ?? {}))).toBe(19);
    expect(next.nodes('b')).toEqual({ [past]: 17, [sim.replicaId]: 2 });
  });
});

test("merging a total for the server's own id that is not larger changes neither the counter nor the replica id", async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  await sim.run(sim.add('likes', 3));
  for (const total of [0, 1, 3]) expect(await sim.run(sim.merge('likes', { 'node-1': total }))).toBe(3);
  expect([sim.nodes('likes'), sim.store.identity.suffix]).toEqual([{ 'node-1': 3 }, 1]);
});

test.each([
  { 'node-1~2': 5 },
  { 'node-1~999999': 1 },
  { 'node-1~1000000': 1 },
  { 'node-1~9007199254740991': 1 },
  { 'node-1~k3f9qz': 9 },
  { 'node-10': 1, 'node-1~1': 2, 'node-1~02': 4 },
])(
  'node-1 treats the merged totals %j as those of other replicas, and keeps counting under its own id',
  async (nodes) => {
    const sim = await SimDiskStore.begin(new MemoryFiles());
    const sum = Object.values(nodes).reduce((total, each) => total + each, 0);
    expect(await sim.run(sim.merge('likes', nodes))).toBe(sum);
    expect(await sim.run(sim.add('likes', 3))).toBe(sum + 3);
    expect(await sim.run(sim.merge('likes', sim.nodes('likes')))).toBe(sum + 3);
    expect(sim.nodes('likes')).toEqual({ ...nodes, 'node-1': 3 });
  },
);

test('a disk with a numbered replica id from an earlier version keeps that id until a merge brings a larger total for it', async () => {
  const { files } = await SimDiskStore.begin(new MemoryFiles());
  const identity = { nodeId: 'node-1', suffix: 2, earlier: new Map() };
  files.put(LOG, Buffer.concat([files.bytes(LOG), encodeFrame(encodeRecord({ identity }))]));
  const numbered = await SimDiskStore.begin(files.crash(nothing));
  expect([numbered.replicaId, numbered.nodes('likes')]).toEqual(['node-1~2', {}]);
  await numbered.run(numbered.add('likes', 3));
  expect(await numbered.run(numbered.merge('likes', { 'node-1~3': 5, 'node-1': 7 }))).toBe(15);
  expect(numbered.nodes('likes')).toEqual({ 'node-1': 7, 'node-1~2': 3, 'node-1~3': 5 });
  expect(await numbered.run(numbered.merge('likes', { 'node-1~2': 4 }))).toBe(19);
  expect(numbered.nodes('likes')).toMatchObject({ 'node-1~2': 4, [numbered.replicaId]: 3 });
});

describe('a data directory in log format 1, from an earlier version,', () => {
  /** Returns a directory as the earlier version left it, with these records in its log. */
  const left = async (...records: string[]): Promise<MemoryFiles> => {
    const files = new MemoryFiles();
    const { fingerprint } = await files.open(LOG);
    const segment = `{"format":1,"number":1,"file":"${fingerprint}","snapshots":[]}`;
    const head = `{"segment":${segment},"identity":{"node_id":"node-1","incarnation":1,"counted":{}}}`;
    files.put(LOG, Buffer.concat([head, ...records].map(encodeFrame)));
    return files.crash(nothing);
  };

  test('still distinguishes its own count under its plain node id from totals that others hold under that id', async () => {
    const files = await left(
      '{"totals":{"a":{"node-1":3},"b":{"node-1":20}}}',
      '{"identity":{"node_id":"node-1","incarnation":2147483647,"counted":{"node-1":{"a":3,"b":5}}}}',
    );
    const sim = await SimDiskStore.begin(files);
    const values = [sim.merge('a', { 'node-1': 10 }), sim.merge('b', { 'node-1': 30 })];
    expect(await sim.run(Promise.all(values))).toEqual([13, 30]);
    expect(await sim.run(sim.merge('a', { 'node-1': 11 }))).toBe(14);
  });

  test('still opens if the disk is full at first and then has room', async () => {
    const files = await left('{"totals":{"likes":{"node-1":3}}}');
    files.fail('append', new DiskError('ENOSPC'));
    expect((await SimDiskStore.begin(files)).value('likes')).toBe(3);
  });

  test('gets a new segment in format 3 with the next increment, and keeps its counts', async () => {
    const files = await left('{"totals":{"likes":{"node-1":3}}}');
    const sim = await SimDiskStore.begin(files);
    expect(await sim.run(sim.add('likes'))).toBe(4);
    expect(sim.files.bytes('counters-000002.log').toString()).toMatch(/^.{27}\{"segment":\{"format":3,/);
    expect((await restarted(sim)).nodes('likes')).toEqual({ 'node-1': 4 });
  });
});
