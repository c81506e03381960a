/**
 * Tests that only a complete comparison proves anything. If a part of it was cut off, skipped or refused, it confirms no
 * replica id, and does not show that a server may be stopped.
 */
import { describe, expect, test } from 'vitest';
import type { Host } from '../../../src/server/simulation/peers/host.ts';
import { addressOfNode } from '../../../src/server/simulation/peers/peer.ts';
import { begin } from '../../support/cluster/sim-machines.ts';

/** The value of `--max-counters` on simulated servers. */
const MAX_COUNTERS = 100;
const CAN_BE_STOPPED = 'another server now has all counts of this server, so it can be stopped';

/** More totals than fit into a response. Their replica ids are sorted before those of the servers in these tests. */
const MANY_TOTALS = new Map(Array.from({ length: 1000 }, (_, n) => [`${`${n}`.padEnd(249, '-')}~k3f9qz`, 1]));

async function pair(onFailure?: (problem: string) => void) {
  const world = begin(['a', 'b'], onFailure);
  const a = await world.started(world.machine('a'));
  const b = await world.started(world.machine('b'));
  /** Gives a server the totals of servers that are gone. It does not push such totals to its peers. */
  const give = (host: Host, keys: readonly string[], parts = new Map([['gone~k3f9qz', 1]])) =>
    world.run(host.peer?.store.mergeAll(new Map(keys.map((key) => [key, parts]))));
  const fill = (host: Host, counters = MAX_COUNTERS) =>
    give(
      host,
      Array.from({ length: counters }, (_, n) => `${host.nodeId}${n}`),
    );
  /** Starts a server, and makes it count as soon as it accepts increments. */
  const startAndCount = async (host: Host): Promise<void> => {
    host.start();
    while (typeof (await world.count(host)) !== 'number') await world.pass(1);
  };
  return { ...world, a, b, give, fill, startAndCount };
}

describe.each([
  ['succeed', false],
  ['fail', true],
])(
  'with a counter that is too large for one message, and requests for its slices that %s,',
  (_, areSlicesLost) => {
    async function withLargeCounter(otherCounters = 0) {
      const world = await pair();
      const { a, b, give, fill, count, pass, requests } = world;
      requests.isRejected = ({ body }) => areSlicesLost && body.type === 'slice';
      for (const host of [a, b]) await give(host, ['k'], MANY_TOTALS);
      await fill(a, otherCounters);
      await count(a);
      await pass(7000);
      return world;
    }

    // Among equal counters, the servers compare leaf by leaf. Otherwise they exchange whole pages.
    test.each([0, 10])('a rollback loses no increment among %i equal counters', async (otherCounters) => {
      const { a, b, count, pass, valueAt, startAndCount } = await withLargeCounter(otherCounters);
      const snapshot = a.disk.snapshot();
      await count(a);
      await pass(100);
      a.kill();
      a.disk = snapshot;
      await startAndCount(a);
      await pass(10_000);
      expect([valueAt(a), valueAt(b)]).toEqual([1003, 1003]);
    });

    test('a server keeps its replica id if only other counters have changed while it was down', async () => {
      const { a, b, count, started } = await withLargeCounter();
      const { replicaId } = a.disk;
      a.kill();
      await count(b, 'other');
      expect((await started(a)).disk.replicaId).toBe(replicaId);
    });

    test(`a server ${areSlicesLost ? 'takes a new' : 'keeps its'} replica id if that counter has changed while it was down`, async () => {
      const { a, b, count, started, logs } = await withLargeCounter();
      const { replicaId } = a.disk;
      a.kill();
      await count(b);
      logs.length = 0;
      expect((await started(a)).disk.replicaId === replicaId).toBe(!areSlicesLost);
      const reasons = logs.flatMap((line) => /now counts as .*?: (.*)/.exec(line)?.[1] ?? []);
      const reason =
        'the comparison of counters with b was incomplete, so the server cannot rule out that its disk was rolled back';
      expect(reasons).toEqual(areSlicesLost ? [reason] : []);
    });

    test(`removing the peer ${areSlicesLost ? 'warns that it has not fetched' : 'fetches'} all totals`, async () => {
      const { a, b, give, run, valueAt, requests, logs } = await pair();
      // The peer cannot send its totals by itself.
      requests.isRejected = ({ from, body }) =>
        from.id === 'b' ? body.type === 'compare' : areSlicesLost && body.type === 'slice';
      await give(b, ['k'], MANY_TOTALS);
      await run(a.peer?.cluster.remove(addressOfNode('b')));
      expect(valueAt(a) === 1000).toBe(!areSlicesLost);
      expect(logs.some((line) => line.startsWith('b was removed, but'))).toBe(areSlicesLost);
    });
  },
);

describe('a server whose disk was rolled back', () => {
  test('a server whose disk was rolled back loses no increment if its snapshot is empty, and its peer has restarted and reports the digest of an empty Merkle tree', async () => {
    const { a, b, count, pass, valueAt, started, startAndCount, requests } = await pair();
    const snapshot = a.disk.snapshot();
    await count(a);
    await pass(100);
    for (const host of [a, b]) host.kill();
    a.disk = snapshot;
    await started(b);
    requests.isRejected = ({ body }) => body.type === 'compare';
    await startAndCount(a);
    requests.isRejected = () => false;
    await pass(10_000);
    expect([valueAt(a), valueAt(b)]).toEqual([2, 2]);
  });

  test.each([1000, 8000])(
    'a server whose disk was rolled back loses no increment if the disk of its peer takes %i ms to store the totals from after the snapshot',
    async (hungMs) => {
      const { a, b, count, pass, valueAt } = await pair(() => {});
      const snapshot = a.disk.snapshot();
      b.disk.fault = 'hung';
      await count(a);
      await pass(100);
      a.kill();
      a.disk = snapshot;
      a.start();
      let isCounted = false;
      for (let ms = 0; ms < hungMs || !isCounted; ms += 100) {
        if (ms === hungMs) b.disk.fault = undefined;
        isCounted ||= typeof (await count(a)) === 'number';
        await pass(100);
      }
      b.disk.fault = undefined;
      await pass(20_000);
      expect([valueAt(a), valueAt(b)]).toEqual([2, 2]);
    },
  );
});

describe('a server that cannot merge a counter of its peer', () => {
  test("a server that cannot merge a peer's counter takes a new replica id if that counter shows that its disk was rolled back", async () => {
    const { a, b, give, count, pass, started } = await pair();
    await count(a);
    await give(a, ['k'], new Map([['gone~k3f9qz', 2 ** 52]]));
    const [snapshot, { replicaId }] = [a.disk.snapshot(), a.disk];
    await count(a);
    await pass(100);
    a.kill();
    // Together, the totals of the two servers exceed 2^53 - 1.
    await give(b, ['k'], new Map([['lost~k3f9qz', 2 ** 52]]));
    a.disk = snapshot;
    expect((await started(a)).disk.replicaId).not.toBe(replicaId);
  });

  test("a server that cannot merge a peer's counter keeps its replica id if that counter has no larger total for the id", async () => {
    const { a, b, fill, started } = await pair();
    for (const host of [a, b]) await fill(host);
    const { replicaId } = a.disk;
    a.kill();
    expect((await started(a)).disk.replicaId).toBe(replicaId);
  });
});

describe('a server that stops after its peer has died', () => {
  test.each([
    [MAX_COUNTERS, true],
    [MAX_COUNTERS - 1, false],
  ])(
    'a server that stops after its peer has died warns only if the peer has dropped an update (with %i counters: %s)',
    async (counters, isDropped) => {
      const { a, b, give, fill, count, pass, run, valueAt, logs } = await pair();
      // Server a has room for one more counter.
      await fill(a, MAX_COUNTERS - 1);
      await pass(10_000);
      if (counters === MAX_COUNTERS) await give(b, ['last']);
      await count(a);
      await pass(100);
      expect(valueAt(b) === 0).toBe(isDropped);
      b.kill();
      await pass(10_000);
      await run(a.stop());
      expect(logs.some((line) => line.startsWith('stopped before it could send'))).toBe(isDropped);
    },
  );
});

describe('the handover of a removed server', () => {
  test.each([
    ['learns', false],
    ['does not learn', true],
  ])(
    'a removed server does not log that it can be stopped while only another removed server has its counts, if it %s of that removal',
    async (_, isGossipLost) => {
      const { machine, started, count, pass, run, valueAt, requests, logs } = begin(['a', 'b', 'c']);
      const [a, b, c] = [
        await started(machine('a')),
        await started(machine('b')),
        await started(machine('c')),
      ];
      // Server c only hears from b, and nothing that reaches a tells it about the removal of b.
      const isWithA = (from: string, to: string): boolean => from === 'a' || to === 'a';
      requests.isRejected = ({ from }, to) => isWithA(from.id, to);
      await count(a);
      await run(c.peer?.cluster.remove('a'));
      await run(c.peer?.cluster.remove('b'));
      await pass(10_000);
      expect(logs.filter((line) => line === CAN_BE_STOPPED)).toHaveLength(1);
      logs.length = 0;
      requests.isRejected = ({ from, body }, to) =>
        isWithA(from.id, to) &&
        ([from.id, to].includes('c') || (isGossipLost && from.id === 'b' && body.type === 'gossip'));
      await pass(60_000);
      expect([a.peer?.state, valueAt(b), valueAt(c)]).toEqual(['out', 1, 0]);
      expect(logs).not.toContain(CAN_BE_STOPPED);
      requests.isRejected = () => false;
      await pass(60_000);
      expect(logs).toContain(CAN_BE_STOPPED);
      expect(valueAt(c)).toBe(1);
    },
  );

  test('a removed server does not log that it can be stopped if it learns during its handover that the receiver has been removed, and the receiver does not say so', async () => {
    const { a, b, count, pass, requests, logs } = await pair();
    // Server a never learns of its removal, so it responds as if it were still a member.
    requests.isRejected = ({ body }, to) => to === 'a' && body.type === 'gossip' && body.removals.has('a');
    a.disk.fault = 'hung';
    await count(b);
    void a.peer?.cluster.remove('b');
    await pass(500);
    void b.peer?.cluster.remove('a');
    await pass(500);
    a.disk.fault = undefined;
    await pass(2000);
    expect([a.peer?.state, b.peer?.state, logs.includes(CAN_BE_STOPPED)]).toEqual(['serving', 'out', false]);
  });

  test('a removed server does not log that it can be stopped while its disk may still store an increment, whose retry it would then acknowledge', async () => {
    const { a, b, run, pass, valueAt, logs } = await pair(() => {});
    b.disk.fault = 'hung';
    b.request(({ store }) => store.increment([{ key: 'k', amount: 1 }])).catch(() => {});
    await run(a.peer?.cluster.remove(addressOfNode('b')));
    await pass(60_000);
    expect(logs).not.toContain(CAN_BE_STOPPED);
    b.disk.fault = undefined;
    await pass(20_000);
    expect([valueAt(a), logs.includes(CAN_BE_STOPPED)]).toEqual([1, true]);
  });

  test('a removed server does not log that it can be stopped after it has been registered again during its handover', async () => {
    const { machine, started, count, pass, run, logs } = begin(['a', 'b', 'c']);
    const [a, b] = [await started(machine('a')), await started(machine('b'))];
    await count(b);
    // The handover waits for c, which never answers.
    await run(a.peer?.cluster.remove('b'));
    await pass(1000);
    await run(a.peer?.cluster.register(addressOfNode('b')));
    await pass(10_000);
    expect(await count(b)).toBe(2);
    expect(logs).not.toContain(CAN_BE_STOPPED);
  });
});

test('a removed server with a full disk logs that it can be stopped', async () => {
  const { a, b, count, run, pass, logs } = await pair(() => {});
  b.disk.fault = 'full';
  expect(await count(b)).toBe('unknown_outcome');
  await run(a.peer?.cluster.remove(addressOfNode('b')));
  await pass(20_000);
  expect(logs).toContain(CAN_BE_STOPPED);
});

test('removing a server warns if its disk has not finished an increment that it may still acknowledge', async () => {
  const { a, b, run, logs } = await pair(() => {});
  b.disk.fault = 'hung';
  b.request(({ store }) => store.increment([{ key: 'k', amount: 1 }])).catch(() => {});
  await run(a.peer?.cluster.remove(addressOfNode('b')));
  expect(logs.filter((line) => line.startsWith('b was removed, but'))).toHaveLength(1);
});

test('removing a server fetches an increment that its slow disk is still writing', async () => {
  const { a, b, run, pass, valueAt, requests } = await pair();
  // The removed server cannot send its totals by itself.
  requests.isRejected = ({ from, body }) => from.id === 'b' && ['update', 'compare'].includes(body.type);
  b.disk.fault = 'hung';
  const counted = b.request(({ store }) => store.increment([{ key: 'k', amount: 1 }]));
  const removed = a.peer?.cluster.remove('b');
  await pass(500);
  b.disk.fault = undefined;
  await run(Promise.all([counted, removed]));
  expect(valueAt(a)).toBe(1);
});

test('removing a server warns if the comparison with it fails', async () => {
  const { a, run, requests, logs } = await pair();
  requests.isRejected = ({ body }) => body.type === 'compare';
  await run(a.peer?.cluster.remove('b'));
  expect(logs.filter((line) => line.startsWith('b was removed, but'))).toHaveLength(1);
});

test.each(['compare', 'gossip'])(
  'a removed server does not log that it can be stopped while its %s requests fail',
  async (type) => {
    const { a, b, count, run, pass, requests, logs } = await pair();
    await count(b);
    await pass(100);
    requests.isRejected = ({ from, body }) => from.id === 'b' && body.type === type;
    await run(a.peer?.cluster.remove('b'));
    await pass(30_000);
    expect([b.peer?.state, logs.includes(CAN_BE_STOPPED)]).toEqual(['out', false]);
  },
);
