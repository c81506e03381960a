/** Tests how simulated servers detect failures, resolve duplicate node ids, and remove and register peers. */
import { describe, expect, test } from 'vitest';
import { MemoryReplica } from '../../support/cluster/memory-replica.ts';
import { type SimServer, SimCluster, everybodyElse, peersOf } from '../../support/cluster/sim-cluster.ts';

/** Starts a cluster of `count` servers. `one` returns the server with a given index. */
async function clusterOf(count: number, seed = 1): Promise<{ sim: SimCluster; all: SimServer[]; one: One }> {
  const sim = new SimCluster(seed);
  const all = await sim.startAll(count);
  return {
    sim,
    all,
    one: (index) => {
      const server = all[index];
      if (server === undefined) throw new Error(`there is no server ${index}`);
      return server;
    },
  };
}
type One = (index: number) => SimServer;

const requestsTo = (sim: SimCluster, { address }: SimServer): number =>
  sim.requests.filter(({ to }) => to === address).length;

describe('a peer that stops answering', () => {
  test('is marked as unreachable and dropped from the peers within ten seconds if it refuses connections', async () => {
    const { sim, all, one } = await clusterOf(3);
    one(2).die();
    const seen = new Set<string | undefined>();
    for (let ms = 0; ms < 10_000; ms += 50) {
      await sim.pass(50);
      seen.add(one(0).stateOf(one(2)));
    }
    expect([...seen]).toEqual(['alive', 'unreachable']);
    expect(peersOf(all.slice(0, 2))).toEqual(everybodyElse(all.slice(0, 2)));
    expect(one(0).logs.join()).toContain('does not answer');
  });

  test('is first marked as suspect and then as unreachable if requests to it time out', async () => {
    const { sim, one } = await clusterOf(3);
    sim.cutOff(one(2));
    const seen = new Set<string | undefined>();
    for (let ms = 0; ms < 15_000; ms += 50) {
      await sim.pass(50);
      seen.add(one(0).stateOf(one(2)));
    }
    expect([...seen]).toEqual(['alive', 'suspect', 'unreachable']);
    expect(one(0).peers).toEqual([one(1).address]);
    expect(one(2).peers).toEqual([]);
  });

  test('stays a peer if the link to it is cut but other servers can still ping it', async () => {
    const { sim, all, one } = await clusterOf(4);
    sim.cut(one(0), one(3));
    for (let seconds = 0; seconds < 120; seconds++) {
      await sim.pass(1000);
      expect(peersOf(all)).toEqual(everybodyElse(all));
    }
  });

  test('stays a peer if the link from it is cut but other servers can still ping it', async () => {
    const { sim, all, one } = await clusterOf(4);
    sim.cut(one(3), one(0));
    await sim.pass(120_000);
    expect(peersOf(all)).toEqual(everybodyElse(all));
  });

  test('is retried with backoff: between 15 and 50 times in ten minutes', async () => {
    const { sim, one } = await clusterOf(2);
    one(1).die();
    await sim.pass(60_000);
    const before = requestsTo(sim, one(1));
    await sim.pass(600_000);
    expect(requestsTo(sim, one(1)) - before).toBeGreaterThan(15);
    expect(requestsTo(sim, one(1)) - before).toBeLessThan(50);
  });

  test('becomes a peer again by itself when the network heals after five minutes', async () => {
    const { sim, all, one } = await clusterOf(3);
    sim.cutOff(one(2));
    await sim.pass(300_000);
    sim.heal();
    await sim.pass(40_000);
    expect(peersOf(all)).toEqual(everybodyElse(all));
  });
});

describe('a server that restarts', () => {
  test('at the same address is a peer again within seconds, and its increments reach the others', async () => {
    const { sim, one } = await clusterOf(3);
    const again = one(2).restart();
    await sim.pass(8000);
    again.replica.add('likes', 5);
    await sim.pass(1000);
    expect(peersOf([one(0), one(1), again])).toEqual(everybodyElse([one(0), one(1), again]));
    expect([one(0).replica.value('likes'), one(1).replica.value('likes')]).toEqual([5, 5]);
    expect([one(0), one(1), again].flatMap(({ duplicates }) => duplicates)).toEqual([]);
  });

  test('at another address is a peer there instead of at its old address, and is not taken for a duplicate', async () => {
    const { sim, one } = await clusterOf(3);
    const moved = one(2).restart({ host: '10.0.0.77' });
    await sim.pass(30_000);
    expect(peersOf([one(0), one(1), moved])).toEqual(everybodyElse([one(0), one(1), moved]));
    expect(moved.duplicates).toEqual([]);
  });

  test('with another node id at the same address becomes a peer under the new node id', async () => {
    const { sim, one } = await clusterOf(2);
    const other = one(1).restart({ replica: new MemoryReplica('node-7') });
    await sim.pass(30_000);
    expect(one(0).peers).toEqual([other.address]);
    expect(one(0).cluster.expected.map(({ process }) => process?.id)).toEqual(['node-7']);
  });
});

describe('if two running servers have the same node id', () => {
  test('the younger server learns that it is a duplicate, and the older server stays a peer', async () => {
    const { sim, all, one } = await clusterOf(3);
    const younger = sim.start({ nodeId: 'node-2', host: '10.0.0.9' });
    younger.cluster.addConfiguredPeer(one(0).address);
    await sim.pass(60_000);
    expect(younger.duplicates.length).toBeGreaterThan(0);
    expect(all.flatMap(({ duplicates }) => duplicates)).toEqual([]);
    expect(peersOf(all)).toEqual(everybodyElse(all));
  });

  test('the older server wins even if the younger one became a peer while the older one was cut off', async () => {
    const { sim, all, one } = await clusterOf(3);
    for (const other of [one(0), one(2)]) {
      sim.cut(one(1), other);
      sim.cut(other, one(1));
    }
    await sim.pass(30_000);
    const younger = sim.start({ nodeId: 'node-2', host: '10.0.0.9' });
    younger.cluster.addConfiguredPeer(one(0).address);
    await sim.pass(30_000);
    expect(one(0).peers).toContain(younger.address);
    sim.heal();
    await sim.pass(90_000);
    expect(younger.duplicates.length).toBeGreaterThan(0);
    expect(one(1).duplicates).toEqual([]);
    expect(peersOf(all)).toEqual(everybodyElse(all));
  });

  test('and start at the same time, exactly one of them learns that it is a duplicate', async () => {
    for (const seed of [1, 2, 3, 4]) {
      const sim = new SimCluster(seed);
      const [a, b] = [sim.start({ nodeId: 'node-1' }), sim.start({ nodeId: 'node-1' })];
      a.cluster.addConfiguredPeer(b.address);
      b.cluster.addConfiguredPeer(a.address);
      await sim.pass(10_000);
      const told = [a, b].filter(({ duplicates }) => duplicates.length > 0);
      expect(told).toHaveLength(1);
    }
  });

  test.each([60, 500, 1900])(
    'the server that started %i ms earlier wins, whichever boot id is larger',
    async (olderMs) => {
      for (const seed of [1, 2, 3, 4]) {
        for (const isDirect of [true, false]) {
          const sim = new SimCluster(seed);
          const between = sim.start();
          // Which boot id is the larger depends on how many have started.
          for (let more = 0; more < seed; more++) sim.start();
          const older = sim.start({ nodeId: 'twin' });
          await sim.pass(olderMs);
          const younger = sim.start({ nodeId: 'twin' });
          for (const twin of [older, younger]) twin.cluster.addConfiguredPeer(between.address);
          if (isDirect) older.cluster.addConfiguredPeer(younger.address);
          await sim.pass(60_000);
          expect([older.duplicates, younger.duplicates.length > 0]).toEqual([[], true]);
        }
      }
    },
  );

  test('the younger server learns within a second that it is a duplicate when it contacts the older one', async () => {
    const { sim, one } = await clusterOf(3);
    const younger = sim.start({ nodeId: 'node-2', host: '10.0.0.9' });
    younger.cluster.addConfiguredPeer(one(1).address);
    await sim.pass(1000);
    expect(younger.duplicates).toEqual([one(1).address]);
  });
});

describe('a server that an operator removes', () => {
  test('is dropped by all other servers within 100 ms, and later has no peers itself', async () => {
    const { sim, all, one } = await clusterOf(4);
    expect(await sim.run(one(0).cluster.remove(one(3).address))).toEqual({
      kind: 'removed',
      nodeId: 'node-4',
    });
    await sim.pass(100);
    const rest = all.slice(0, 3);
    expect(peersOf(rest)).toEqual(everybodyElse(rest));
    await sim.pass(20_000);
    expect(one(3).peers).toEqual([]);
  });

  test('stays removed although it restarts, sends beacons and is configured as a peer of a new server', async () => {
    const { sim, all, one } = await clusterOf(3);
    void one(0).cluster.remove(one(2).address);
    await sim.pass(1000);
    const again = one(2).restart({ beacons: true });
    again.cluster.addConfiguredPeer(one(0).address);
    const newcomer = sim.start({ nodeId: 'node-8', host: '10.0.0.8' });
    newcomer.cluster.addConfiguredPeer(one(1).address);
    newcomer.cluster.addConfiguredPeer(again.address);
    again.replica.add('likes', 5);
    await sim.pass(300_000);
    const rest = [...all.slice(0, 2), newcomer];
    expect(peersOf(rest)).toEqual(everybodyElse(rest));
    // The other servers still receive what the removed server has counted.
    expect(rest.map(({ replica }) => replica.value('likes'))).toEqual([5, 5, 5]);
    expect(again.duplicates).toEqual([]);
  });

  test('is also dropped by a server that was cut off at the time of the removal', async () => {
    const { sim, one } = await clusterOf(4);
    sim.cutOff(one(1));
    await sim.pass(30_000);
    void one(0).cluster.remove(one(3).address);
    await sim.pass(30_000);
    sim.heal();
    await sim.pass(60_000);
    const rest = [one(0), one(1), one(2)];
    expect(peersOf(rest)).toEqual(everybodyElse(rest));
  });

  test('stays removed after all other servers have restarted', async () => {
    const { sim, one } = await clusterOf(3);
    void one(0).cluster.remove(one(2).address);
    await sim.pass(1000);
    const rest = [one(0), one(1)].map((server) => server.restart());
    one(2).cluster.addConfiguredPeer('10.0.0.1:7000');
    await sim.pass(60_000);
    expect(peersOf(rest)).toEqual(everybodyElse(rest));
  });

  test('stays removed at a server that restarts with its clock set back by a year', async () => {
    const { sim, one } = await clusterOf(3);
    void one(0).cluster.remove(one(2).address);
    await sim.pass(1000);
    const back = one(0).restart({ aheadMs: -365 * 24 * 3_600_000 });
    await sim.pass(60_000);
    expect(back.peers).toEqual([one(1).address]);
  });

  test('becomes a peer of all servers again when an operator registers it', async () => {
    const { sim, all, one } = await clusterOf(4);
    void one(0).cluster.remove(one(3).address);
    await sim.pass(60_000);
    const member = await sim.run(one(1).cluster.register(one(3).address));
    expect(member?.state).toBe('alive');
    await sim.pass(40_000);
    expect(peersOf(all)).toEqual(everybodyElse(all));
  });

  test('exchanges the counts from the time of its removal when it is registered again', async () => {
    const { sim, all, one } = await clusterOf(3);
    void one(0).cluster.remove(one(2).address);
    await sim.pass(20_000);
    one(2).replica.add('likes', 5);
    one(0).replica.add('likes', 2);
    await sim.run(one(1).cluster.register(one(2).address));
    await sim.pass(60_000);
    expect(all.map(({ replica }) => replica.value('likes'))).toEqual([7, 7, 7]);
  });

  test('and registers again while it is down becomes a peer when it restarts', async () => {
    const { sim, one } = await clusterOf(3);
    void one(0).cluster.remove(one(2).address);
    await sim.pass(1000);
    one(2).die();
    await sim.run(one(0).cluster.register(one(2).address));
    await sim.pass(1000);
    const again = one(2).restart();
    await sim.pass(90_000);
    expect(one(0).peers).toContain(again.address);
  });

  test('and registers again informs a peer that missed the registration, even if no other server is left that knows of it', async () => {
    const { sim, one } = await clusterOf(3);
    await sim.run(one(0).cluster.remove(one(2).address));
    await sim.pass(1000);
    one(1).die();
    await sim.run(one(0).cluster.register(one(2).address));
    await sim.pass(1000);
    one(0).die();
    const late = one(1).restart();
    await sim.pass(20_000);
    expect(one(2).isOut).toBe(false);
    expect(peersOf([late, one(2)])).toEqual(everybodyElse([late, one(2)]));
  });

  test('while it is cut off learns of its removal when the network heals', async () => {
    const { sim, one } = await clusterOf(3);
    sim.cutOff(one(2));
    void one(0).cluster.remove(one(2).address);
    await sim.pass(20_000);
    expect(one(2).isOut).toBe(false);
    sim.heal();
    await sim.pass(60_000);
    expect(one(2).isOut).toBe(true);
  });

  test('has handed over all of its counts by the time the removal resolves', async () => {
    const { sim, one } = await clusterOf(3);
    for (let n = 0; n < 3000; n++) one(2).replica.add(`likes/${n}`);
    await sim.run(one(0).cluster.remove(one(2).address));
    expect(one(0).replica.contents()).toEqual(one(2).replica.contents());
  });

  test('is reported as unknown if no server is known at the given address', async () => {
    const { one } = await clusterOf(2);
    expect(await one(0).cluster.remove('10.0.0.99:7000')).toEqual({ kind: 'unknown' });
  });
});

describe('registering an address', () => {
  test('makes the two servers peers of each other', async () => {
    const sim = new SimCluster();
    const [a, b] = [sim.start(), sim.start()];
    expect(await sim.run(a.cluster.register(b.address))).toMatchObject({ state: 'alive' });
    await sim.pass(1000);
    expect(peersOf([a, b])).toEqual(everybodyElse([a, b]));
  });

  test('at which no server runs yet makes a server that starts there ten minutes later a peer', async () => {
    const sim = new SimCluster();
    const a = sim.start();
    expect(await sim.run(a.cluster.register('10.0.0.2:7000'))).toMatchObject({ state: 'unreachable' });
    await sim.pass(600_000);
    const b = sim.start({ host: '10.0.0.2' });
    await sim.pass(31_000);
    expect(peersOf([a, b])).toEqual(everybodyElse([a, b]));
  });

  test('reports the state self for the address of the server itself, and stranger for a server of another cluster', async () => {
    const sim = new SimCluster();
    const [a, b] = [sim.start(), sim.start({ cluster: 'village' })];
    expect(await sim.run(a.cluster.register(a.address))).toMatchObject({ state: 'self' });
    expect(await sim.run(a.cluster.register(b.address))).toMatchObject({ state: 'stranger' });
  });
});
