/**
 * Plays the steps `load` and `burst`: clients send what the workload's generator draws.
 *
 * Several clients begin at the same moment, so that a node finds their requests together and its threads meet.
 */
import { pause, within } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import { below, shuffled } from '../../common/sim/random.ts';
import type { RunOptions } from './options.ts';
import type { Generated } from './trace.ts';
import { Worker, type WorkerPorts } from './worker.ts';
import type { Script } from './workload.ts';

/** A burst lasts at least so long, unless it is complete. */
const BURST_MS = 1500;
/** Nodes that send messages have had a long load beside the burst, so it goes on only if it can be complete in this time. */
const WHOLE_BURST_MS = 6000;

export class Load {
  readonly #step: Generated;
  readonly #ports: WorkerPorts;
  readonly #options: RunOptions;
  readonly #random: Random;
  readonly #script: Script;
  readonly #workers: readonly Worker[];

  constructor(step: Generated, options: RunOptions, random: Random, ports: Omit<WorkerPorts, 'concurrency'>) {
    const clients = step.f === 'burst' ? step.clients : undefined;
    const concurrency = clients === undefined ? options.concurrency : clients * options.nodeIds.length;
    this.#step = step;
    this.#ports = { ...ports, concurrency };
    this.#options = { ...options, concurrency };
    this.#random = random;
    this.#script = ports.workload.generator(this.#options, random, ports.clock);
    this.#workers = Array.from({ length: concurrency }, (_, process) => new Worker(process, this.#ports));
  }

  /**
   * Resolves with whether the run can go on to its final reads. It cannot after `isOver`, or if a burst ran out of time.
   * `haveSent` tells whether the nodes have sent a message to a server.
   */
  async apply(isOver: () => boolean, haveSent: () => boolean): Promise<boolean> {
    const [step, random, { clock }] = [this.#step, this.#random, this.#ports];
    const isBurst = step.f === 'burst';
    const startMs = clock.nowMs();
    let left = isBurst ? step.requests : Infinity;
    const lengthMs = (): number => {
      if (!isBurst) return step.ms;
      if (step.clients !== undefined) return BURST_MS;
      const answered = step.requests - left - this.#workers.length + idle.size;
      // Only the course's number of requests shows ids that repeat, and a busy machine must not cut that short.
      const eachMs = haveSent() ? WHOLE_BURST_MS / step.requests : 1000 / this.#options.rate;
      return Math.max(BURST_MS, answered * eachMs);
    };
    const leftMs = (): number => startMs + lengthMs() - clock.nowMs();
    const idle = new Set(this.#workers);
    let onIdle: () => void = () => {};
    // Nodes may take very long for the requests of a burst, so nobody waits for those that are open at its end.
    const untilIdle = (): Promise<void> => {
      const idled = new Promise<void>((resolve) => (onIdle = resolve));
      return isBurst ? within(clock, Math.max(1, leftMs()), idled, () => {}) : idled;
    };
    let dueMs = clock.nowMs();
    while (left > 0 && leftMs() > 0) {
      if (isOver()) return false;
      const size = Math.min(left, isBurst ? idle.size : 1 + below(random, idle.size));
      for (const worker of shuffled(random, [...idle]).slice(0, size)) {
        idle.delete(worker);
        left--;
        void this.#script.next(worker).then(() => idle.add(worker) && onIdle());
      }
      if (!isBurst) dueMs += (2000 * random.next() * size) / this.#options.rate;
      if (idle.size === 0) await untilIdle();
      dueMs = Math.max(dueMs, clock.nowMs());
      await pause(clock, Math.max(0, Math.min(dueMs - clock.nowMs(), leftMs())));
    }
    while (idle.size < this.#workers.length) {
      if (isOver() || (isBurst && leftMs() <= 0)) return false;
      await untilIdle();
    }
    return left === 0 || !isBurst;
  }

  /** Whether the workload ends with final operations. */
  get hasFinal(): boolean {
    return this.#script.final !== undefined;
  }

  /** Lets one client at each node do its final operations. */
  async finish(): Promise<void> {
    const workers = this.#workers.slice(0, this.#options.nodeIds.length);
    await Promise.all(workers.map(async (worker) => this.#script.final?.(worker)));
  }

  cutShort(): void {
    Worker.cutShort(this.#workers);
  }
}
