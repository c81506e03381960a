/** A simulated run with its diagnoses. */
import { MessageLog, withCauses } from '../../src/workbench/explain/whole-run.ts';
import type { CreateNode } from '../../src/workbench/run/host.ts';
import type { RunOptions } from '../../src/workbench/run/options.ts';
import type { Results } from '../../src/workbench/run/results.ts';
import { simulate } from '../../src/workbench/run/simulation.ts';

export async function diagnosed(options: RunOptions, createNode: CreateNode): Promise<Results> {
  const log = new MessageLog();
  const { run, results } = await simulate(options, createNode, {
    onDelivery: (delivery) => log.record(delivery),
  });
  return withCauses({ run, results }, log);
}
