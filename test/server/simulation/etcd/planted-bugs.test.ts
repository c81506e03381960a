/** Every planted bug in servers on etcd is found, and a run that fails is shrunk. */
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

/** The others are found at once in the run of seed 1, which is short. */
const firstSeeds = {
  'place-not-compared': 26,
  'cut-not-noticed': 16,
  'restore-not-noticed': 265,
  'keeps-token': 16,
  'serializable-reads': 13,
  'unknown-is-refused': 16,
  'repeats-late': 725,
};

eachIsFound(
  etcdMutants,
  firstSeeds,
  async (seed, createFrontEnd) => !(await simulateEtcd(drawEtcdOptions(seed), createFrontEnd)).valid,
);

test('a failure is shrunk to a run with less in it that still fails', async () => {
  const createFrontEnd = etcdMutants['retry-answered-anew'] ?? shippedFrontEnd;
  const fails = async (options: EtcdOptions): Promise<boolean> =>
    !(await simulateEtcd(options, createFrontEnd)).valid;
  const smallest = await shrink(drawEtcdOptions(1), smallerEtcdOptions, fails);
  expect(await fails(smallest)).toBe(true);
  expect(smallest.faults.size).toBe(0);
  expect(smallest.members).toBe(1);
});
