/**
 * Plays a plan with any program, and records all that happens.
 *
 * Nodes live in processes, in step with virtual time; the network and the stores are the simulator's. A plan ends as
 * Maelstrom's runs do: everything heals, some time passes, and every node is asked once more.
 */
import { pause } from '../../common/runtime/clock.ts';
import type { Message } from '../../common/message.ts';
import { Client } from '../run/client.ts';
import type { Moment } from '../run/history.ts';
import { type HostsOn, Interrupted, NodeFailure, type OnWait } from '../run/host.ts';
import { Nodes, type Output, type ProtocolProblem } from '../run/nodes.ts';
import { attachServices, isEqual, services, type StoreModel } from '../run/services.ts';
import { type Delivery, nodeNames } from '../../common/sim/network.ts';
import { ProcessClock } from '../../common/sim/process-clock.ts';
import { streams } from '../../common/sim/random.ts';
import { VirtualClock } from '../../common/sim/virtual-clock.ts';
import { typeOf } from './causes/sent.ts';
import type { Challenge, Fields, Operation } from './challenge.ts';
import { isCalm, type Plan, type Step } from './plan.ts';
import { LATENCY_MS, PlannedNetwork, REAL_DELAY_MS } from './planned-network.ts';

/** How long faults go on after the last step. */
const AFTERMATH_MS = 10;
/** Many time-outs are as long as a rest, and then none is left at its end. */
const GRACE_MS = 100;
/** How often to look whether a rest can end. */
const LOOK_MS = 500;
/** No log of a small run comes in more parts. */
const MAX_PARTS = 20;
/** How long to wait for nodes to tell each other something. */
export const WAIT_MS = 1000;
/** Programs that choose a leader, or learn of each other at intervals, may need this to serve clients. */
export const START_MS = 10_000;
/** How long Maelstrom leaves nodes alone before the last reads. */
export const FULL_REST_MS = 10_000;
/** An answer that nothing has mended for so long, nor within two of the program's intervals, stays. */
const LASTING_MS = 2000;

/** What happened, in order. */
export type Event =
  | { readonly kind: 'begun'; readonly node: string; readonly f: string; readonly fields: Fields }
  | { readonly kind: 'ended'; readonly operation: Operation }
  | { readonly kind: 'message'; readonly delivery: Delivery }
  | { readonly kind: 'step'; readonly step: Step }
  | { readonly kind: 'rest'; readonly ms: number };

export interface Played {
  readonly plan: Plan;
  readonly challenge: Challenge;
  readonly nodeIds: readonly string[];
  readonly operations: readonly Operation[];
  readonly events: readonly Event[];
  /** The messages between servers until the rest, in the order in which `lose` and `delay` count them. */
  readonly counted: readonly Message[];
  readonly protocolProblems: readonly ProtocolProblem[];
  readonly outputs: readonly Output[];
  /** Whether all nodes answered init. */
  readonly hasStarted: boolean;
  /** Why the plan could not be played to its end. */
  readonly failure: string | undefined;
  /** Whether the program had timers set at the last reads, so that a longer rest may change what they return. */
  readonly hasTimers: boolean;
  /** The longest of those that fit into Maelstrom's rest; 0 if there is none. */
  readonly pendingMs: number;
  /** The shortest timer that the program has set; Infinity if it has none. It may have gone off too early. */
  readonly shortestTimerMs: number;
  /** The longest timer that it has set by itself, not for a request; undefined if nobody looked. */
  readonly intervalMs: number | undefined;
  /** Whether a doubted answer was the same after a further rest. */
  readonly hasLasted: boolean;
  /** Whether a node may have given up waiting for an answer too early, since the machine was slow. */
  readonly wasHurried: boolean;
  /** Whether the nodes went on telling each other so much that some of it was dropped. */
  readonly isEndless: boolean;
  readonly storeModel: StoreModel;
}

interface PlayOptions {
  readonly challenge: Challenge;
  readonly hostsOn: HostsOn;
  /** How long the nodes are left alone before the last reads. Without a rest, there are none. */
  readonly restMs: number | undefined;
  readonly storeModel: StoreModel;
  /** How long clients wait; as long as Maelstrom's, if not given. */
  readonly patienceMs?: number | undefined;
  /** The same for the request that sets nodes up. */
  readonly setUpMs?: number;
  /** Whether an earlier run had messages without end. */
  readonly wasEndless?: boolean | undefined;
  /** Returns a last answer that timers may yet mend. The run goes on, off the record, to see whether it lasts. */
  readonly doubted?: (played: Played) => Operation | undefined;
  /** Ends the run early. */
  readonly stop?: AbortSignal | undefined;
  readonly onWait?: OnWait | undefined;
}

/** Rejects with Restless if the program never sleeps. */
export async function play(plan: Plan, options: PlayOptions): Promise<Played> {
  const {
    challenge,
    hostsOn,
    restMs,
    storeModel,
    patienceMs,
    wasEndless = false,
    stop: stopSignal,
    onWait,
  } = options;
  if (stopSignal?.aborted) throw new Interrupted('interrupted');
  const virtualClock = new VirtualClock();
  const hosting = hostsOn(virtualClock, onWait);
  const { realClock } = hosting;
  const clock = new ProcessClock(realClock ?? virtualClock);
  const run = <T>(part: Promise<T>): Promise<T> =>
    realClock === undefined ? virtualClock.run(part, hosting.settle) : part;
  const nodeIds = nodeNames(challenge.nodes);
  const events: Event[] = [];
  const operations: Operation[] = [];
  let hasStarted = false;
  let [hasTimers, pendingMs] = [false, 0];
  /** Whether a node gave no answer, though nothing was in its way. */
  let isSilent = false;
  let stop: (reason: Error) => void = () => {};
  const onFailure = (text: string): void => stop(new NodeFailure(text));
  const network = new PlannedNetwork({
    clock,
    hosting,
    wasEndless,
    onDelivery: (delivery) => events.push({ kind: 'message', delivery }),
    onFailure,
  });
  const moment = (): Moment => ({ index: events.length, timeMs: clock.nowMs() });
  const stopped = new Promise<never>((_, reject) => (stop = reject));
  stopped.catch(() => {});
  const interrupt = (): void => stop(new Interrupted('interrupted'));
  stopSignal?.addEventListener('abort', interrupt);
  const nodes = new Nodes({
    nodeIds,
    network,
    clock,
    startHost: hosting.startHost,
    lateRepliesSilence: true,
    onProtocolProblem: ({ node, text, silenced }) => {
      if (silenced) onFailure(`${node} ${text}`);
    },
    onFailure,
  });
  const stores = services(streams(1), storeModel);
  attachServices(network, stores);
  /** As in Maelstrom, a node has a client of its own, whose ids go on. Others come while that one waits. */
  const idle = new Map(nodeIds.map((node) => [node, [] as Client[]]));
  const invoke = async (
    node: string,
    f: string,
    fields: Fields,
    final: boolean,
  ): Promise<Operation | undefined> => {
    // Nothing that follows would tell more.
    if (isSilent) return undefined;
    const client = idle.get(node)?.pop() ?? new Client(network, clock, patienceMs);
    const invoked = moment();
    hosting.beginRequest?.();
    network.beginRequest();
    events.push({ kind: 'begun', node, f, fields });
    const { type = f, returns, isRead } = challenge.requests[f] ?? {};
    const completion = await client.ask(node, { ...fields, type }, { type: `${type}_ok`, returns, isRead });
    if (completion.gaveUp) {
      client.close();
      isSilent = isCalm(plan);
    } else idle.get(node)?.push(client);
    network.isToldLate = false;
    const operation = { f, node, fields, final, invoked, completed: moment(), ...completion };
    operations.push(operation);
    events.push({ kind: 'ended', operation });
    return operation;
  };
  const take = async (step: Step): Promise<unknown> => {
    if (step.f === 'ask') return invoke(step.node, step.request, step.fields(operations), false);
    events.push({ kind: 'step', step });
    switch (step.f) {
      case 'lose':
      case 'delay':
        network.hit[step.f].add(step.message);
        return undefined;
      case 'delay-told':
        network.isToldLate = true;
        return undefined;
      case 'pause':
        return undefined;
      case 'rest':
        return pause(clock, START_MS);
      case 'wait':
        return new Promise<void>((resolve) => {
          network.onTold = (node) => (node === ('node' in step ? step.node : node) ? resolve() : undefined);
          clock.after(WAIT_MS, resolve);
        });
      case 'partition':
      case 'isolate-store':
        network.apart[step.f].add(step.node);
        return undefined;
      case 'heal':
        network.heal();
        return undefined;
      case 'kill':
        nodes.kill(step.node);
        nodes.restart(step.node);
        return nodes.ready();
    }
  };
  const setUp = async (node: string): Promise<void> => {
    const request = challenge.setUp?.(nodeIds) ?? { type: '' };
    const { type } = request;
    const client = new Client(network, clock, options.setUpMs);
    const { outcome, error = '' } = await client.ask(node, request, { type: `${type}_ok` });
    if (outcome !== 'ok') onFailure(`${node} did not answer ${type} with ${type}_ok: ${error}`);
  };
  /** Steps that are joined begin together, but for pauses between them. */
  const takeAll = (group: readonly Step[]): Promise<unknown> => {
    let afterMs = 0;
    return Promise.all(
      group.map((step) => {
        if (step.f === 'pause') afterMs += step.ms;
        return afterMs === 0 ? take(step) : pause(clock, afterMs).then(() => take(step));
      }),
    );
  };
  /** Asks a node until it has told all. Its clients are new, so what others were told does not count. */
  const askLast = async (node: string): Promise<void> => {
    const { last, requests, hasMore } = challenge;
    let wasEmpty = false;
    for (let times = 0; times < MAX_PARTS; times++) {
      const before = operations.filter(({ f, final }) => f !== last || final);
      const fields = requests[last]?.fields([], 0, before, node) ?? {};
      const answer = await invoke(node, last, fields, true);
      if (answer === undefined || hasMore === undefined) return;
      const isEmpty = !hasMore(answer);
      // A node may answer from a copy, and renew that meanwhile.
      if (isEmpty && wasEmpty) return;
      if (isEmpty) await pause(clock, REAL_DELAY_MS);
      wasEmpty = isEmpty;
    }
  };
  const rest = async (ms: number): Promise<void> => {
    stores['seq-kv'].readWeight = Math.round(FULL_REST_MS / (GRACE_MS + ms));
    await pause(clock, GRACE_MS);
    for (let leftMs = ms; leftMs > 0; leftMs -= LOOK_MS) {
      await pause(clock, Math.min(leftMs, LOOK_MS));
      // Where nothing wakes a node any more, a longer rest changes nothing.
      if (realClock !== undefined && !hosting.hasTimers) break;
    }
    stores['seq-kv'].readWeight = 1;
  };
  const record = (failure?: string): Played => ({
    plan,
    challenge,
    nodeIds,
    operations: [...operations],
    events: [...events],
    counted: network.counted,
    protocolProblems: nodes.protocolProblems,
    outputs: nodes.outputs,
    failure,
    hasStarted,
    hasTimers,
    pendingMs,
    shortestTimerMs: hosting.shortestTimerMs ?? Infinity,
    intervalMs: hosting.intervalMs,
    hasLasted: false,
    wasHurried: hosting.wasHurried ?? false,
    isEndless: network.isEndless,
    storeModel,
  });
  /** The record up to the last answers, if the run went on after them. */
  let judged: Played | undefined;
  const askAgain = async (): Promise<void> => {
    const played = record();
    const answer = options.doubted?.(played);
    if (answer === undefined) return;
    await rest(Math.min(FULL_REST_MS, Math.max(LASTING_MS, 2 * (played.intervalMs ?? Infinity))));
    const again = await invoke(answer.node, answer.f, answer.fields, true);
    judged = { ...played, hasLasted: isEqual(again?.value, answer.value) };
  };
  /** Nodes that have sent init_ok take init for answered, so it is no use to wait. */
  const endIfMisanswered = (): void => {
    const tries = events.filter((event) => event.kind === 'message' && typeOf(event) === 'init_ok');
    if (tries.length >= nodeIds.length) onFailure('the nodes send init_ok, but not as the reply to init');
  };
  const conduct = async (): Promise<void> => {
    nodes.start();
    const stray = clock.after(WAIT_MS, endIfMisanswered);
    await nodes.ready();
    stray.cancel();
    // A node that failed has ended the plan by then.
    await pause(clock, LATENCY_MS);
    hasStarted = true;
    if (challenge.setUp !== undefined) await Promise.all(nodeIds.map(setUp));
    network.isCounting = true;
    for (const group of plan.steps) await takeAll(group);
    // Nodes tell each other of the last step, and faults still hit that.
    await pause(clock, AFTERMATH_MS);
    network.heal();
    hasTimers = hosting.hasTimers;
    network.isCounting = false;
    if (restMs === undefined) return;
    events.push({ kind: 'rest', ms: restMs });
    await rest(restMs);
    ({ hasTimers, pendingMs = 0 } = hosting);
    // One after the other, so that no time-out of a program goes off while others are busy.
    for (const node of nodeIds) await askLast(node);
    // Late answers tell whether the machine was too slow.
    if (realClock !== undefined) await pause(clock, GRACE_MS);
    else if (hasTimers) await askAgain();
  };
  let failure: string | undefined;
  const whole = async (): Promise<void> => {
    try {
      await Promise.race([conduct(), stopped]);
    } catch (error) {
      if (!(error instanceof NodeFailure)) throw error;
      failure = error.message;
    } finally {
      clock.end();
      await nodes.killAll();
    }
  };
  const work = whole();
  try {
    await run(work);
  } catch (error) {
    // Whatever went wrong, no process is left behind.
    onFailure('');
    await run(work);
    throw error;
  } finally {
    stopSignal?.removeEventListener('abort', interrupt);
  }
  return judged ?? record(failure);
}
