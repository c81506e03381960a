/** Simulates a run and returns its results, including the diagnosed causes. */
import type { Results } from '../../../src/workbench/challenges/results.ts';
import { simulate } from '../../../src/workbench/explain/simulation.ts';
import { withCauses } from '../../../src/workbench/explain/whole-run.ts';
import type { CreateNode } from '../../../src/workbench/hosts/host.ts';
import type { RunOptions } from '../../../src/workbench/run/options.ts';

export async function diagnosed(options: RunOptions, createNode: CreateNode): Promise<Results> {
  return withCauses(await simulate(options, createNode, { keepsMessages: true }), options);
}
