/**
 * Tests removals and registrations whose timestamps (versions) lie in the future. They come from a server with a wrong
 * clock, or from an attacker who has the cluster key.
 */
import { describe, expect, test } from 'vitest';
import { encodeRequest } from '../../../src/server/cluster/messages.ts';
import { Keyring } from '../../../src/server/cluster/hmac.ts';
import type { Removals } from '../../../src/server/cluster/removals.ts';
import {
  EPOCH_MS,
  KEY,
  type SimServer,
  SimCluster,
  everybodyElse,
  peersOf,
} from '../../support/cluster/sim-cluster.ts';

const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;

type Three = readonly [SimServer, SimServer, SimServer];

async function three(): Promise<{ sim: SimCluster; all: Three }> {
  const sim = new SimCluster();
  const [a, b, c] = await sim.startAll(3);
  if (a === undefined || b === undefined || c === undefined) throw new Error('there are three');
  return { sim, all: [a, b, c] };
}

/**
 * Sends gossip with the given removals to the first two servers. It has a valid signature and claims to be from node-2.
 */
async function forge(sim: SimCluster, [a, b, c]: Three, removals: Removals): Promise<void> {
  for (const [seq, to] of [a, b].entries()) {
    const request = {
      from: { cluster: 'test', id: 'node-2', bootId: b.bootId, at: 7000, upMs: 1 },
      to: to.bootId,
      seq: 10_000 + seq,
      body: { type: 'gossip', peers: [], removals } as const,
    };
    await sim.run(to.cluster.receive(new Keyring([KEY]).sign('request', '', encodeRequest(request)), c.host));
  }
}

const about = (nodeId: string, version: number, removed: boolean): Removals =>
  new Map([[nodeId, { version, removed }]]);

describe('gossip with a timestamp more than an hour in the future', () => {
  const versions = [2 ** 47 - 1, Number.MAX_SAFE_INTEGER, EPOCH_MS + YEAR_MS, EPOCH_MS + 2 * HOUR_MS];

  test.each(versions)(
    'cannot remove a server, and is logged as ignored only once (timestamp %i)',
    async (version) => {
      const { sim, all } = await three();
      await forge(sim, all, about('node-3', version, true));
      await sim.pass(60_000);
      expect(peersOf(all)).toEqual(everybodyElse(all));
      const said = all[0].logs.filter((line) => line.includes("the removal of 'node-3'"));
      expect(said).toEqual([expect.stringMatching(/ is ignored: it is dated \d+ h ahead of the clock here/)]);
      await forge(sim, all, about('node-3', version, true));
      expect(all[0].logs.filter((line) => line.includes("the removal of 'node-3'"))).toEqual(said);
    },
  );

  test.each(versions)(
    'cannot register a server in a way that blocks its later removal (timestamp %i)',
    async (version) => {
      const { sim, all } = await three();
      await forge(sim, all, about('node-3', version, false));
      expect(all[0].logs.at(-1)).toContain("the registration of 'node-3'");
      void all[0].cluster.remove(all[2].address);
      await sim.pass(60_000);
      expect(peersOf(all.slice(0, 2))).toEqual(everybodyElse(all.slice(0, 2)));
    },
  );

  test('is also ignored if it comes from a real peer whose clock is a year ahead', async () => {
    const { sim, all } = await three();
    const [a, b] = all;
    // This server works correctly, except that its clock is a year ahead.
    const ahead = all[2].restart({ aheadMs: YEAR_MS });
    await sim.pass(30_000);
    void ahead.cluster.remove(b.address);
    await sim.pass(60_000);
    expect(a.peers).toContain(b.address);
    expect(a.logs).toContainEqual(expect.stringContaining(`the removal of 'node-2' that ${ahead.address}`));
    expect(ahead.peers).toEqual([a.address]);
  });
});

test('a removal that is dated less than an hour ahead is applied, and an operator can undo it at once by registering the server', async () => {
  const { sim, all } = await three();
  const [a, , c] = all;
  await forge(sim, all, about('node-3', EPOCH_MS + HOUR_MS - 1000, true));
  await sim.pass(100);
  expect(a.peers).not.toContain(c.address);
  expect(await sim.run(a.cluster.register(c.address))).toMatchObject({ state: 'alive' });
  await sim.pass(60_000);
  expect(peersOf(all)).toEqual(everybodyElse(all));
});

describe('after a restart with a saved timestamp far in the future, from a time when the clock was wrong', () => {
  const remembered = (removed: boolean) => ({
    nodeIds: new Map(),
    displaced: new Map(),
    peers: ['10.0.0.2:7000'],
    removals: about('node-2', 2 ** 47 - 1, removed),
  });

  test('a saved removal still applies, and an operator can undo it by registering the server', async () => {
    const sim = new SimCluster();
    const [a, b] = [sim.start({ remembered: remembered(true) }), sim.start()];
    await sim.pass(30_000);
    expect(peersOf([a, b])).toEqual([[], []]);
    await sim.run(a.cluster.register(b.address));
    await sim.pass(30_000);
    expect(peersOf([a, b])).toEqual(everybodyElse([a, b]));
    expect(a.remembered.removals.get('node-2')?.version).toBeLessThan(EPOCH_MS + HOUR_MS);
  });

  test('a saved registration does not keep an operator from removing the server', async () => {
    const sim = new SimCluster();
    const [a, b, c] = [sim.start({ remembered: remembered(false) }), sim.start(), sim.start()];
    c.cluster.addConfiguredPeer(a.address);
    await sim.pass(30_000);
    expect(peersOf([a, b, c])).toEqual(everybodyElse([a, b, c]));
    void a.cluster.remove(b.address);
    await sim.pass(30_000);
    expect(peersOf([a, c])).toEqual(everybodyElse([a, c]));
  });
});
