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
import { Load } from './load.ts';
import { Nodes } from './nodes.ts';
import { isFaultFree, isLong, type Plan, type Step } from './plan.ts';
import { LATENCY_MS, PlannedNetwork, REAL_DELAY_MS } from './planned-network.ts';
import { MAX_MESSAGES } from './run.ts';
import { attachServices, isEqual, services, type StoreModel } from './services.ts';
import {
  deliveriesIn,
  type Fields,
  type Generated,
  INTERRUPTED,
  type Operation,
  Recorder,
  type Stop,
  type Trace,
} from './trace.ts';
import { never } from './worker.ts';
import { type Exercise, courseOptions } from './workload.ts';

/** How long faults go on after the last step, in lockstep and in real time. */
const AFTERMATH_MS = 10;
const REAL_AFTERMATH_MS = 300;
/** Extra time to settle. Many programs have a timeout as long as the settle time, which would fire during the final reads. */
const GRACE_MS = 100;
/** How often to look whether a cluster has settled early. A node without timers can still look at the time of day. */
const LOOK_MS = 500;
/** A log comes in no more parts than it has messages, and these. */
const MAX_PARTS = 20;
/** After a long run, the nodes are asked at these times too, until their answers are right. */
const LATER_READS_MS = [2500, 5500, FULL_SETTLE_MS];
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
  readonly isRealTime: boolean;
  /** The messages between servers until the faults end, in the order in which `lose` and `delay` count them. */
  readonly counted: readonly Message[];
  /** Whether the messages between nodes multiplied until the run dropped them. */
  readonly isFlooded: boolean;
  /** Whether all nodes answered init. */
  readonly hasStarted: boolean;
  /** Whether a doubted answer was the same when the node was asked again later. */
  readonly hasLasted: boolean;
}

export interface PlanOptions {
  readonly cluster: Exercise;
  readonly hostsOn: HostsOn;
  /** How long the cluster settles before the final reads; undefined for a run without them. */
  readonly settleMs: number | undefined;
  readonly storeModel: StoreModel;
  /** How long clients wait; as long as Maelstrom's, if not given. */
  readonly timeoutMs?: number | undefined;
  /** Whether an earlier run had messages without end. */
  readonly wasEndless?: boolean | undefined;
  /** Returns a final answer that timers may yet mend. The run goes on, off the record, to see whether it lasts. */
  readonly answerToRecheck?: (trace: PlanTrace) => Operation | undefined;
  /** Whether a long run has a problem so far. Its load then ends, or its nodes get more time to settle. */
  readonly isWrong?: (trace: PlanTrace) => boolean;
  readonly stop?: AbortSignal | undefined;
  readonly onWait?: OnWait | undefined;
  /** Runs with a higher priority start their processes first. */
  readonly priority?: number;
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
  #idle: { readonly node: string; readonly client: Client; readonly process: number }[] = [];
  #processes = 0;
  #load: Load | undefined;
  #stop: (stop: Stop) => void = () => {};
  readonly #stopped = new Promise<Stop>((resolve) => (this.#stop = resolve));
  #hasStarted = false;
  #timers = { hasTimers: false, pendingMs: 0 };
  /** Whether further requests would show nothing new, as after a node gave no answer though nothing was in its way. */
  #isOver = false;
  /** The trace up to the final answers, if the run went on after them. */
  #onRecord: PlanTrace | undefined;

  constructor(plan: Plan, options: PlanOptions) {
    this.#plan = plan;
    this.#options = options;
    const { onWait, priority } = options;
    const nodeIds = (this.#nodeIds = nodeNames(options.cluster.nodes));
    const hosting = (this.#hosting = options.hostsOn(this.#virtualClock, { onWait, priority }));
    const clock = (this.#clock = new ProcessClock(hosting.realClock ?? this.#virtualClock));
    this.#recorder = new Recorder(clock, MAX_MESSAGES);
    this.#network = new PlannedNetwork({
      clock,
      hosting,
      wasEndless: options.wasEndless ?? false,
      nodes: nodeIds.length,
      onDelivery: (delivery) => this.#recorder.message(delivery),
    });
    this.#nodes = new Nodes({
      nodeIds,
      network: this.#network,
      clock,
      startHost: hosting.startHost,
      lateRepliesSilence: true,
      // On a busy machine, a second answer that is sent at once can come much later.
      maxStayMs: hosting.realClock && WAIT_MS,
      onProtocolProblem: ({ node, kind, text, silenced }) => {
        // A long partition makes replies late. Maelstrom goes on without that node, and so does a long run.
        if (silenced && !(kind === 'late' && isLong(plan)))
          this.#stop({ kind: 'protocol', text: `${node} ${text}` });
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
      return { ...(this.#onRecord ?? this.#trace(stopped)), outputs: this.#nodes.outputs };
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
      this.#load?.cutShort();
      await this.#nodes.killAll();
    }
  }

  async #conduct(): Promise<undefined> {
    await this.#start();
    await this.#takeSteps();
    const { settleMs } = this.#options;
    if (settleMs === undefined) return;
    if (this.#load !== undefined) return this.#finishLoad(this.#load, settleMs);
    this.#recorder.note({ kind: 'settle', ms: settleMs });
    await this.#settle(settleMs);
    const { hasTimers, pendingMs = 0, realClock } = this.#hosting;
    this.#timers = { hasTimers, pendingMs };
    // One after the other, so that no timeout of a program fires while others are busy.
    for (const node of this.#nodeIds) await this.#askLast(node);
    // Late answers show whether the machine was too slow.
    if (realClock !== undefined) await pause(this.#clock, GRACE_MS);
    if (hasTimers) await this.#askAgain();
  }

  async #start(): Promise<void> {
    const { cluster } = this.#options;
    this.#nodes.start();
    // Nodes that have sent init_ok take init for answered, so it is no use to wait.
    const checkStrayReplies = (): void => {
      const tries = deliveriesIn(this.#recorder.events).filter(
        ({ message }) => message.body['type'] === 'init_ok',
      );
      if (tries.length < cluster.nodes || this.#nodes.hasAnyAnsweredInit)
        stray = this.#clock.after(WAIT_MS, checkStrayReplies);
      else this.#stop({ kind: 'protocol', text: 'the nodes send init_ok, but not as the reply to init' });
    };
    let stray = this.#clock.after(WAIT_MS, checkStrayReplies);
    await this.#nodes.ready();
    stray.cancel();
    // A node that failed has stopped the run by then.
    await pause(this.#clock, LATENCY_MS);
    this.#hasStarted = true;
    const request = cluster.setUp?.(this.#nodeIds, {});
    if (request === undefined) return;
    await Promise.all(
      this.#nodeIds.map(async (node) => {
        const refusal = await new Client(this.#network, this.#clock).setUp(node, request);
        if (refusal === undefined) return;
        this.#stop(refusal);
        await never();
      }),
    );
  }

  async #takeSteps(): Promise<void> {
    this.#network.switchFaults(true);
    for (const group of this.#plan.steps) {
      if (this.#isOver) break;
      // The steps of a group begin together, but for pauses between them.
      let afterMs = 0;
      await Promise.all(
        group.map((step) => {
          if (step.f === 'pause') afterMs += step.ms;
          if (afterMs === 0) return this.#take(step);
          // Idle nodes end only a wait that is alone: other steps wake them, and have to keep their order.
          const due = group.length === 1 ? this.#wait(afterMs) : pause(this.#clock, afterMs);
          return due.then(() => this.#isOver || this.#take(step));
        }),
      );
    }
    // Faults still hit the messages that the last step causes.
    const isSlow = this.#hosting.realClock !== undefined && !isFaultFree(this.#plan);
    await pause(this.#clock, isSlow ? REAL_AFTERMATH_MS : AFTERMATH_MS);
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
        return this.#network.hit(step);
      case 'load':
      case 'burst':
        return this.#applyLoad(step);
      case 'delay-told':
        return this.#network.delayPeers(true);
      case 'pause':
        return undefined;
      case 'rest':
        return this.#wait(REST_STEP_MS);
      case 'wait':
        return new Promise<void>((resolve) => {
          this.#network.watchPeers((node) =>
            !('node' in step) || node === step.node ? resolve() : undefined,
          );
          this.#clock.after(WAIT_MS, resolve);
        });
      case 'partition':
      case 'isolate-store':
        return this.#network.cutOff(step.f, [step.node, ...(step.others ?? [])]);
      case 'heal':
        return this.#network.heal();
      case 'kill':
        this.#nodes.kill(step.node);
        this.#nodes.restart(step.node);
        return this.#nodes.ready();
    }
  }

  async #applyLoad(step: Generated): Promise<void> {
    const { cluster, isWrong } = this.#options;
    const options = { ...courseOptions(cluster), ...cluster.dense };
    const random = streams(1);
    const recorder = this.#recorder;
    let hasTimedOut = false;
    this.#network.beginLoad(options.latencyMs, random('latency'));
    this.#load = new Load(step, options, random('workload'), {
      workload: cluster,
      nodeIds: this.#nodeIds,
      network: this.#network,
      clock: this.#clock,
      recorder,
      onOperation: ({ failure }, client) => {
        if (failure?.kind !== 'timeout') return;
        hasTimedOut = true;
        this.#nodes.gaveUp(client);
      },
    });
    // With a check each time that the trace has doubled, all checks take twice as long as the last.
    let checked = 8;
    const isOver = (): boolean => {
      if (step.f === 'burst' && recorder.isFull) return true;
      if (recorder.operations.length < 2 * checked && !hasTimedOut) return false;
      [checked, hasTimedOut] = [recorder.operations.length, false];
      return isWrong?.(this.#trace(undefined)) === true;
    };
    this.#isOver = !(await this.#load.apply(isOver, () => this.#network.counted.length > 0));
  }

  /** Maelstrom lets nodes settle for 10 s. Most need much less, so they are asked sooner, and again while they are wrong. */
  async #finishLoad(load: Load, firstMs: number): Promise<undefined> {
    const isWrong = (): boolean => this.#options.isWrong?.(this.#trace(undefined)) === true;
    if (this.#isOver || !load.hasFinal || isWrong()) return;
    const healedMs = this.#clock.nowMs();
    for (const ms of [firstMs, ...LATER_READS_MS.filter((laterMs) => laterMs > firstMs)]) {
      this.#recorder.retractFinals();
      this.#recorder.note({ kind: 'settle', ms });
      await this.#settle(Math.max(0, healedMs + ms - this.#clock.nowMs()));
      await load.finish();
      // The final polls of a log wait for 10 s by themselves.
      if (!isWrong() || this.#clock.nowMs() - healedMs > ms + FULL_SETTLE_MS) return;
    }
  }

  /** Lets time pass. In real time, others may use the machine meanwhile. */
  async #wait(ms: number): Promise<void> {
    if (this.#hosting.realClock === undefined || ms <= GRACE_MS) return pause(this.#clock, ms);
    this.#options.onWait?.(true);
    const endMs = this.#clock.nowMs() + ms;
    while (this.#clock.nowMs() < endMs) {
      await pause(this.#clock, Math.min(endMs - this.#clock.nowMs(), LOOK_MS));
      // Where nothing wakes a node any more, more time changes nothing.
      if (!this.#hosting.hasTimers) break;
    }
    this.#options.onWait?.(false);
  }

  async #ask(node: string, f: string, fields: Fields, final: boolean): Promise<Operation | undefined> {
    if (this.#isOver) return undefined;
    const { cluster, timeoutMs } = this.#options;
    const { client, process } = this.#idle.findLast((each) => each.node === node) ?? {
      client: new Client(this.#network, this.#clock, timeoutMs),
      process: this.#processes++,
    };
    this.#idle = this.#idle.filter((each) => each.client !== client);
    this.#hosting.beginRequest?.();
    this.#network.beginRequest();
    const invocation = { process, node, f, fields, final };
    const invoked = this.#recorder.begin(invocation);
    const request = cluster.requests[f];
    const completion = await client.ask(node, { ...fields, type: request?.type ?? f }, request);
    if (completion.failure?.kind === 'timeout') {
      client.close();
      this.#isOver = isFaultFree(this.#plan);
    } else this.#idle.push({ node, client, process });
    this.#network.delayPeers(false);
    return this.#recorder.end(invocation, invoked, completion);
  }

  async #settle(ms: number): Promise<void> {
    const store = this.#stores['seq-kv'];
    store.readWeight = Math.round(FULL_SETTLE_MS / (GRACE_MS + ms));
    await pause(this.#clock, GRACE_MS);
    await this.#wait(ms);
    store.readWeight = 1;
  }

  /** Asks a node until it has returned everything. Its clients are new, so the answers to earlier ones do not count. */
  async #askLast(node: string): Promise<void> {
    const { last, requests, hasMore } = this.#options.cluster;
    let wasEmpty = false;
    for (let times = -this.#recorder.operations.length; times < MAX_PARTS; times++) {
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
    const answer = this.#options.answerToRecheck?.(trace);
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
      isRealTime: this.#hosting.realClock !== undefined,
      nodeIds: this.#nodeIds,
      operations: [...this.#recorder.operations],
      events: [...this.#recorder.events],
      counted: this.#network.counted,
      isEndless: this.#network.isEndless,
      isFlooded: this.#network.isFlooded,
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
