/** A peer is identified by its node id, so it is not forgotten when another server takes over its address. */
import { describe, expect, test } from 'vitest';
import { NOTHING_REMEMBERED } from '../../../src/server/cluster/cluster-file.ts';
import { unconfirmedPeers } from '../../../src/server/store/new-replica-id.ts';
import { type SimServer, SimCluster } from '../../support/cluster/sim-cluster.ts';

interface World {
  readonly sim: SimCluster;
  readonly a: SimServer;
  readonly b: SimServer;
  readonly c: SimServer;
}

/** Starts three peers that each count one increment. Then node-2, which is called b here, goes down. */
async function withBDown(): Promise<World> {
  const sim = new SimCluster();
  const [a, b, c] = await sim.startAll(3);
  if (a === undefined || b === undefined || c === undefined) throw new Error('there are three');
  for (const { replica } of [a, b, c]) replica.add('likes');
  await sim.pass(1000);
  b.die();
  return { sim, a, b, c };
}

const unconfirmedAt = ({ cluster }: SimServer): string[] => unconfirmedPeers(cluster.confirmations);

/** The servers that can take over b's address. Each function returns the process of server a that runs afterward. */
const takeovers: Readonly<Record<string, (world: World) => SimServer>> = {
  'the observing server itself': ({ a, b }) => a.restart({ host: b.host }),
  'another peer': ({ a, b, c }) => {
    c.restart({ host: b.host });
    return a;
  },
  'a second address of another peer': ({ sim, a, b, c }) => {
    sim.servers.set(b.address, c);
    return a;
  },
  'a new server': ({ sim, a, b }) => {
    sim.start({ nodeId: 'node-4', host: b.host });
    return a;
  },
  'a server of another cluster with the same node id': ({ sim, a, b }) => {
    sim.start({ nodeId: 'node-2', host: b.host, cluster: 'other' });
    return a;
  },
};

describe.each(Object.entries(takeovers))(
  'a peer that is down, and whose address is taken over by %s',
  (_, takeOver) => {
    /** Restarts server a after it has seen the takeover, so that it knows only what it has saved. */
    async function afterRestart(): Promise<World> {
      const world = await withBDown();
      const running = takeOver(world);
      await world.sim.pass(120_000);
      const a = running.restart();
      await world.sim.pass(2000);
      return { ...world, a };
    }

    test('is still awaited by a restarting server, which needs every peer to confirm its replica id', async () => {
      const world = await withBDown();
      const a = takeOver(world).restart();
      await world.sim.pass(10_000);
      expect(unconfirmedAt(a)).toEqual(['node-2']);
    });

    test('is remembered across restarts, and a handover reports that it may lack counts', async () => {
      const { sim, a } = await afterRestart();
      const again = a.restart();
      await sim.pass(2000);
      expect(unconfirmedAt(again)).toEqual(['node-2']);
      expect((await sim.run(again.cluster.handOver(sim.clock.nowMs() + 8000))).lacking).toHaveLength(1);
    });

    test('confirms the replica id of a restarted server when it comes back at a new address', async () => {
      const { sim, a, b } = await afterRestart();
      const { replica, remembered } = b;
      sim
        .start({ nodeId: 'node-2', host: '10.0.0.77', replica, remembered })
        .cluster.addConfiguredPeer(a.address);
      await sim.pass(10_000);
      expect([unconfirmedAt(a), a.remembered.displaced.size]).toEqual([[], 0]);
    });

    test('can be removed by its node id, without affecting the other peers', async () => {
      const { sim, a } = await afterRestart();
      const { peers } = a;
      expect(await sim.run(a.cluster.remove('node-2'))).toEqual({ kind: 'removed', nodeId: 'node-2' });
      const again = a.restart();
      await sim.pass(2000);
      expect([unconfirmedAt(again), again.peers.length]).toEqual([[], peers.length]);
    });
  },
);

test('a restarting server does not wait for a removed peer whose address a new server has taken over', async () => {
  const { sim, a, b } = await withBDown();
  await sim.run(a.cluster.remove(b.address));
  sim.start({ nodeId: 'node-4', host: b.host }).cluster.addConfiguredPeer(a.address);
  await sim.pass(60_000);
  const again = a.restart();
  await sim.pass(2000);
  expect(unconfirmedAt(again)).toEqual([]);
});

test('a restarting server waits for a peer that was removed and then registered again at another server', async () => {
  const { sim, a, b, c } = await withBDown();
  const back = b.restart();
  await sim.run(c.cluster.remove('node-2'));
  await sim.pass(10_000);
  await sim.run(c.cluster.register(back.address));
  await sim.pass(10_000);
  for (const server of [back, c]) server.die();
  const again = a.restart();
  await sim.pass(2000);
  expect(unconfirmedAt(again).toSorted()).toEqual(['node-2', 'node-3']);
});

test('a server of another cluster that uses the address of a peer for a while is not recorded as a peer', async () => {
  const { sim, a, b } = await withBDown();
  const stranger = sim.start({ nodeId: 'stranger', host: b.host, cluster: 'other' });
  await sim.pass(60_000);
  stranger.die();
  await sim.pass(120_000);
  expect(a.cluster.confirmations.known.toSorted()).toEqual(['node-2', 'node-3']);
});

test('a running peer that is removed by its node id hands over its counts', async () => {
  const { sim, a, c } = await withBDown();
  c.replica.add('views', 5);
  expect(await sim.run(a.cluster.remove('node-3'))).toEqual({ kind: 'removed', nodeId: 'node-3' });
  expect([a.replica.value('views'), c.isOut]).toEqual([5, true]);
});

test('a replacement server can remove its predecessor by node id, although it only knows that id from the totals', async () => {
  const { sim, a, b, c } = await withBDown();
  const replacement = sim.start({ nodeId: 'node-4', host: b.host });
  await sim.pass(60_000);
  expect(await sim.run(replacement.cluster.remove('node-2'))).toEqual({ kind: 'removed', nodeId: 'node-2' });
  await sim.pass(5000);
  for (const { cluster } of [a, c]) expect(cluster.confirmations.known).not.toContain('node-2');
  expect(replacement.replica.value('likes')).toBe(3);
});

test.each(['old', 'old~2', 'old~k3f9qz'])(
  'a server can be removed by its node id if all that is known of it is a total under the replica id %s',
  async (replicaId) => {
    const { sim, a } = await withBDown();
    await sim.run(a.replica.merge(new Map([['views', new Map([[replicaId, 5]])]])));
    for (const other of ['ol', 'old~k3f9qz'])
      expect(await sim.run(a.cluster.remove(other))).toEqual({ kind: 'unknown' });
    expect(await sim.run(a.cluster.remove('old'))).toEqual({ kind: 'removed', nodeId: 'old' });
  },
);

test.each(['blog', 'blog~imported'])(
  'the source of an import cannot be removed as if %s were a server',
  async (id) => {
    const { sim, a } = await withBDown();
    await sim.run(a.replica.merge(new Map([['views', new Map([['blog~imported', 5]])]])));
    expect(await sim.run(a.cluster.remove(id))).toEqual({ kind: 'unknown' });
  },
);

test.each(['node-1', 'node-9', ''])(
  'removing the node id %j, which belongs to no peer, reports an unknown server and records no removal',
  async (nodeId) => {
    const { sim, a } = await withBDown();
    expect(await sim.run(a.cluster.remove(nodeId))).toEqual({ kind: 'unknown' });
    expect(a.remembered.removals.size).toBe(0);
  },
);

test('after an upgrade from 0.2.0, which saved no node ids, a server still waits for the peer whose address it has taken over', async () => {
  const { sim, a, b } = await withBDown();
  const again = a.restart({ host: b.host, remembered: { ...NOTHING_REMEMBERED, peers: a.remembered.peers } });
  await sim.pass(2000);
  expect(unconfirmedAt(again)).toEqual(['node-2']);
});
