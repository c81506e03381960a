/**
 * Declares the port to a run's nodes, and hosts them in memory.
 *
 * A host is one incarnation of a node: a process under real time (process-host.ts), an object under virtual time.
 */
import type { Message } from '../../common/message.ts';
import type { MaelstromNode } from '../../node/message-loop.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import { Gate, ProcessClock } from '../../common/sim/process-clock.ts';
import { streams } from '../../common/sim/random.ts';

/** One incarnation of a node: from one start under its id to its end. */
export interface Host {
  deliver(message: Message): void;
  /** Ends the node as a crash would: at once, and nothing that it was about to send is sent. */
  kill(): Promise<void>;
  /** Suspends the node. Messages delivered meanwhile wait. */
  pause(): void;
  resume(): void;
  /** Ends its input, and most programs then end. Only processes have one. */
  endInput?(): void;
  /** The beginning of its last line, if that has no end yet. Only processes write lines. */
  unfinished?(): Unfinished | undefined;
  /** The line of its stderr that names the last error. Only processes have one. */
  lastError?(): string | undefined;
  /** Whether it has read nothing since its last message was delivered. Only processes in lockstep know. */
  hasUnread?(): boolean;
  /**
   * Returns the time on the run's clock at which the process was spawned, or Infinity while it waits in the start queue.
   * Only processes in real time have this method, because virtual time stands still while a process waits.
   */
  spawnedMs?(): number;
}

/** The beginning of a line that has not ended. */
export interface Unfinished {
  readonly bytes: number;
  /** Its first characters. */
  readonly text: string;
  /** How long ago its first byte arrived. */
  readonly ageMs: number;
}

export interface HostEvents {
  readonly onMessage: (message: Message) => void;
  /** The node wrote something that is not a message. `text` completes a sentence that begins with the node. */
  readonly onGarbage: (text: string) => void;
  /** The node wrote something that nobody reads, and its messages still count. `text` is such a text as well. */
  readonly onIgnored: (text: string) => void;
  /** The node ended, or could not be started. `text` completes a sentence that begins with the node. */
  readonly onEnd: (text: string, exit: Exit) => void;
}

export interface Exit {
  /** Undefined if a signal ended the process, or it never started. */
  readonly status: number | undefined;
  /** The last lines of its stderr. */
  readonly stderr: readonly string[];
}

/** Starts an incarnation of the node `nodeId`, not necessarily the first. */
export type StartHost = (nodeId: string, events: HostEvents) => Host;

/** How long Maelstrom lets a cluster settle before the final reads. A longer timer cannot help a program. */
export const FULL_SETTLE_MS = 10_000;

/** No planned run waits for a timer that is further away, such as that of an idle thread in a pool. */
export const OUT_OF_REACH_MS = 30_000;

/** What a run knows of the timers of a program. */
export interface Timers {
  /** Whether a node does something by itself when enough time has passed. */
  readonly hasTimers: boolean;
  /** The longest pending timer that is shorter than FULL_SETTLE_MS; 0 if there is none. */
  readonly pendingMs: number;
  /** The shortest timer that a node has set; Infinity if there is none. */
  readonly shortestTimerMs: number;
  /** Whether a node may have given up waiting for an answer too early, since the machine was slow. */
  readonly timeoutFiredEarly: boolean;
}

/** Where the nodes of a run live. */
export interface Hosting extends Partial<Timers> {
  readonly startHost: StartHost;
  /** The nodes' clock in real time; undefined in lockstep and in memory. */
  readonly realClock?: Clock;
  readonly hasTimers: boolean;
  /** The longest timer that a node has set by itself, not for a request; undefined if nobody looks. */
  readonly intervalMs?: number;
  /** Notes that a client sends a request, so a timer that is set from here on may be a timeout. */
  beginRequest?(): void;
  /** Lets one process do what is due. Resolves with whether there was anything. */
  readonly takeTurn?: () => Promise<boolean>;
}

/** Called when all nodes of a run begin to wait for real time to pass, and when they go on. */
export type OnWait = (isWaiting: boolean) => void;

export interface HostingOptions {
  readonly onWait?: OnWait | undefined;
  /** Lockstep gives up with `NeverIdle` when one node has been busy for this long in total. There is no limit by default. */
  readonly budgetMs?: number;
  /** Runs with a higher priority start their processes first (see start-queue.ts). The default is 0. */
  readonly priority?: number | undefined;
}

/** Sets up the hosting for the nodes of one run. `clock` is the run's virtual clock. */
export type HostsOn = (clock: Clock, options?: HostingOptions) => Hosting;

/** Hosts a program in two ways. */
export interface Hosts {
  readonly hostsOn: HostsOn;
  /** As Maelstrom does, without steps; nodes in memory need no other way. */
  readonly inRealTime?: HostsOn;
  /** The shortest time so far from the start of a process to its first message, without its wait for a core. */
  readonly startMs?: () => number;
}

/** Builds a node from the ports it needs. */
export type CreateNode = (ports: {
  readonly clock: Clock;
  readonly random: Random;
  readonly send: (message: Message) => void;
}) => MaelstromNode;

/**
 * Hosts nodes as objects in this process, on `clock`: the same code as behind stdin and stdout. A killed incarnation
 * hears and sends nothing more, and its timers never fire. Each incarnation draws from a stream of its own.
 */
export function memoryHosts(clock: Clock, seed: number, createNode: CreateNode): StartHost {
  const incarnations = new Map<string, number>();
  return (nodeId, events) => {
    const incarnation = incarnations.get(nodeId) ?? 0;
    incarnations.set(nodeId, incarnation + 1);
    const processClock = new ProcessClock(clock);
    const gate = new Gate();
    let alive = true;
    const node = createNode({
      clock: gate.behind(processClock),
      random: streams(seed)(`${nodeId}, incarnation ${incarnation}`),
      send: (message) => {
        if (alive) events.onMessage(message);
      },
    });
    return {
      deliver: (message) =>
        gate.pass(() => {
          if (alive) node.deliver(message);
        }),
      async kill() {
        alive = false;
        processClock.end();
      },
      pause: () => gate.close(),
      resume: () => gate.open(),
    };
  };
}

/** No run can start, though the command line is well-formed. The message is one line for the user. */
export class StartError extends Error {}

/** The work was stopped before its end. */
export class Interrupted extends Error {}

export const inMemory =
  (createNode: CreateNode, seed = 1): HostsOn =>
  (clock) => ({ startHost: memoryHosts(clock, seed, createNode), hasTimers: true });
