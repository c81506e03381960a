/**
 * Compares the node's two algorithms, `--counter per-node` and `--counter combined`, on the same seeds:
 * `npm run bench -- designs`. Everything runs in virtual time, so the figures are the same on any machine. It prints:
 *
 * - the messages between servers per operation, and the latency of operations, for different numbers of nodes, in four
 *   situations and on both network models;
 * - the same figures, and the share of failed operations, with partitions, pauses and kills, in random runs like those
 *   of `simulate --seeds`.
 */
import type { Operation } from '../../src/workbench/run/trace.ts';
import type { CreateNode } from '../../src/workbench/hosts/host.ts';
import { drawOptions, type RunOptions } from '../../src/workbench/run/options.ts';
import { functionStats } from '../../src/workbench/challenges/results.ts';
import { simulate } from '../../src/workbench/explain/simulation.ts';
import { type NetworkModel, networkModels } from '../../src/common/sim/network.ts';
import { challenge, combinedNode, shippedNode } from '../support/workbench/run-options.ts';

const DESIGNS: readonly (readonly [name: string, createNode: CreateNode])[] = [
  ['per-node', shippedNode],
  ['combined', combinedNode],
];
const NODES = [1, 3, 5, 10, 25, 50];
const SEEDS = 12;
const DRAWN_SEEDS = 300;

/** How each situation changes the options of the standard challenge, including its duration. */
const situations: Readonly<Record<string, Partial<RunOptions>>> = {
  'no latency': { faults: new Set() },
  '--nemesis partition': {},
  '--latency 10 --latency-dist exponential': {
    faults: new Set(),
    latencyMs: 10,
    latencyDistribution: 'exponential',
  },
  '--rate 600 --latency 20 --concurrency 30n': {
    faults: new Set(),
    rate: 600,
    latencyMs: 20,
    timeLimitMs: 5000,
  },
};

/** Simulates the runs, and returns the figures for all of them together. */
async function measure(runs: readonly RunOptions[], createNode: CreateNode) {
  const operations: Operation[] = [];
  let messages = 0;
  for (const options of runs) {
    const { trace, results } = await simulate(options, createNode);
    if (results.valid !== true) throw new Error(`seed ${options.seed} is invalid`);
    for (const operation of trace.operations) operations.push(operation);
    messages += results.messages.serversPerOperation * trace.operations.length;
  }
  const latency = (f: Operation['f']): string => {
    const { latencyMs } = functionStats(operations.filter((operation) => operation.f === f));
    return latencyMs === undefined ? '–' : `${latencyMs.p50.toFixed(0)}, ${latencyMs.p99.toFixed(0)}`;
  };
  const failed = operations.filter(({ outcome }) => outcome !== 'ok').length;
  return {
    messages: (messages / operations.length).toFixed(2),
    add: latency('add'),
    read: latency('read'),
    failed: `${((100 * failed) / operations.length).toFixed(1)} %`,
  };
}

const row = (cells: readonly (string | number)[]): void => console.log(`| ${cells.join(' | ')} |`);

async function overNodes(network: NetworkModel, name: string, change: Partial<RunOptions>): Promise<void> {
  console.log(`\n${name}, --network ${network}; in ms: p50, p99`);
  row([
    'nodes',
    ...['messages', 'add', 'read'].flatMap((what) => DESIGNS.map(([design]) => `${what}, ${design}`)),
  ]);
  row(Array.from({ length: 7 }, () => '--:'));
  for (const nodes of NODES) {
    const usual = { ...challenge(nodes), network, ...change };
    const isBusy = usual.rate > 100;
    const options = { ...usual, concurrency: (isBusy ? 30 : 1) * nodes };
    const runs = Array.from({ length: isBusy ? 2 : SEEDS }, (_, i) => ({ ...options, seed: i + 1 }));
    const [perNode, combined] = [await measure(runs, shippedNode), await measure(runs, combinedNode)];
    row([nodes, perNode.messages, combined.messages, perNode.add, combined.add, perNode.read, combined.read]);
  }
}

async function underFaults(): Promise<void> {
  console.log(`\npartitions, pauses and kills; seeds 1 to ${DRAWN_SEEDS}`);
  row(['', 'messages', 'add: p50, p99', 'read: p50, p99', 'failed or unanswered']);
  row(['---', '--:', '--:', '--:', '--:']);
  const faults: RunOptions['faults'] = new Set(['partition', 'pause', 'kill']);
  const runs = Array.from({ length: DRAWN_SEEDS }, (_, i) => ({
    ...drawOptions(i + 1),
    faults,
    adversary: false,
  }));
  for (const [name, createNode] of DESIGNS) {
    const { messages, add, read, failed } = await measure(runs, createNode);
    row([name, messages, add, read, failed]);
  }
}

async function main(): Promise<void> {
  await underFaults();
  for (const [name, change] of Object.entries(situations)) {
    for (const network of networkModels) await overNodes(network, name, change);
  }
}

void main();
