/**
 * Runs a whole test as Maelstrom does, from `init` to the final operations.
 *
 * Clients invoke the workload's operations while the nemesis injects faults. Then all faults heal, the cluster has time
 * to settle, and the clients invoke their final operations. The `Environment` decides whether the nodes are real
 * processes and whether time is real or virtual. This module only records a trace, and does not check it.
 */
import type { Message, OutgoingBody } from '../../common/message.ts';
import { type Clock, pause, type Timer } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import { Adversary, type AdversaryOptions } from '../../common/sim/adversary.ts';
import type { NodesTargets } from '../../common/sim/faults/fault.ts';
import { type FaultInterval, Nemesis } from '../../common/sim/nemesis.ts';
import { type Delivery, latencySampler, type MessageCounts, Network } from '../../common/sim/network.ts';
import { ProcessClock } from '../../common/sim/process-clock.ts';
import { below, streams, type Streams } from '../../common/sim/random.ts';
import type { StartHost } from '../hosts/host.ts';
import { Client } from './client.ts';
import { Nodes } from './nodes.ts';
import { nodesFaults, type RunOptions } from './options.ts';
import { attachServices, services } from './services.ts';
import {
  INTERRUPTED,
  type Operation,
  type ProtocolProblem,
  Recorder,
  type Stop,
  type Trace,
} from './trace.ts';
import { never, Worker, type WorkerPorts } from './worker.ts';
import type { Script, Workload } from './workload.ts';

/** What a run needs from its caller: a clock, a way to start nodes, and optional callbacks that observe the run. */
interface Environment {
  readonly clock: Clock;
  readonly startHost: StartHost;
  readonly onSend?: (message: Message) => void;
  readonly onDelivery?: ((delivery: Delivery) => void) | undefined;
  /** Whether to record messages in the trace. A search over many seeds turns this off, for speed. */
  readonly keepsMessages?: boolean;
  readonly onOperation?: (operation: Operation) => void;
  /** Called when a node violates the protocol in a way that does not end the run. */
  readonly onProtocolProblem?: (problem: ProtocolProblem) => void;
}

/** The progress of a run. */
export interface Status {
  readonly phase: 'starting' | 'working' | 'recovering' | 'reading';
  readonly elapsedMs: number;
  readonly operations: number;
  readonly ok: number;
  readonly inFlight: number;
  /** A description of the active faults for the progress line, or an empty string if there are none. */
  readonly fault: string;
}

/** The maximum number of messages that a trace records. Later messages are left out, to limit memory use. */
export const MAX_MESSAGES = 100_000;

export class Run {
  readonly options: RunOptions;
  readonly #workload: Workload;
  readonly #recorder: Recorder;
  readonly #environment: Environment;
  readonly #clock: ProcessClock;
  readonly #streams: Streams;
  readonly #network: Network;
  readonly #nemesis: Nemesis<NodesTargets> | Adversary;
  readonly #nodes: Nodes;
  #stop: (stop: Stop) => void = () => {};
  readonly #stopped = new Promise<Stop>((resolve) => (this.#stop = resolve));
  #phase: Status['phase'] = 'starting';
  #workers: readonly Worker[] = [];
  #ok = 0;
  /** How many times the timer that paces the requests has fired. `#lateMs` is the sum of its delays. */
  #wakes = 0;
  #lateMs = 0;
  /** The message counts after the final operations. They exclude the extra operations of the strict check. */
  #messageCounts: Readonly<MessageCounts> | undefined;

  constructor(options: RunOptions, workload: Workload, environment: Environment) {
    this.options = options;
    this.#environment = environment;
    this.#clock = new ProcessClock(environment.clock);
    this.#streams = streams(options.seed);
    this.#workload = workload;
    this.#recorder = new Recorder(this.#clock, environment.keepsMessages ? MAX_MESSAGES : 0);
    const isMaelstroms = options.network === 'maelstrom';
    this.#network = new Network({
      model: options.network,
      clock: this.#clock,
      latencyMs: latencySampler(options.latencyDistribution, options.latencyMs, this.#streams('latency')),
      copiesMs: (latencyMs, message) => this.#nemesis.active.copiesMs(latencyMs, message),
      isBlocked: (src, dest) => this.#nemesis.active.isBlocked(src, dest),
      onSend: (message) => {
        environment.onSend?.(message);
        if (this.#nemesis instanceof Adversary) this.#nemesis.onSend(message);
      },
      onDelivery: environment.keepsMessages ? (delivery) => this.#keep(delivery) : environment.onDelivery,
    });
    this.#nodes = new Nodes({
      nodeIds: options.nodeIds,
      network: this.#network,
      clock: this.#clock,
      startHost: environment.startHost,
      lateRepliesSilence: isMaelstroms,
      random: this.#streams('init'),
      lastFaultMs: () => Math.max(-Infinity, ...this.#nemesis.active.intervals.map(({ toMs }) => toMs)),
      onProtocolProblem: environment.onProtocolProblem,
      onStop: (stop) => this.#stop(stop),
    });
    const store = attachServices(this.#network, services(this.#streams, options.storeModel));
    const faults: AdversaryOptions = {
      kinds: nodesFaults,
      intervalMs: options.nemesisIntervalMs,
      targets: { nodeIds: options.nodeIds, nodes: this.#nodes, store },
      clock: this.#clock,
      streams: this.#streams,
    };
    this.#nemesis = options.adversary
      ? new Adversary(faults)
      : new Nemesis({ ...faults, faults: options.faults, beginsAtOnce: isMaelstroms });
  }

  get messageCounts(): Readonly<MessageCounts> {
    return this.#messageCounts ?? this.#network.counts;
  }

  /**
   * The average delay of the timer that paces the requests. It shows how busy the machine was, and so how late the
   * nodes' own timers probably fired.
   */
  get lagMs(): number {
    return this.#lateMs / Math.max(1, this.#wakes);
  }

  /** The times at which each fault was active. */
  get faultIntervals(): readonly FaultInterval[] {
    return this.#nemesis.active.intervals;
  }

  status(): Status {
    const inFlight = this.#workers.filter(({ open }) => open !== undefined).length;
    return {
      phase: this.#phase,
      elapsedMs: this.#clock.nowMs(),
      operations: this.#recorder.operations.length + inFlight,
      ok: this.#ok,
      inFlight,
      fault: this.#nemesis.active.description,
    };
  }

  /**
   * Runs the test and resolves with its trace. It ends early if a node fails or `interruption` is aborted. In every
   * case, all nodes have been killed when it resolves.
   */
  async execute(interruption?: AbortSignal): Promise<Trace> {
    const interrupt = (): void => this.#stop(INTERRUPTED);
    if (interruption?.aborted) interrupt();
    interruption?.addEventListener('abort', interrupt);
    let stopped: Stop | undefined;
    try {
      this.#nodes.start();
      stopped = await Promise.race([this.#conduct(), this.#stopped]);
    } finally {
      interruption?.removeEventListener('abort', interrupt);
      this.#clock.end();
      Worker.cutShort(this.#workers);
      await this.#nodes.killAll();
    }
    const { operations, events } = this.#recorder;
    const { nodeIds } = this.options;
    const { protocolProblems, outputs } = this.#nodes;
    return { nodeIds, operations, events, protocolProblems, outputs, isEndless: false, stopped };
  }

  async #conduct(): Promise<undefined> {
    const { concurrency, recoveryTimeMs } = this.options;
    const random = this.#streams('workload');
    const generator = this.#workload.generator(this.options, random, this.#clock);
    await this.#nodes.ready();
    const setUp = this.#workload.setUp?.(this.options.nodeIds, this.options);
    if (setUp !== undefined) await this.#setUp(setUp);
    const ports = this.#workerPorts();
    const workers = Array.from({ length: concurrency }, (_, process) => new Worker(process, ports));
    this.#workers = workers;

    this.#phase = 'working';
    this.#nemesis.start();
    await this.#work(generator, random);

    if (generator.final === undefined) return;
    this.#phase = 'recovering';
    this.#nemesis.heal();
    await this.#nodes.ready();
    await pause(this.#clock, recoveryTimeMs);

    this.#phase = 'reading';
    await Promise.all(workers.map(generator.final));
    this.#messageCounts = { ...this.#network.counts };
    await generator.extra?.(workers);
  }

  async #setUp(request: OutgoingBody): Promise<void> {
    const refusals = await Promise.all(
      this.options.nodeIds.map((node) => new Client(this.#network, this.#clock).setUp(node, request)),
    );
    const refusal = refusals.find((each) => each !== undefined);
    if (refusal === undefined) return;
    this.#stop(refusal);
    await never();
  }

  /**
   * Invokes operations at the configured rate, at random intervals, until the time limit. Each operation goes to an
   * idle worker.
   *
   * With `--network ideal`, the worker is chosen at random, and operations that became due while all workers were busy
   * are sent later. With `--network maelstrom`, this imitates Maelstrom's generator: the first operation is sent at
   * once, missed operations are skipped, and the workers are chosen in rotation, skipping those that are busy.
   */
  #work({ next }: Script, random: Random): Promise<void> {
    const workers = this.#workers;
    const { rate, timeLimitMs, network } = this.options;
    const isMaelstroms = network === 'maelstrom';
    const gapMs = (): number => (rate === 0 ? Infinity : (random.next() * 2 * 1000) / rate);
    const idle = [...workers];
    let turn = 0;
    const takeInTurn = (): Worker | undefined => {
      if (idle.length === 0) return undefined;
      // Jepsen's rotation has an extra place for its nemesis. That turn goes to the first idle worker.
      const place = turn++ % (workers.length + 1);
      const distances = idle.map((worker) => (worker.place - place + workers.length) % workers.length);
      return idle.splice(distances.indexOf(Math.min(...distances)), 1)[0];
    };
    const startMs = this.#clock.nowMs();
    const endMs = startMs + timeLimitMs;
    let dueMs = isMaelstroms && rate > 0 ? startMs : startMs + gapMs();
    let timer: Timer | undefined;
    /** The time at which `timer` fires, or undefined if it is not set. */
    let wakeMs: number | undefined;
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#wakes++;
        this.#lateMs += this.#clock.nowMs() - (wakeMs ?? 0);
        wakeMs = undefined;
        proceed();
      };
      const proceed = (): void => {
        const nowMs = this.#clock.nowMs();
        if (nowMs >= endMs) {
          if (idle.length === workers.length) resolve();
          return;
        }
        while (dueMs <= nowMs) {
          const worker = isMaelstroms ? takeInTurn() : takeRandom(random, idle);
          if (worker === undefined) break;
          dueMs += gapMs();
          void next(worker).then(() => {
            if (isMaelstroms && idle.length === 0) dueMs = Math.max(dueMs, this.#clock.nowMs());
            idle.push(worker);
            proceed();
          });
        }
        const nextMs = idle.length === 0 ? endMs : Math.min(dueMs, endMs);
        if (nextMs === wakeMs) return;
        timer?.cancel();
        wakeMs = nextMs;
        timer = this.#clock.after(nextMs - nowMs, wake);
      };
      proceed();
    });
  }

  #workerPorts(): WorkerPorts {
    const onOperation = (operation: Operation, client: string): void => {
      if (operation.outcome === 'ok') this.#ok++;
      this.#environment.onOperation?.(operation);
      if (operation.failure?.kind === 'timeout') this.#nodes.gaveUp(client);
    };
    const { nodeIds, concurrency } = this.options;
    return {
      workload: this.#workload,
      nodeIds,
      concurrency,
      network: this.#network,
      clock: this.#clock,
      recorder: this.#recorder,
      onOperation,
    };
  }

  #keep(delivery: Delivery): void {
    this.#recorder.message(delivery);
    this.#environment.onDelivery?.(delivery);
  }
}

function takeRandom<T>(random: Random, elements: T[]): T | undefined {
  return elements.splice(below(random, elements.length), 1)[0];
}
