/**
 * Sums up a run as verdicts and figures, the content of results.json.
 *
 * The names of the fields are part of that format.
 */
import type { MessageCounts } from '../../common/sim/network.ts';
import type { Ranges } from '../../common/sim/ranges.ts';
import type { Cause } from '../causes/causes.ts';
import { isSlow, type RunOptions } from '../run/options.ts';
import type { Operation, Trace } from '../run/trace.ts';
import { counted, seconds } from '../run/words.ts';
import { checkEveryRead, deltaOf, type Problem, sumOf } from './counter/every-read.ts';
import { checkFinalReads, type FinalReads } from './counter/final-reads.ts';
import { negativeAddWarnings } from './counter/negative-adds.ts';

/** The content of results.json. */
export interface Results {
  /** Whether the program passed: true or false, for scripts. */
  readonly passed: boolean;
  /** The verdict of the check that decides. */
  readonly valid: Verdict['valid'];
  /** The check that decides. */
  readonly check: Check;
  readonly verdicts: Readonly<Record<Check, Verdict>>;
  /** The program that was tested, and its arguments. */
  readonly program: readonly string[];
  readonly stats: { readonly all: FunctionStats; readonly add: FunctionStats; readonly read: FunctionStats };
  readonly availability: { readonly valid: boolean; readonly okFraction: number };
  readonly messages: MessageCounts & {
    readonly perOperation: number;
    /** Between servers, per operation. */
    readonly serversPerOperation: number;
  };
  /** The sums that Maelstrom accepts of final reads. */
  readonly acceptable: Ranges;
  readonly finalReads: readonly { readonly node: string; readonly value: number | null }[];
  /** The causes that were recognised, if the run was searched for any. */
  readonly diagnoses: readonly Cause[];
  /** The smallest run that shows what is wrong: null if none was found, absent if none was looked for. */
  readonly smallest?: SmallestRun | null;
  readonly options: Omit<RunOptions, 'faults'> & { readonly faults: readonly string[] };
}

/** The options and the program of a run, and the demands on it. */
interface Described {
  readonly options: RunOptions;
  readonly program: readonly string[];
  readonly check: Check;
  /** The share of operations that must succeed, from 0 to 1. */
  readonly availability?: number | undefined;
}

/** A whole run with its verdicts. */
export interface Checked {
  readonly trace: Trace;
  /** The problems that the strict check found. */
  readonly problems: readonly Problem[];
  readonly results: Results;
}

export function checkRun(trace: Trace, messageCounts: MessageCounts, described: Described): Checked {
  const { options, program, check, availability: demand = 0 } = described;
  const all = trace.operations;
  const problems = checkEveryRead(all, options.workload === 'g-counter', isSlow(options));
  const operations = all.filter(({ extra }) => !extra);
  const stats = {
    all: functionStats(operations),
    add: functionStats(operations.filter((operation) => operation.f === 'add')),
    read: functionStats(operations.filter((operation) => operation.f === 'read')),
  };
  const okFraction = stats.all.count === 0 ? 1 : stats.all.ok / stats.all.count;
  const available = okFraction >= demand;
  const unavailable = available
    ? []
    : [`only ${percent(okFraction)} of all operations succeeded, ${percent(demand)} were demanded`];
  const finalReads = checkFinalReads(operations);
  const warnings = warningsOn(operations);
  const verdicts = {
    maelstrom: maelstroms(trace, finalReads, [...inVain(operations), ...unavailable], warnings),
    strict: strict(trace, problems, [...inVain(all), ...unavailable], warnings),
  };
  const perOperation = (count: number): number => (operations.length === 0 ? 0 : count / operations.length);
  const results: Results = {
    passed: verdicts[check].valid === true,
    valid: verdicts[check].valid,
    check,
    verdicts,
    program,
    stats,
    availability: { valid: available, okFraction },
    messages: {
      ...messageCounts,
      perOperation: perOperation(messageCounts.all),
      serversPerOperation: perOperation(messageCounts.servers),
    },
    acceptable: finalReads.acceptable,
    finalReads: finalReads.reads
      .map((read) => ({ node: read.node, value: sumOf(read) ?? null }))
      .toSorted((a, b) => options.nodeIds.indexOf(a.node) - options.nodeIds.indexOf(b.node)),
    diagnoses: [],
    options: { ...options, faults: [...options.faults] },
  };
  return { trace, problems, results };
}

/** Names the functions that never succeeded. */
const inVain = (operations: readonly Operation[]): string[] =>
  (['add', 'read'] as const).flatMap((f) => {
    const all = operations.filter((operation) => operation.f === f);
    const hasFailed = all.length > 0 && all.every(({ outcome }) => outcome !== 'ok');
    return hasFailed ? [`none of ${all.length} ${f} operations succeeded`] : [];
  });

/** Negative adds that were refused are told once. */
function warningsOn(operations: readonly Operation[]): string[] {
  const refused = negativeAddWarnings(operations);
  const others = operations.filter((each) => refused.length === 0 || deltaOf(each) >= 0);
  return [...refused, ...failureWarnings(others)];
}

/** A check passes what was not answered, so a pass with less success than this proves little. */
const FEW = 0.9;

/** Unanswered final reads have a warning of their own. */
const failureWarnings = (operations: readonly Operation[]): string[] =>
  (['add', 'read'] as const).flatMap((f) => {
    const all = operations.filter((each) => each.f === f && !each.final);
    const ok = all.filter(({ outcome }) => outcome === 'ok').length;
    return ok > 0 && ok < FEW * all.length ? [`only ${ok} of ${counted(all.length, f)} succeeded`] : [];
  });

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
  /** The command that repeats it. */
  readonly command: string;
}

/**
 * Each check gives a verdict, and one of them decides the exit status. `maelstrom` judges the final reads, as
 * Maelstrom does (counter/final-reads.ts); `strict` every read (counter/every-read.ts).
 */
export const checks = ['maelstrom', 'strict'] as const;
export type Check = (typeof checks)[number];

export interface Verdict {
  /**
   * `unknown`: the run was cut short, and nothing was wrong until then. `crashed`: a node ended or did not start, for
   * which Maelstrom gives no verdict but an error.
   */
  readonly valid: boolean | 'unknown' | 'crashed';
  /** Why it is not valid, one sentence each. */
  readonly problems: readonly string[];
  /** Why a pass proves less than it seems to, one clause each. */
  readonly remarks: readonly string[];
}

/** Maelstrom judges only runs that come to their end, and does not ask whether nodes keep to the protocol. */
function maelstroms(trace: Trace, finalReads: FinalReads, unmet: string[], warnings: string[]): Verdict {
  const { stopped, protocolProblems } = trace;
  if (stopped !== undefined)
    return {
      valid: stopped.kind === 'interrupted' ? 'unknown' : 'crashed',
      problems: [stopped.text],
      remarks: [],
    };
  const problems = [...finalReads.problems, ...unmet];
  const silences = protocolProblems
    .filter(({ silenced }) => silenced)
    .map(({ node, timeMs, text }) => `nothing from ${node} was read after ${seconds(timeMs)}: it ${text}`);
  const remarks = [...finalReads.warnings, ...silences, ...warnings];
  return { valid: problems.length === 0, problems, remarks };
}

function strict(trace: Trace, problems: readonly Problem[], unmet: string[], remarks: string[]): Verdict {
  const { stopped, protocolProblems } = trace;
  const breaches = protocolProblems.map(({ node, text }) => `${node} ${text}`);
  const found = [...breaches, ...problems.map(({ text }) => text)];
  if (stopped !== undefined) {
    const valid = stopped.kind !== 'interrupted' || found.length > 0 ? false : 'unknown';
    return { valid, problems: [stopped.text, ...found], remarks: [] };
  }
  return { valid: found.length + unmet.length === 0, problems: [...found, ...unmet], remarks };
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
