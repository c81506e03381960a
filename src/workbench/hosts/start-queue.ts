/**
 * Limits how many processes of the program under test are starting at the same time.
 *
 * A JVM needs about a second of CPU time before it reads its input, and `explain` has many runs in progress at once. If
 * all their nodes started together, none would answer `init` within 10 s, and a correct program would fail. So each
 * process waits here for a slot, and holds that slot until it writes its first message or ends.
 */
import type { Clock, Timer } from '../../common/runtime/clock.ts';
import { Gate } from '../../common/sim/process-clock.ts';
import type { HostEvents } from './host.ts';
import type { ProcessHost, StartProcess } from './process-host.ts';

/**
 * A node may stay silent until it hears from another node of its run, which may still be in the queue. So if a process
 * holds its slot for this long, the remaining nodes of its run are started without a slot being free.
 */
export const MAX_SILENT_MS = 4000;

/** A process that may still be waiting for its slot. Messages that are delivered in the meantime are buffered. */
export interface QueuedProcess extends ProcessHost {
  /** Calls `listener` when the process has been spawned, or immediately if that has already happened. */
  whenSpawned(listener: () => void): void;
  /** Frees the slot, for a caller that can see that the process has finished starting although it wrote nothing. */
  releaseSlot(): void;
}

export type StartQueued = (nodeId: string, events: HostEvents) => QueuedProcess;

interface Entry {
  /** Shared by all processes of one run. */
  readonly run: { priority: number };
  readonly spawn: () => void;
}

export class StartQueue {
  readonly #limit: number;
  readonly #clock: Clock;
  #waiting: Entry[] = [];
  /** The processes that hold a slot, each with its timer for `MAX_SILENT_MS`. */
  readonly #starting = new Map<Entry, Timer>();

  constructor(limit: number, clock: Clock) {
    this.#limit = limit;
    this.#clock = clock;
  }

  /** Returns the function that starts the nodes of one run. Runs with a higher `priority` get their slots first. */
  forRun(startProcess: StartProcess, priority = 0): StartQueued {
    const run = { priority };
    return (nodeId, events) => {
      let host: ProcessHost | undefined;
      const spawned = new Gate();
      spawned.close();
      const releaseSlot = (): void => this.#remove(entry);
      const spawn = (): void => {
        host = startProcess(nodeId, {
          ...events,
          onMessage(message) {
            events.onMessage(message);
            releaseSlot();
          },
          onEnd(text, exit) {
            events.onEnd(text, exit);
            releaseSlot();
          },
        });
        spawned.open();
      };
      const entry = { run, spawn };
      this.#waiting.push(entry);
      this.#fillSlots();
      return {
        pid: () => host?.pid(),
        whenSpawned: (listener) => spawned.pass(listener),
        releaseSlot,
        deliver: (message) => spawned.pass(() => host?.deliver(message)),
        flush: () => spawned.pass(() => host?.flush()),
        pause: () => spawned.pass(() => host?.pause()),
        resume: () => spawned.pass(() => host?.resume()),
        unfinished: () => host?.unfinished?.(),
        lastError: () => host?.lastError?.(),
        async kill() {
          if (host !== undefined) await host.kill();
          releaseSlot();
        },
      };
    };
  }

  #remove(entry: Entry): void {
    const timer = this.#starting.get(entry);
    if (timer === undefined) {
      this.#waiting = this.#waiting.filter((other) => other !== entry);
      return;
    }
    timer.cancel();
    this.#starting.delete(entry);
    this.#fillSlots();
  }

  #fillSlots(): void {
    while (this.#starting.size < this.#limit) {
      const highest = Math.max(...this.#waiting.map(({ run }) => run.priority));
      const next = this.#waiting.find(({ run }) => run.priority === highest);
      if (next === undefined) return;
      this.#spawn(next);
    }
  }

  #spawn(entry: Entry): void {
    const { run } = entry;
    // The first node's timers are running from now on, so no other run may get ahead of the rest of its cluster.
    run.priority = Infinity;
    this.#waiting = this.#waiting.filter((other) => other !== entry);
    entry.spawn();
    const timer = this.#clock.after(MAX_SILENT_MS, () => {
      for (const other of this.#waiting.filter((each) => each.run === run)) this.#spawn(other);
    });
    this.#starting.set(entry, timer);
  }
}
