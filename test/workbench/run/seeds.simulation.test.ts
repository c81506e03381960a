/** A search over many seeds finds no problem in correct nodes. */
import { expect, test } from 'vitest';
import type { CreateNode } from '../../../src/workbench/hosts/host.ts';
import { drawOptions, nodesFaults, type RunOptions } from '../../../src/workbench/run/options.ts';
import { simulate } from '../../../src/workbench/explain/simulation.ts';
import { namesOf } from '../../../src/common/sim/faults/fault.ts';
import { nodeNames } from '../../../src/common/sim/network.ts';
import { AskingCounter } from '../../mutants/asking.ts';
import { nodeWith } from '../../mutants/node.ts';
import { RetryingCounter } from '../../mutants/retrying.ts';
import {
  combinedNode,
  combinedPnNode,
  shippedNode,
  shippedPnNode,
} from '../../support/workbench/run-options.ts';
import { scaled } from '../../support/suite.ts';

const MANY = scaled(50, 10);
const SOME = scaled(50, 8);

/** Returns the problems that the strict check finds, each prefixed with the seed. */
async function problemsOf(options: RunOptions, createNode: CreateNode): Promise<string[]> {
  const { results } = await simulate(options, createNode);
  return results.verdicts.strict.problems.map((problem) => `seed ${options.seed}: ${problem}`);
}

test.each([
  ['a key for each node', shippedNode],
  ['--counter combined', combinedNode],
])(
  'the shipped node passes the strict check under random faults for many seeds, with %s',
  async (_, createNode) => {
    for (let seed = 1; seed <= MANY; seed++) {
      expect(await problemsOf(drawOptions(seed), createNode)).toEqual([]);
    }
  },
);

test.each([
  ['a key for each node', shippedPnNode],
  ['--counter combined', combinedPnNode],
])(
  'the shipped node passes the strict check as a pn-counter for many seeds, with %s',
  async (_, createNode) => {
    for (let seed = 1; seed <= SOME; seed++) {
      expect(await problemsOf({ ...drawOptions(seed), workload: 'pn-counter' }, createNode)).toEqual([]);
    }
  },
);

test('25 nodes with --counter combined pass the strict check under all faults, with high latency and the stalest store', async () => {
  const nodeIds = nodeNames(25);
  for (let seed = 1; seed <= 8; seed++) {
    const options: RunOptions = {
      ...drawOptions(seed),
      nodeIds,
      concurrency: 25,
      storeModel: 'stalest',
      latencyMs: 100,
      faults: new Set(namesOf(nodesFaults)),
    };
    expect(await problemsOf(options, combinedNode)).toEqual([]);
  }
});

test('the retrying counter that planted bugs are based on passes the strict check for many seeds', async () => {
  for (let seed = 1; seed <= SOME; seed++) {
    expect(await problemsOf(drawOptions(seed), nodeWith(RetryingCounter))).toEqual([]);
  }
});

test('a counter whose nodes query each other passes the strict check under all faults, with and without the adversary', async () => {
  for (let seed = 1; seed <= MANY; seed++) {
    const all = { ...drawOptions(seed), faults: new Set(namesOf(nodesFaults)) };
    for (const options of [
      { ...all, adversary: true },
      { ...all, adversary: false },
    ]) {
      expect(await problemsOf(options, nodeWith(AskingCounter))).toEqual([]);
    }
  }
});
