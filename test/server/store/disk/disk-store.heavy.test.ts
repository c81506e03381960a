import { describe, expect, test } from 'vitest';
import { ApiError } from '../../../../src/server/store/api-error.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';
import { DiskError, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';

const LOG = 'counters-000001.log';

const begin = (options: Parameters<typeof SimDiskStore.begin>[1] = {}): Promise<SimDiskStore> =>
  SimDiskStore.begin(new MemoryFiles(), options);

/** Collects the results of requests in the order in which they resolve. */
class Watch {
  readonly answers: unknown[] = [];

  constructor(...requests: readonly Promise<unknown>[]) {
    this.add(...requests);
  }

  add(...requests: readonly Promise<unknown>[]): void {
    for (const request of requests) void request.then((answer) => this.answers.push(answer));
  }
}

const syncsOf = ({ files }: SimDiskStore): number =>
  files.operations.filter((operation) => operation === `sync ${LOG}`).length;

describe('increments that arrive together', () => {
  test('are committed in one batch with a single disk sync', async () => {
    const sim = await begin();
    const syncs = syncsOf(sim);
    await sim.run(Promise.all(Array.from({ length: 100 }, (_, at) => sim.add(`key-${at % 7}`))));
    expect([syncsOf(sim) - syncs, sim.batches]).toEqual([1, [100]]);
  });

  test('while a disk sync is running share the next sync', async () => {
    const sim = await begin();
    const syncs = syncsOf(sim);
    const release = sim.files.hold(`sync ${LOG}`);
    const watch = new Watch(sim.add('likes'));
    await sim.pass(1);
    watch.add(...Array.from({ length: 50 }, () => sim.add('likes')));
    await sim.pass(1);
    release();
    await sim.pass(1);
    expect(watch.answers).toEqual(Array.from({ length: 51 }, (_, at) => at + 1));
    expect(sim.batches).toEqual([1, 50]);
    expect(syncsOf(sim) - syncs).toBe(2);
  });
});

describe('several increments in one request', () => {
  test('survive a power loss either all together or not at all', async () => {
    const sim = await begin();
    const release = sim.files.hold(`sync ${LOG}`);
    const { answers } = new Watch(
      sim.addAll([
        { key: 'a', amount: 1 },
        { key: 'b', amount: 2 },
      ]),
    );
    await sim.pass(1);
    const values = new Set<string>();
    for (let kept = 0; kept < 100; kept++) {
      const next = await SimDiskStore.begin(sim.files.crash((bound) => Math.min(kept, bound - 1)));
      values.add(`${next.value('a')} ${next.value('b')}`);
    }
    expect(values).toEqual(new Set(['0 0', '1 2']));
    release();
    await sim.pass(1);
    expect(answers).toEqual([[1, 2]]);
  });
});

describe('the limit on the number of counters', () => {
  test('includes counters that are not committed yet, and refuses increments and merges that would exceed it', async () => {
    const sim = await begin({ limits: { maxCounters: 3 } });
    await sim.run(sim.add('a'));
    const release = sim.files.hold(`sync ${LOG}`);
    const first = sim.add('b');
    await sim.pass(1);
    const rest = [sim.add('b'), sim.add('c'), sim.add('d'), sim.merge('e', { 'node-2': 1 }), sim.add('a')];
    release();
    expect(await sim.run(Promise.all([first, ...rest]))).toEqual([
      1,
      2,
      1,
      'too_many_counters',
      'too_many_counters',
      2,
    ]);
    const counters = [...sim.store.counters.list('')];
    expect(counters.map(({ key }) => key)).toEqual(['a', 'b', 'c']);
  });
});

test.each<[what: string, request: (sim: SimDiskStore) => Promise<unknown>]>([
  ['a merge', (sim) => sim.merge('likes', { 'node-2': 1 })],
  ['a merge that raises no total', (sim) => sim.merge('likes', {})],
  ['totals from a peer', ({ store }) => store.mergeAll(new Map([['views', new Map([['node-2', 1]])]]))],
  ['an empty update from a peer', ({ store }) => store.mergeAll(new Map())],
  ['a lower bound that the pending increment reaches', ({ store }) => store.raiseTo('likes', 1)],
])('the response to %s waits until an earlier increment is synced', async (_, request) => {
  const sim = await begin();
  const release = sim.files.hold(`sync ${LOG}`);
  void sim.add('likes');
  const watch = new Watch(request(sim));
  await sim.pass(100);
  expect(watch.answers).toEqual([]);
  release();
  await sim.pass(100);
  expect(watch.answers).toHaveLength(1);
});

test('totals from a peer are merged even if one counter is refused, and the result reports that refusal', async () => {
  const sim = await begin({ limits: { maxCounters: 2 } });
  await sim.run(sim.add('c'));
  const totals = new Map(['a', 'b', 'c'].map((key) => [key, new Map([['node-2', 1]])]));
  expect(await sim.run(sim.store.mergeAll(totals))).toMatchObject({ code: 'too_many_counters' });
  expect(['a', 'b', 'c'].map((key) => sim.value(key))).toEqual([1, 0, 2]);
});

test('a store that is told to refuse requests counts and merges nothing, but still answers retries', async () => {
  const sim = await begin();
  await sim.run(sim.add('likes', 1, 'key'));
  sim.store.refusal = new ApiError('starting', 'the server is starting');
  const requests = [sim.add('likes'), sim.merge('likes', { 'node-2': 1 }), sim.add('likes', 1, 'key')];
  expect(await sim.run(Promise.all(requests))).toEqual(['starting', 'starting', 1]);
});

test('a store knows whether it has left the replica id that it found on its disk, and whether the disk has the new id', async () => {
  const sim = await begin();
  const state = (): boolean[] => [sim.store.hasInheritedReplicaId, sim.store.hasStoredNewReplicaId];
  expect(state()).toEqual([true, false]);
  const renewed = sim.store.renewReplicaId();
  expect(state()).toEqual([false, false]);
  await sim.run(renewed);
  expect(state()).toEqual([false, true]);
});

test('a retry is recognized after a restart, however long the process has run before it opens the store', async () => {
  const sim = await begin();
  await sim.run(sim.add('likes', 1, 'key'));
  sim.end();
  await sim.pass(50_000);
  const next = await SimDiskStore.begin(sim.files.crash(nothing), { clock: sim.clock });
  expect(await next.run(next.add('likes', 1, 'key'))).toBe(1);
});

describe('a merge', () => {
  test('that raises no total writes nothing to the disk and creates no counter', async () => {
    const sim = await begin();
    await sim.run(sim.add('likes', 5));
    await sim.run(sim.merge('likes', { 'node-2': 3 }));
    const operations = [...sim.files.operations];
    const requests = [
      sim.merge('likes', { 'node-1': 5, 'node-2': 2 }),
      sim.merge('likes', {}),
      sim.merge('other', { 'node-2': 0 }),
    ];
    expect(await sim.run(Promise.all(requests))).toEqual([8, 8, 0]);
    expect(sim.files.operations).toEqual(operations);
    expect(sim.store.counters.get('other')).toBeUndefined();
  });
});

test('concurrent requests that are too large for one log record are split into several records, in order', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), { limits: { maxCounters: 100_000 } });
  // The first write takes time, so that the other records have to wait for it.
  sim.clock.after(10, sim.files.hold('sync'));
  const requests = Array.from({ length: 60 }, (_, at) =>
    sim.addAll(
      Array.from({ length: 500 }, (__, n) => ({
        key: `${'x'.repeat(400)}-${(at % 3) * 500 + n}`,
        amount: 1,
      })),
      `id-${at}`,
    ),
  );
  const retry = sim.addAll([{ key: 'last', amount: 1 }], 'last');
  const again = sim.addAll([{ key: 'last', amount: 1 }], 'last');
  const values = await sim.run(Promise.all(requests));
  expect(values.map((each) => each[0])).toEqual(requests.map((_, at) => Math.floor(at / 3) + 1));
  expect(await sim.run(Promise.all([retry, again]))).toEqual([[1], [1]]);
  expect(sim.batches.length).toBeGreaterThan(2);
  const longest = Math.max(
    ...sim.files.operations.map((operation) =>
      Number(/^append counters-\d+\.log (\d+)$/.exec(operation)?.[1] ?? 0),
    ),
  );
  expect(longest).toBeLessThan(6 * 2 ** 20);
  const next = await SimDiskStore.begin(sim.files.crash(nothing), { limits: { maxCounters: 100_000 } });
  expect(next.value(`${'x'.repeat(400)}-1499`)).toBe(20);
});

test('when a write fails, its batch fails with unknown_outcome and the batches queued behind it fail with read_only', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles(), { limits: { maxCounters: 100_000 } });
  sim.files.fail('append counters-000001.log', new DiskError('EIO'));
  const requests = Array.from({ length: 60 }, (_, at) =>
    sim.addAll(
      Array.from({ length: 1000 }, (__, n) => ({ key: `${'x'.repeat(200)}-${at}-${n}`, amount: 1 })),
    ),
  );
  const results = await sim.run(Promise.all(requests));
  expect(new Set(results)).toEqual(new Set(['unknown_outcome', 'read_only']));
  await sim.run(sim.store.close());
});
