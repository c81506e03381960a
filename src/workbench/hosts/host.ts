/**
 * Declares the interface through which a run controls its nodes, and implements it for nodes in memory.
 *
 * A host is one incarnation of a node: it lasts from one start of the node until the node exits or is killed. The node
 * is either a child process (process-host.ts, lockstep.ts) or an object in this process that runs in virtual time.
 */
import type { Message } from '../../common/message.ts';
import type { MaelstromNode } from '../../node/message-loop.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import { Gate, ProcessClock } from '../../common/sim/process-clock.ts';
import { streams } from '../../common/sim/random.ts';

/** Controls one incarnation of a node, from its start until it exits or is killed. */
export interface Host {
  deliver(message: Message): void;
  /** Stops the node immediately, as a crash would. Messages that it was about to send are lost. */
  kill(): Promise<void>;
  /** Suspends the node. Messages that are delivered while it is suspended are buffered until `resume`. */
  pause(): void;
  resume(): void;
  /** Closes the node's stdin, which makes most programs exit. Only processes have this method. */
  endInput?(): void;
  /** Returns the output that the node has written since its last newline, if any. Only processes have this method. */
  unfinished?(): Unfinished | undefined;
  /** Returns the last error in the node's stderr, as one line. Only processes have this method. */
  lastError?(): string | undefined;
  /** Whether the node has read nothing since the last message was written to its stdin. Only known in lockstep. */
  hasUnread?(): boolean;
  /**
   * Returns the time on the run's clock at which the process was spawned, or Infinity while it waits in the start queue.
   * Only processes in real time have this method, because virtual time stands still while a process waits.
   */
  spawnedMs?(): number;
  /** Returns how much longer than alone the process may need to start, because the other nodes of its run start too. */
  waitForOthersMs?(): number;
}

/** Output that a node has written without a terminating newline. */
export interface Unfinished {
  readonly bytes: number;
  /** The first characters of the line. */
  readonly text: string;
  /** How long ago the first byte of the line arrived. */
  readonly ageMs: number;
}

export interface HostEvents {
  readonly onMessage: (message: Message) => void;
  /** The node wrote a line that is not a message. `text` describes this, and is printed after the node's name. */
  readonly onGarbage: (text: string) => void;
  /**
   * The node wrote extra text after a valid message on the same line. The message still counts. `text` describes this,
   * and is printed after the node's name.
   */
  readonly onIgnored: (text: string) => void;
  /**
   * The node's output has passed a limit of the workbench, so the run cannot be judged and all further output is ignored.
   * `text` names the limit, and is printed after the node's name.
   */
  readonly onOverLimit: (text: string) => void;
  /** The node exited or could not be started. `text` describes this, and is printed after the node's name. */
  readonly onEnd: (text: string, exit: Exit) => void;
  /**
   * Lockstep calls this as soon as the node has exited. It holds back `onEnd` until the node's next turn, and the run may
   * end before that.
   */
  readonly onEndSeen?: (text: string, exit: Exit) => void;
}

export interface Exit {
  /** The exit status, or undefined if a signal ended the process or it never started. */
  readonly status: number | undefined;
  /** An excerpt of the process's stderr: its last error and its last lines. */
  readonly stderr: readonly string[];
  /** The part of stderr that most likely says why the process exited, as one line. Undefined if there is none. */
  readonly reason?: string | undefined;
}

/** Starts the node `nodeId`. It is called again with the same id when a killed node restarts. */
export type StartHost = (nodeId: string, events: HostEvents) => Host;

/** How long Maelstrom waits for a node to answer `init`. */
export const INIT_TIMEOUT_MS = 10_000;

/**
 * How long Maelstrom lets a cluster settle before the final reads. A timer that is longer than this fires too late to
 * affect those reads.
 */
export const FULL_SETTLE_MS = 10_000;

/**
 * A timer that is further away than this is ignored, because no planned run lasts that long. An example is the idle
 * timeout of a thread pool.
 */
export const OUT_OF_REACH_MS = 30_000;

/** What the workbench has observed about the program's timers during a run. */
export interface Timers {
  /**
   * Whether a node may act without receiving a message, because it has a pending timer. True if that is unknown. In a
   * trace, this describes the moment before the final reads. For the whole run, see `hasSetTimers` in explain/policy.ts.
   */
  readonly hasTimers: boolean;
  /** The longest pending timer that is shorter than FULL_SETTLE_MS; 0 if there is none. */
  readonly pendingMs: number;
  /** The shortest timer that a node has set; Infinity if there is none. */
  readonly shortestTimerMs: number;
  /**
   * Whether a node's timeout may have fired only because the machine was slow, so that the node stopped waiting for a
   * reply that was on its way. This is always true in real time, where timers cannot be observed.
   */
  readonly timeoutFiredEarly: boolean;
}

/** Starts the nodes of one run, and reports what it knows about their timers. */
export interface Hosting extends Partial<Timers> {
  readonly startHost: StartHost;
  /** The clock of a run in real time. Undefined in lockstep and in memory, where the run uses its virtual clock. */
  readonly realClock?: Clock;
  readonly hasTimers: boolean;
  /**
   * The longest wait for a periodic timer that a node has shown, or 0 if there was none. Timeouts for requests do not
   * count. A node with several timers only shows the gaps between them. Only lockstep can observe this.
   */
  readonly intervalMs?: number;
  /**
   * Records that a client is sending a request. A timer that is set from now on may be a timeout instead of an
   * interval.
   */
  beginRequest?(): void;
  /** In lockstep, adds `ms` to the limit `budgetMs` for the rest of the run. */
  extendBudget?(ms: number): void;
  /** In lockstep, lets one process handle its next message or timer. Resolves with false if nothing was due. */
  readonly takeTurn?: () => Promise<boolean>;
}

/** Called with true when a run is only waiting for real time to pass, and with false when it continues. */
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

/** The two ways to run a program: `hostsOn` is lockstep if that is available, and `inRealTime` is never lockstep. */
export interface Hosts {
  readonly hostsOn: HostsOn;
  /** Runs the nodes freely in real time, as Maelstrom does. Nodes in memory leave this out, and `hostsOn` is used. */
  readonly inRealTime?: HostsOn;
  /**
   * Returns the program's startup time: the shortest time so far from spawning a process to its first message, not
   * counting time spent waiting for a CPU core. It is Infinity until a process has sent a message.
   */
  readonly startMs?: () => number;
}

/** Creates an in-memory node, given its clock, its source of randomness and its function for sending messages. */
export type CreateNode = (ports: {
  readonly clock: Clock;
  readonly random: Random;
  readonly send: (message: Message) => void;
}) => MaelstromNode;

/**
 * Hosts nodes as objects in this process, with their timers on `clock`. A killed incarnation receives and sends no more
 * messages, and its timers never fire. Each incarnation gets its own random stream, derived from `seed`.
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

/** The command line is valid, but the program cannot be started. The message is one line for the user. */
export class StartError extends Error {}

/** Thrown when a run or a search is aborted through its `stop` signal. */
export class Interrupted extends Error {}

export const inMemory =
  (createNode: CreateNode, seed = 1): HostsOn =>
  (clock) => ({ startHost: memoryHosts(clock, seed, createNode), hasTimers: true });
