/** Tests the limits of the member table, which has one entry for each address that a server knows. */
import { describe, expect, test } from 'vitest';
import { encodeRequest } from '../../../src/server/cluster/messages.ts';
import { Keyring } from '../../../src/server/cluster/hmac.ts';
import {
  KEY,
  type SimServer,
  SimCluster,
  everybodyElse,
  peersOf,
} from '../../support/cluster/sim-cluster.ts';

const requestsTo = (sim: SimCluster, { address }: SimServer): number =>
  sim.requests.filter(({ to }) => to === address).length;

describe('the member table', () => {
  test('stays within its size limit during a flood of beacons, and keeps the peer that answers', async () => {
    const sim = new SimCluster();
    const [a, b] = [sim.start({ maxPeers: 5 }), sim.start()];
    b.cluster.addConfiguredPeer(a.address);
    await sim.pass(5000);
    for (let number = 0; number < 1100; number++) {
      a.cluster.hear(
        new Keyring([KEY]).sign('beacon', '', beaconOf(number)),
        `10.1.${number >> 8}.${number & 255}`,
      );
      if (number % 20 === 0) await sim.pass(1000);
      expect([...a.cluster.members].length).toBeLessThanOrEqual(20);
    }
    await sim.pass(60_000);
    expect(a.peers).toEqual([b.address]);
    expect([...a.cluster.heard].length).toBeLessThanOrEqual(1000);
  });

  test('drops an address from a beacon if nobody ever answers there', async () => {
    const sim = new SimCluster();
    const a = sim.start();
    a.cluster.hear(new Keyring([KEY]).sign('beacon', '', beaconOf(1)), '10.1.1.1');
    await sim.pass(1);
    expect([...a.cluster.members]).toHaveLength(1);
    await sim.pass(120_000);
    expect([...a.cluster.members]).toEqual([]);
  });

  test('keeps a configured address even if nobody answers there for an hour', async () => {
    const sim = new SimCluster();
    const a = sim.start();
    a.cluster.addConfiguredPeer('10.1.1.1:7000');
    await sim.pass(3_600_000);
    expect([...a.cluster.members]).toMatchObject([{ address: '10.1.1.1:7000', state: 'unreachable' }]);
  });

  test('holds no more peers than --max-peers allows', async () => {
    const sim = new SimCluster();
    const a = sim.start({ maxPeers: 3 });
    for (let count = 0; count < 6; count++) sim.start().cluster.addConfiguredPeer(a.address);
    await sim.pass(60_000);
    expect(a.peers).toHaveLength(3);
  });

  test('does not evict a member during a check and then keep sending updates to it', async () => {
    const sim = new SimCluster();
    const [a, b] = [sim.start({ maxPeers: 1 }), sim.start()];
    const hear = (number: number, host: string): void =>
      a.cluster.hear(new Keyring([KEY]).sign('beacon', '', beaconOf(number)), host);
    a.cluster.addConfiguredPeer('10.0.0.9:7000');
    hear(1, b.host);
    await sim.pass(5000);
    expect(a.peers).toEqual([b.address]);
    sim.cutOff(b);
    await sim.pass(100_000);
    Object.assign(sim, { delayMs: 400 });
    sim.heal();
    hear(2, b.host);
    await sim.pass(100);
    for (let number = 20; number < 24; number++) hear(number, `10.2.0.${number}`);
    await sim.pass(5000);
    const isKnown = [...a.cluster.members].some(({ address }) => address === b.address);
    const before = requestsTo(sim, b);
    a.replica.add('likes');
    await sim.pass(2000);
    expect(isKnown || requestsTo(sim, b) === before).toBe(true);
  });
});

const beaconOf = (number: number): string =>
  JSON.stringify({
    'g-counter': 1,
    cluster: 'test',
    id: `ghost-${number}`,
    life: `boot${number}`,
    at: 7000,
    seq: 0,
  });

describe('a hostile peer that has the cluster key', () => {
  /** Returns a forged request with a valid signature, which claims to come from the server `who`. */
  const saidBy = (
    who: SimServer,
    to: SimServer,
    seq: number,
    body: Parameters<typeof encodeRequest>[0]['body'],
  ): string =>
    new Keyring([KEY]).sign(
      'request',
      '',
      encodeRequest({
        from: { cluster: 'test', id: who.replica.identity.nodeId, bootId: who.bootId, at: 7000, upMs: 1 },
        to: to.bootId,
        seq,
        body,
      }),
    );

  test('cannot cause a flood of retries by forging a request with the largest sequence number', async () => {
    const sim = new SimCluster();
    const [a, b] = await sim.startAll(2);
    if (a === undefined || b === undefined) throw new Error('there are two');
    const forged = saidBy(b, a, Number.MAX_SAFE_INTEGER, { type: 'indirect-ping', address: '10.0.0.9:1' });
    await sim.run(a.cluster.receive(forged, b.host));
    const before = requestsTo(sim, a);
    await sim.pass(10_000);
    expect(requestsTo(sim, a) - before).toBeLessThan(100);
  });

  test('cannot block later removals by sending a removal with a timestamp far in the future', async () => {
    const sim = new SimCluster();
    const all = await sim.startAll(3);
    const [a, b, c] = all;
    if (a === undefined || b === undefined || c === undefined) throw new Error('there are three');
    const removals = new Map([['ghost', { version: 2 ** 47 - 1, removed: true }]]);
    const forged = saidBy(b, a, 10_000, { type: 'gossip', peers: [], removals });
    await sim.run(a.cluster.receive(forged, b.host));
    await sim.pass(5000);
    void a.cluster.remove(c.address);
    await sim.pass(30_000);
    const rest = all.slice(0, 2);
    expect(peersOf(rest)).toEqual(everybodyElse(rest));
    expect(rest.map((server) => server.stateOf(c))).toEqual(['removed', 'removed']);
  });
});
