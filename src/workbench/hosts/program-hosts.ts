/** Starts the processes of a program for `explain` and `simulate`, either in lockstep or in real time. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import type { Clock, Timer } from '../../common/runtime/clock.ts';
import { afterThisTurn, machineMs, systemClock } from '../../common/runtime/system.ts';
import { isClient } from '../../common/sim/network.ts';
import { Gate } from '../../common/sim/process-clock.ts';
import { type Hosting, type Hosts, type HostsOn, OUT_OF_REACH_MS, type StartHost } from './host.ts';
import { processHosts, type StartProcess } from './process-host.ts';
import { StartQueue, type StartQueued } from './start-queue.ts';
import { Lockstep, START_MS } from './lockstep.ts';
import { canSeeThreads, NEVER_MS, Threads, waitedForCoreMs } from './linux-idle.ts';
import { temporaryFolder } from './files.ts';

/**
 * Returns the two ways to run a program. All their processes go through one `StartQueue`.
 *
 * Lockstep needs Linux's /proc to see when a process is idle. On other systems, both ways run in real time.
 */
export function programHosts(
  [bin = '', ...args]: readonly string[],
  environment: NodeJS.ProcessEnv,
): Required<Hosts> {
  const quiet = {
    ...environment,
    NODE_OPTIONS: `${environment['NODE_OPTIONS'] ?? ''} ${quietNode()}`.trim(),
  };
  let startMs = Infinity;
  const start = (changes: NodeJS.ProcessEnv): StartProcess => {
    // Each run gets an empty working directory, so it cannot see another run's files. The logs are kept elsewhere.
    const workingDirectory = newFolder();
    const startProcess = processHosts({
      bin,
      args,
      workingDirectory,
      logDirectory: newFolder(),
      environment: {
        ...quiet,
        ...(workingDirectory !== undefined && { TMPDIR: workingDirectory }),
        ...changes,
      },
    });
    return (nodeId, events) => {
      const begunMs = systemClock.nowMs();
      let hasSpoken = false;
      const onMessage: typeof events.onMessage = (message) => {
        if (!hasSpoken)
          startMs = Math.min(startMs, systemClock.nowMs() - begunMs - waitedForCoreMs(String(host.pid())));
        hasSpoken = true;
        events.onMessage(message);
      };
      const host = startProcess(nodeId, { ...events, onMessage });
      return host;
    };
  };
  // WORKBENCH_NO_PROC=1 makes Linux behave like a system without /proc, such as macOS.
  const isVisible = canSeeThreads && environment['WORKBENCH_NO_PROC'] !== '1';
  const queue = new StartQueue(Math.max(2, availableParallelism()));
  const inRealTime: HostsOn = (_, { priority } = {}) =>
    new FreeRun(queue.forRun(start({}), priority), isVisible, () => startMs);
  // With a single thread, Go runs its goroutines in the same order each time.
  const inLockstep: HostsOn = (clock, { onWait, budgetMs, priority } = {}) =>
    new Lockstep(clock, queue.forRun(start({ GOMAXPROCS: '1' }), priority), onWait, budgetMs);
  return { hostsOn: isVisible ? inLockstep : inRealTime, inRealTime, startMs: () => startMs };
}

/** The CPU time that a program is assumed to need for its start, until one of its processes has finished starting. */
const ASSUMED_START_MS = 2000;

/** Lets the processes of a run execute freely in real time, as they do under Maelstrom. */
class FreeRun implements Hosting {
  readonly timeoutFiredEarly = true;
  readonly realClock = clockFromNow();
  readonly startHost: StartHost;
  /** The threads of the processes that have not been killed. */
  readonly #threads = new Map<string, Threads>();
  readonly #isVisible: boolean;

  /** `startMs` returns the shortest time that the program has needed to start, or Infinity if it never has. */
  constructor(startProcess: StartQueued, isVisible: boolean, startMs: () => number) {
    this.#isVisible = isVisible;
    // The nodes start together, and in the worst case they share one core. A node is not to blame for that wait.
    const eachMs = (): number =>
      startMs() === Infinity ? ASSUMED_START_MS / availableParallelism() : startMs();
    const waitForOthersMs = (): number => eachMs() * Math.max(0, this.#threads.size - 1);
    this.startHost = (nodeId, events) => {
      // Messages from other servers are held back until the node has written something. Otherwise a node that starts
      // late would read them together with init, and its threads could handle them before init.
      const started = new Gate();
      started.close();
      const host = startProcess(nodeId, {
        ...events,
        onMessage(message) {
          started.open();
          events.onMessage(message);
        },
      });
      let timer: Timer | undefined;
      let spawnedMs = Infinity;
      host.whenSpawned(() => {
        spawnedMs = this.realClock.nowMs();
        timer = systemClock.after(START_MS, () => started.open());
        this.#threads.set(nodeId, new Threads(String(host.pid())));
      });
      return {
        ...host,
        spawnedMs: () => spawnedMs,
        waitForOthersMs,
        deliver: (message) =>
          isClient(message.src) ? host.deliver(message) : started.pass(() => host.deliver(message)),
        kill: () => {
          this.#threads.delete(nodeId);
          timer?.cancel();
          return host.kill();
        },
      };
    };
  }

  /**
   * Whether a node may act without receiving a message. This is only false if /proc shows that every node has been
   * asleep since the previous check, with no timer that would wake it.
   */
  get hasTimers(): boolean {
    const sleeps = [...this.#threads.values()].map(
      (threads) => this.#isVisible && (threads.sleepsUntilMs() ?? 0) > machineMs() + OUT_OF_REACH_MS,
    );
    return sleeps.includes(false);
  }
}

/**
 * Returns a real-time clock that starts at 0. A task with no delay runs right after the current turn of the event loop,
 * whereas `setTimeout` would wait for 1 ms.
 */
function clockFromNow(): Clock {
  const startMs = systemClock.nowMs();
  return {
    nowMs: () => systemClock.nowMs() - startMs,
    after(delayMs, task) {
      if (delayMs > 0) return systemClock.after(delayMs, task);
      let isCancelled = false;
      afterThisTurn(() => isCancelled || task());
      return { cancel: () => void (isCancelled = true) };
    },
  };
}

/**
 * Returns an addition to NODE_OPTIONS for programs written for Node.js, or '' if the file that it needs cannot be
 * written. V8 schedules a garbage collection 8 s after a period of work, and lockstep would mistake that for one of the
 * program's timers. The option postpones that collection by hours.
 */
function quietNode(): string {
  const folder = newFolder();
  // Without the option, the verdicts are the same, but they take longer.
  if (folder === undefined) return '';
  const file = join(folder, 'quiet.cjs');
  const flag = `--gc-memory-reducer-start-delay-ms=${2 * NEVER_MS}`;
  try {
    writeFileSync(
      file,
      `if (parseInt(process.versions.v8) > 10) require('node:v8').setFlagsFromString('${flag}');`,
    );
  } catch {
    return '';
  }
  return `--require ${JSON.stringify(file)}`;
}

let root: string | undefined;
let folders = 0;
/** Creates an empty folder that is deleted when this process exits. Returns undefined if it cannot be created. */
function newFolder(): string | undefined {
  try {
    if (root === undefined) {
      const created = mkdtempSync(join(temporaryFolder(), 'g-counter-explain-'));
      process.once('exit', () => {
        try {
          // Retry, because a node that has just been killed may still create a file.
          rmSync(created, { recursive: true, force: true, maxRetries: 2 });
        } catch {
          // A node can leave a read-only folder behind. That must not change the exit status.
        }
      });
      root = created;
    }
    const folder = join(root, String(folders++));
    mkdirSync(folder);
    return folder;
  } catch {
    return undefined;
  }
}
