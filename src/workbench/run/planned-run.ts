/**
 * Plays a plan with any program, and returns its trace.
 *
 * The nodes run in lockstep or in real time; the network and the stores are the simulator's. A plan ends as Maelstrom's runs
 * do: everything heals, the cluster settles, and every node is asked once more. A run judges nothing.
 */
import type { Message } from '../../common/message.ts';
import { pause } from '../../common/runtime/clock.ts';
import { nodeNames } from '../../common/sim/network.ts';
import { ProcessClock } from '../../common/sim/process-clock.ts';
import { streams } from '../../common/sim/random.ts';
import { VirtualClock } from '../../common/sim/virtual-clock.ts';
import {
  FULL_SETTLE_MS,
  type Hosting,
  type HostsOn,
  Interrupted,
  type OnWait,
  type Timers,
} from '../hosts/host.ts';
import { Client } from './client.ts';
import { Nodes } from './nodes.ts';
import { type Cluster, isFaultFree, type Plan, type Step } from './plan.ts';
import { LATENCY_MS, PlannedNetwork, REAL_DELAY_MS } from './planned-network.ts';
import { attachServices, isEqual, services, type StoreModel } from './services.ts';
import {
  deliveriesIn,
  type Fields,
  INTERRUPTED,
  type Operation,
  Recorder,
  type Stop,
  type Trace,
} from './trace.ts';

/** How long faults go on after the last step. */
const AFTERMATH_MS = 10;
/** Extra time to settle. Many programs have a timeout as long as the settle time, which would fire during the final reads. */
const GRACE_MS = 100;
/** How often to look whether a cluster has settled early. */
const LOOK_MS = 500;
/** No log of a small run comes in more parts. */
const MAX_PARTS = 20;
/** How long the step `wait` waits for a message between nodes. */
export const WAIT_MS = 1000;
/** The length of the step `rest`. Programs that choose a leader, or find each other at intervals, need it before they serve. */
export const REST_STEP_MS = 10_000;
/** An answer is permanent if it is still the same after this time, and after two of the program's intervals. */
const LASTING_MS = 2000;

/** A trace, with the program's timers as they were at the final reads. */
export interface PlanTrace extends Trace, Timers {
  readonly plan: Plan;
  readonly storeModel: StoreModel;
  /** The messages between servers until the faults end, in the order in which `lose` and `delay` count them. */
  readonly counted: readonly Message[];
  /** Whether all nodes answered init. */
  readonly hasStarted: boolean;
  /** Whether a doubted answer was the same when the node was asked again later. */
  readonly hasLasted: boolean;
}

export interface PlanOptions {
  readonly cluster: Cluster;
  readonly hostsOn: HostsOn;
  /** How long the cluster settles before the final reads; undefined for a run without them. */
  readonly settleMs: number | undefined;
  readonly storeModel: StoreModel;
  /** How long clients wait; as long as Maelstrom's, if not given. */
  readonly timeoutMs?: number | undefined;
  readonly setUpTimeoutMs?: number;
  /** Whether an earlier run had messages without end. */
  readonly wasEndless?: boolean | undefined;
  /** Returns a final answer that timers may yet mend. The run goes on, off the record, to see whether it lasts. */
  readonly doubted?: (trace: PlanTrace) => Operation | undefined;
  readonly stop?: AbortSignal | undefined;
  readonly onWait?: OnWait | undefined;
}

/** Rejects with NeverIdle if the program never sleeps, and with Interrupted if `stop` is aborted. */
export async function play(plan: Plan, options: PlanOptions): Promise<PlanTrace> {
  const trace = options.stop?.aborted ? undefined : await new PlannedRun(plan, options).execute();
  if (trace === undefined || trace.stopped?.kind === 'interrupted') throw new Interrupted('interrupted');
  return trace;
}

class PlannedRun {
  readonly #plan: Plan;
  readonly #options: PlanOptions;
  readonly #nodeIds: readonly string[];
  readonly #virtualClock = new VirtualClock();
  readonly #hosting: Hosting;
  readonly #clock: ProcessClock;
  readonly #recorder: Recorder;
  readonly #network: PlannedNetwork;
  readonly #nodes: Nodes;
  readonly #stores: ReturnType<typeof services>;
  /** As in Maelstrom, a node has a client of its own, whose ids go on. Others come while that one waits. */
  #idle: { readonly node: string; readonly client: Client }[] = [];
  #stop: (stop: Stop) => void = () => {};
  readonly #stopped = new Promise<Stop>((resolve) => (this.#stop = resolve));
  #hasStarted = false;
  #timers = { hasTimers: false, pendingMs: 0 };
  /** Whether a node gave no answer, though nothing was in its way. Further requests would show nothing new. */
  #isSilent = false;
  /** The trace up to the final answers, if the run went on after them. */
  #onRecord: PlanTrace | undefined;

  constructor(plan: Plan, options: PlanOptions) {
    this.#plan = plan;
    this.#options = options;
    const nodeIds = (this.#nodeIds = nodeNames(options.cluster.nodes));
    const hosting = (this.#hosting = options.hostsOn(this.#virtualClock, options.onWait));
    const clock = (this.#clock = new ProcessClock(hosting.realClock ?? this.#virtualClock));
    this.#recorder = new Recorder(clock);
    this.#network = new PlannedNetwork({
      clock,
      hosting,
      wasEndless: options.wasEndless ?? false,
      onDelivery: (delivery) => this.#recorder.message(delivery),
      onStop: this.#stop,
    });
    this.#nodes = new Nodes({
      nodeIds,
      network: this.#network,
      clock,
      startHost: hosting.startHost,
      lateRepliesSilence: true,
      onProtocolProblem: ({ node, text, silenced }) => {
        if (silenced) this.#stop({ kind: 'protocol', text: `${node} ${text}` });
      },
      onStop: this.#stop,
    });
    this.#stores = services(streams(1), options.storeModel);
    attachServices(this.#network, this.#stores);
  }

  async execute(): Promise<PlanTrace> {
    const { realClock, takeTurn } = this.#hosting;
    const interrupt = (): void => this.#stop(INTERRUPTED);
    this.#options.stop?.addEventListener('abort', interrupt);
    const work = this.#conductAndEnd();
    const drive = (): typeof work =>
      realClock === undefined ? this.#virtualClock.run(work, takeTurn) : work;
    try {
      const stopped = await drive();
      return this.#onRecord ?? this.#trace(stopped);
    } catch (error) {
      // Whatever went wrong, no process is left behind.
      interrupt();
      await drive();
      throw error;
    } finally {
      this.#options.stop?.removeEventListener('abort', interrupt);
    }
  }

  async #conductAndEnd(): Promise<Stop | undefined> {
    try {
      return await Promise.race([this.#conduct(), this.#stopped]);
    } finally {
      this.#clock.end();
      await this.#nodes.killAll();
    }
  }

  async #conduct(): Promise<undefined> {
    await this.#start();
    await this.#takeSteps();
    const { settleMs } = this.#options;
    if (settleMs === undefined) return;
    this.#recorder.note({ kind: 'settle', ms: settleMs });
    await this.#settle(settleMs);
    const { hasTimers, pendingMs = 0, realClock } = this.#hosting;
    this.#timers = { hasTimers, pendingMs };
    // One after the other, so that no timeout of a program fires while others are busy.
    for (const node of this.#nodeIds) await this.#askLast(node);
    // Late answers show whether the machine was too slow.
    if (realClock !== undefined) await pause(this.#clock, GRACE_MS);
    else if (hasTimers) await this.#askAgain();
  }

  async #start(): Promise<void> {
    const { cluster, setUpTimeoutMs } = this.#options;
    this.#nodes.start();
    // Nodes that have sent init_ok take init for answered, so it is no use to wait.
    const stray = this.#clock.after(WAIT_MS, () => {
      const tries = deliveriesIn(this.#recorder.events).filter(
        ({ message }) => message.body['type'] === 'init_ok',
      );
      if (tries.length < cluster.nodes) return;
      this.#stop({ kind: 'protocol', text: 'the nodes send init_ok, but not as the reply to init' });
    });
    await this.#nodes.ready();
    stray.cancel();
    // A node that failed has stopped the run by then.
    await pause(this.#clock, LATENCY_MS);
    this.#hasStarted = true;
    const request = cluster.setUp?.(this.#nodeIds, {});
    if (request === undefined) return;
    await Promise.all(
      this.#nodeIds.map(async (node) => {
        const refusal = await new Client(this.#network, this.#clock, setUpTimeoutMs).setUp(node, request);
        if (refusal !== undefined) this.#stop(refusal);
      }),
    );
  }

  async #takeSteps(): Promise<void> {
    this.#network.switchFaults(true);
    for (const group of this.#plan.steps) {
      // The steps of a group begin together, but for pauses between them.
      let afterMs = 0;
      await Promise.all(
        group.map((step) => {
          if (step.f === 'pause') afterMs += step.ms;
          return afterMs === 0 ? this.#take(step) : pause(this.#clock, afterMs).then(() => this.#take(step));
        }),
      );
    }
    // Faults still hit the messages that the last step causes.
    await pause(this.#clock, AFTERMATH_MS);
    this.#network.heal();
    this.#network.switchFaults(false);
    this.#timers.hasTimers = this.#hosting.hasTimers;
  }

  async #take(step: Step): Promise<unknown> {
    const { operations } = this.#recorder;
    if (step.f === 'ask') return this.#ask(step.node, step.request, step.fields(operations), false);
    this.#recorder.note({ kind: 'step', step });
    switch (step.f) {
      case 'lose':
      case 'delay':
        return this.#network.hit(step.f, step.message);
      case 'delay-told':
        return this.#network.delayPeers(true);
      case 'pause':
        return undefined;
      case 'rest':
        return pause(this.#clock, REST_STEP_MS);
      case 'wait':
        return new Promise<void>((resolve) => {
          this.#network.watchPeers((node) =>
            !('node' in step) || node === step.node ? resolve() : undefined,
          );
          this.#clock.after(WAIT_MS, resolve);
        });
      case 'partition':
      case 'isolate-store':
        return this.#network.cutOff(step.f, step.node);
      case 'heal':
        return this.#network.heal();
      case 'kill':
        this.#nodes.kill(step.node);
        this.#nodes.restart(step.node);
        return this.#nodes.ready();
    }
  }

  async #ask(node: string, f: string, fields: Fields, final: boolean): Promise<Operation | undefined> {
    if (this.#isSilent) return undefined;
    const { cluster, timeoutMs } = this.#options;
    const client =
      this.#idle.findLast((each) => each.node === node)?.client ??
      new Client(this.#network, this.#clock, timeoutMs);
    this.#idle = this.#idle.filter((each) => each.client !== client);
    this.#hosting.beginRequest?.();
    this.#network.beginRequest();
    const invocation = { process: this.#recorder.events.length, node, f, fields, final };
    const invoked = this.#recorder.begin(invocation);
    const request = cluster.requests[f];
    const completion = await client.ask(node, { ...fields, type: request?.type ?? f }, request);
    if (completion.failure?.kind === 'timeout') {
      client.close();
      this.#isSilent = isFaultFree(this.#plan);
    } else this.#idle.push({ node, client });
    this.#network.delayPeers(false);
    return this.#recorder.end(invocation, invoked, completion);
  }

  async #settle(ms: number): Promise<void> {
    const store = this.#stores['seq-kv'];
    store.readWeight = Math.round(FULL_SETTLE_MS / (GRACE_MS + ms));
    await pause(this.#clock, GRACE_MS);
    for (let leftMs = ms; leftMs > 0; leftMs -= LOOK_MS) {
      await pause(this.#clock, Math.min(leftMs, LOOK_MS));
      // Where nothing wakes a node any more, more time changes nothing.
      if (this.#hosting.realClock !== undefined && !this.#hosting.hasTimers) break;
    }
    store.readWeight = 1;
  }

  /** Asks a node until it has returned everything. Its clients are new, so the answers to earlier ones do not count. */
  async #askLast(node: string): Promise<void> {
    const { last, requests, hasMore } = this.#options.cluster;
    let wasEmpty = false;
    for (let times = 0; times < MAX_PARTS; times++) {
      const before = this.#recorder.operations.filter(({ f, final }) => f !== last || final);
      const answer = await this.#ask(node, last, requests[last]?.fields([], 0, before, node) ?? {}, true);
      if (answer === undefined || hasMore === undefined) return;
      const isEmpty = !hasMore(answer);
      // A node may answer from a copy, and renew that meanwhile.
      if (isEmpty && wasEmpty) return;
      if (isEmpty) await pause(this.#clock, REAL_DELAY_MS);
      wasEmpty = isEmpty;
    }
  }

  async #askAgain(): Promise<void> {
    const trace = this.#trace(undefined);
    const answer = this.#options.doubted?.(trace);
    if (answer === undefined) return;
    await this.#settle(
      Math.min(FULL_SETTLE_MS, Math.max(LASTING_MS, 2 * (this.#hosting.intervalMs ?? Infinity))),
    );
    const again = await this.#ask(answer.node, answer.f, answer.fields, true);
    this.#onRecord = { ...trace, hasLasted: isEqual(again?.value, answer.value) };
  }

  #trace(stopped: Stop | undefined): PlanTrace {
    const { shortestTimerMs = Infinity, timeoutFiredEarly = false } = this.#hosting;
    return {
      plan: this.#plan,
      storeModel: this.#options.storeModel,
      nodeIds: this.#nodeIds,
      operations: [...this.#recorder.operations],
      events: [...this.#recorder.events],
      counted: this.#network.counted,
      isEndless: this.#network.isEndless,
      protocolProblems: this.#nodes.protocolProblems,
      outputs: this.#nodes.outputs,
      stopped,
      hasStarted: this.#hasStarted,
      ...this.#timers,
      shortestTimerMs,
      timeoutFiredEarly,
      hasLasted: false,
    };
  }
}
