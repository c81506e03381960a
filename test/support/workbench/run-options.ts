import {
  type CounterName,
  counterNodeDefaults,
  createCounterNode,
  type Workload,
} from '../../../src/node/options.ts';
import { silent } from '../../../src/common/runtime/log.ts';
import type { CreateNode } from '../../../src/workbench/hosts/host.ts';
import type { RunOptions } from '../../../src/workbench/run/options.ts';
import { nodeNames } from '../../../src/common/sim/network.ts';

/** The options for ten seconds of the standard counter challenge. */
export const standard: RunOptions = {
  seed: 1,
  workload: 'g-counter',
  nodeIds: ['n0', 'n1', 'n2'],
  concurrency: 3,
  rate: 100,
  timeLimitMs: 10_000,
  recoveryTimeMs: 1000,
  network: 'ideal',
  latencyMs: 0,
  latencyDistribution: 'constant',
  faults: new Set(['partition']),
  adversary: false,
  nemesisIntervalMs: 2000,
  storeModel: 'random',
};

/** Returns the options with which Maelstrom's documentation runs the challenge, on Maelstrom's network model. */
export const challenge = (nodeCount: number): RunOptions => ({
  ...standard,
  nodeIds: nodeNames(nodeCount),
  concurrency: nodeCount,
  network: 'maelstrom',
  timeLimitMs: 20_000,
  recoveryTimeMs: 10_000,
  nemesisIntervalMs: 10_000,
});

const shippedNodeFor =
  (workload: Workload, counter: CounterName = counterNodeDefaults.counter): CreateNode =>
  (ports) =>
    createCounterNode({ ...ports, ...counterNodeDefaults, workload, counter, log: silent });

/** The node that g-counter ships. */
export const shippedNode = shippedNodeFor('g-counter');
export const shippedPnNode = shippedNodeFor('pn-counter');
/** The shipped node with `--counter combined`. */
export const combinedNode = shippedNodeFor('g-counter', 'combined');
export const combinedPnNode = shippedNodeFor('pn-counter', 'combined');
