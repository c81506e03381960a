/** Starts a program's processes for small runs, in lockstep or in real time. */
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
 * Hosts a program, with its arguments, in step with a clock, and in real time. Where threads cannot be seen, both are real time:
 * taking silence for idleness gives the same verdicts, and is slower in all.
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
    // A run must not see the files of another run, nor the logs of its own nodes.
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
  // The variable makes Linux behave as other systems do.
  const isVisible = canSeeThreads && environment['WORKBENCH_NO_PROC'] !== '1';
  const queue = new StartQueue(Math.max(2, availableParallelism()), systemClock);
  const inRealTime: HostsOn = (_, { priority } = {}) =>
    new FreeRun(queue.forRun(start({}), priority), isVisible);
  // With a single thread, Go runs its goroutines in the same order each time.
  const inLockstep: HostsOn = (clock, { onWait, budgetMs, priority } = {}) =>
    new Lockstep(clock, queue.forRun(start({ GOMAXPROCS: '1' }), priority), onWait, budgetMs);
  return {
    hostsOn: isVisible ? inLockstep : inRealTime,
    inRealTime,
    startMs: () => startMs,
  };
}

/** Lets processes run as they do under Maelstrom. */
class FreeRun implements Hosting {
  readonly timeoutFiredEarly = true;
  readonly realClock = clockFromNow();
  readonly startHost: StartHost;
  /** The threads of the processes that have not been killed. */
  readonly #threads = new Map<string, Threads>();
  readonly #isVisible: boolean;

  constructor(startProcess: StartQueued, isVisible: boolean) {
    this.#isVisible = isVisible;
    this.startHost = (nodeId, events) => {
      // A node that starts later than others would find their messages together with init, and its threads would race.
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

  /** Whether a program may do something by itself. It surely does not if all have slept since the last look. */
  get hasTimers(): boolean {
    const sleeps = [...this.#threads.values()].map(
      (threads) => this.#isVisible && (threads.sleepsUntilMs() ?? 0) > machineMs() + OUT_OF_REACH_MS,
    );
    return sleeps.includes(false);
  }
}

/** Starts at 0. Unlike a timer of the system, what is due at once takes no millisecond. */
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
 * Returns an option of Node.js. V8 looks at its memory 8 s after work, which cannot be told from a timer of the program, so
 * that is put off.
 */
function quietNode(): string {
  const folder = newFolder();
  // Without a place to write, it takes longer.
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
/** Returns a folder that is there until this process ends; undefined if none can be written. */
function newFolder(): string | undefined {
  try {
    if (root === undefined) {
      const created = mkdtempSync(join(temporaryFolder(), 'g-counter-explain-'));
      process.once('exit', () => {
        try {
          // A node that has just been killed may still add a file.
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
