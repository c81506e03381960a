/** Checks for false alarms: the runs of correct nodes get no diagnosis, whatever faults are injected. */
import { expect, test } from 'vitest';
import type { CreateNode } from '../../../src/workbench/hosts/host.ts';
import { drawOptions } from '../../../src/workbench/run/options.ts';
import { designNodes } from '../../mutants/designs.ts';
import { nodeWith } from '../../mutants/node.ts';
import { RetryingCounter } from '../../mutants/retrying.ts';
import { diagnosed } from './simulate-with-causes.ts';
import { combinedNode, shippedNode } from '../../support/workbench/run-options.ts';
import { scaled } from '../../support/suite.ts';

const SEEDS = scaled(20, 3);

const design = (name: string): CreateNode => designNodes[name] ?? shippedNode;

test.each<[string, CreateNode, readonly string[]]>([
  ['the shipped node', shippedNode, []],
  ['the shipped node with one key, combined', combinedNode, []],
  ['nodes that gossip totals', design('gossip-totals'), []],
  ['nodes that broadcast adds', design('broadcast-adds'), []],
  // This node handles one request at a time, which is correct but slow.
  ['a plain node that retries', nodeWith(RetryingCounter), ['far-from-best']],
])('no bug is diagnosed in random runs of %s', async (_, createNode, mayBe) => {
  const told: string[] = [];
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { diagnoses } = await diagnosed(drawOptions(seed), createNode);
    told.push(...diagnoses.filter(({ id }) => !mayBe.includes(id)).map(({ id }) => `seed ${seed}: ${id}`));
  }
  expect(told).toEqual([]);
});
