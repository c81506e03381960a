/**
 * Sums up a run as verdicts and figures, the content of results.json.
 *
 * The names of the fields are part of that format.
 */
import type { Message } from '../../common/message.ts';
import type { MessageCounts } from '../../common/sim/network.ts';
import { type Cause, causesFrom } from '../causes/causes.ts';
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
  /** Whether the program passed: true or false, for scripts. */
  readonly passed: boolean;
  /** The verdict of the check that decides. */
  readonly valid: Verdict['valid'];
  /** The check that decides. */
  readonly check: Check;
  readonly verdicts: Readonly<Record<Check, Verdict>>;
  /** The program that was tested, and its arguments. */
  readonly program: readonly string[];
  /** Of all operations, and of each kind. */
  readonly stats: { readonly all: FunctionStats } & Readonly<Record<string, FunctionStats>>;
  readonly availability: { readonly valid: boolean; readonly okFraction: number };
  readonly messages: MessageCounts & {
    readonly perOperation: number;
    /** Between servers, per operation. */
    readonly serversPerOperation: number;
  };
  /** The stage that the run belongs to. */
  readonly challenge: string;
  /** What a valid run has shown, how often each anomaly was found, and the challenge's figures. */
  readonly claim: string;
  readonly anomalies?: Readonly<Record<string, number>>;
  readonly figures: Readonly<Record<string, unknown>>;
  readonly headline: Readonly<Record<string, string>>;
  /** The operations per second that were reached, and how late the workbench's timers fired. */
  readonly pace: { readonly rate: number; readonly lagMs: number; readonly isOverloaded: boolean };
  /** The causes that were recognised, if the run was searched for any. */
  readonly diagnoses: readonly Cause[];
  /** The smallest run that shows what is wrong: null if none was found, absent if none was looked for. */
  readonly smallest?: (SmallestRun & { readonly diagram: readonly Row[] }) | null;
  readonly options: Omit<RunOptions, 'faults'> & { readonly faults: readonly string[] };
}

/** The options and the program of a run, and the demands on it. */
interface RunDescription {
  readonly options: RunOptions;
  readonly program: readonly string[];
  readonly check: Check;
  /** The share of operations that must succeed, from 0 to 1. */
  readonly availability?: number | undefined;
  /** The stage that the user has named. */
  readonly stage?: string | undefined;
}

/** A whole run with its verdicts. */
export interface Checked {
  readonly trace: Trace;
  /** The problems that the strict check found. */
  readonly problems: readonly Problem[];
  readonly results: Results;
  readonly tables: readonly Table[];
  readonly spread: Spread | undefined;
}

/** What a run has measured beside its trace. */
interface RunMeasurements extends Pick<Run, 'messageCounts' | 'lagMs'> {
  /** The share of the time in which the machine's cores were busy while clients worked; undefined in virtual time. */
  readonly busyShare?: number | undefined;
}

/** A run falls short below this share of its rate. */
const KEPT_RATE = 0.85;
/** A machine that is busier has no core to spare. */
const MAX_BUSY_SHARE = 0.9;
/** On an idle machine, timers fire about a millisecond late. */
const MAX_LAG_MS = 5;

export function checkRun(trace: Trace, run: RunMeasurements, described: RunDescription): Checked {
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
  // The figures of a run that was cut short would mislead.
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
    // The options do not tell the stages with limits apart.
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

/** The names of the kinds of operations in a run. */
export const kindsIn = ({ stats }: Results): string[] => Object.keys(stats).filter((f) => f !== 'all');

/** A few operations may be missing by chance. */
const fallsShort = (
  reached: number,
  { rate, timeLimitMs }: Pick<RunOptions, 'rate' | 'timeLimitMs'>,
): boolean => reached < KEPT_RATE * rate - 10_000 / timeLimitMs;

/** Says if a run fell short of its rate or its machine was too busy, and whose doing that was. */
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

/** A run of a few steps in which a program does something wrong. */
export interface SmallestRun {
  /** Its steps, as `explain --plan` takes them. */
  readonly plan: string;
  /** One sentence. */
  readonly problem: string;
  /** What happened, line by line, for people. */
  readonly story: readonly string[];
  /** The cause that it shows, among `diagnoses`, if it is a known one. */
  readonly diagnosis: string | undefined;
  /** General advice for this kind of problem. It is only present if the run proves no cause. */
  readonly advice?: string | undefined;
  /** The command that repeats it. */
  readonly command: string;
}

/** A row of the diagram of a small run: a message, or a sentence such as `n0 is killed`. */
export type Row = string | Arrow;

interface Arrow extends Message {
  readonly isLost?: boolean;
  readonly isDelayed?: boolean;
  /** Whether it is the wrong answer, or its cause speaks of it. */
  readonly isCited?: boolean;
  readonly times?: number;
}

/** Counts and latencies of a set of operations. */
export interface FunctionStats {
  readonly count: number;
  readonly ok: number;
  readonly fail: number;
  readonly info: number;
  /** Of the operations whose outcome is `ok`, in ms. Absent if there are none. */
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

/** By nearest rank: the p-quantile is the smallest value that at least a share p of all values does not exceed. */
function quantiles(values: readonly number[]): Quantiles | undefined {
  const sorted = new Float64Array(values).toSorted();
  const max = sorted.at(-1);
  if (max === undefined) return undefined;
  const at = (share: number): number => sorted[Math.ceil(share * sorted.length) - 1] ?? max;
  return { p50: at(0.5), p95: at(0.95), p99: at(0.99), max };
}
