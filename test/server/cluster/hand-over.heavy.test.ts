/**
 * Tests the handover, in which a server that leaves sends its counts to its peers and reports who may still lack them.
 */
import { describe, expect, test } from 'vitest';
import { MemoryReplica } from '../../support/cluster/memory-replica.ts';
import { type ServerSetup, type SimServer, SimCluster } from '../../support/cluster/sim-cluster.ts';

const SEEDS = [1, 2, 3];
const HAND_OVER_MS = 8000;

async function pairOf(seed: number, setup: ServerSetup = {}) {
  const sim = new SimCluster(seed);
  const [a, b] = await sim.startAll(2, setup);
  if (a === undefined || b === undefined) throw new Error('there are two');
  return { sim, a, b };
}

const lagMs = ({ cluster }: SimServer, { address }: SimServer): number | undefined => {
  const member = [...cluster.members].find((each) => each.address === address);
  return member && cluster.lagMs(member);
};
const handOver = (sim: SimCluster, { cluster }: SimServer) =>
  sim.run(cluster.handOver(sim.clock.nowMs() + HAND_OVER_MS));
const count = ({ replica }: SimServer, counters: number): void => {
  for (let n = 0; n < counters; n++) replica.add(`likes/${n}`);
};

/** Starts three servers that have the same counts, on a network that is slow enough for requests to overlap. */
async function agreeingTrio() {
  const sim = new SimCluster(1);
  const [a, b] = await sim.startAll(3);
  if (a === undefined || b === undefined) throw new Error('there are three');
  sim.delayMs = 50;
  count(a, 1);
  await sim.pass(5000);
  return { sim, a, b };
}

describe.each(SEEDS)('with a peer that can only store 40 counters (seed %i)', (seed) => {
  test.each([41, 60, 400])(
    'the handover of %i counters is reported as incomplete, and completes once the limit is lifted',
    async (counters) => {
      const { sim, a, b } = await pairOf(seed);
      b.replica.maxCounters = 40;
      count(a, counters);
      await sim.pass(10_000);
      expect(lagMs(a, b)).toBeGreaterThan(1000);
      expect(await handOver(sim, a)).toEqual({ isComplete: false, lacking: [b.address] });
      b.replica.maxCounters = Infinity;
      expect(await handOver(sim, a)).toEqual({ isComplete: true, lacking: [] });
      expect(b.replica.contents()).toEqual(a.replica.contents());
    },
  );

  test('the replication lag keeps growing until the peer can store all counters', async () => {
    const { sim, a, b } = await pairOf(seed);
    b.replica.maxCounters = 40;
    count(a, 41);
    await sim.pass(60_000);
    expect(lagMs(a, b)).toBeGreaterThan(50_000);
    count(a, 41);
    await sim.pass(1000);
    expect(lagMs(a, b)).toBeGreaterThan(50_000);
    b.replica.maxCounters = Infinity;
    await sim.pass(300_000);
    expect(lagMs(a, b)).toBe(0);
  });

  test('the replication lag also grows if the only counter that the peer refuses changes all the time', async () => {
    const { sim, a, b } = await pairOf(seed);
    b.replica.maxCounters = 40;
    count(a, 40);
    await sim.pass(10_000);
    for (let ms = 0; ms < 10_000; ms++) {
      a.replica.add('views');
      await sim.pass(1);
    }
    expect(lagMs(a, b)).toBeGreaterThan(5000);
  });

  test('the peer warns that it cannot store all counts when it removes a server with 60 counters, whose handover stays incomplete', async () => {
    const { sim, a, b } = await pairOf(seed);
    b.replica.maxCounters = 40;
    count(a, 60);
    await sim.pass(1000);
    await sim.run(b.cluster.remove(a.address));
    expect(b.warnings).toEqual([
      'node-1 was removed, but this server cannot store all of its counts: keep node-1 running until its log says that it can be stopped',
    ]);
    expect((await handOver(sim, a)).isComplete).toBe(false);
    const roomy = b.restart();
    roomy.replica.maxCounters = Infinity;
    expect((await handOver(sim, a)).isComplete).toBe(true);
    expect(roomy.replica.contents()).toEqual(a.replica.contents());
  });

  test('removing that peer causes no warning, and its handover is complete', async () => {
    const { sim, a, b } = await pairOf(seed);
    b.replica.maxCounters = 40;
    count(a, 60);
    count(b, 7);
    await sim.run(a.cluster.remove(b.address));
    expect(a.warnings).toEqual([]);
    expect((await handOver(sim, b)).isComplete).toBe(true);
  });
});

test.each(SEEDS)(
  'under constant load, the replication lag of a healthy peer stays below 200 ms and a handover completes (seed %i)',
  async (seed) => {
    const sim = new SimCluster(seed);
    const [a, b, c] = await sim.startAll(3);
    if (a === undefined || b === undefined || c === undefined) throw new Error('there are three');
    const lags: (number | undefined)[] = [];
    for (let ms = 0; ms < 10_000; ms++) {
      a.replica.add(`views/${ms % 97}`);
      c.replica.add(`views/${ms}`);
      await sim.pass(1);
      lags.push(lagMs(a, b));
    }
    expect(Math.max(...lags.map((ms) => ms ?? NaN))).toBeLessThan(200);
    const handingOver = a.cluster.handOver(sim.clock.nowMs() + HAND_OVER_MS);
    for (let ms = 0; ms < 1000; ms++) {
      c.replica.add(`views/${ms}`);
      await sim.pass(1);
    }
    expect(await sim.run(handingOver)).toEqual({ isComplete: true, lacking: [] });
  },
);

describe('a handover while a peer is down', () => {
  test('retries until its deadline, and then reports the peer as lacking counts', async () => {
    const { sim, a, b } = await pairOf(1);
    b.die();
    await sim.pass(20_000);
    count(a, 1);
    const startMs = sim.clock.nowMs();
    expect(await handOver(sim, a)).toEqual({ isComplete: false, lacking: [b.address] });
    expect(sim.clock.nowMs() - startMs).toBe(HAND_OVER_MS);
  });

  test('reports the peer as lacking counts if the deadline has passed before it begins', async () => {
    const { sim, a, b } = await pairOf(1);
    b.die();
    count(a, 1);
    expect(await sim.run(a.cluster.handOver(0))).toEqual({ isComplete: false, lacking: [b.address] });
  });

  test('reports a configured peer that has never answered as lacking counts', async () => {
    const sim = new SimCluster(1);
    const a = sim.start({ nodeId: 'node-1' });
    a.cluster.addConfiguredPeer('10.0.0.9:7000');
    count(a, 1);
    await sim.pass(20_000);
    expect((await handOver(sim, a)).lacking).toEqual(['10.0.0.9:7000']);
  });

  test('reports the peer as lacking counts even if only a third server has counted since it went down', async () => {
    const sim = new SimCluster(1);
    const [a, b, c] = await sim.startAll(3);
    if (a === undefined || b === undefined || c === undefined) throw new Error('there are three');
    b.die();
    await sim.pass(20_000);
    count(c, 1);
    await sim.pass(10_000);
    expect((await handOver(sim, a)).lacking).toEqual([b.address]);
  });

  test('does not wait for the peer if it already has all counts', async () => {
    const { sim, a, b } = await pairOf(1);
    count(a, 1);
    await sim.pass(10_000);
    b.die();
    await sim.pass(20_000);
    const startMs = sim.clock.nowMs();
    expect((await handOver(sim, a)).lacking).toEqual([]);
    expect(sim.clock.nowMs() - startMs).toBeLessThanOrEqual(1000);
  });

  test('ends after one timeout if a peer that had all counts falls silent, even if it falls behind meanwhile', async () => {
    const { sim, a, b } = await agreeingTrio();
    sim.cutOff(b);
    sim.clock.after(1000, () => count(a, 2));
    const startMs = sim.clock.nowMs();
    expect((await handOver(sim, a)).lacking).toEqual([b.address]);
    expect(sim.clock.nowMs() - startMs).toBeLessThan(5100);
  });
});

describe('a handover that begins before this server has noticed that a peer has restarted', () => {
  test('reaches the new process, at whichever moment a ping finds that process', async () => {
    for (let pauseMs = 0; pauseMs < 1000; pauseMs += 50) {
      const { sim, a, b } = await agreeingTrio();
      b.restart();
      await sim.pass(pauseMs);
      expect(await handOver(sim, a), `after ${pauseMs} ms`).toEqual({ isComplete: true, lacking: [] });
    }
  });

  test('reports the peer if the new process has lost the counts and cannot store them', async () => {
    const { sim, a, b } = await agreeingTrio();
    const replica = new MemoryReplica('node-2');
    replica.maxCounters = 0;
    b.restart({ replica });
    expect((await handOver(sim, a)).lacking).toEqual([b.address]);
  });
});

const MAY_BE_ONLY_HERE =
  "keep this server's data directory: it may hold the only copy of the counts from before the server joined the cluster, because another server also has the node id 'node-1'";

describe.each(SEEDS)('a server that finds an older server with the same node id (seed %i)', (seed) => {
  /**
   * Starts two servers with the same node id. The younger one has counted `before` on its own, before it joined the
   * cluster.
   */
  const twins = async (before: number) => {
    const sim = new SimCluster(seed);
    const older = sim.start({ nodeId: 'node-1' });
    await sim.pass(1000);
    const replica = new MemoryReplica('node-1', 1, seed + 1);
    if (before > 0) replica.add('likes', before);
    await replica.useRandomReplicaId();
    return { sim, older, younger: sim.start({ nodeId: 'node-1', host: '10.0.0.2', replica }) };
  };

  test('warns that the counts from before it joined may exist only on its disk, and reports its handover as incomplete', async () => {
    const { sim, older, younger } = await twins(100);
    younger.replica.add('likes', 7);
    younger.cluster.addConfiguredPeer(older.address);
    await sim.pass(10_000);
    expect(younger.duplicates).toContain(older.address);
    for (let time = 0; time < 3; time++) {
      expect(await handOver(sim, younger)).toEqual({ isComplete: false, lacking: [older.address] });
    }
    expect(older.replica.value('likes')).toBe(7);
    expect(younger.warnings).toEqual([MAY_BE_ONLY_HERE]);
  });

  test('hands over everything without a warning if it has only counted since it joined', async () => {
    const { sim, older, younger } = await twins(0);
    younger.replica.add('likes', 7);
    younger.cluster.addConfiguredPeer(older.address);
    await sim.pass(10_000);
    expect(await handOver(sim, younger)).toEqual({ isComplete: true, lacking: [] });
    expect([older.replica.value('likes'), younger.warnings]).toEqual([7, []]);
  });

  test('reports its handover as incomplete if the older server cannot store all counters', async () => {
    const { sim, older, younger } = await twins(0);
    older.replica.maxCounters = 40;
    count(younger, 60);
    younger.cluster.addConfiguredPeer(older.address);
    await sim.pass(10_000);
    expect((await handOver(sim, younger)).isComplete).toBe(false);
  });

  test('does not complete the handover of a removed server, because it only passes on its own counts', async () => {
    const { sim, older, younger } = await twins(0);
    const removed = sim.start({ nodeId: 'node-2', host: '10.0.0.3' });
    sim.cut(removed, older);
    sim.cut(older, removed);
    younger.cluster.addConfiguredPeer(removed.address);
    await sim.pass(1000);
    younger.cluster.addConfiguredPeer(older.address);
    await sim.pass(1000);
    await sim.run(younger.cluster.remove('node-2'));
    removed.replica.add('likes');
    expect([(await handOver(sim, removed)).isComplete, younger.replica.value('likes')]).toEqual([false, 1]);
  });

  test('does not mistake its own address for the older server during a handover', async () => {
    const { sim, older, younger } = await twins(0);
    for (const { address } of [younger, older]) younger.cluster.addConfiguredPeer(address);
    await sim.pass(10_000);
    younger.replica.add('likes', 7);
    sim.cutOff(older);
    expect(await handOver(sim, younger)).toEqual({ isComplete: false, lacking: [older.address] });
  });
});

test.each(SEEDS)(
  'removing a peer by its second address removes the peer and fetches all of its counts (seed %i)',
  async (seed) => {
    const { sim, a, b } = await pairOf(seed);
    const second = '10.0.0.22:7000';
    sim.servers.set(second, b);
    a.cluster.addConfiguredPeer(second);
    await sim.pass(10_000);
    expect([a.stateOf(b), a.stateOf({ address: second })]).toEqual(['alive', 'alias']);
    count(b, 6);
    expect(await sim.run(a.cluster.remove(second))).toEqual({ kind: 'removed', nodeId: 'node-2' });
    expect(a.replica.contents()).toEqual(b.replica.contents());
    expect(b.isOut).toBe(true);
  },
);

test('removing the address of a dead server that had the same node id as this server only forgets the address', async () => {
  const { sim, a, b } = await pairOf(1);
  const twin = sim.start({ nodeId: 'node-1', host: '10.0.0.3' });
  a.cluster.addConfiguredPeer(twin.address);
  await sim.pass(10_000);
  expect(a.stateOf(twin)).toBe('duplicate');
  twin.die();
  await sim.pass(60_000);
  expect(a.stateOf(twin)).toBe('unreachable');
  expect(await sim.run(a.cluster.remove(twin.address))).toEqual({ kind: 'address-forgotten' });
  await sim.pass(10_000);
  expect([a.isOut, b.peers]).toEqual([false, [a.address]]);
});

test('removing an address at which no server has ever answered only forgets the address', async () => {
  const { sim, a } = await pairOf(1);
  await sim.run(a.cluster.register('10.0.0.9:7000'));
  expect(await sim.run(a.cluster.remove('10.0.0.9:7000'))).toEqual({ kind: 'address-forgotten' });
  expect(a.cluster.confirmations.unidentified).toEqual([]);
});

test('a removed server that restarts still knows where to hand over its counts', async () => {
  const { sim, a, b } = await pairOf(1);
  await sim.run(b.cluster.remove(a.address));
  await sim.pass(10_000);
  await sim.run(a.cluster.save());
  count(a, 1);
  const again = a.restart();
  expect(await handOver(sim, again)).toEqual({ isComplete: true, lacking: [] });
  expect(b.replica.contents()).toEqual(a.replica.contents());
});

test('a handover is reported as incomplete if the disk does not finish its writes', async () => {
  const { sim, a } = await pairOf(1);
  count(a, 3);
  a.replica.merge = () => new Promise(() => {});
  expect(await handOver(sim, a)).toEqual({ isComplete: false, lacking: [] });
});
