/**
 * Defines what the simulations of a cluster of peers and of servers on etcd have in common: options, shrinking,
 * results, and the simulated network with its faults.
 */
import type { Clock } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import type { FaultTable, Targets } from '../../common/sim/faults/fault.ts';
import { type FaultInterval, Nemesis } from '../../common/sim/nemesis.ts';
import { type LatencyDistribution, latencySampler, Network } from '../../common/sim/network.ts';
import type { Streams } from '../../common/sim/random.ts';

export interface ServerRunOptions<Fault extends string = string> {
  /** Determines every random choice of the run. */
  readonly seed: number;
  /** The names of the servers. */
  readonly nodeIds: readonly string[];
  /** Operations per second, of all clients together. */
  readonly rate: number;
  readonly timeLimitMs: number;
  /** How long the servers have to recover after all faults have healed, before the final reads. */
  readonly recoveryTimeMs: number;
  /** The mean one-way latency of a message. */
  readonly latencyMs: number;
  readonly latencyDistribution: LatencyDistribution;
  readonly faults: ReadonlySet<Fault>;
  readonly nemesisIntervalMs: number;
}

/**
 * Yields simpler versions of a run's options, for shrinking a failing run. The greatest simplification comes first.
 * Each version keeps at least `leastServers` servers.
 */
export function* smallerServerRuns<Options extends ServerRunOptions>(
  options: Options,
  leastServers: number,
): Generator<Options> {
  const { nodeIds, rate, timeLimitMs, faults, latencyMs } = options;
  if (faults.size > 1) yield { ...options, faults: new Set() };
  for (const fault of faults) {
    yield { ...options, faults: new Set([...faults].filter((other) => other !== fault)) };
  }
  if (timeLimitMs > 10) yield { ...options, timeLimitMs: timeLimitMs / 4 };
  if (timeLimitMs > 10) yield { ...options, timeLimitMs: timeLimitMs / 2 };
  if (nodeIds.length > leastServers) yield { ...options, nodeIds: nodeIds.slice(0, -1) };
  if (rate > 2) yield { ...options, rate: rate / 2 };
  if (latencyMs > 0) yield { ...options, latencyMs: 0 };
}

/** The counters of a server at the end of a run. */
export interface FinalValues {
  readonly node: string;
  /** The value of each counter by key, or undefined if the server did not answer. */
  readonly values: ReadonlyMap<string, number> | undefined;
}

export interface ServerRunResults {
  readonly valid: boolean;
  /** A sentence for each problem that the checker found. Empty if the run is valid. */
  readonly problems: readonly string[];
  readonly operations: number;
  readonly answered: number;
  /** The number of messages sent, not counting those to and from clients. */
  readonly messages: number;
  readonly final: readonly FinalValues[];
  readonly faults: readonly FaultInterval[];
}

const PROBLEMS_SHOWN = 10;

/**
 * Formats the faults, statistics, final values and verdict of a run for a terminal. `parties` says who exchanged the
 * messages, such as `servers and etcd`. `claim` is the statement to print after `VALID`.
 */
export function formatServerRun(results: ServerRunResults, parties: string, claim: string): string {
  const { valid, problems, operations, answered, messages, faults, final } = results;
  const more = problems.length - PROBLEMS_SHOWN;
  return [
    ...faults.map(
      ({ description, fromMs, toMs }) => `${seconds(fromMs)} to ${seconds(toMs)} s  ${description}`,
    ),
    `${operations} operations, ${answered} answered, ${messages} messages between ${parties}`,
    ...final.map(({ node, values = new Map<string, number>() }) => {
      const counters = [...values].map(([key, value]) => `${key} ${value}`);
      return `final  ${node}: ${counters.join(', ')}`;
    }),
    ...problems.slice(0, PROBLEMS_SHOWN).map((problem) => `- ${problem}`),
    ...(more > 0 ? [`- and ${more} more`] : []),
    valid ? `VALID: ${claim}` : 'INVALID',
  ].join('\n');
}

const seconds = (timeMs: number): string => (timeMs / 1000).toFixed(3).padStart(8);

interface Environment<Reach extends Targets> {
  readonly network: Network;
  readonly nemesis: Nemesis<Reach>;
}

/** Creates the simulated network of a run, and the nemesis, which injects faults into the network and the servers. */
export function environmentOf<Reach extends Targets>(
  { latencyDistribution, latencyMs, faults, nemesisIntervalMs }: ServerRunOptions,
  kinds: FaultTable<Reach>,
  targets: Reach,
  clock: Clock,
  streams: Streams,
): Environment<Reach> {
  const network = new Network({
    model: 'ideal',
    clock,
    latencyMs: latencySampler(latencyDistribution, latencyMs, streams('latency')),
    copiesMs: (ms, message) => nemesis.active.copiesMs(ms, message),
    isBlocked: (src, dest) => nemesis.active.isBlocked(src, dest),
  });
  const nemesis = new Nemesis({
    kinds,
    faults,
    intervalMs: nemesisIntervalMs,
    beginsAtOnce: false,
    targets,
    clock,
    streams,
  });
  return { network, nemesis };
}

/** Calls `operate` at random times, on average `perSecond` times a second. Resolves after `durationMs`. */
export function operateAtRate(
  clock: Clock,
  random: Random,
  perSecond: number,
  durationMs: number,
  operate: () => void,
): Promise<void> {
  const endMs = clock.nowMs() + durationMs;
  return new Promise((resolve) => {
    const next = (): void => {
      if (clock.nowMs() >= endMs) return resolve();
      operate();
      clock.after((random.next() * 2 * 1000) / perSecond, next);
    };
    next();
  });
}

/**
 * Counts how many active faults hold each named thing in some state. Faults can overlap: if two faults have stopped the
 * same node, for example, it must stay down until both have ended.
 */
export class Reasons {
  readonly #counts = new Map<string, number>();

  /** Counts one more reason for `name`. Returns true if there was none before, so that the state begins now. */
  add(name: string): boolean {
    return this.#change(name, 1) === 1;
  }

  /** Counts one reason less for `name`. Returns true if none is left, so that the state ends now. */
  remove(name: string): boolean {
    return this.#change(name, -1) === 0;
  }

  #change(name: string, change: number): number {
    const changed = (this.#counts.get(name) ?? 0) + change;
    this.#counts.set(name, changed);
    return changed;
  }
}
