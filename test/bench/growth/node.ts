/**
 * Measures how the costs of the Maelstrom node grow with the number of nodes and the request rate. It runs in virtual
 * time, so the figures are exact and reproducible.
 */
import type { CreateNode } from '../../../src/workbench/hosts/host.ts';
import { functionStats, type Quantiles } from '../../../src/workbench/challenges/results.ts';
import { simulate } from '../../../src/workbench/explain/simulation.ts';
import { challenge, combinedNode, shippedNode } from '../../support/workbench/run-options.ts';
import type { Line, Plot } from './plot.ts';

/** One of the node's algorithms, which the plots compare. */
interface Variant {
  readonly name: string;
  readonly createNode: CreateNode;
  readonly colour: string;
}

const VARIANTS: readonly Variant[] = [
  { name: 'per-node', createNode: shippedNode, colour: 'c0' },
  { name: 'combined', createNode: combinedNode, colour: 'c1' },
];

const NODES = [1, 3, 5, 10, 20, 30, 40, 50];
const RATES = [10, 30, 100, 300, 1000, 3000];
/** The values of the standard challenge. Each stays fixed while the other one varies. */
const [USUAL_NODES, USUAL_RATE] = [3, 100];
const OPERATIONS = 10_000;
const LATENCY_MS = 10;
/** The number of clients for each operation per second. This gives twice as many clients as are busy at a time. */
const CLIENTS = 0.1;

interface Cost {
  readonly messages: number;
  readonly latencyMs: Quantiles;
}

async function cost({ name, createNode }: Variant, nodes: number, rate: number): Promise<Cost> {
  const { trace, results } = await simulate(
    {
      ...challenge(nodes),
      faults: new Set(),
      latencyMs: LATENCY_MS,
      latencyDistribution: 'exponential',
      rate,
      concurrency: nodes * Math.ceil((rate * CLIENTS) / nodes),
      timeLimitMs: (1000 * OPERATIONS) / rate,
    },
    createNode,
  );
  const { latencyMs } = functionStats(trace.operations.filter(({ final }) => !final));
  if (results.valid !== true || latencyMs === undefined) {
    throw new Error(`${name}: a run of ${nodes} nodes at ${rate} operations/s is invalid`);
  }
  return { messages: results.messages.serversPerOperation, latencyMs };
}

/** Returns a plot of the messages and a plot of the latency, measured at each of `sizes`. */
async function plots(
  { name, over, note }: Pick<Plot, 'name' | 'over' | 'note'>,
  sizes: readonly number[],
  costAt: (variant: Variant, size: number) => Promise<Cost>,
): Promise<Plot[]> {
  const [messages, latencies]: [Line[], Line[]] = [[], []];
  for (const variant of VARIANTS) {
    const costs: (readonly [size: number, cost: Cost])[] = [];
    for (const size of sizes) costs.push([size, await costAt(variant, size)]);
    const line = (text: string, className: string, of: (cost: Cost) => number): Line => ({
      text: VARIANTS.length === 1 ? text : [variant.name, text].filter((part) => part !== '').join(', '),
      colour: variant.colour,
      className,
      points: costs.map(([size, found]) => [size, of(found)]),
    });
    messages.push(line('', 'thick', (found) => found.messages));
    latencies.push(
      line('median', 'thick', ({ latencyMs }) => latencyMs.p50),
      line('p99', 'dashed thick', ({ latencyMs }) => latencyMs.p99),
    );
  }
  return [
    {
      name: `${name}-messages`,
      title: 'Messages per operation',
      measured: 'between servers',
      over,
      note,
      lines: messages,
    },
    { name: `${name}-latency`, title: 'Latency', measured: 'ms', over, note, lines: latencies },
  ];
}

export async function nodeGrowth(): Promise<Plot[]> {
  const latency = `messages take ${LATENCY_MS} ms`;
  return [
    ...(await plots(
      { name: 'nodes', over: 'nodes', note: `${USUAL_RATE} operations per second; ${latency}` },
      NODES,
      (variant, nodes) => cost(variant, nodes, USUAL_RATE),
    )),
    ...(await plots(
      { name: 'rate', over: 'operations per second', note: `${USUAL_NODES} nodes; ${latency}` },
      RATES,
      (variant, rate) => cost(variant, USUAL_NODES, rate),
    )),
  ];
}
