/** Runs simulated clusters of peers under random faults, and checks that they count correctly. */
import { expect, test } from 'vitest';
import { drawPeersOptions, peersFaults } from '../../../../src/server/simulation/peers/options.ts';
import { shippedPeer } from '../../../../src/server/simulation/peers/peer.ts';
import { simulatePeers } from '../../../../src/server/simulation/peers/run.ts';
import { namesOf } from '../../../../src/common/sim/faults/fault.ts';
import type { ServerRunResults } from '../../../../src/server/simulation/server-run.ts';
import { scaled } from '../../../support/suite.ts';

/** Few seeds are enough here, because CI simulates more with the workbench. */
const SEEDS = scaled(5);
const HARD_SEEDS = scaled(10);

const simulated = (seed: number): Promise<ServerRunResults> =>
  simulatePeers(drawPeersOptions(seed), shippedPeer);

test(`a simulated cluster counts correctly under random faults, for ${SEEDS} seeds`, async () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { problems } = await simulated(seed);
    expect(problems.map((problem) => `seed ${seed}: ${problem}`)).toEqual([]);
  }
});

test('a simulated cluster counts correctly with all kinds of faults enabled at once and with skewed clocks', async () => {
  const faults = new Set(namesOf(peersFaults));
  for (let seed = 1; seed <= HARD_SEEDS; seed++) {
    const options = { ...drawPeersOptions(seed), faults, nemesisIntervalMs: 2000, clockSkew: 0.3 };
    const { problems } = await simulatePeers(options, shippedPeer);
    expect(problems.map((problem) => `seed ${seed}: ${problem}`)).toEqual([]);
  }
});

test('the simulation is deterministic: the same seed gives the same results, and another seed gives different ones', async () => {
  const first = await simulated(8);
  expect(await simulated(8)).toEqual(first);
  expect(await simulated(18)).not.toEqual(first);
});
