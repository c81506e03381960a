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

type Burst = Extract<Generated, { f: 'burst' }>;

export class Load {
  readonly #step: Generated;
  readonly #ports: WorkerPorts;
  readonly #options: RunOptions;
  readonly #random: Random;
  readonly #script: Script;
  readonly #workers: readonly Worker[];
  readonly #idle: Set<Worker>;
  #onIdle: () => void = () => {};

  constructor(step: Generated, options: RunOptions, random: Random, ports: Omit<WorkerPorts, 'concurrency'>) {
    const clients = step.f === 'burst' ? step.clients : undefined;
    const concurrency = clients === undefined ? options.concurrency : clients * options.nodeIds.length;
    this.#step = step;
    this.#ports = { ...ports, concurrency };
    this.#options = { ...options, concurrency };
    this.#random = random;
    this.#script = ports.workload.generator(this.#options, random, ports.clock);
    this.#workers = Array.from({ length: concurrency }, (_, process) => new Worker(process, this.#ports));
    this.#idle = new Set(this.#workers);
  }

  /**
   * Resolves with whether the run can go on to its final reads. It cannot after `isOver`, or if a burst ran out of time.
   * `haveSent` tells whether the nodes have sent a message to a server.
   */
  apply(isOver: () => boolean, haveSent: () => boolean): Promise<boolean> {
    return this.#step.f === 'load'
      ? this.#atRate(this.#step.ms, isOver)
      : this.#atOnce(this.#step, isOver, haveSent);
  }

  async #atRate(ms: number, isOver: () => boolean): Promise<boolean> {
    const { clock } = this.#ports;
    const endMs = clock.nowMs() + ms;
    for (let dueMs = clock.nowMs(); clock.nowMs() < endMs;) {
      if (isOver()) return false;
      const size = this.#begin(1 + below(this.#random, this.#idle.size));
      dueMs += (2000 * this.#random.next() * size) / this.#options.rate;
      if (this.#idle.size === 0) await this.#untilIdle();
      dueMs = Math.max(dueMs, clock.nowMs());
      await pause(clock, Math.max(0, Math.min(dueMs, endMs) - clock.nowMs()));
    }
    while (this.#open > 0 && !isOver()) await this.#untilIdle();
    return this.#open === 0;
  }

  async #atOnce(
    { requests, clients }: Burst,
    isOver: () => boolean,
    haveSent: () => boolean,
  ): Promise<boolean> {
    const { clock } = this.#ports;
    const startMs = clock.nowMs();
    let begun = 0;
    const leftMs = (): number => {
      // Only the course's number of requests shows ids that repeat, and a busy machine must not cut that short.
      const eachMs = haveSent() ? WHOLE_BURST_MS / requests : 1000 / this.#options.rate;
      const earnedMs = clients === undefined ? (begun - this.#open) * eachMs : 0;
      return startMs + Math.max(BURST_MS, earnedMs) - clock.nowMs();
    };
    while (begun < requests || this.#open > 0) {
      // Nodes may take very long for the requests of a burst, so nobody waits for those that are open at its end.
      if (isOver() || leftMs() <= 0) return false;
      begun += this.#begin(requests - begun);
      if (this.#open > 0) await within(clock, Math.max(1, leftMs()), this.#untilIdle(), () => {});
      await pause(clock, 0);
    }
    return true;
  }

  /** Lets up to so many idle clients begin a request, and returns how many did. */
  #begin(most: number): number {
    const workers = shuffled(this.#random, [...this.#idle]).slice(0, most);
    for (const worker of workers) {
      this.#idle.delete(worker);
      void this.#script.next(worker).then(() => this.#idle.add(worker) && this.#onIdle());
    }
    return workers.length;
  }

  #untilIdle(): Promise<void> {
    return new Promise((resolve) => (this.#onIdle = resolve));
  }

  get #open(): number {
    return this.#workers.length - this.#idle.size;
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
