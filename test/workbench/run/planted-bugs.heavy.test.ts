/** The simulation finds every bug that is planted in a node, and shrinks a failing run. */
import { describe, expect, test } from 'vitest';
import type { Workload } from '../../../src/node/options.ts';
import type { CreateNode } from '../../../src/workbench/hosts/host.ts';
import { drawOptions, type RunOptions, smallerOptions } from '../../../src/workbench/run/options.ts';
import { simulate } from '../../../src/workbench/explain/simulation.ts';
import { shrink } from '../../../src/workbench/commands/seed-search.ts';
import { askingMutants } from '../../mutants/asking.ts';
import { mutantNamed, mutants, pnMutants } from '../../mutants/node.ts';
import { eachIsFound } from '../../support/workbench/planted-bugs.ts';

/** The first seed to try for the bugs that a search from seed 1 would take long to find. */
const firstSeeds = { 'drop-on-timeout': 8, 'repeat-barriers': 137, 'one-total': 9 };

const resultsOf = async (seed: number, createNode: CreateNode, workload: Workload = 'g-counter') =>
  (await simulate({ ...drawOptions(seed), workload }, createNode)).results;

eachIsFound(mutants, firstSeeds, async (seed, bug) => (await resultsOf(seed, bug)).valid === false);

describe('with pn-counter', () => {
  eachIsFound(
    pnMutants,
    firstSeeds,
    async (seed, bug) => (await resultsOf(seed, bug, 'pn-counter')).valid === false,
  );
});

describe("with only Maelstrom's check", () => {
  const bugs = Object.fromEntries(Object.keys(askingMutants).map((name) => [name, mutantNamed(name)]));
  eachIsFound(
    bugs,
    firstSeeds,
    async (seed, bug) => (await resultsOf(seed, bug)).verdicts.maelstrom.valid === false,
  );
});

test('a failing run is shrunk to a short one that still fails', async () => {
  const fails = async (options: RunOptions): Promise<boolean> =>
    (await simulate(options, mutantNamed('forget-node'))).results.valid === false;
  const smallest = await shrink(drawOptions(1), smallerOptions, fails);
  const { trace } = await simulate(smallest, mutantNamed('forget-node'));
  expect(await fails(smallest)).toBe(true);
  expect(trace.operations.length).toBeLessThan(10);
  expect(smallest.faults.size).toBe(0);
});
