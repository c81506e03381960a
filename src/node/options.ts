/** Declares the flags of the node, and builds the node that they select. */
import * as flag from '../common/cli/flags.ts';
import { helpFlag, type ValuesOf, versionFlag } from '../common/cli/settings.ts';
import type { CounterType } from '../common/crdt/counter-type.ts';
import { gTotal } from '../common/crdt/g-counter.ts';
import { pnTotal } from '../common/crdt/pn-counter.ts';
import { askToCombine } from './combined/combine-request.ts';
import { CombinedCounter } from './combined/combined-counter.ts';
import { PerNodeCounter } from './counter.ts';
import { MemoryKeyValueStore } from './memory-store.ts';
import { type Cluster, type Counter, MaelstromNode, type NodeOptions } from './message-loop.ts';
import { KeyValueClient } from './seq-kv-client.ts';

export const workloads = ['g-counter', 'pn-counter'] as const;
export type Workload = (typeof workloads)[number];

export const counterNames = ['per-node', 'combined'] as const;
export type CounterName = (typeof counterNames)[number];

export const counterNodeDefaults = {
  storeName: 'seq-kv',
  counter: 'per-node',
  retryMs: 1000,
  deadlineMs: 4000,
} as const;

/** The flags that configure a node. `g-counter-workbench simulate` accepts them too, after `--`. */
export const nodeFlags = {
  workload: flag.choice(
    '--workload NAME',
    'g-counter (default) only counts up; pn-counter also accepts negative deltas',
    workloads,
    'g-counter',
  ),
  storeName: flag.choice(
    '--store NAME',
    "where to keep the totals: in Maelstrom's seq-kv (default) or lin-kv, or in memory, which lets you run the " +
      'node without Maelstrom and pipe messages into it',
    ['seq-kv', 'lin-kv', 'memory'],
    counterNodeDefaults.storeName,
  ),
  counter: flag.choice(
    '--counter NAME',
    'per-node (default) uses one key for each node; combined uses one key for all nodes, and needs about four ' +
      'messages per operation regardless of the number of nodes',
    counterNames,
    counterNodeDefaults.counter,
  ),
  retryMs: flag.number('--rpc-timeout-ms N', 'how long to wait for the store before repeating a request', {
    default: counterNodeDefaults.retryMs,
    min: 1,
  }),
  deadlineMs: flag.number(
    '--deadline-ms N',
    "how long a client's request may take before it fails with an error (default {default}; Maelstrom's clients " +
      'wait 5000)',
    { default: counterNodeDefaults.deadlineMs, min: 1 },
  ),
};

export const programFlags = {
  ...nodeFlags,
  verbose: flag.toggle(
    '--verbose',
    'log every timeout, failed request to the store and ignored line of input to stderr',
  ),
  version: versionFlag,
  help: helpFlag,
};

type CounterNodeOptions = ValuesOf<typeof nodeFlags> & Pick<NodeOptions, 'send' | 'clock' | 'random' | 'log'>;

export function createCounterNode(options: CounterNodeOptions): MaelstromNode {
  return options.workload === 'g-counter' ? createNode(gTotal, options) : createNode(pnTotal, options);
}

function createNode<Total>(arithmetic: CounterType<Total>, options: CounterNodeOptions): MaelstromNode {
  const isInMemory = options.storeName === 'memory';
  const createCounter = ({ nodeId, nodeIds, call }: Cluster): Counter => {
    const store = isInMemory ? new MemoryKeyValueStore() : new KeyValueClient(options.storeName, call);
    const counterOptions = { ...options, arithmetic, store, isInMemory, nodeId, nodeIds };
    return options.counter === 'per-node'
      ? new PerNodeCounter(counterOptions)
      : new CombinedCounter({ ...counterOptions, ask: askToCombine(arithmetic, call) });
  };
  // A reply is still useful after its request has been repeated, so replies are accepted until the client's deadline.
  return new MaelstromNode({
    ...options,
    createCounter,
    isDelta: arithmetic.isDelta,
    replyTimeoutMs: options.deadlineMs,
    isSequential: isInMemory,
  });
}
