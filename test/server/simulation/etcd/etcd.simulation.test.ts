/** Runs simulated servers on a simulated etcd under random faults, and checks that they stay correct. */
import { expect, test } from 'vitest';
import { type CreateFrontEnd, shippedFrontEnd } from '../../../../src/server/simulation/etcd/host.ts';
import { drawEtcdOptions, etcdFaults } from '../../../../src/server/simulation/etcd/options.ts';
import { simulateEtcd } from '../../../../src/server/simulation/etcd/run.ts';
import { namesOf } from '../../../../src/common/sim/faults/fault.ts';
import type { ServerRunResults } from '../../../../src/server/simulation/server-run.ts';
import { scaled } from '../../../support/suite.ts';

const SEEDS = scaled(50, 4);
const HARD_SEEDS = scaled(10);

const simulated = (seed: number): Promise<ServerRunResults> =>
  simulateEtcd(drawEtcdOptions(seed), shippedFrontEnd);

test(`simulated servers on etcd stay linearizable under random faults, for ${SEEDS} seeds`, async () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { problems } = await simulated(seed);
    expect(problems.map((problem) => `seed ${seed}: ${problem}`)).toEqual([]);
  }
});

test('simulated servers on etcd stay linearizable with all kinds of faults enabled at once', async () => {
  const faults = new Set(namesOf(etcdFaults));
  for (let seed = 1; seed <= HARD_SEEDS; seed++) {
    const options = { ...drawEtcdOptions(seed), faults, nemesisIntervalMs: 2000, rate: 20 };
    const { problems } = await simulateEtcd(options, shippedFrontEnd);
    expect(problems.map((problem) => `seed ${seed}: ${problem}`)).toEqual([]);
  }
});

test('simulated servers refuse the same visitors at the limit, whether they have replayed the whole log or loaded a snapshot', async () => {
  /** How each state that has reached the limit began. */
  const origins = new Set<string>();
  const firstPositions = new Map<object, number>();
  const observed: CreateFrontEnd = (ports) =>
    shippedFrontEnd({
      ...ports,
      onApplied(entry, state) {
        if (!firstPositions.has(state)) firstPositions.set(state, state.place.position);
        if (state.visitors.keptSize === state.limits.maxVisitors)
          origins.add(firstPositions.get(state) === 1 ? 'log' : 'snapshot');
        ports.onApplied(entry, state);
      },
    });
  for (let seed = 1; seed <= 3; seed++) {
    const options = { ...drawEtcdOptions(seed), nodeIds: ['n0', 'n1', 'n2', 'n3', 'n4'], rate: 40 };
    const faults = new Set(['kill'] as const);
    const { problems } = await simulateEtcd({ ...options, faults, nemesisIntervalMs: 10_000 }, observed);
    expect(problems).toEqual([]);
  }
  expect([...origins].toSorted()).toEqual(['log', 'snapshot']);
});

test('the simulation is deterministic: the same seed gives the same results, and another seed gives different ones', async () => {
  const first = await simulated(7);
  expect(await simulated(7)).toEqual(first);
  expect(await simulated(8)).not.toEqual(first);
});
