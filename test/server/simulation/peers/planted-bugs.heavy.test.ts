/** Checks that the cluster simulation finds every planted bug, and that a failing run can be shrunk. */
import { expect, test } from 'vitest';
import {
  drawPeersOptions,
  type PeersOptions,
  smallerPeersOptions,
} from '../../../../src/server/simulation/peers/options.ts';
import { shippedPeer } from '../../../../src/server/simulation/peers/peer.ts';
import { simulatePeers } from '../../../../src/server/simulation/peers/run.ts';
import { shrink } from '../../../../src/workbench/commands/seed-search.ts';
import { peersMutants } from '../../../mutants/peers.ts';
import { eachIsFound } from '../../../support/workbench/planted-bugs.ts';

/** The seed at which the search for each bug starts. Most bugs show up with seed 17, whose run is short. */
const firstSeeds = {
  ...Object.fromEntries(Object.keys(peersMutants).map((name) => [name, 17])),
  'scalar-maximum': 8,
  'lower-bound-as-total': 9,
  'lower-bound-stored': 23,
  'difference-without-fetch': 35,
  'conversion-without-fetch': 141,
  'recovery-forgets-answers': 109,
};

eachIsFound(
  peersMutants,
  firstSeeds,
  async (seed, createPeer) => !(await simulatePeers(drawPeersOptions(seed), createPeer)).valid,
);

test('shrinking reduces a failing run to two servers and no faults, and the run still fails', async () => {
  const createPeer = peersMutants['scalar-maximum'] ?? shippedPeer;
  const fails = async (options: PeersOptions): Promise<boolean> =>
    !(await simulatePeers(options, createPeer)).valid;
  const smallest = await shrink(drawPeersOptions(8), smallerPeersOptions, fails);
  expect(await fails(smallest)).toBe(true);
  expect(smallest.faults.size).toBe(0);
  expect(smallest.nodeIds.length).toBe(2);
});
