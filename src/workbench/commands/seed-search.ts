/**
 * Simulates many seeds in parallel to find a seed that fails.
 *
 * If a seed fails, the search describes the run and prints the command that repeats it. It then shrinks the run's
 * options, and shows the smallest run that it finds that still fails.
 */
import { availableParallelism } from 'node:os';
import { parentPort, Worker } from 'node:worker_threads';
import type { Clock } from '../../common/runtime/clock.ts';
import { fold } from '../../common/runtime/fold.ts';
import type { Log } from '../../common/runtime/log.ts';
import { type Screen, StatusLine } from '../../common/runtime/status-line.ts';

/** The functions that the search needs for one kind of simulated run, whose options are derived from a seed. */
export interface Simulated<Options> {
  /** Returns the randomly chosen options for a seed. */
  readonly drawn: (seed: number) => Options;
  /** Describes a run in one line. */
  readonly describe: (options: Options) => string;
  /** Returns the command that simulates exactly this run. */
  readonly commandFor: (options: Options) => string;
  /** Yields versions of the options that are one step simpler, such as with fewer nodes or fewer faults. */
  readonly smaller: (options: Options) => Iterable<Options>;
  readonly fails: (options: Options) => Promise<boolean>;
  /** Simulates a run and prints its results. */
  readonly show: (options: Options) => Promise<unknown>;
  /** The statement to print after `VALID` if no seed fails. */
  readonly claim: string;
}

/**
 * Simulates the seeds, and shrinks and prints the lowest seed that failed. Resolves with true if all seeds passed,
 * false if any failed, and `unknown` if the search was interrupted before any failed.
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

/**
 * The number of seeds to try for each simplification. Changing an option changes all later random choices, so the bug
 * may no longer appear with the original seed.
 */
const SEEDS_PER_ATTEMPT = 8;
const MAX_RUNS = 400;

/**
 * Shrinks the options of a failing run, and returns the simplest options found for which `fails` still resolves with
 * true. `smaller` yields the options that are one step simpler, with the greatest simplification first.
 *
 * The search is greedy: it takes the first simplification that still fails, and repeats until there is none. The number
 * of runs is limited, so the result always fails but may not be the smallest possible.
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

  const shrinkOnce = async (options: Options): Promise<Options | undefined> => {
    for (const candidate of smaller(options)) {
      const found = await failingSeed(candidate);
      if (found !== undefined) return found;
    }
    return undefined;
  };

  let smallest = failing;
  for (;;) {
    const simpler = await shrinkOnce(smallest);
    if (simpler === undefined) return smallest;
    smallest = simpler;
  }
}

/** The range of seeds to simulate, and the settings of the search. */
export interface SeedSearch {
  /** The path of the script that each worker thread runs. The script must call `serveSeeds`. */
  readonly program: string;
  /** The `workerData` of each thread. */
  readonly task: unknown;
  readonly first: number;
  readonly count: number;
  /** Whether to go on after a seed has failed. */
  readonly keepGoing: boolean;
  readonly clock: Clock;
  readonly log: Log;
  /** Where progress is shown. On a terminal, a single line is redrawn. */
  readonly progress: Screen;
  /** Aborting this signal ends the search early. */
  readonly stop: AbortSignal;
}

const SEEDS_PER_PROGRESS_LINE = 500;

/**
 * Simulates many seeds, with one worker thread per core. Each thread runs `options.program` and simulates one seed at a
 * time. Seeds are handed out in ascending order, but threads finish in any order, so the first failure to be reported
 * is not always the lowest failing seed.
 *
 * Resolves with the seeds that failed, in the order in which they were reported. If the search is interrupted, it
 * resolves with the failures so far. Rejects if a thread throws an error.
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
    // Erase the progress line only after all threads have ended, because a late report would draw it again.
    line?.erase();
  }
  log(status());
  return failures;
}

/** A worker thread that simulates one seed at a time. */
class Thread {
  readonly #worker: Worker;
  readonly #hasExited: Promise<unknown>;

  constructor(program: string, task: unknown) {
    // bin/g-counter runs the workbench instead of the node only if it is given a command, so pass `simulate`.
    this.#worker = new Worker(program, { argv: ['simulate'], workerData: task });
    this.#hasExited = new Promise((resolve) => this.#worker.once('exit', resolve));
  }

  /** Simulates one seed on this thread. Resolves with undefined if the thread is terminated before it has a result. */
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
    // In Node 26, `terminate()` may never resolve if the thread is already exiting, so also wait for its exit event.
    await Promise.race([this.#worker.terminate(), this.#hasExited]);
  }
}

/** The result of simulating one seed, which a worker thread sends to the main thread. */
interface SeedReport {
  readonly seed: number;
  readonly valid: boolean;
  readonly operations: number;
}

export type SimulateSeed = (seed: number) => Promise<SeedReport>;

/** Runs in a worker thread: simulates each seed that the main thread sends, and replies with the result. */
export function serveSeeds(simulateSeed: SimulateSeed): void {
  // A rejection means a bug in the workbench. It is left unhandled, so that it ends the thread and the search.
  parentPort?.on('message', (seed: number) => {
    void simulateSeed(seed).then((report) => parentPort?.postMessage(report));
  });
}
