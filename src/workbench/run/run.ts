/**
 * Conducts one whole run, from init to the final operations, as Maelstrom does.
 *
 * Clients invoke the workload's operations while the nemesis injects faults; then everything heals and settles, and the
 * clients do their final operations. The environment decides where the nodes live and how time passes. A run judges nothing.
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

/** The environment of a run: its clock, its nodes, and the observers of its messages. */
interface Environment {
  readonly clock: Clock;
  readonly startHost: StartHost;
  readonly onSend?: (message: Message) => void;
  readonly onDelivery?: ((delivery: Delivery) => void) | undefined;
  /** Whether the trace keeps messages. A search through seeds is faster without. */
  readonly keepsMessages?: boolean;
  readonly onOperation?: (operation: Operation) => void;
  /** Called when a node breaks the protocol, and the run goes on. */
  readonly onProtocolProblem?: (problem: ProtocolProblem) => void;
}

/** The progress of a run. */
export interface Status {
  readonly phase: 'starting' | 'working' | 'recovering' | 'reading';
  readonly elapsedMs: number;
  readonly operations: number;
  readonly ok: number;
  readonly inFlight: number;
  /** The active faults, for people; empty if there are none. */
  readonly fault: string;
}

/** Only the first messages of a run are kept. More would take more memory than the run itself. */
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
  /** How often the generator's timer has fired, and how late in all. */
  #wakes = 0;
  #lateMs = 0;
  /** The counts before the extra operations. */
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

  /** How late the generator's timer fired on average. A busy machine delays the timers of nodes alike. */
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

  /** Runs to the end, or until a node fails or `interruption` is aborted. Either way, no node is left running. */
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
    const [{ operations, events }, { nodeIds }] = [this.#recorder, this.options];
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
   * Invokes operations at the given rate, randomly spaced, each by an idle worker, until the time limit. On the ideal
   * network, that is a random one, and time in which all were busy is made up for. Maelstrom's generator does not make
   * up for it, begins at once, and takes turns: a place moves on with each operation, and the first idle worker from there gets it.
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
      // The last place is that of Jepsen's nemesis.
      const place = turn++ % (workers.length + 1);
      const distances = idle.map((worker) => (worker.place - place + workers.length) % workers.length);
      return idle.splice(distances.indexOf(Math.min(...distances)), 1)[0];
    };
    const startMs = this.#clock.nowMs();
    const endMs = startMs + timeLimitMs;
    let dueMs = isMaelstroms && rate > 0 ? startMs : startMs + gapMs();
    let timer: Timer | undefined;
    /** When the timer wakes, if it is set. */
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
