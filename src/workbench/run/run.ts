/**
 * Conducts one run, from init to the final reads, as Maelstrom does.
 *
 * Clients invoke operations while the nemesis injects faults; then everything heals and recovers, and every client
 * reads once more. That is all that Maelstrom's check judges. For the strict check, every client then adds and reads
 * again. The environment decides where the nodes live and how time passes.
 */
import type { Message } from '../../common/message.ts';
import { type Clock, type Timer, pause } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import { Adversary, type AdversaryOptions } from '../../common/sim/adversary.ts';
import type { NodesTargets } from '../../common/sim/faults/fault.ts';
import { type FaultInterval, Nemesis } from '../../common/sim/nemesis.ts';
import { type Delivery, latencySampler, type MessageCounts, Network } from '../../common/sim/network.ts';
import { ProcessClock } from '../../common/sim/process-clock.ts';
import { below, streams, type Streams } from '../../common/sim/random.ts';
import { Client, type Completion, type Invocation, invocations } from './client.ts';
import type { Moment, Operation } from './history.ts';
import { Interrupted, NodeFailure, type StartHost } from './host.ts';
import { Nodes, type ProtocolProblem, type Output } from './nodes.ts';
import { isSlow, nodesFaults, type RunOptions } from './options.ts';
import { attachServices, services } from './services.ts';

/** The environment of a run: its clock, its nodes, and the observers of its messages. */
interface Environment {
  readonly clock: Clock;
  readonly startHost: StartHost;
  readonly onSend?: (message: Message) => void;
  readonly onDelivery?: ((delivery: Delivery) => void) | undefined;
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

/** A thread in Jepsen's terms: it invokes one operation at a time, always on the same node. */
interface Worker {
  process: number;
  client: Client;
  /** Whether its last operation succeeded. If not, another process invokes the next one. */
  isWell: boolean;
  readonly node: string;
  open: OpenOperation | undefined;
}

/** An operation that has not completed yet. */
interface OpenOperation {
  readonly invocation: Invocation;
  readonly when: When;
  readonly invoked: Moment;
}

/** The part of a run in which an operation is invoked. */
type When = Pick<Operation, 'final' | 'extra'>;

/** How often a client asks again on a slow network. */
const MAX_TRIES = 10;

export class Run {
  /** In the order in which they completed. */
  readonly operations: Operation[] = [];
  readonly options: RunOptions;
  readonly #environment: Environment;
  readonly #clock: ProcessClock;
  readonly #streams: Streams;
  readonly #network: Network;
  readonly #nemesis: Nemesis<NodesTargets> | Adversary;
  readonly #nodes: Nodes;
  readonly #stopped: Promise<never>;
  #stop: (reason: Error) => void = () => {};
  #phase: Status['phase'] = 'starting';
  #workers: readonly Worker[] = [];
  #ok = 0;
  /** Without the messages of operations that Maelstrom does not invoke. */
  #messageCounts: Readonly<MessageCounts> | undefined;
  #events = 0;

  constructor(options: RunOptions, environment: Environment) {
    this.options = options;
    this.#environment = environment;
    this.#clock = new ProcessClock(environment.clock);
    this.#streams = streams(options.seed);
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
      onDelivery: environment.onDelivery,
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
      onFailure: (text) => this.#stop(new NodeFailure(text)),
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
    this.#stopped = new Promise((_, reject) => (this.#stop = reject));
    this.#stopped.catch(() => {});
  }

  get messageCounts(): Readonly<MessageCounts> {
    return this.#messageCounts ?? this.#network.counts;
  }

  get protocolProblems(): readonly ProtocolProblem[] {
    return this.#nodes.protocolProblems;
  }

  /** The output of each node at the end. */
  get outputs(): readonly Output[] {
    return this.#nodes.outputs;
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
      operations: this.operations.length + inFlight,
      ok: this.#ok,
      inFlight,
      fault: this.#nemesis.active.description,
    };
  }

  /** Runs to the end, or rejects with a NodeFailure or Interrupted. Either way, no node is left running. */
  async execute(): Promise<void> {
    try {
      this.#nodes.start();
      await Promise.race([this.#conduct(), this.#stopped]);
    } finally {
      this.#clock.end();
      this.#recordOpen();
      await this.#nodes.killAll();
    }
  }

  /** Ends the run now. */
  interrupt(): void {
    this.#stop(new Interrupted('interrupted'));
  }

  async #conduct(): Promise<void> {
    const { concurrency, recoveryTimeMs } = this.options;
    await this.#nodes.ready();
    const workers = Array.from({ length: concurrency }, (_, process) => this.#worker(process));
    this.#workers = workers;

    this.#phase = 'working';
    this.#nemesis.start();
    await this.#work(workers);

    this.#phase = 'recovering';
    this.#nemesis.heal();
    await this.#nodes.ready();
    await pause(this.#clock, recoveryTimeMs);

    this.#phase = 'reading';
    await Promise.all(workers.map((worker) => this.#perform(worker, { f: 'read' }, { final: true })));

    this.#messageCounts = { ...this.#network.counts };
    // A client that had no answer has shown enough.
    const judged = isSlow(this.options) ? workers : workers.filter(isWell);
    await this.#demand(judged, { f: 'add', delta: 1 });
    await this.#demand(judged.filter(isWell), { f: 'read' });
  }

  /** Invokes an operation that has to succeed, on a slow network in one of several tries. */
  async #demand(workers: readonly Worker[], invocation: Invocation): Promise<void> {
    let left = workers;
    for (let tries = isSlow(this.options) ? MAX_TRIES : 1; tries > 0; tries--) {
      const when = { final: tries === 1, extra: true };
      await Promise.all(left.map((worker) => this.#perform(worker, invocation, when)));
      left = left.filter((worker) => !isWell(worker));
    }
  }

  /**
   * Invokes operations at the given rate, randomly spaced, each by an idle worker, until the time limit. On the ideal
   * network, that is a random one, and time in which all were busy is made up for. Maelstrom's generator does not make
   * up for it, begins at once, and hands out the worker that has been idle for longest.
   */
  #work(workers: readonly Worker[]): Promise<void> {
    const { workload, rate, timeLimitMs, network } = this.options;
    const isMaelstroms = network === 'maelstrom';
    const random = this.#streams('workload');
    const nextInvocation = invocations(workload, random);
    const gapMs = (): number => (rate === 0 ? Infinity : (random.next() * 2 * 1000) / rate);
    const idle = [...workers];
    const startMs = this.#clock.nowMs();
    const endMs = startMs + timeLimitMs;
    let dueMs = isMaelstroms && rate > 0 ? startMs : startMs + gapMs();
    let timer: Timer | undefined;
    /** When the timer wakes, if it is set. */
    let wakeMs: number | undefined;
    return new Promise((resolve) => {
      const wake = (): void => {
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
          const worker = isMaelstroms ? idle.shift() : takeRandom(random, idle);
          if (worker === undefined) break;
          dueMs += gapMs();
          void this.#perform(worker, nextInvocation(), { final: false }).then(() => {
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

  async #perform(worker: Worker, invocation: Invocation, when: When): Promise<void> {
    if (!worker.isWell) this.#replace(worker);
    const open: OpenOperation = { invocation, when, invoked: this.#moment() };
    worker.open = open;
    const completion = await worker.client.invoke(worker.node, invocation);
    // It was recorded when the run was cut short.
    if (worker.open === undefined) return;
    worker.open = undefined;
    if (completion.outcome === 'ok') this.#ok++;
    this.#record(worker, open, completion);
    worker.isWell = completion.outcome === 'ok';
    if (completion.gaveUp) this.#nodes.gaveUp(worker.client.name);
  }

  #record(
    { process, node }: Worker,
    { invocation, when, invoked }: OpenOperation,
    { outcome, value, error }: Completion,
  ): void {
    const completed = this.#moment();
    // Spreading `when` would take as long as the rest.
    const { final, extra } = when;
    const operation: Operation =
      invocation.f === 'add'
        ? {
            process,
            node,
            f: 'add',
            delta: invocation.delta,
            final,
            extra,
            invoked,
            completed,
            outcome,
            error,
          }
        : { process, node, f: 'read', final, extra, invoked, completed, outcome, value, error };
    this.operations.push(operation);
    this.#environment.onOperation?.(operation);
  }

  /** Operations still open when a run is cut short belong to its history: reads may have included them. */
  #recordOpen(): void {
    const left = this.#workers.flatMap((worker) =>
      worker.open === undefined ? [] : [{ worker, open: worker.open }],
    );
    for (const { worker, open } of left.toSorted((a, b) => a.open.invoked.index - b.open.invoked.index)) {
      const outcome = open.invocation.f === 'add' ? 'info' : 'fail';
      this.#record(
        worker,
        { ...open, when: { ...open.when, final: false } },
        { outcome, error: 'the run was cut short' },
      );
      worker.open = undefined;
    }
  }

  #worker(process: number): Worker {
    const { nodeIds } = this.options;
    const node = nodeIds[process % nodeIds.length];
    if (node === undefined) throw new Error('a run needs at least one node');
    return { process, node, client: this.#client(), isWell: true, open: undefined };
  }

  /** As in Maelstrom, a process whose operation did not succeed stays until its worker needs another. */
  #replace(worker: Worker): void {
    worker.client.close();
    worker.process += this.options.concurrency;
    worker.client = this.#client();
  }

  #client(): Client {
    return new Client(this.#network, this.#clock);
  }

  #moment(): Moment {
    return { index: this.#events++, timeMs: this.#clock.nowMs() };
  }
}

const isWell = (worker: Worker): boolean => worker.isWell;

function takeRandom<T>(random: Random, elements: T[]): T | undefined {
  return elements.splice(below(random, elements.length), 1)[0];
}
