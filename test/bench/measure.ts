/** Measures closed loops of requests, and compares contenders in alternating rounds. */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { setTimeout as pass } from 'node:timers/promises';

/** A load of `atOnce` concurrent clients, each of which sends its next request as soon as the last one is answered. */
export interface ClosedLoop {
  readonly atOnce: number;
  readonly durationMs: number;
  /** The processes that serve the requests, whose CPU time is measured. */
  readonly pids: readonly number[];
  /**
   * Sends request number `n`. `client` is an index below `atOnce`, and each client has one request in progress at a
   * time.
   */
  readonly request: (n: number, client: number) => Promise<unknown> | undefined;
}

export interface Figures {
  /** The number of all requests, including those that were answered after the duration had ended. */
  readonly requests: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** The CPU time of the serving processes per request, in microseconds. */
  readonly engineUs: number;
  /** The CPU time of this process, which sends the requests, per request. */
  readonly ownUs: number;
}

/**
 * Runs a closed loop. The rate counts the requests that are answered within the duration. Waits for the other requests
 * too.
 */
export async function closedLoop({ atOnce, durationMs, pids, request }: ClosedLoop): Promise<Figures> {
  let sent = 0;
  const latenciesMs: number[] = [];
  const engineBeforeUs = processorUs(pids);
  const ownBefore = process.cpuUsage();
  const startMs = performance.now();
  const drive = async (client: number): Promise<void> => {
    for (let nowMs = performance.now(); nowMs < startMs + durationMs;) {
      await request(sent++, client);
      const answeredMs = performance.now();
      latenciesMs.push(answeredMs - nowMs);
      nowMs = answeredMs;
    }
  };
  const all = Promise.all(Array.from({ length: atOnce }, (_, client) => drive(client)));
  await Promise.race([pass(durationMs), all]);
  const seconds = (performance.now() - startMs) / 1000;
  const { user, system } = process.cpuUsage(ownBefore);
  const engineUs = processorUs(pids) - engineBeforeUs;
  const inTime = latenciesMs.length;
  // Waits for the slow requests, so that the latencies include them.
  await all;
  return {
    requests: sent,
    perSecond: inTime / seconds,
    ...latencies(latenciesMs),
    engineUs: engineUs / inTime,
    ownUs: (user + system) / inTime,
  };
}

/** Returns the total CPU time of the processes in microseconds, or 0 on a system without Linux's /proc. */
export const processorUs = (pids: readonly number[]): number =>
  pids.flatMap(threadsUs).reduce((sum, threadUs) => sum + threadUs, 0);

/** Returns the CPU time of each thread. Linux reports the time of a whole process only in ticks of 10 ms. */
function threadsUs(pid: number): number[] {
  const tasks = `/proc/${pid}/task`;
  if (!existsSync(tasks)) return [];
  return readdirSync(tasks).map((thread) => {
    const [nanoseconds] = readFileSync(`${tasks}/${thread}/schedstat`, 'utf8').split(' ');
    return Number(nanoseconds) / 1000;
  });
}

/**
 * Runs the measurements in alternating rounds, so that other load on the machine affects all of them equally. Every
 * second round runs in reverse order, because each measurement leaves some garbage for the next to collect. Resolves
 * with the results of all rounds for each measurement.
 */
export async function inTurns<Result>(
  rounds: number,
  measures: readonly (() => Promise<Result>)[],
): Promise<Result[][]> {
  const results = measures.map((): Result[] => []);
  for (let round = 0; round < rounds; round++) {
    const inOrder = [...measures.entries()];
    for (const [index, measure] of round % 2 === 0 ? inOrder : inOrder.toReversed()) {
      results[index]?.push(await measure());
    }
  }
  return results;
}

/**
 * Measures the contenders in alternating rounds. Prints the medians of each, and the first one's throughput relative to
 * it.
 */
export async function compare(
  rounds: number,
  contenders: Readonly<Record<string, () => Promise<Figures>>>,
): Promise<void> {
  const results = await inTurns(rounds, Object.values(contenders));
  const [first = []] = results;
  for (const [index, name] of Object.keys(contenders).entries()) {
    const figures = results[index] ?? [];
    print(name, figuresText(medians(figures)));
    if (index > 0) print('  the first answers', `${ratio(first, figures).toFixed(2)} times as many`);
  }
}

/** Returns the median. For an even number of values, returns the larger of the two in the middle. */
export const median = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[values.length >> 1] ?? NaN;

/** Returns the median and the 99th percentile of latencies. */
export function latencies(allMs: readonly number[]): { readonly p50Ms: number; readonly p99Ms: number } {
  const sorted = Float64Array.from(allMs).toSorted();
  const at = (share: number): number => sorted[Math.floor(sorted.length * share)] ?? NaN;
  return { p50Ms: at(0.5), p99Ms: at(0.99) };
}

/** Returns the median of each figure over the rounds. */
export function medians(rounds: readonly Figures[]): Figures {
  const of = (figure: keyof Figures): number => median(rounds.map((figures) => figures[figure]));
  return {
    requests: of('requests'),
    perSecond: of('perSecond'),
    p50Ms: of('p50Ms'),
    p99Ms: of('p99Ms'),
    engineUs: of('engineUs'),
    ownUs: of('ownUs'),
  };
}

/** Divides each figure in `one` by the figure of the same round in `other`. */
export const ratios = (one: readonly number[], other: readonly number[]): number[] =>
  one.map((figure, index) => figure / (other[index] ?? NaN));

/** Returns the throughput of `one` divided by that of `other`, as the median over the rounds. */
export const ratio = (one: readonly Figures[], other: readonly Figures[]): number =>
  median(ratios(rates(one), rates(other)));

export const rates = (rounds: readonly Figures[]): number[] => rounds.map(({ perSecond }) => perSecond);

const figuresText = ({ perSecond, p50Ms, p99Ms, engineUs, ownUs }: Figures): string =>
  [
    `${round(perSecond)}/s`,
    `p50 ${p50Ms.toFixed(1)} ms`,
    `p99 ${p99Ms.toFixed(1)} ms`,
    `CPU ${round(engineUs)} us there`,
    `${round(ownUs)} us here`,
  ].join(', ');

export const round = (value: number): string => Math.round(value).toLocaleString('en');
export const print = (what: string, figure: string): void => console.log(`${what.padEnd(64)} ${figure}`);
