/** A search over seeds finds no fault in what is right. */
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
import { bySuite } from '../../support/suite.ts';

const MANY = bySuite({ test: 10, soak: 50 });
const SOME = bySuite({ test: 8, soak: 50 });

/** What the strict check finds wrong, each with the seed. */
async function problemsOf(options: RunOptions, createNode: CreateNode): Promise<string[]> {
  const { results } = await simulate(options, createNode);
  return results.verdicts.strict.problems.map((problem) => `seed ${options.seed}: ${problem}`);
}

test.each([
  ['a key for each node', shippedNode],
  ['one key, combined', combinedNode],
])('the shipped node survives many seeds of every fault, with %s', async (_, createNode) => {
  for (let seed = 1; seed <= MANY; seed++) {
    expect(await problemsOf(drawOptions(seed), createNode)).toEqual([]);
  }
});

test.each([
  ['a key for each node', shippedPnNode],
  ['one key, combined', combinedPnNode],
])('the shipped node survives many seeds as a pn-counter, with %s', async (_, createNode) => {
  for (let seed = 1; seed <= SOME; seed++) {
    expect(await problemsOf({ ...drawOptions(seed), workload: 'pn-counter' }, createNode)).toEqual([]);
  }
});

test('25 nodes that turn to one key when the network heals, and are far from it, all get answers', async () => {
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

test('the retrying counter, on which planted bugs are built, survives many seeds', async () => {
  for (let seed = 1; seed <= SOME; seed++) {
    expect(await problemsOf(drawOptions(seed), nodeWith(RetryingCounter))).toEqual([]);
  }
});

test('a design whose nodes talk to each other survives all faults, with and without the adversary', async () => {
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
