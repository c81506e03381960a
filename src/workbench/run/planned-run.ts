/**
 * Runs a plan against a program, and returns the trace of what happened.
 *
 * The nodes run either in real time or in lockstep, where they get one message at a time. The network and the stores
 * are always simulated. A plan ends like a run in Maelstrom: all faults heal, the cluster has time to settle, and every
 * node gets a final read. This module does not decide whether the result is correct.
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
import { OutputLimitError } from '../hosts/output-limit.ts';
import { Client, isCrash } from './client.ts';
import { Load } from './load.ts';
import { Nodes } from './nodes.ts';
import { isFaultFree, isLong, type Plan, type Step } from './plan.ts';
import { LATENCY_MS, PlannedNetwork, REAL_DELAY_MS } from './planned-network.ts';
import { MAX_MESSAGES } from './run.ts';
import { attachServices, isEqual, services, type StoreModel } from './services.ts';
import {
  deliveriesIn,
  type ExitStop,
  type Fields,
  type GeneratedStep,
  INTERRUPTED,
  type Operation,
  Recorder,
  type Stop,
  type Trace,
} from './trace.ts';
import { never } from './worker.ts';
import { type Exercise, courseOptions } from './workload.ts';

/** How long faults stay active after the last step of a plan, in lockstep. The next constant is for real time. */
const AFTERMATH_MS = 10;
const REAL_AFTERMATH_MS = 300;
/**
 * Extra time that is added to the settle time. Many programs have a timeout of exactly the settle time, which would
 * otherwise fire during the final reads.
 */
const GRACE_MS = 100;
/**
 * While waiting in real time, check at this interval whether the nodes have no timers left, so that the wait can end
 * early. The first interval always passes, because a node without timers may still read the clock.
 */
const IDLE_CHECK_MS = 500;
/**
 * Limits the final requests to a node that returns its log in parts: at most this many more than the run has
 * operations.
 */
const MAX_PARTS = 20;
/**
 * If the final reads after a long run are incorrect, they are repeated at these times after healing, until they are
 * correct.
 */
const LATER_READS_MS = [2500, 5500, FULL_SETTLE_MS];
/** How long a load without faults continues if one of its requests has timed out. */
const AFTER_TIMEOUT_MS = 1000;
/** The longest time for which the step `wait` waits for a message between nodes. */
export const WAIT_MS = 1000;
/**
 * The duration of the step `rest`. Programs that elect a leader or discover each other periodically need that much time
 * before they can serve requests.
 */
export const REST_STEP_MS = 10_000;
/**
 * A node is first asked again for a suspect answer after this time, or after two of the program's timer intervals if
 * that is longer. A node that has corrected its answer by then saves the rest of the wait.
 */
const RECHECK_MS = 2000;

/**
 * The seed of the random choices of `seq-kv`. It is fixed, so that a verdict is repeatable, and so its first draws must
 * not be unusually lucky or unlucky. With the seed 1, a node misses six polls in a row, which happens in 3% of runs.
 */
const SEQ_KV_SEED = 2;

/** The trace of a planned run. It includes the state of the program's timers at the time of the final reads. */
export interface PlanTrace extends Trace, Timers {
  readonly plan: Plan;
  readonly storeModel: StoreModel;
  readonly isRealTime: boolean;
  /** The messages between servers that were sent while faults were enabled. `lose N` and `delay N` refer to the Nth. */
  readonly counted: readonly Message[];
  /** Whether the messages between nodes kept multiplying until the network had to drop them. */
  readonly isFlooded: boolean;
  /** The messages that the network dropped to stop an endless exchange, as opposed to those that a fault has lost. */
  readonly dropped: readonly Message[];
  /** Whether the network dropped a retry or gossip to stop an endless exchange. See `PlannedNetwork.hasDroppedRetry`. */
  readonly hasDroppedRetry: boolean;
  /** Whether all nodes answered init. */
  readonly hasStarted: boolean;
  /** Whether a suspect final answer was still the same after a wait, and `mayMissReplies` does not excuse that. */
  readonly hasLasted: boolean;
}

/** The exit of a node, with the text of the plan that was running. The text is '' while the challenge is being detected. */
export type PlannedExit = ExitStop & { readonly plan: string };

export interface PlanOptions {
  readonly cluster: Exercise;
  readonly hostsOn: HostsOn;
  /** How long to wait after healing, before the final reads. If undefined, the run has no final reads. */
  readonly settleMs: number | undefined;
  readonly storeModel: StoreModel;
  /** The node that gets the first final read of a small run. The other nodes follow in their usual order. */
  readonly firstToRead?: string | undefined;
  /** The clients' timeout for a request. It defaults to Maelstrom's timeout. */
  readonly timeoutMs?: number | undefined;
  /** Whether the nodes sent messages to each other endlessly in an earlier run of the same program. */
  readonly wasEndless?: boolean | undefined;
  /**
   * Whether `seq-kv` gives its latest state to nodes that poll it while they settle. This is set once the program has
   * shown in an earlier run that it catches up by polling, so that it need not wait for lucky polls again.
   */
  readonly catchesUp?: boolean | undefined;
  /**
   * Returns a final answer that is incorrect now, but that the program's timers might still fix. The run then waits and
   * asks that node again, which sets `hasLasted` but adds nothing else to the trace.
   */
  readonly answerToRecheck?: (trace: PlanTrace) => Operation | undefined;
  /**
   * Returns whether the suspect answer may only stay the same because the node gives up on the replies of `seq-kv`. If
   * so, and the node uses `seq-kv` during the wait, the run ends without `hasLasted`.
   */
  readonly mayMissReplies?: (trace: PlanTrace) => boolean;
  /**
   * Whether the program has already failed, and the run only looks for a smaller example. A suspect answer is then only
   * checked once more, because `settleMs` already covers the timers for which earlier plans had to wait.
   */
  readonly isShrinking?: boolean;
  /**
   * Returns whether the trace of a long run shows a problem so far. During the load, true ends the load. After the
   * final reads, true gives the nodes more time to settle before they are read again.
   */
  readonly isWrong?: (trace: PlanTrace) => boolean;
  readonly stop?: AbortSignal | undefined;
  readonly onWait?: OnWait | undefined;
  /** Called when a node exits by itself, even if the run is interrupted or the trace ends before that. */
  readonly onExit?: ((exit: PlannedExit) => void) | undefined;
  /** Called for each message as it is sent. The trace lacks a message that is still on its way when the run ends. */
  readonly onSend?: (message: Message) => void;
  /** Runs with a higher priority start their processes first. */
  readonly priority?: number;
}

/**
 * Runs a plan and resolves with its trace. Rejects with NeverIdle if a program in lockstep never becomes idle, with
 * OutputLimitError if the program writes too much, and with Interrupted if `stop` is aborted.
 */
export async function runPlan(plan: Plan, options: PlanOptions): Promise<PlanTrace> {
  const trace = options.stop?.aborted ? undefined : await new PlannedRun(plan, options).execute();
  if (trace === undefined || trace.stopped?.kind === 'interrupted') throw new Interrupted('interrupted');
  if (trace.stopped?.kind === 'limit') throw new OutputLimitError(trace.stopped.text);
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
  /**
   * The clients that have no request in progress. As in Maelstrom, a node's client is reused, so its message ids keep
   * increasing. Another client is only created for a concurrent request, or after a timeout that ends a client.
   */
  #idle: { readonly node: string; readonly client: Client; readonly process: number }[] = [];
  #processes = 0;
  #load: Load | undefined;
  #stop: (stop: Stop) => void = () => {};
  readonly #stopped = new Promise<Stop>((resolve) => (this.#stop = resolve));
  #hasStarted = false;
  #timers = { hasTimers: false, pendingMs: 0 };
  /**
   * Whether the remaining steps are skipped because they would show nothing new, for example after a node has failed to
   * answer in a run without faults.
   */
  #isOver = false;
  /**
   * The trace as it was after the final reads. It is only set if the run continued in order to repeat a suspect read.
   */
  #finalTrace: PlanTrace | undefined;

  constructor(plan: Plan, options: PlanOptions) {
    this.#plan = plan;
    this.#options = options;
    const { onWait, priority } = options;
    const nodeIds = nodeNames(options.cluster.nodes);
    const hosting = options.hostsOn(this.#virtualClock, { onWait, priority });
    const clock = new ProcessClock(hosting.realClock ?? this.#virtualClock);
    this.#nodeIds = nodeIds;
    this.#hosting = hosting;
    this.#clock = clock;
    this.#recorder = new Recorder(clock, MAX_MESSAGES);
    this.#network = new PlannedNetwork({
      clock,
      hosting,
      wasEndless: options.wasEndless ?? false,
      nodes: nodeIds.length,
      onSend: options.onSend,
      onDelivery: (delivery) => this.#recorder.message(delivery),
    });
    this.#nodes = new Nodes({
      nodeIds,
      network: this.#network,
      clock,
      startHost: hosting.startHost,
      lateRepliesSilence: true,
      // If a node replies to `init` a second time after that client has left, all its further output is ignored. On a
      // busy machine even an immediate second reply can arrive late, so in real time the client stays longer.
      maxStayMs: hosting.realClock && WAIT_MS,
      onProtocolProblem: ({ node, kind, text, silenced }) => {
        // Silencing a node stops the run, except for a late reply in a long run. A long partition causes late replies,
        // and Maelstrom then continues without that node.
        if (silenced && !(kind === 'late' && isLong(plan)))
          this.#stop({ kind: 'protocol', text: `${node} ${text}` });
      },
      onStop: this.#stop,
      onExit: (exit) => options.onExit?.({ ...exit, plan: plan.text }),
    });
    this.#stores = services((name) => streams(name === 'seq-kv' ? SEQ_KV_SEED : 1)(name), options.storeModel);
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
      return { ...(this.#finalTrace ?? this.#trace(stopped)), outputs: this.#nodes.outputs };
    } catch (error) {
      // Stop the run and let it clean up, so that no process is left behind.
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
    const { settleMs, firstToRead } = this.#options;
    if (settleMs === undefined) return;
    if (this.#load !== undefined) return this.#finishLoad(this.#load, settleMs);
    this.#recorder.note({ kind: 'settle', ms: settleMs });
    await this.#settle(settleMs, { isFull: settleMs >= FULL_SETTLE_MS });
    await this.#letLoopsSleep();
    const { hasTimers, pendingMs = 0, realClock } = this.#hosting;
    this.#timers = { hasTimers, pendingMs };
    // Read from one node at a time, so that no node's timeout fires while it waits for other nodes that are busy.
    if (firstToRead !== undefined) await this.#askLast(firstToRead);
    for (const node of this.#nodeIds) if (node !== firstToRead) await this.#askLast(node);
    // Wait a little for late replies, which would show that the machine was too slow.
    if (realClock !== undefined) await pause(this.#clock, GRACE_MS);
    if (hasTimers) await this.#askAgain();
  }

  async #start(): Promise<void> {
    const { cluster } = this.#options;
    this.#nodes.start();
    // If every node has sent `init_ok` but the run has not started, those messages were not valid replies. The nodes
    // will not send them again, so stop without waiting for the full timeout.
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
    // Pause briefly, so that a node that has failed at startup stops the run before it counts as started.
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
      // The steps of a group begin together, except that a `pause` delays the steps after it.
      let afterMs = 0;
      await Promise.all(
        group.map((step) => {
          if (step.f === 'pause') afterMs += step.ms;
          if (afterMs === 0) return this.#take(step);
          // Only a pause that is alone in its group may end early when the nodes are idle. Other steps in the group
          // would wake the nodes, and must keep their order.
          const due = group.length === 1 ? this.#wait(afterMs) : pause(this.#clock, afterMs);
          return due.then(() => this.#isOver || this.#take(step));
        }),
      );
    }
    // Keep the faults active a little longer, so that they also affect the messages that the last step causes.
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
          this.#network.watchPeers((node) => {
            if (!('node' in step) || node === step.node) resolve();
          });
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

  async #applyLoad(step: GeneratedStep): Promise<void> {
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
    // Check the trace whenever it has doubled in length, or after a timeout. With doubling, all the checks together
    // cost only twice as much as the last one.
    let checked = 8;
    const isOver = (): boolean => {
      if (step.f === 'burst' && recorder.isFull) return true;
      if (recorder.operations.length < 2 * checked && !hasTimedOut) return false;
      checked = recorder.operations.length;
      hasTimedOut = false;
      return isWrong?.(this.#trace(undefined)) === true;
    };
    this.#isOver = !(await this.#load.apply(isOver, () => this.#network.counted.length > 0));
    // A request times out after the load has ended, or near its end. Only later requests can show whether that was a
    // single slow reply, or whether the node has stopped answering.
    const hadTimeout = recorder.operations.some(({ failure }) => failure?.kind === 'timeout');
    if (hadTimeout && !this.#isOver && step.f === 'load' && isFaultFree(this.#plan))
      this.#isOver = !(await this.#load.atRate(AFTER_TIMEOUT_MS, isOver));
  }

  /**
   * Runs the final operations after a `load` or `burst`. Maelstrom waits 10 s before them, but most programs need much
   * less. So they first run after `firstMs`, and are repeated later for as long as the answers are incorrect.
   */
  async #finishLoad(load: Load, firstMs: number): Promise<undefined> {
    const isWrong = (): boolean => this.#options.isWrong?.(this.#trace(undefined)) === true;
    if (this.#isOver || !load.hasFinal || isWrong()) return;
    const healedMs = this.#clock.nowMs();
    for (const ms of [firstMs, ...LATER_READS_MS.filter((laterMs) => laterMs > firstMs)]) {
      this.#recorder.retractFinals();
      this.#recorder.note({ kind: 'settle', ms });
      await this.#settle(Math.max(0, healedMs + ms - this.#clock.nowMs()), { isFull: true });
      await load.finish();
      // Do not repeat final operations that took a full settle time by themselves, as the final polls of a log can.
      if (!isWrong() || this.#clock.nowMs() - healedMs > ms + FULL_SETTLE_MS) return;
    }
  }

  /**
   * Waits for `ms`. In real time, it tells `onWait` that the machine is free meanwhile, and it returns early once the
   * nodes have no timers left, or once `isPointless` returns true.
   */
  async #wait(ms: number, isPointless = (): boolean => false): Promise<void> {
    if (this.#hosting.realClock === undefined || ms <= GRACE_MS) return pause(this.#clock, ms);
    this.#options.onWait?.(true);
    const endMs = this.#clock.nowMs() + ms;
    while (this.#clock.nowMs() < endMs) {
      await pause(this.#clock, Math.min(endMs - this.#clock.nowMs(), IDLE_CHECK_MS));
      // If no node has a timer, nothing can happen any more, so further waiting is pointless.
      if (!this.#hosting.hasTimers || isPointless()) break;
    }
    this.#options.onWait?.(false);
  }

  async #ask(node: string, f: string, fields: Fields, final: boolean): Promise<Operation | undefined> {
    const { cluster, timeoutMs } = this.#options;
    const request = cluster.requests[f];
    if (this.#isOver || request?.isLeftOut?.(fields)) return undefined;
    const { client, process } = this.#idle.findLast((each) => each.node === node) ?? {
      client: new Client(this.#network, this.#clock, timeoutMs),
      process: this.#processes++,
    };
    this.#idle = this.#idle.filter((each) => each.client !== client);
    this.#hosting.beginRequest?.();
    this.#network.beginRequest();
    const invocation = { process, node, f, fields, final };
    const invoked = this.#recorder.begin(invocation);
    const completion = await client.ask(node, { ...fields, type: request?.type ?? f }, request);
    const hasCrashed = isCrash(completion, request);
    const hasTimedOut = completion.failure?.kind === 'timeout';
    if (hasTimedOut) {
      this.#nodes.gaveUp(client.name);
      this.#isOver = isFaultFree(this.#plan);
    }
    // Jepsen replaces a crashed client, which only matters if a late reply can still arrive. So after an error or a
    // malformed reply, the client is reused under a new process number.
    if (hasTimedOut && hasCrashed && !cluster.keepsClients) client.close();
    else this.#idle.push({ node, client, process: hasCrashed ? this.#processes++ : process });
    // A node may pass on "key does not exist" from a stale state. An error is never a wrong answer, so a node that
    // stayed in that state could not show that it returns stale values too.
    if (completion.failure?.kind === 'error') this.#stores['seq-kv'].catchUp(node);
    this.#network.delayPeers(false);
    return this.#recorder.end(invocation, invoked, completion);
  }

  /**
   * Lets the nodes settle for `ms`. If that is all or part of Maelstrom's full time (`isFull`), `seq-kv` chooses its
   * states at random, so a node that polls has the chance to catch up that it has in Maelstrom. With `catchesUp`, its
   * first poll gets the latest state.
   */
  async #settle(ms: number, { isFull = false, catchesUp = this.#options.catchesUp }): Promise<void> {
    const store = this.#stores['seq-kv'];
    store.isRandom = isFull;
    store.pollWeight = catchesUp ? Infinity : Math.round(FULL_SETTLE_MS / (GRACE_MS + ms));
    await pause(this.#clock, GRACE_MS);
    await this.#wait(ms, () => this.#network.isSilenced);
    store.isRandom = false;
    store.pollWeight = 1;
  }

  /**
   * A loop that sleeps and then waits for a reply has no timer until the reply arrives, and in lockstep all nodes reach
   * that point together. So if the nodes have set timers but have none now, they get a moment to set one again.
   */
  async #letLoopsSleep(): Promise<void> {
    const { shortestTimerMs = Infinity } = this.#hosting;
    if (shortestTimerMs === Infinity) return;
    for (let ms = 0; ms < GRACE_MS && !this.#hosting.hasTimers; ms += LATENCY_MS)
      await pause(this.#clock, LATENCY_MS);
  }

  /**
   * Sends the final request to a node, repeatedly if the node returns its data in parts. It starts from the beginning,
   * like a new client, and ignores what the reads in the plan have returned.
   */
  async #askLast(node: string): Promise<void> {
    const { last, requests, hasMore } = this.#options.cluster;
    let wasEmpty = false;
    const maxRequests = this.#recorder.operations.length + MAX_PARTS;
    for (let sent = 0; sent < maxRequests; sent++) {
      const before = this.#recorder.operations.filter(({ f, final }) => f !== last || final);
      const answer = await this.#ask(node, last, requests[last]?.fields([], 0, before, node) ?? {}, true);
      if (answer === undefined || hasMore === undefined) return;
      const isEmpty = !hasMore(answer);
      // Stop only after two empty answers in a row, because a node may answer from a cache while it refreshes that
      // cache.
      if (isEmpty && wasEmpty) return;
      if (isEmpty) await pause(this.#clock, REAL_DELAY_MS);
      wasEmpty = isEmpty;
    }
  }

  /**
   * Finds out whether a suspect final answer lasts for Maelstrom's full 10 s. No shorter wait is enough, because lockstep
   * only sees the next timer of each node, so a fast timer can hide a slower one that polls, saves or gossips.
   */
  async #askAgain(): Promise<void> {
    const { answerToRecheck, mayMissReplies, isShrinking } = this.#options;
    const trace = this.#trace(undefined);
    const answer = answerToRecheck?.(trace);
    if (answer === undefined) return;
    const lastsFor = async (ms: number): Promise<boolean> => {
      const start = this.#recorder.events.length;
      // An unchanged answer fails the program at once, so it must not be the result of a few unlucky polls.
      await this.#settle(ms, { catchesUp: true });
      // Any request counts, because a poll that begins with a cas or a barrier can time out before it gets to its read.
      const hasUsedStore = deliveriesIn(this.#recorder.events.slice(start)).some(
        ({ message }) => message.src === answer.node && message.dest === 'seq-kv',
      );
      if (hasUsedStore && mayMissReplies?.(trace)) return false;
      return isEqual((await this.#ask(answer.node, answer.f, answer.fields, true))?.value, answer.value);
    };
    const ms = Math.min(FULL_SETTLE_MS, Math.max(RECHECK_MS, 2 * (this.#hosting.intervalMs ?? Infinity)));
    let hasLasted = await lastsFor(ms);
    if (hasLasted && ms < FULL_SETTLE_MS && !isShrinking) {
      // A node with a fast timer would use up its budget in so long a wait. The plan would then start again in real
      // time, where the order of messages that shows the mistake may not recur.
      this.#hosting.extendBudget?.(FULL_SETTLE_MS - ms);
      hasLasted = await lastsFor(FULL_SETTLE_MS - ms);
    }
    this.#finalTrace = { ...trace, hasLasted };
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
      dropped: [...this.#network.dropped],
      hasDroppedRetry: this.#network.hasDroppedRetry,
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
