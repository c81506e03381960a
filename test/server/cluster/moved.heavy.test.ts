/**
 * Tests servers whose address fails while they answer, or start to answer, at another address.
 *
 * A peer notices when a ping fails, and finds the server again with its next request. That takes less than `WITHIN_MS`,
 * because pings are at most 3.75 s apart, and a connection is refused without delay.
 */
import { describe, expect, test, vi } from 'vitest';
import type { Address } from '../../../src/server/cluster/address.ts';
import { NOTHING_REMEMBERED as NOTHING } from '../../../src/server/cluster/cluster-file.ts';
import type { Member } from '../../../src/server/cluster/member.ts';
import { Replication } from '../../../src/server/cluster/replication.ts';
import { unconfirmedPeers } from '../../../src/server/store/new-replica-id.ts';
import { type SimServer, SimCluster } from '../../support/cluster/sim-cluster.ts';

const SEEDS = [1, 2, 3, 4, 5];
const WITHIN_MS = 5000;

async function three(seed: number, beacons: boolean) {
  const sim = new SimCluster(seed);
  const [a, b, c] = await sim.startAll(3, { beacons });
  if (a === undefined || b === undefined || c === undefined) throw new Error('there are three');
  return { sim, a, b, c };
}

/** Whether `one` has the process of the given server as a live peer at `address`. */
const hasAt = (one: SimServer, address: Address, { bootId }: SimServer): boolean =>
  [...one.cluster.members].some(
    (member) => member.address === address && member.process?.bootId === bootId && member.state === 'alive',
  );

/** Returns the virtual milliseconds that pass until a condition is true. Gives up after a minute. */
async function msUntil(sim: SimCluster, isTrue: () => boolean): Promise<number> {
  let ms = 0;
  for (; !isTrue() && ms < 60_000; ms += 10) await sim.pass(10);
  return ms;
}

describe.each(SEEDS)('within five seconds (seed %i)', (seed) => {
  test('a server with two addresses becomes a peer at the second address after the first fails', async () => {
    const { sim, a, c } = await three(seed, true);
    const second = '10.0.0.33:7000';
    sim.servers.set(second, c);
    const beacon = sim.beacons.findLast(({ host }) => host === c.host);
    a.cluster.hear(beacon?.text ?? '', '10.0.0.33');
    await sim.pass(seed * 3000);
    expect(a.stateOf({ address: second })).toBe('alias');
    sim.servers.delete(c.address);
    expect(await msUntil(sim, () => hasAt(a, second, c))).toBeLessThan(WITHIN_MS);
  });

  test('a server with two addresses becomes a peer at the second address after another server takes over the first', async () => {
    const { sim, a, c } = await three(seed, true);
    const second = '10.0.0.33:7000';
    sim.servers.set(second, c);
    a.cluster.hear(sim.beacons.findLast(({ host }) => host === c.host)?.text ?? '', '10.0.0.33');
    await sim.pass(seed * 3000);
    const other = sim.start({ beacons: true, nodeId: 'node-4', host: '10.0.0.44' });
    sim.servers.set(c.address, other);
    expect(await msUntil(sim, () => hasAt(a, second, c))).toBeLessThan(WITHIN_MS);
  });

  test.each([10, 500, 3000])(
    'a server that starts at a new address %i ms before its old process ends becomes a peer there',
    async (overlapMs) => {
      const { sim, a, c } = await three(seed, true);
      const { replica, remembered } = c;
      const moved = sim.start({ beacons: true, nodeId: 'node-3', host: '10.0.0.77', replica, remembered });
      await sim.pass(overlapMs);
      expect(a.stateOf(moved)).toBe('duplicate');
      c.die();
      expect(await msUntil(sim, () => hasAt(a, moved.address, moved))).toBeLessThan(WITHIN_MS);
    },
  );

  test.each([true, false])(
    'two servers that swap addresses become peers at their new addresses (beacons: %s)',
    async (beacons) => {
      const { sim, a, b, c } = await three(seed, beacons);
      b.die();
      c.die();
      sim.servers.delete(b.address);
      sim.servers.delete(c.address);
      const setup = { nodeId: 'node-2', beacons, remembered: NOTHING };
      const atC = sim.start({ ...setup, host: c.host, replica: b.replica });
      const atB = sim.start({ ...setup, nodeId: 'node-3', host: b.host, replica: c.replica });
      const areBack = (): boolean => hasAt(a, atC.address, atC) && hasAt(a, atB.address, atB);
      expect(await msUntil(sim, areBack)).toBeLessThan(WITHIN_MS);
    },
  );

  test('a server that has moved becomes a peer at its new address, even if requests to its old address time out', async () => {
    const { sim, a, c } = await three(seed, true);
    sim.cutOff(c);
    await sim.pass(seed * 500);
    const { replica, remembered } = c;
    const moved = sim.start({ beacons: true, nodeId: 'node-3', host: '10.0.0.77', replica, remembered });
    expect(await msUntil(sim, () => hasAt(a, moved.address, moved))).toBeLessThan(WITHIN_MS);
  });
});

test('two servers with the same node id that alternate behind one address do not cause a busy loop of requests', async () => {
  const { sim, a, b, c } = await three(1, false);
  const address = '10.0.0.50:7000';
  const twin = sim.start({ nodeId: 'node-3', host: '10.0.0.60', replica: c.replica });
  a.cluster.addConfiguredPeer(address);
  for (let turn = 0; turn < 600; turn++) {
    sim.servers.set(address, turn % 2 === 0 ? twin : c);
    sim.servers.set(c.address, turn % 2 === 0 ? c : twin);
    await sim.pass(97);
  }
  const asked = sim.requests.filter(({ from, to }) => from === a.host && to !== b.address);
  expect(asked.length).toBeLessThan(600);
});

test.each([1, 100])(
  'no replication state is kept for the old addresses of a peer that has moved ten times (--max-peers %i)',
  async (maxPeers) => {
    const linked = new Set<Member>();
    vi.spyOn(Replication.prototype, 'join').mockImplementation((member) => void linked.add(member));
    vi.spyOn(Replication.prototype, 'leave').mockImplementation((member, isForGood) => {
      if (isForGood) linked.delete(member);
    });
    const sim = new SimCluster();
    const a = sim.start({ maxPeers });
    let b = sim.start({ beacons: true, maxPeers: 1 });
    for (let move = 1; move <= 10; move++) {
      await sim.pass(30_000);
      b = b.restart({ host: `10.0.1.${move}`, remembered: NOTHING });
    }
    await sim.pass(300_000);
    expect(a.peers).toEqual([b.address]);
    const addresses = [...linked].map(({ address }) => address);
    expect(addresses.filter((address) => address !== a.address)).toEqual([b.address]);
    vi.restoreAllMocks();
  },
);

describe('silent peer addresses that version 0.2.0 has saved without node ids', () => {
  const LEFT = '10.0.0.99:7000';

  async function upgraded(isThirdUp: boolean) {
    const { sim, a, b, c } = await three(1, false);
    for (const { replica } of [b, c]) replica.add('k', 1);
    await sim.pass(1000);
    if (!isThirdUp) c.die();
    const peers = [...a.remembered.peers, LEFT];
    const again = a.restart({ remembered: { ...NOTHING, peers } });
    await sim.pass(2000);
    again.cluster.forgetLeftAddresses();
    return { again, c };
  }

  test('are forgotten if every server that has counted answers at another address', async () => {
    const { again } = await upgraded(true);
    expect(unconfirmedPeers(again.cluster.confirmations)).toEqual([]);
    expect(again.remembered.peers).not.toContain(LEFT);
  });

  test('are kept while a server that has counted is down, because it may have counts that a rolled-back disk lacks', async () => {
    const { again, c } = await upgraded(false);
    expect(unconfirmedPeers(again.cluster.confirmations)).toEqual([c.address, LEFT]);
    expect(again.remembered.peers).toContain(c.address);
  });

  test.each([
    ['before a peer has been compared with', true],
    ['after a peer has brought the counts of a server that is down', false],
  ])(
    'are kept %s, although the disk had no counts of other servers at the start',
    async (_, isSecondDown) => {
      const { sim, a, b, c } = await three(1, false);
      a.die();
      c.replica.add('k', 1);
      await sim.pass(1000);
      c.die();
      if (isSecondDown) b.die();
      // A server that finds itself at a saved address reads the node ids in its counters for `confirmations`. Ask for them
      // all the time, because the server must not cache a result from before the first comparison.
      const again = a.restart({ remembered: { ...NOTHING, peers: [a.address, b.address, c.address] } });
      for (let ms = 0; ms < 100; ms++, await sim.pass(1)) void again.cluster.confirmations;
      await sim.pass(2000);
      again.cluster.forgetLeftAddresses();
      expect(again.replica.value('k')).toBe(isSecondDown ? 0 : 1);
      expect(unconfirmedPeers(again.cluster.confirmations)).toContain(c.address);
    },
  );
});

test.each(['configured', 'registered'])(
  'a %s address at which no server has ever answered counts as an unconfirmed peer in every run',
  async (source) => {
    const SILENT = '10.0.0.99:7000';
    const { sim, a } = await three(1, false);
    if (source === 'registered') await sim.run(a.cluster.register(SILENT));
    await sim.run(a.cluster.save());
    for (let runs = 0, running = a; runs < 3; runs++) {
      running = running.restart();
      if (source === 'configured') running.cluster.addConfiguredPeer(SILENT);
      await sim.pass(2000);
      running.cluster.forgetLeftAddresses();
      expect(unconfirmedPeers(running.cluster.confirmations)).toEqual([SILENT]);
    }
  },
);

test('a restarting server waits for a peer that is down, even if its address is no longer configured', async () => {
  const { sim, a, b } = await three(1, false);
  a.die();
  const again = b.restart();
  await sim.pass(2000);
  expect(unconfirmedPeers(again.cluster.confirmations)).toEqual(['node-1']);
});

test('a handover does not count the old address of a peer as a server that has received the counts', async () => {
  const sim = new SimCluster(1);
  const [a, b] = await sim.startAll(2);
  if (a === undefined || b === undefined) throw new Error('there are two');
  const moved = b.restart({ host: '10.0.0.77' });
  await sim.pass(WITHIN_MS);
  moved.die();
  await sim.pass(WITHIN_MS);
  a.replica.add('k', 1);
  expect(await sim.run(a.cluster.handOver(sim.clock.nowMs() + 8000))).toEqual({
    isComplete: false,
    lacking: [moved.address],
  });
});
