/**
 * Limits how many processes of the program under test are starting at the same time.
 *
 * A JVM needs about a second of CPU time before it reads its input, and `explain` has many runs in progress at once. If
 * all their nodes started together, none would answer `init` within 10 s, and a correct program would fail. So a run
 * waits here until fewer processes than the limit are starting. A process counts as starting until it writes its first
 * message or ends.
 *
 * The nodes of one run then start together, as they do under Maelstrom, even if that exceeds the limit. Otherwise the
 * first nodes would wait seconds for the last, and a timer that expects `topology` soon after `init` would fire too early.
 */
import { Gate } from '../../common/sim/process-clock.ts';
import type { HostEvents } from './host.ts';
import type { ProcessHost, StartProcess } from './process-host.ts';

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
  readonly run: { readonly priority: number; hasBegun: boolean };
  readonly spawn: () => void;
}

export class StartQueue {
  readonly #limit: number;
  #waiting: Entry[] = [];
  /** The processes that hold a slot. */
  readonly #starting = new Set<Entry>();

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Returns the function that starts the nodes of one run. Runs with a higher `priority` begin first. */
  forRun(startProcess: StartProcess, priority = 0): StartQueued {
    const run = { priority, hasBegun: false };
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
    if (this.#starting.delete(entry)) this.#fillSlots();
    else this.#waiting = this.#waiting.filter((other) => other !== entry);
  }

  #fillSlots(): void {
    for (let next = this.#next(); next !== undefined; next = this.#next()) {
      this.#waiting.splice(this.#waiting.indexOf(next), 1);
      next.run.hasBegun = true;
      this.#starting.add(next);
      next.spawn();
    }
  }

  /** Returns the next process that may be spawned now, or undefined if there is none. */
  #next(): Entry | undefined {
    const sibling = this.#waiting.find(({ run }) => run.hasBegun);
    if (sibling !== undefined || this.#starting.size >= this.#limit) return sibling;
    const highest = Math.max(...this.#waiting.map(({ run }) => run.priority));
    return this.#waiting.find(({ run }) => run.priority === highest);
  }
}
