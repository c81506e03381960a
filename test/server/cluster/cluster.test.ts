/** Tests discovery and replication in simulated clusters, in virtual time. */
import { describe, expect, test, vi } from 'vitest';
import { Keyring } from '../../../src/server/cluster/hmac.ts';
import type { Member } from '../../../src/server/cluster/member.ts';
import { PeerRpc } from '../../../src/server/cluster/peer-rpc.ts';
import {
  KEY,
  type ServerSetup,
  type SimServer,
  SimCluster,
  everybodyElse,
  peersOf,
} from '../../support/cluster/sim-cluster.ts';

/** Returns an element of a list, and throws if the list is too short. */
function at<T>(list: readonly T[], index: number): T {
  const element = list[index];
  if (element === undefined) throw new Error(`there is no element ${index}`);
  return element;
}

const valuesOf = (all: readonly SimServer[], key = 'likes'): number[] =>
  all.map(({ replica }) => replica.value(key));
const rootsOf = (all: readonly SimServer[]): number =>
  new Set(all.map(({ replica }) => JSON.stringify(replica.contents()))).size;

describe('all servers become peers of each other', () => {
  test('if each is configured with the address of the same one server', async () => {
    const all = await new SimCluster().startAll(5);
    expect(peersOf(all)).toEqual(everybodyElse(all));
  });

  test('if they form a chain in which each is configured with the address of one neighbor', async () => {
    const sim = new SimCluster();
    const all = Array.from({ length: 6 }, () => sim.start());
    for (const [index, server] of all.slice(1).entries())
      server.cluster.addConfiguredPeer(at(all, index).address);
    await sim.pass(30_000);
    expect(peersOf(all)).toEqual(everybodyElse(all));
  });

  test('within two seconds if they send beacons', async () => {
    const sim = new SimCluster();
    const all = Array.from({ length: 5 }, () => sim.start({ beacons: true }));
    await sim.pass(2000);
    expect(peersOf(all)).toEqual(everybodyElse(all));
    expect([...at(all, 0).cluster.heard].map(({ id }) => id).toSorted()).toEqual([
      'node-2',
      'node-3',
      'node-4',
      'node-5',
    ]);
  });

  test('after a period in which the network is slow and loses a tenth of all messages', async () => {
    const sim = new SimCluster(7);
    Object.assign(sim, { loss: 0.1, delayMs: 200 });
    const all = Array.from({ length: 4 }, () => sim.start({ beacons: true }));
    await sim.pass(120_000);
    Object.assign(sim, { loss: 0 });
    await sim.pass(60_000);
    expect(peersOf(all)).toEqual(everybodyElse(all));
  });

  test('again after a restart, using only the addresses that they have saved', async () => {
    const sim = new SimCluster();
    const [a, b] = await sim.startAll(2);
    if (a === undefined || b === undefined) throw new Error('there are two');
    expect(a.remembered.peers).toEqual([b.address]);
    b.die();
    const later = a.restart();
    const again = b.restart();
    await sim.pass(10_000);
    expect(peersOf([later, again])).toEqual([[b.address], [a.address]]);
  });
});

describe('a contacted server', () => {
  test.each([
    ['has another cluster name', { cluster: 'village' }],
    ['has another cluster key', { keys: ['another key of 16'] }],
    ['has no cluster key', { keys: [] }],
  ])('does not become a peer and receives no counts if it %s', async (_what, setup) => {
    const sim = new SimCluster();
    const [a, b] = [sim.start({ beacons: true }), sim.start({ beacons: true, ...setup })];
    a.cluster.addConfiguredPeer(b.address);
    b.cluster.addConfiguredPeer(a.address);
    a.replica.add('likes', 3);
    await sim.pass(120_000);
    expect([a.peers, b.peers, valuesOf([a, b])]).toEqual([[], [], [3, 0]]);
  });

  test('is only asked to identify itself, and rarely, if it has another cluster name', async () => {
    const sim = new SimCluster();
    const [a, b] = [sim.start(), sim.start({ cluster: 'village' })];
    a.cluster.addConfiguredPeer(b.address);
    await sim.pass(300_000);
    expect(a.stateOf(b)).toBe('stranger');
    expect(sim.requests.length).toBeLessThan(30);
    // On the wire, an `identify` request has the type `hello`.
    expect(sim.requests.filter(({ text }) => !text.includes('"type":"hello"'))).toEqual([]);
  });

  test('refuses the totals that a server with another cluster name sends, even if the key is the same', async () => {
    const sim = new SimCluster();
    const { address, bootId, cluster, replica } = sim.start();
    const stranger = new PeerRpc({
      self: () => ({ cluster: 'village', id: 'node-2', bootId: 'stranger', at: 7000, upMs: 0 }),
      keyring: new Keyring([KEY]),
      transport: { send: (_, text) => cluster.receive(text, '10.0.0.2') },
    });
    const totals = new Map([['likes', new Map([['node-2~k3f9qz', 5]])]]);
    const { body } = await sim.run(stranger.ask(address, bootId, { type: 'update', totals }, 1000));
    expect([body.type, replica.contents()]).toEqual(['refused', {}]);
  });

  test('with another cluster key becomes a peer once the two share a key, even if that key is not its first', async () => {
    const sim = new SimCluster();
    const other = 'another key of 16';
    const a = sim.start({ keys: [KEY] });
    const b = sim.start({ keys: [other] });
    a.cluster.addConfiguredPeer(b.address);
    await sim.pass(10_000);
    expect(a.peers).toEqual([]);
    const c = b.restart({ keys: [other, KEY] });
    await sim.pass(60_000);
    a.replica.add('likes', 1);
    c.replica.add('likes', 2);
    await sim.pass(1000);
    expect([a.peers, c.peers, valuesOf([a, c])]).toEqual([[c.address], [a.address], [3, 3]]);
  });

  test('causes only one warning if it has another cluster key, however often it is contacted', async () => {
    const sim = new SimCluster();
    const a = sim.start();
    let b = sim.start({ keys: ['another key of 16', 'and one more of 16'] });
    a.cluster.addConfiguredPeer(b.address);
    await sim.pass(60_000);
    b.die();
    await sim.pass(60_000);
    b = b.restart();
    await sim.pass(60_000);
    expect(a.warnings).toEqual([
      `${b.address} is refused: its cluster key differs from the key of this server: give both servers the same key`,
    ]);
    expect(a.logs).toEqual([]);
  });

  test('does not become a peer if it turns out to be the contacting server itself', async () => {
    const sim = new SimCluster();
    const a = sim.start({ beacons: true });
    a.cluster.addConfiguredPeer(a.address);
    await sim.pass(60_000);
    expect([a.peers, a.stateOf(a), a.duplicates]).toEqual([[], 'self', []]);
  });
});

describe('a server without peers that receives beacons from a server that it cannot join', () => {
  const CALLS = 'node-1 at 10.0.0.1:7000 sends beacons for the cluster';
  const saying = async (stranger: ServerSetup, setup: ServerSetup): Promise<SimServer> => {
    const sim = new SimCluster();
    sim.start({ beacons: true, ...stranger });
    const alone = sim.start(setup);
    await sim.pass(60_000);
    expect(alone.peers).toEqual([]);
    return alone;
  };

  test.each([
    [{ keys: [], cluster: 'g-counter' }, 'g-counter', '--cluster g-counter'],
    [{ cluster: 'shop' }, 'shop', '--cluster shop and the same --cluster-key-file'],
    [{ keys: [], cluster: '$(a b)' }, '$(a b)', '--cluster NAME'],
  ])(
    'logs once which flags would let it join, and does not join by itself (sender: %j)',
    async (stranger, name, how) => {
      const { logs } = await saying(stranger, { keys: [], cluster: 'g-counter', isFinding: false });
      expect(logs).toEqual([`${CALLS} '${name}': to join it, start this server with ${how}`]);
    },
  );

  test('warns once if the sender has another cluster key', async () => {
    const { warnings, logs } = await saying({ keys: ['another key of 16'] }, { beacons: true });
    expect([warnings, logs]).toEqual([
      [
        'node-1 at 10.0.0.1:7000 has another cluster key: to count together, give both servers the same --cluster-key-file',
      ],
      [],
    ]);
  });

  test('logs nothing about the sender once it has peers of its own', async () => {
    const sim = new SimCluster();
    const all = await sim.startAll(2);
    sim.start({ beacons: true, cluster: 'shop' });
    await sim.pass(60_000);
    expect(all.flatMap(({ logs, warnings }) => [...logs, ...warnings]).join()).not.toContain('shop');
  });
});

describe('increments', () => {
  test('reach all peers within 100 ms, and every server counts under a random replica id', async () => {
    const sim = new SimCluster();
    const all = await sim.startAll(4);
    for (const [index, { replica }] of all.entries()) replica.add('likes', index + 1);
    await sim.pass(100);
    expect(valuesOf(all)).toEqual([10, 10, 10, 10]);
    expect(all.every(({ replica }) => /~[a-z]/.test(replica.name))).toBe(true);
  });

  test('from before two servers became peers are on both servers after they join', async () => {
    const sim = new SimCluster();
    const all = [sim.start(), sim.start()];
    for (const { replica } of all) for (let key = 0; key < 500; key++) replica.add(`key-${key}`, 2);
    at(all, 1).cluster.addConfiguredPeer(at(all, 0).address);
    await sim.pass(5000);
    expect(valuesOf(all, 'key-7')).toEqual([4, 4]);
    expect(rootsOf(all)).toBe(1);
  });

  test('on both sides of a network partition reach all servers after it heals', async () => {
    const sim = new SimCluster();
    const all = await sim.startAll(4);
    for (const a of all.slice(0, 2)) {
      for (const b of all.slice(2)) {
        sim.cut(a, b);
        sim.cut(b, a);
      }
    }
    for (const { replica } of all) replica.add('likes');
    await sim.pass(60_000);
    for (const { replica } of all) replica.add('likes');
    await sim.pass(1000);
    expect(valuesOf(all)).toEqual([4, 4, 4, 4]);
    sim.heal();
    await sim.pass(40_000);
    expect(valuesOf(all)).toEqual([8, 8, 8, 8]);
  });

  test('all reach every server after a period in which 30% of the messages are lost', async () => {
    const sim = new SimCluster(3);
    const all = await sim.startAll(3);
    Object.assign(sim, { loss: 0.3, delayMs: 50 });
    for (let step = 0; step < 100; step++) {
      at(all, step % 3).replica.add(`key-${step % 7}`);
      await sim.pass(500);
    }
    Object.assign(sim, { loss: 0 });
    await sim.pass(60_000);
    expect(rootsOf(all)).toBe(1);
    expect([0, 1, 2, 3, 4, 5, 6].reduce((sum, key) => sum + at(all, 0).replica.value(`key-${key}`), 0)).toBe(
      100,
    );
  });

  test('travel through a third server if two servers cannot reach each other', async () => {
    const sim = new SimCluster();
    const all = await sim.startAll(3);
    for (const [from, to] of [
      [0, 2],
      [2, 0],
    ] as const) {
      sim.cut(at(all, from), at(all, to));
    }
    at(all, 2).replica.add('likes', 5);
    await sim.pass(15_000);
    expect(valuesOf(all)).toEqual([5, 5, 5]);
  });

  test('that were never sent before both servers restarted are exchanged after the restart', async () => {
    const sim = new SimCluster();
    const [a, b] = [sim.start(), sim.start()];
    a.replica.add('likes', 3);
    b.replica.add('likes', 4);
    const [later, again] = [a.restart(), b.restart()];
    later.cluster.addConfiguredPeer(again.address);
    await sim.pass(60_000);
    expect(valuesOf([later, again])).toEqual([7, 7]);
  });

  test('of 20,000 counters, which do not fit in one message, all reach the peer', async () => {
    const sim = new SimCluster();
    const all = await sim.startAll(2);
    for (let key = 0; key < 20_000; key++) at(all, 0).replica.add(`key-${key}`);
    expect(at(all, 0).cluster.lagMs(at<Member>([...at(all, 0).cluster.members], 0))).toBe(0);
    await sim.pass(2000);
    expect(at(all, 1).replica.counters.size).toBe(20_000);
  });
});

test('a peer catches up through anti-entropy if there are more changes than the server keeps for pushing', async () => {
  const sim = new SimCluster();
  const all = await sim.startAll(2);
  const { cluster, replica } = at(all, 0);
  for (let change = 0; change <= 65_536; change++) replica.add(`key-${change % 10}`);
  await sim.pass(60_000);
  expect(rootsOf(all)).toBe(1);
  expect([...cluster.members].map((member) => cluster.lagMs(member))).toEqual([0]);
});

describe('the saved list of peers', () => {
  test('keeps a peer that has stopped answering', async () => {
    const sim = new SimCluster();
    const all = await sim.startAll(2);
    at(all, 1).die();
    await sim.pass(60_000);
    expect(at(all, 0).remembered.peers).toEqual([at(all, 1).address]);
  });

  test('keeps a peer that is down while the server restarts', async () => {
    const sim = new SimCluster();
    const all = await sim.startAll(3);
    void at(all, 0).cluster.remove(at(all, 2).address);
    await sim.pass(1000);
    const { remembered } = at(all, 0);
    expect(remembered).toMatchObject({ peers: [at(all, 1).address] });
    at(all, 1).die();
    const again = at(all, 0).restart({ remembered });
    await sim.pass(120_000);
    await again.cluster.save();
    expect(again.remembered.peers).toEqual(remembered.peers);
  });
});

describe('a beacon', () => {
  const beaconsOf = async (): Promise<{ sim: SimCluster; a: SimServer; b: SimServer; heard: string[] }> => {
    const sim = new SimCluster();
    const [a, b] = [sim.start(), sim.start({ beacons: true })];
    await sim.pass(10_000);
    return { sim, a, b, heard: sim.beacons.map(({ text }) => text) };
  };
  const requestsOf = (sim: SimCluster, { host }: SimServer): number =>
    sim.requests.filter(({ from }) => from === host).length;

  test('is sent four times in the first second after a start, and then not for two seconds', async () => {
    const sim = new SimCluster();
    sim.start({ beacons: true });
    await sim.pass(999);
    expect(sim.beacons).toHaveLength(4);
    await sim.pass(2000);
    expect(sim.beacons).toHaveLength(4);
  });

  test('that has been received before is ignored', async () => {
    const { sim, a, b, heard } = await beaconsOf();
    const lastMs = [...a.cluster.heard].map((each) => each.lastMs);
    await sim.pass(1000);
    for (const text of heard.slice(0, -1)) a.cluster.hear(text, b.host);
    a.cluster.hear(at(heard, heard.length - 1), b.host);
    expect([...a.cluster.heard].map((each) => each.lastMs)).toEqual(lastMs);
  });

  test('that is replayed from an earlier run of its sender does not cause a flood of requests', async () => {
    const { sim, a, b, heard } = await beaconsOf();
    const c = b.restart();
    await sim.pass(10_000);
    expect(a.peers).toEqual([c.address]);
    const asked = requestsOf(sim, a);
    for (let time = 0; time < 100; time++) {
      a.cluster.hear(at(heard, time % 2), b.host);
      a.cluster.hear(at(sim.beacons, sim.beacons.length - 1 - (time % 2)).text, b.host);
      await sim.pass(10);
    }
    expect(requestsOf(sim, a) - asked).toBeLessThan(10);
  });

  test('that is replayed from an address without a server causes at most five requests, and the address is then dropped', async () => {
    const { sim, a, heard } = await beaconsOf();
    a.cluster.hear(at(heard, 0), '10.9.9.9');
    await sim.pass(200_000);
    expect(a.peers).toEqual(['10.0.0.2:7000']);
    expect(sim.requests.filter(({ to }) => to === '10.9.9.9:7000').length).toBeLessThanOrEqual(5);
    expect(a.stateOf({ address: '10.9.9.9:7000' })).toBeUndefined();
  });

  test('is ignored by the server that sent it', async () => {
    const { a, b, heard } = await beaconsOf();
    b.cluster.hear(at(heard, 0), b.host);
    expect([...b.cluster.heard].filter(({ id }) => id === 'node-2')).toEqual([]);
    expect(a.stateOf(b)).toBe('alive');
  });
});

test('a server sends no more requests after it has stopped', async () => {
  const sim = new SimCluster();
  const all = await sim.startAll(3);
  at(all, 0).cluster.stop();
  await sim.pass(10_000);
  const said = sim.requests.filter(({ from }) => from === at(all, 0).host).length;
  await sim.pass(100_000);
  expect(sim.requests.filter(({ from }) => from === at(all, 0).host)).toHaveLength(said);
});

test('three idle servers with equal counters send fewer than 800 requests in five minutes', async () => {
  const sim = new SimCluster();
  await sim.startAll(3);
  const before = sim.requests.length;
  await sim.pass(300_000);
  // Each server pings each peer about every three seconds, and occasionally checks any second address of a peer.
  expect(sim.requests.length - before).toBeLessThan(800);
});

test('two servers whose disks fail when they first meet replicate their counts once the disks work again', async () => {
  const sim = new SimCluster();
  const all = [sim.start(), sim.start()];
  const disks = all.map(({ replica }) => vi.spyOn(replica, 'useRandomReplicaId'));
  for (const disk of disks) disk.mockRejectedValue(new Error('the disk is full'));
  at(all, 0).cluster.addConfiguredPeer(at(all, 1).address);
  await sim.pass(500);
  for (const disk of disks) disk.mockRestore();
  await sim.pass(30_000);
  for (const { replica } of all) replica.add('likes');
  await sim.pass(100);
  expect(valuesOf(all)).toEqual([2, 2]);
});
