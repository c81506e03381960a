/**
 * Runs the plan steps `load` and `burst`, in which clients send random requests from the workload's generator.
 *
 * `load` sends requests at the course's rate for a given time. `burst` sends a given number of requests as fast as the
 * nodes answer. In both, several clients send at the same moment, to expose races between the threads of a node.
 */
import { pause, within } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import { below, shuffled } from '../../common/sim/random.ts';
import type { RunOptions } from './options.ts';
import type { GeneratedStep } from './trace.ts';
import { Worker, type WorkerPorts } from './worker.ts';
import type { Script } from './workload.ts';

/** The minimum time that a burst is given to complete its requests before it is abandoned. */
const BURST_MS = 1500;
/**
 * If the nodes send messages to other servers, a burst only continues beyond `BURST_MS` while it is fast enough to
 * complete within this time. Such programs are also tested by a long `load`, so the burst matters less for them.
 */
const WHOLE_BURST_MS = 6000;

type Burst = Extract<GeneratedStep, { f: 'burst' }>;

export class Load {
  readonly #step: GeneratedStep;
  readonly #ports: WorkerPorts;
  readonly #options: RunOptions;
  readonly #random: Random;
  readonly #script: Script;
  readonly #workers: readonly Worker[];
  readonly #idle: Set<Worker>;
  #onIdle: () => void = () => {};

  constructor(
    step: GeneratedStep,
    options: RunOptions,
    random: Random,
    ports: Omit<WorkerPorts, 'concurrency'>,
  ) {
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
   * Runs the step. Resolves with true if the run can continue to its final reads, and with false if `isOver` ended the
   * step early or a burst ran out of time. `haveSent` returns whether any node has sent a message to another node or to
   * a service.
   */
  apply(isOver: () => boolean, haveSent: () => boolean): Promise<boolean> {
    return this.#step.f === 'load'
      ? this.atRate(this.#step.ms, isOver)
      : this.#atOnce(this.#step, isOver, haveSent);
  }

  /** Sends requests at the course's rate for `ms`, and waits for their outcomes. Resolves with false if `isOver` ended it. */
  async atRate(ms: number, isOver: () => boolean): Promise<boolean> {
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
      // Each answered request extends the deadline. Some duplicate ids only appear after as many requests as the course
      // sends, so a busy machine must not cut the burst short.
      const eachMs = haveSent() ? WHOLE_BURST_MS / requests : 1000 / this.#options.rate;
      const earnedMs = clients === undefined ? (begun - this.#open) * eachMs : 0;
      return startMs + Math.max(BURST_MS, earnedMs) - clock.nowMs();
    };
    while (begun < requests || this.#open > 0) {
      // When time is up, do not wait for the requests in progress. An overloaded node may take very long to answer
      // them.
      if (isOver() || leftMs() <= 0) return false;
      begun += this.#begin(requests - begun);
      if (this.#open > 0) await within(clock, Math.max(1, leftMs()), this.#untilIdle(), () => {});
      await pause(clock, 0);
    }
    return true;
  }

  /** Makes up to `most` randomly chosen idle clients send their next request. Returns how many did. */
  #begin(most: number): number {
    const workers = shuffled(this.#random, [...this.#idle]).slice(0, most);
    for (const worker of workers) {
      this.#idle.delete(worker);
      void this.#script.next(worker).then(() => {
        this.#idle.add(worker);
        this.#onIdle();
      });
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

  /** Runs the workload's final operations, with one client for each node. */
  async finish(): Promise<void> {
    const workers = this.#workers.slice(0, this.#options.nodeIds.length);
    await Promise.all(workers.map(async (worker) => this.#script.final?.(worker)));
  }

  cutShort(): void {
    Worker.cutShort(this.#workers);
  }
}
