/**
 * Computes the verdicts and statistics of a run, which are written to results.json.
 *
 * The field names of `Results` are part of that file format, so they must not change.
 */
import type { Message } from '../../common/message.ts';
import type { MessageCounts } from '../../common/sim/network.ts';
import { type Cause, causesFrom } from '../causes/causes.ts';
import { ADVICE_BY_ANOMALY } from '../causes/general-advice.ts';
import { LIMIT_REMEDIES } from '../causes/remedies.ts';
import { errorOnStderr } from '../causes/stderr.ts';
import type { RunOptions } from '../run/options.ts';
import type { Run } from '../run/run.ts';
import type { Operation, Trace } from '../run/trace.ts';
import { duration } from '../run/words.ts';
import type { Check, Problem, Spread, Sums, Table } from './challenge.ts';
import { challengeOf } from './course.ts';
import { judge, type Verdict } from './verdicts.ts';

/** The content of results.json. */
export interface Results extends Partial<Sums> {
  /** Whether the program passed. Unlike `valid`, this is always a boolean, which is easier to use in scripts. */
  readonly passed: boolean;
  /** The verdict of the check that is named in `check`. */
  readonly valid: Verdict['valid'];
  /** The check that determines `passed`, `valid` and the exit status. */
  readonly check: Check;
  readonly verdicts: Readonly<Record<Check, Verdict>>;
  /** The program that was tested, and its arguments. */
  readonly program: readonly string[];
  /** Statistics for all operations together, and for each kind of request. */
  readonly stats: { readonly all: FunctionStats } & Readonly<Record<string, FunctionStats>>;
  readonly availability: { readonly valid: boolean; readonly okFraction: number };
  readonly messages: MessageCounts & {
    readonly perOperation: number;
    /** The number of messages between servers per client operation. */
    readonly serversPerOperation: number;
  };
  /** The name of the stage that the run belongs to, such as `3b`. */
  readonly challenge: string;
  /** The summary that is printed if the run is valid, such as `1000 values, and none was lost`. */
  readonly claim: string;
  /** How often each kind of anomaly was found. Absent for counters. */
  readonly anomalies?: Readonly<Record<string, number>>;
  readonly figures: Readonly<Record<string, unknown>>;
  readonly headline: Readonly<Record<string, string>>;
  /**
   * The operations per second that the clients achieved, the mean delay of the workbench's timers, and whether these
   * show that the machine was overloaded.
   */
  readonly pace: { readonly rate: number; readonly lagMs: number; readonly isOverloaded: boolean };
  /** The known mistakes that were recognized in the run, each with its remedy. */
  readonly diagnoses: readonly Cause[];
  /**
   * The smallest run that reproduces the failure. It is null if the search found none, and absent if there was no
   * search.
   */
  readonly smallest?: (SmallestRun & { readonly diagram: readonly Row[] }) | null;
  readonly options: Omit<RunOptions, 'faults'> & { readonly faults: readonly string[] };
}

/** Describes what was run, and what the run must achieve to pass. */
interface RunDescription {
  readonly options: RunOptions;
  readonly program: readonly string[];
  readonly check: Check;
  /** The share of operations that must succeed, from 0 to 1. */
  readonly availability?: number | undefined;
  /** The stage that the user selected with `--challenge`, if any. */
  readonly stage?: string | undefined;
}

/** A finished run of `test`, with its verdicts and everything that the report needs. */
export interface CheckedRun {
  readonly trace: Trace;
  /** The problems that the strict check found. */
  readonly problems: readonly Problem[];
  readonly results: Results;
  readonly tables: readonly Table[];
  readonly spread: Spread | undefined;
}

/** The measurements of a run that are not part of its trace. */
interface RunMeasurements extends Pick<Run, 'messageCounts' | 'lagMs'> {
  /**
   * The fraction of CPU time that was in use on this machine while the clients were active. Undefined for a simulated
   * run.
   */
  readonly busyShare?: number | undefined;
}

/** A run counts as too slow if it achieves less than this fraction of the requested rate. */
const KEPT_RATE = 0.85;
/** Above this CPU usage, a run that is too slow is attributed to the machine rather than to the program. */
const MAX_BUSY_SHARE = 0.9;
/**
 * If timers fire later than this on average, the machine counts as overloaded. On an idle machine, they are about 1 ms
 * late.
 */
const MAX_LAG_MS = 5;

export function checkRun(trace: Trace, run: RunMeasurements, described: RunDescription): CheckedRun {
  const { options, program, check, stage, availability: demand = 0 } = described;
  const { messageCounts, lagMs, busyShare = 0 } = run;
  const challenge = challengeOf(options);
  const kinds = Object.keys(challenge.requests);
  const regular = trace.operations.filter(({ extra }) => !extra);
  const operations = regular.filter(({ f }) => !challenge.requests[f]?.isFollowUp);
  const all = functionStats(operations);
  const perOperation = (count: number): number => (all.count === 0 ? 0 : count / all.count);
  const okFraction = all.count === 0 ? 1 : all.ok / all.count;
  const unavailable =
    okFraction >= demand
      ? []
      : [
          `only ${percent(okFraction)} of all operations succeeded, but --availability requires ${percent(demand)}`,
        ];
  const rate = (1000 * operations.filter(({ final }) => !final).length) / options.timeLimitMs;
  const isOverloaded = lagMs > MAX_LAG_MS || (busyShare > MAX_BUSY_SHARE && fallsShort(rate, options));
  const messagesPerOperation = perOperation(messageCounts.servers);
  const review = challenge.review({ trace, options, stage, messagesPerOperation, isOverloaded });
  const { claim = '', figures = {}, headline = {} } = review;
  const { verdicts, problems, anomalies } = judge(trace, challenge, review, unavailable);
  // Omit the tables and advice if the run stopped early, because they would be misleading.
  const { tables = [], spread, advice = [] } = trace.stopped === undefined ? review : {};
  const results: Results = {
    passed: verdicts[check].valid === true,
    valid: verdicts[check].valid,
    check,
    verdicts,
    program,
    stats: {
      all,
      ...Object.fromEntries(kinds.map((f) => [f, functionStats(regular.filter((each) => each.f === f))])),
    },
    availability: { valid: okFraction >= demand, okFraction },
    messages: {
      ...messageCounts,
      perOperation: perOperation(messageCounts.all),
      serversPerOperation: messagesPerOperation,
    },
    // Stages 3d and 3e have the same options, so only the name that the user gave distinguishes them.
    challenge: (challenge.hasLimits ? stage : undefined) ?? challenge.name,
    claim,
    ...(anomalies && { anomalies }),
    ...review.sums,
    figures,
    headline,
    pace: { rate, lagMs, isOverloaded },
    diagnoses: causesFrom(
      [...(verdicts.strict.valid === false ? errorOnStderr(trace) : []), ...advice],
      challenge.page,
    ),
    options: { ...options, faults: [...options.faults] },
  };
  return { trace, problems, results, tables, spread };
}

/** Whether some kind of request was sent but never succeeded. Maelstrom tolerates that for some kinds. */
export const hasFailingKind = ({ stats }: Results): boolean =>
  Object.values(stats).some(({ count, ok }) => count > 0 && ok === 0);

/**
 * Whether a broadcast has lost values, and the causes beside its smallest failing run only concern the limits of 3d or 3e.
 * The loss has to be presented first, because faster messages can hide it without fixing it.
 */
export function isLossBesideLimits({ anomalies, diagnoses, smallest }: Results): boolean {
  const others = diagnoses.filter(({ id }) => id !== smallest?.diagnosis);
  return (
    anomalies?.['lost'] !== undefined && others.length > 0 && others.every(({ id }) => id in LIMIT_REMEDIES)
  );
}

/** Returns the advice that precedes the causes of such a run, unless the smallest failing run explains the loss. */
export const adviceOnLoss = (results: Results): string | undefined =>
  isLossBesideLimits(results) && !results.smallest
    ? `Fix the lost values first. ${ADVICE_BY_ANOMALY.lost}`
    : undefined;

/** Returns the names of the kinds of request in a run, such as `add` and `read`. */
export const kindsIn = ({ stats }: Results): string[] => Object.keys(stats).filter((f) => f !== 'all');

/**
 * Whether the achieved rate is clearly below the requested rate. Requests are timed randomly, so a shortfall of ten
 * operations is tolerated as well.
 */
const fallsShort = (
  reached: number,
  { rate, timeLimitMs }: Pick<RunOptions, 'rate' | 'timeLimitMs'>,
): boolean => reached < KEPT_RATE * rate - 10_000 / timeLimitMs;

/**
 * Returns a note for the user if the machine was overloaded, or if the program's slow replies kept the clients from
 * reaching the requested rate. Otherwise returns an empty array.
 */
export function paceNotes({ pace, options, verdicts }: Results): string[] {
  if (typeof verdicts.maelstrom.valid !== 'boolean') return [];
  const isShort = fallsShort(pace.rate, options);
  const reached = `${Math.round(pace.rate)} of ${options.rate} operations/s`;
  const sign = isShort
    ? `clients reached ${reached}`
    : `timers fired ${duration(pace.lagMs)} late on average`;
  if (pace.isOverloaded)
    return [
      `This machine could not keep up: ${sign}. Either other programs are keeping it busy, or the run needs a faster machine. ` +
        'The latencies and timeouts of this run therefore say little about your program.',
    ];
  return isShort
    ? [
        `Clients reached only ${reached}, because each client waits for a reply before it sends its next request.`,
      ]
    : [];
}

const percent = (fraction: number): string => `${(100 * fraction).toFixed(2)} %`;

/** The smallest run that was found in which the program does something wrong. */
export interface SmallestRun {
  /** The steps of the run, in the syntax of `explain --plan`. */
  readonly plan: string;
  /** A sentence that says what went wrong. If a node exited, the end of its stderr follows on further lines. */
  readonly problem: string;
  /** The lines that describe the run step by step, as they are printed. */
  readonly story: readonly string[];
  /** The id of the cause, which has an entry in `Results.diagnoses`. Undefined if the run proves no known cause. */
  readonly diagnosis: string | undefined;
  /** General advice for this kind of problem. It is only present if the run proves no cause. */
  readonly advice?: string | undefined;
  /** The command line that repeats this run. */
  readonly command: string;
}

/** A row of the diagram of a small run: a message, or a sentence such as `n0 is killed`. */
export type Row = string | Arrow;

interface Arrow extends Message {
  readonly isLost?: boolean;
  readonly isDelayed?: boolean;
  /** Whether the diagram highlights this message, because it is the wrong answer or the cause mentions it. */
  readonly isCited?: boolean;
  readonly times?: number;
}

/** Counts and latencies of a set of operations. */
export interface FunctionStats {
  readonly count: number;
  readonly ok: number;
  readonly fail: number;
  readonly info: number;
  /** The latencies of the successful operations, in milliseconds. Absent if none succeeded. */
  readonly latencyMs?: Quantiles;
}

export interface Quantiles {
  readonly p50: number;
  readonly p95: number;
  readonly p99: number;
  readonly max: number;
}

export function functionStats(operations: readonly Operation[]): FunctionStats {
  const counts = { ok: 0, fail: 0, info: 0 };
  const latenciesMs: number[] = [];
  for (const { outcome, invoked, completed } of operations) {
    counts[outcome]++;
    if (outcome === 'ok') latenciesMs.push(completed.timeMs - invoked.timeMs);
  }
  const latencyMs = quantiles(latenciesMs);
  return { count: operations.length, ...counts, ...(latencyMs && { latencyMs }) };
}

/**
 * Computes quantiles by the nearest-rank method: the p-quantile is the smallest value that is greater than or equal to
 * a fraction p of all values. Returns undefined for an empty list.
 */
function quantiles(values: readonly number[]): Quantiles | undefined {
  const sorted = new Float64Array(values).toSorted();
  const max = sorted.at(-1);
  if (max === undefined) return undefined;
  const at = (share: number): number => sorted[Math.ceil(share * sorted.length) - 1] ?? max;
  return { p50: at(0.5), p95: at(0.95), p99: at(0.99), max };
}
