/** Simulates a short run with all faults, `--nemesis all --time-limit 6`, in virtual time. */
import { describe, expect, test } from 'vitest';
import { maelstromOptions } from '../../../src/workbench/commands/maelstrom-flags.ts';
import type { Workload } from '../../../src/node/options.ts';
import type { CreateNode } from '../../../src/workbench/hosts/host.ts';
import { simulate } from '../../../src/workbench/explain/simulation.ts';
import { hastyMutants, ShippedCounter } from '../../mutants/hasty.ts';
import { mutantNamed, nodeWith } from '../../mutants/node.ts';
import { shippedNode, shippedPnNode } from '../../support/workbench/run-options.ts';

const SEEDS = 2;

const firstRun = (seed: number, nodeCount: number, workload: Workload) =>
  maelstromOptions(seed, { workload, nemesis: 'all', 'time-limit': '6', 'node-count': `${nodeCount}` });

const right: readonly (readonly [name: string, workload: Workload, createNode: CreateNode])[] = [
  ['the shipped node', 'g-counter', shippedNode],
  ['the shipped node', 'pn-counter', shippedPnNode],
  ['the shipped counter, in which bugs are planted', 'g-counter', nodeWith(ShippedCounter, 4000)],
];

describe.each(right)('under --nemesis all, %s with the workload %s', (_name, workload, createNode) => {
  test.each([1, 3, 5, 9])(
    'passes the strict check on %i nodes, and completes over half of the planned operations unless it is a single node',
    async (nodeCount) => {
      for (let seed = 1; seed <= SEEDS; seed++) {
        const options = firstRun(seed, nodeCount, workload);
        const { trace, results } = await simulate(options, createNode);
        expect(results.verdicts.strict.problems.map((problem) => `seed ${seed}: ${problem}`)).toEqual([]);
        const succeeded = trace.operations.filter(({ final, outcome }) => !final && outcome === 'ok').length;
        // While a single node is down, no other node can serve requests.
        const due = (options.rate * options.timeLimitMs) / 1000;
        expect(succeeded).toBeGreaterThan(nodeCount === 1 ? 0 : due / 2);
      }
    },
  );
});

test.each(Object.keys(hastyMutants))(
  '--nemesis all finds the planted bug %s with each of five seeds',
  async (name) => {
    for (let seed = 1; seed <= 5; seed++) {
      const { results } = await simulate(firstRun(seed, 5, 'g-counter'), mutantNamed(name));
      expect(results.valid).toBe(false);
    }
  },
);
