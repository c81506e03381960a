/**
 * Defines the options of a run of Maelstrom nodes. It also generates random options, and shrinks those of a failing
 * run.
 */
import { kill, pause } from '../../common/sim/faults/crash.ts';
import { type FaultTable, namesOf, type NodesTargets } from '../../common/sim/faults/fault.ts';
import { isolateStore } from '../../common/sim/faults/isolate-store.ts';
import { partition } from '../../common/sim/faults/partition.ts';
import { pauseStore } from '../../common/sim/faults/pause-store.ts';
import { delay, duplicate, loss } from '../../common/sim/faults/unreliable-network.ts';
import {
  type LatencyDistribution,
  latencyDistributions,
  type NetworkModel,
  networkModels,
  nodeNames,
} from '../../common/sim/network.ts';
import { optionDrawer } from '../../common/sim/random.ts';
import type { StoreModel } from './services.ts';

/** The faults that `--nemesis` can name. */
export const nodesFaults = {
  partition,
  'isolate-store': isolateStore,
  loss,
  duplicate,
  delay,
  kill,
  pause,
  'pause-store': pauseStore,
} satisfies FaultTable<NodesTargets>;
type NodesFault = keyof typeof nodesFaults;

/** The options that only some workloads have. */
export interface WorkloadOptions {
  readonly topology?: string;
  /** How many keys are in use at a time. */
  readonly keyCount?: number;
  readonly maxTxnLength?: number;
  /** The number of writes after which a key is retired and replaced by a new key. */
  readonly maxWritesPerKey?: number;
  /** In the kafka workload, the fraction of operations in which a client switches to a different set of keys. */
  readonly assignShare?: number;
  readonly consistencyModels?: readonly string[];
}

/** The options of one run of `test` or `simulate`. */
export interface RunOptions extends WorkloadOptions {
  /** Determines every random choice of the run. */
  readonly seed: number;
  /** The name of the workload, as given to Maelstrom's `-w`. */
  readonly workload: string;
  readonly nodeIds: readonly string[];
  /** The number of clients, spread evenly over the nodes. */
  readonly concurrency: number;
  /** Operations per second, of all clients together. */
  readonly rate: number;
  readonly timeLimitMs: number;
  /** How long to wait after all faults have healed, before the final reads. */
  readonly recoveryTimeMs: number;
  readonly network: NetworkModel;
  /** Mean one-way latency between nodes and services. */
  readonly latencyMs: number;
  readonly latencyDistribution: LatencyDistribution;
  readonly faults: ReadonlySet<NodesFault>;
  /**
   * If true, a single adversary watches the messages and chooses when to inject which fault. If false, each kind of
   * fault begins and ends independently, at random times.
   */
  readonly adversary: boolean;
  readonly nemesisIntervalMs: number;
  readonly storeModel: StoreModel;
}

/**
 * Whether the latency is so high that even a correct node may not answer within the client's timeout. The strict check
 * then lets clients retry. Maelstrom's check does not require an answer in any case.
 */
export const isSlow = ({ latencyMs }: RunOptions): boolean => latencyMs > 100;

export function drawOptions(seed: number): RunOptions {
  const draw = optionDrawer(seed);
  const nodeIds = nodeNames(draw('nodes', [1, 2, 3, 3, 3, 5, 5, 7]));
  const adversary = draw('adversary', [true, false]);
  return {
    seed,
    workload: 'g-counter',
    nodeIds,
    concurrency: nodeIds.length * draw('clients per node', [1, 1, 2, 5, 10]),
    rate: draw('rate', [10, 30, 100, 300]),
    timeLimitMs: 10_000,
    // With 10 s of recovery, delayed messages arrive before the final reads. With none, the reads directly follow the
    // adds.
    recoveryTimeMs: draw('recovery time', [10_000, 0]),
    network: draw('network', networkModels),
    latencyMs: draw('latency', [0, 1, 10, 50, 100]),
    latencyDistribution: draw('latency distribution', latencyDistributions),
    faults: new Set(
      namesOf(nodesFaults).filter((fault) => adversary || draw(`fault ${fault}`, [true, false])),
    ),
    adversary,
    nemesisIntervalMs: draw('nemesis interval', [500, 1000, 3000, 10_000]),
    storeModel: draw('store model', ['random', 'stalest']),
  };
}

/** Yields simpler versions of a run's options, for shrinking a failing run. The greatest simplification comes first. */
export function* smallerOptions(options: RunOptions): Generator<RunOptions> {
  const { nodeIds, concurrency, rate, timeLimitMs, faults, adversary, network, latencyMs, storeModel } =
    options;
  if (faults.size > 1) yield { ...options, faults: new Set(), adversary: false };
  if (adversary) yield { ...options, adversary: false };
  for (const fault of adversary ? [] : faults) {
    yield { ...options, faults: new Set([...faults].filter((other) => other !== fault)) };
  }
  if (timeLimitMs > 10) yield { ...options, timeLimitMs: timeLimitMs / 4 };
  if (timeLimitMs > 10) yield { ...options, timeLimitMs: timeLimitMs / 2 };
  if (nodeIds.length > 1) yield { ...options, nodeIds: nodeIds.slice(0, -1) };
  if (concurrency > 1) yield { ...options, concurrency: concurrency >> 1 };
  if (rate > 10) yield { ...options, rate: rate / 2 };
  if (latencyMs > 0) yield { ...options, latencyMs: 0 };
  if (network !== 'ideal') yield { ...options, network: 'ideal' };
  if (storeModel !== 'latest') yield { ...options, storeModel: 'latest' };
}
