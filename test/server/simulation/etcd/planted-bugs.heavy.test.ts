/** Checks that the etcd simulation finds every planted bug, and that a failing run can be shrunk. */
import { expect, test } from 'vitest';
import { shippedFrontEnd } from '../../../../src/server/simulation/etcd/host.ts';
import {
  drawEtcdOptions,
  type EtcdOptions,
  smallerEtcdOptions,
} from '../../../../src/server/simulation/etcd/options.ts';
import { simulateEtcd } from '../../../../src/server/simulation/etcd/run.ts';
import { shrink } from '../../../../src/workbench/commands/seed-search.ts';
import { etcdMutants } from '../../../mutants/etcd.ts';
import { eachIsFound } from '../../../support/workbench/planted-bugs.ts';

/**
 * The seed at which the search for each bug starts. The bugs that are not listed show up with seed 1, whose run is
 * short.
 */
const firstSeeds = {
  'place-not-compared': 26,
  'cut-not-noticed': 16,
  'restore-not-noticed': 2176,
  'keeps-token': 16,
  'serializable-reads': 13,
  'unknown-is-refused': 45,
  'repeats-late': 725,
};

eachIsFound(
  etcdMutants,
  firstSeeds,
  async (seed, createFrontEnd) => !(await simulateEtcd(drawEtcdOptions(seed), createFrontEnd)).valid,
);

// Some bugs need a rare schedule, which the first seeds of the suite `simulation` do not contain.
test.each([...new Set(Object.values(firstSeeds))])(
  'the real server passes seed %i, which shows a planted bug',
  async (seed) => {
    const { problems } = await simulateEtcd(drawEtcdOptions(seed), shippedFrontEnd);
    expect(problems).toEqual([]);
  },
);

test('shrinking reduces a failing run to one etcd member and no faults, and the run still fails', async () => {
  const createFrontEnd = etcdMutants['retry-answered-anew'] ?? shippedFrontEnd;
  const fails = async (options: EtcdOptions): Promise<boolean> =>
    !(await simulateEtcd(options, createFrontEnd)).valid;
  const smallest = await shrink(drawEtcdOptions(1), smallerEtcdOptions, fails);
  expect(await fails(smallest)).toBe(true);
  expect(smallest.faults.size).toBe(0);
  expect(smallest.members).toBe(1);
});
