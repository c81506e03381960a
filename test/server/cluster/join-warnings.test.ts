/** Tests in virtual time what a server logs if its cluster does not form. */
import dns from 'node:dns/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { ConfiguredPeers } from '../../../src/server/cluster/net/configured-peers.ts';
import { UnknownHostError } from '../../../src/server/cluster/peer-rpc.ts';
import { SimCluster, type SimServer } from '../../support/cluster/sim-cluster.ts';
import { lookupResult } from '../../support/process/host-names.ts';

const [A, B, C] = ['10.0.0.1:7000', '10.0.0.2:7000', '10.0.0.3:7000'] as const;
const LONG_MS = 120_000;
const notPeer = (entry: string, reason: string) => `${entry} in --peers has not become a peer: ${reason}`;

/** Starts the server at `A`. `names` has the IP addresses of host names, and `list` gives a server its `--peers`. */
function begin(maxPeers = 100) {
  const sim = new SimCluster();
  const names = new Map<string, string[] | Promise<never>>();
  const spy = vi.spyOn(dns, 'lookup').mockImplementation(async (name) => {
    const ips = await names.get(name);
    if (ips === undefined) throw new Error('ENOTFOUND');
    return Object(lookupResult(ips));
  });
  onTestFinished(() => spy.mockRestore());
  const list = ({ cluster }: SimServer, ...peers: string[]) => new ConfiguredPeers(peers, sim.clock, cluster);
  return { sim, names, list, a: sim.start({ maxPeers }) };
}

describe('an entry of --peers', () => {
  test.each([
    [B, 'connection refused', { port: 1 }],
    [B, "it belongs to the cluster 'green'", { cluster: 'green' }],
    [B, "it has the same node id as this server, 'node-1'", { nodeId: 'node-1' }],
    [A, 'this address leads to this server itself', {}],
    ['misspelt:7000', 'no address was found for this name; check its spelling and the resolver', {}],
    ['hangs:7000', 'no address was found for this name; check its spelling and the resolver', {}],
    ['service:7000', `at ${C}, connection refused`, {}],
  ])('such as %s is logged once, after about 15 s, with the reason: %s', async (entry, reason, setup) => {
    const { sim, names, list, a } = begin();
    names.set('hangs', new Promise(() => {})).set('service', ['10.0.0.1', '10.0.0.3', '10.0.0.4']);
    await sim.pass(1000);
    sim.start(setup);
    list(a, entry);
    await sim.pass(14_000);
    expect(a.warnings).toEqual([]);
    for (const ms of [4000, LONG_MS]) {
      await sim.pass(ms);
      expect(a.warnings).toEqual([notPeer(entry, reason)]);
    }
  });

  test('is logged again for a new kind of problem, but not for a new text or for a kind that returns', async () => {
    const { sim, list, a } = begin();
    list(a, B);
    sim.errors.set(B, () => new Error(`reset at ${sim.clock.nowMs()}`));
    await sim.pass(LONG_MS);
    sim.errors.set(B, () => new UnknownHostError('b'));
    await sim.pass(LONG_MS);
    sim.errors.clear();
    const stranger = sim.start({ cluster: 'green' });
    await sim.pass(LONG_MS);
    stranger.die();
    await sim.pass(LONG_MS);
    expect(a.warnings).toEqual(
      ['reset', '--allow-host b', 'green'].map((text) => expect.stringContaining(text)),
    );
  });

  test('gets no second warning for a wrong key', async () => {
    const { sim, list, a } = begin();
    sim.start({ keys: ['another key'] });
    list(a, B);
    await sim.pass(LONG_MS);
    expect(a.warnings).toEqual([expect.stringContaining(`${B} is refused: its cluster key differs`)]);
  });

  test("gets no second line for having a peer's node id", async () => {
    const { sim, list, a } = begin();
    sim.start();
    await sim.pass(1000);
    sim.start({ nodeId: 'node-2' });
    list(a, B, C);
    await sim.pass(LONG_MS);
    expect(a.logs).toContainEqual(expect.stringContaining(`${C} is refused`));
    expect(a.warnings).toEqual([]);
  });

  test('that exceeds --max-peers is logged with that flag, and without advice on --advertise', async () => {
    const { sim, list, a } = begin(1);
    sim.start();
    list(a, B, C);
    list(sim.start(), A);
    await sim.pass(LONG_MS);
    expect(a.warnings).toEqual([notPeer(C, 'this server already has as many peers as --max-peers allows')]);
  });

  test.each([[[A, B]], [[A]], [['service:7000']]])(
    'is not logged if two servers share the list %j, and the second server and the name appear within 10 s',
    async (peers) => {
      const { sim, names, list, a } = begin();
      list(a, ...peers);
      await sim.pass(10_000);
      names.set('service', ['10.0.0.1', '10.0.0.2', '10.0.0.3']);
      const b = sim.start();
      list(b, ...peers);
      await sim.pass(LONG_MS);
      expect([a.peers, a.warnings, b.warnings]).toEqual([[B], [], []]);
    },
  );

  test('is not logged if it has been a peer or the alias of a peer, even briefly', async () => {
    const { sim, list, a } = begin();
    const b = sim.start();
    sim.servers.set(C, b);
    list(a, B, C);
    await sim.pass(2000);
    b.die();
    await sim.pass(LONG_MS);
    expect(a.warnings).toEqual([]);
  });

  test.each([1000, 20_000])(
    'is not logged if it has led to the server itself, and fails from %i ms on, as in an outage of DNS',
    async (workingMs) => {
      const { sim, names, list, a } = begin();
      names.set('own', ['10.0.0.1']);
      sim.start();
      sim.servers.set('own:7000', a);
      list(a, 'own:7000', B);
      await sim.pass(workingMs);
      names.clear();
      sim.errors.set('own:7000', () => new Error('EAI_AGAIN'));
      await sim.pass(LONG_MS);
      expect([a.peers, a.warnings]).toEqual([[B], []]);
    },
  );

  test('is logged if it has only been a peer in an earlier run', async () => {
    const { sim, list, a } = begin();
    const b = sim.start();
    await sim.run(a.cluster.register(B));
    b.die();
    const again = a.restart();
    list(again, B);
    await sim.pass(LONG_MS);
    expect(again.warnings).toEqual([notPeer(B, 'connection refused')]);
  });

  test('is not logged if its first look-up takes 5 s to fail, and the second succeeds', async () => {
    const { sim, names, list, a } = begin();
    names.set(
      'service',
      new Promise((_, reject) => sim.clock.after(5000, () => reject(new Error('EAI_AGAIN')))),
    );
    list(a, 'service:7000');
    names.set('service', ['10.0.0.1', '10.0.0.2']);
    sim.start();
    await sim.pass(LONG_MS);
    expect([a.peers, a.warnings]).toEqual([[B], []]);
  });

  test('that has been removed is logged once after a restart, and not again when it stops', async () => {
    const { sim, list, a } = begin();
    const b = sim.start();
    await sim.run(a.cluster.register(B));
    await sim.run(a.cluster.remove(B));
    const again = a.restart();
    list(again, B);
    await sim.pass(LONG_MS);
    b.die();
    await sim.pass(LONG_MS);
    expect(again.warnings).toEqual([notPeer(B, 'it has been removed')]);
  });

  test('is not logged while the server stops', async () => {
    const { sim, list, a } = begin();
    list(a, B).stop();
    await sim.pass(LONG_MS);
    expect(a.warnings).toEqual([]);
  });
});

describe('a server that keeps sending messages', () => {
  test.each([
    ['10.0.0.9:7000', 'connection refused'],
    [A, 'this address leads to this server itself'],
    [C, 'node-3 answers there'],
  ])(
    'and advertises %s is logged once, even if it restarts, with the reason: %s',
    async (advertise, reason) => {
      const { sim, a } = begin();
      const b = sim.start({ advertise });
      sim.start();
      b.cluster.addConfiguredPeer(A);
      await sim.pass(16_000);
      const warning = `node-2 sends messages to this server, but cannot be reached at ${advertise} (${reason}), so it is not a peer: check the network, or start node-2 with --advertise and an address that this server can reach`;
      expect(a.warnings).toEqual([warning]);
      b.restart();
      await sim.pass(LONG_MS);
      expect(a.warnings).toEqual([warning]);
      expect(a.cluster.confirmations.known).not.toContain('node-2');
    },
  );

  test('is not logged again as an entry of --peers', async () => {
    const { sim, list, a } = begin();
    sim.errors.set(B, () => new Error('blocked'));
    list(sim.start(), A);
    list(a, B);
    await sim.pass(LONG_MS);
    expect(a.warnings).toEqual([expect.stringContaining(`cannot be reached at ${B} (blocked)`)]);
  });

  test('is not logged if it can be reached after 5 s, nor if it becomes unreachable later', async () => {
    const { sim, list, a } = begin();
    list(sim.start(), A);
    for (const blockedMs of [5000, LONG_MS]) {
      sim.errors.set(B, () => new Error('blocked'));
      await sim.pass(blockedMs);
      sim.errors.clear();
      await sim.pass(10_000);
      expect([a.peers, a.warnings]).toEqual([[B], []]);
    }
  });

  test('is not logged if its messages have a wrong key or belong to another cluster', async () => {
    const { sim, list, a } = begin();
    for (const setup of [{ keys: ['another key'] }, { cluster: 'green' }])
      list(sim.start({ ...setup, advertise: '10.0.0.9:7000' }), A);
    await sim.pass(LONG_MS);
    expect(a.warnings).toEqual([]);
  });
});
