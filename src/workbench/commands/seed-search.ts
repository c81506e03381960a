/**
 * Searches many seeds for one that fails, and explains it.
 *
 * It says what ran, prints the command that repeats it, and shows the smallest run found that still fails.
 */
import { availableParallelism } from 'node:os';
import { parentPort, Worker } from 'node:worker_threads';
import type { Clock } from '../../common/runtime/clock.ts';
import { fold } from '../../common/runtime/fold.ts';
import type { Log } from '../../common/runtime/log.ts';
import { type Screen, StatusLine } from '../../common/runtime/status-line.ts';

/** A kind of run that seeds determine: how to describe, simplify and show it. */
export interface Simulated<Options> {
  /** Returns the options that a seed draws. */
  readonly drawn: (seed: number) => Options;
  /** Describes a run in one line. */
  readonly describe: (options: Options) => string;
  /** Returns the command that simulates exactly this run. */
  readonly commandFor: (options: Options) => string;
  /** Yields each way to make a run simpler. */
  readonly smaller: (options: Options) => Iterable<Options>;
  readonly fails: (options: Options) => Promise<boolean>;
  /** Simulates a run and prints its results. */
  readonly show: (options: Options) => Promise<unknown>;
  /** The claim that a search without failures supports. */
  readonly claim: string;
}

/**
 * Resolves with whether all seeds passed, or `unknown` if the search was stopped before any failed. Explains the
 * smallest seed that failed.
 */
export async function search<Options extends { readonly seed: number }>(
  seeds: SeedSearch,
  { drawn, describe, commandFor, smaller, fails, show, claim }: Simulated<Options>,
): Promise<boolean | 'unknown'> {
  const { count, log, stop } = seeds;
  const failures = await simulateSeeds(seeds);
  if (failures.length === 0) {
    log(
      stop.aborted
        ? 'UNKNOWN: interrupted; until then, no seed had failed'
        : `VALID: ${count} seeds, ${claim}`,
    );
    return stop.aborted ? 'unknown' : true;
  }
  const failing = drawn(Math.min(...failures));
  const heading = fold(`seed ${failing.seed} fails: ${describe(failing)}`).join('\n');
  log(`\n${heading}\nto see it again:\n  ${commandFor(failing)}\n`);
  const smallest = await shrink(failing, smaller, async (options) => !stop.aborted && (await fails(options)));
  if (stop.aborted) {
    log(`interrupted while shrinking; the smallest run so far that still fails:\n  ${commandFor(smallest)}`);
    return false;
  }
  log('shrunk to the smallest run that still fails:');
  await show(smallest);
  log(`to see it again:\n  ${commandFor(smallest)}`);
  return false;
}

/** Smaller options change every draw after them, so each gets a few seeds to fail with. */
const SEEDS_PER_ATTEMPT = 8;
const MAX_RUNS = 400;

/**
 * Returns the smallest options found under which `fails` still resolves with true, starting from `failing`, under
 * which it does. `smaller` yields each way to simplify options by one step, the greatest simplification first.
 *
 * It keeps the first simplification that still fails, until none does. The number of runs is bounded, so the result
 * fails, but need not be the smallest that does.
 */
export async function shrink<Options extends { readonly seed: number }>(
  failing: Options,
  smaller: (options: Options) => Iterable<Options>,
  fails: (options: Options) => Promise<boolean>,
): Promise<Options> {
  let runs = 0;
  const failingSeed = async (options: Options): Promise<Options | undefined> => {
    for (let attempt = 0; attempt < SEEDS_PER_ATTEMPT && runs < MAX_RUNS; attempt++, runs++) {
      const candidate = { ...options, seed: failing.seed + attempt };
      if (await fails(candidate)) return candidate;
    }
    return undefined;
  };

  let smallest = failing;
  for (let found: Options | undefined = failing; found !== undefined;) {
    smallest = found;
    found = undefined;
    for (const candidate of smaller(smallest)) {
      found = await failingSeed(candidate);
      if (found !== undefined) break;
    }
  }
  return smallest;
}

/** The seeds to simulate, and how. */
export interface SeedSearch {
  /** The path of the program that each thread runs; there, it must call `serveSeeds`. */
  readonly program: string;
  /** The `workerData` of each thread. */
  readonly task: unknown;
  readonly first: number;
  readonly count: number;
  /** Whether to go on after a seed has failed. */
  readonly keepGoing: boolean;
  readonly clock: Clock;
  readonly log: Log;
  /** Shows progress, in one line that is redrawn if this is a terminal. */
  readonly progress: Screen;
  /** Ends the search early. */
  readonly stop: AbortSignal;
}

const SEEDS_PER_PROGRESS_LINE = 500;

/**
 * Simulates many seeds on all cores. Each thread runs this very program and simulates one seed at a time
 * (`serveSeeds`). Seeds are handed out in ascending order, so a failure that ends the search is among the first, if
 * not always the first.
 *
 * Resolves with the seeds that failed, in the order in which they did; if the search was stopped, with those so far.
 * Rejects if the workbench itself fails.
 */
export async function simulateSeeds(options: SeedSearch): Promise<number[]> {
  const { program, task, first, count, keepGoing, clock, log, progress, stop } = options;
  const threads = Math.min(availableParallelism(), count);
  log(`simulating ${count} seeds from ${first}, on ${threads} threads`);
  const startedMs = clock.nowMs();
  const failures: number[] = [];
  let [done, operations] = [0, 0];
  const status = (): string => {
    const seedsPerSecond = (1000 * done) / (clock.nowMs() - startedMs);
    return `${done} of ${count} seeds, ${operations} operations, ${seedsPerSecond.toFixed(1)} seeds/s, ${failures.length} failed`;
  };

  let next = first;
  const isOver = (): boolean => next >= first + count || stop.aborted || (failures.length > 0 && !keepGoing);
  const line = progress.isTTY ? new StatusLine(progress) : undefined;
  const pool = Array.from({ length: threads }, () => new Thread(program, task));
  const endAll = (): Promise<unknown> => Promise.all(pool.map((thread) => thread.end()));
  const interrupt = (): void => void endAll();
  stop.addEventListener('abort', interrupt);
  try {
    await Promise.all(
      pool.map(async (thread) => {
        while (!isOver()) {
          const report = await thread.simulate(next++);
          if (report === undefined) return;
          done++;
          operations += report.operations;
          if (!report.valid) {
            failures.push(report.seed);
            line?.erase();
            if (keepGoing) log(`seed ${report.seed} fails`);
          }
          if (line !== undefined) line.show(status());
          else if (done % SEEDS_PER_PROGRESS_LINE === 0) progress.write(`${status()}\n`);
        }
        await thread.end();
      }),
    );
  } finally {
    stop.removeEventListener('abort', interrupt);
    await endAll();
    // Erased last: until a thread has ended, it can report a seed, which is shown.
    line?.erase();
  }
  log(status());
  return failures;
}

/** Simulates one seed at a time. */
class Thread {
  readonly #worker: Worker;
  readonly #hasExited: Promise<unknown>;

  constructor(program: string, task: unknown) {
    // By its command, bin/g-counter knows that it is the workbench.
    this.#worker = new Worker(program, { argv: ['simulate'], workerData: task });
    this.#hasExited = new Promise((resolve) => this.#worker.once('exit', resolve));
  }

  /** Resolves with undefined if the thread has been ended. */
  simulate(seed: number): Promise<SeedReport | undefined> {
    return new Promise((resolve, reject) => {
      const onExit = (): void => settle();
      const settle = (report?: SeedReport): void => {
        this.#worker.off('error', reject).off('exit', onExit).removeAllListeners('message');
        resolve(report);
      };
      this.#worker.once('error', reject);
      this.#worker.once('message', settle);
      this.#worker.once('exit', onExit);
      this.#worker.postMessage(seed);
    });
  }

  async end(): Promise<void> {
    // In Node 26, this may never resolve for a thread that is about to end by itself.
    await Promise.race([this.#worker.terminate(), this.#hasExited]);
  }
}

/** A thread's report on one seed. */
interface SeedReport {
  readonly seed: number;
  readonly valid: boolean;
  readonly operations: number;
}

export type SimulateSeed = (seed: number) => Promise<SeedReport>;

/** Simulates the seeds that the pool sends to this thread, one after the other. */
export function serveSeeds(simulateSeed: SimulateSeed): void {
  // A rejection ends the thread, and the search with it: the workbench itself is at fault.
  parentPort?.on('message', (seed: number) => {
    void simulateSeed(seed).then((report) => parentPort?.postMessage(report));
  });
}
