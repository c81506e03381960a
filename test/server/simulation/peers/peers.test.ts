/** Simulated clusters of peers, whatever happens to them. */
import { expect, test } from 'vitest';
import { drawPeersOptions, peersFaults } from '../../../../src/server/simulation/peers/options.ts';
import { shippedPeer } from '../../../../src/server/simulation/peers/peer.ts';
import { simulatePeers } from '../../../../src/server/simulation/peers/run.ts';
import { namesOf } from '../../../../src/common/sim/faults/fault.ts';
import type { ServerRunResults } from '../../../../src/server/simulation/server-run.ts';
import { bySuite } from '../../../support/suite.ts';

/** The program simulates a hundred in `.ci/run`. */
const SEEDS = bySuite({ test: 1, soak: 5 });
const HARD_SEEDS = bySuite({ test: 1, soak: 10 });

const simulated = (seed: number): Promise<ServerRunResults> =>
  simulatePeers(drawPeersOptions(seed), shippedPeer);

test(`the shipped server survives ${SEEDS} seeds of every fault`, async () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { problems } = await simulated(seed);
    expect(problems.map((problem) => `seed ${seed}: ${problem}`)).toEqual([]);
  }
});

test('so does a cluster under all faults at once, with clocks that are wrong', async () => {
  const faults = new Set(namesOf(peersFaults));
  for (let seed = 1; seed <= HARD_SEEDS; seed++) {
    const options = { ...drawPeersOptions(seed), faults, nemesisIntervalMs: 2000, clockSkew: 0.3 };
    const { problems } = await simulatePeers(options, shippedPeer);
    expect(problems.map((problem) => `seed ${seed}: ${problem}`)).toEqual([]);
  }
});

test('one seed gives the same run, another does not', async () => {
  const first = await simulated(8);
  expect(await simulated(8)).toEqual(first);
  expect(await simulated(18)).not.toEqual(first);
});
