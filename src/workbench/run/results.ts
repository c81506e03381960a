/**
 * Sums up a run as verdicts and figures, the content of results.json.
 *
 * The names of the fields are part of that format.
 */
import type { MessageCounts } from '../../common/sim/network.ts';
import type { Ranges } from '../../common/sim/ranges.ts';
import { judge, type Problem } from './checker.ts';
import type { Operation } from './history.ts';
import { type Interrupted, NodeFailure } from './host.ts';
import { type FinalReads, judgeFinalReads } from './maelstrom-check.ts';
import { remarkOnNegativeAdds } from './negative-adds.ts';
import type { ProtocolProblem } from './nodes.ts';
import { isSlow, type RunOptions } from './options.ts';
import type { Run } from './run.ts';
import { counted, seconds } from './words.ts';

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

/** The record of a run. */
interface Recorded {
  readonly operations: readonly Operation[];
  readonly protocolProblems: readonly ProtocolProblem[];
  readonly messageCounts: MessageCounts;
  /** The problems that the strict check found. */
  readonly problems: readonly Problem[];
  /** Why the run was cut short, if it was. */
  readonly stopped: NodeFailure | Interrupted | undefined;
}

export function summarise(
  { options, program, check, availability: demand = 0 }: Described,
  { operations: all, protocolProblems, messageCounts, problems, stopped }: Recorded,
): Results {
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
  const finalReads = judgeFinalReads(operations);
  const verdicts = verdictsOn({
    stopped,
    protocolProblems,
    problems: problems.map(({ text }) => text),
    finalReads,
    remarks: remarksOn(operations),
    shortcomings: {
      maelstrom: [...inVain(operations), ...unavailable],
      strict: [...inVain(all), ...unavailable],
    },
  });
  const perOperation = (count: number): number => (operations.length === 0 ? 0 : count / operations.length);
  return {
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
      .map((read) => ({ node: read.node, value: read.value ?? null }))
      .toSorted((a, b) => options.nodeIds.indexOf(a.node) - options.nodeIds.indexOf(b.node)),
    diagnoses: [],
    options: { ...options, faults: [...options.faults] },
  };
}

/** Names the functions that never succeeded. */
const inVain = (operations: readonly Operation[]): string[] =>
  (['add', 'read'] as const).flatMap((f) => {
    const all = operations.filter((operation) => operation.f === f);
    const hasFailed = all.length > 0 && all.every(({ outcome }) => outcome !== 'ok');
    return hasFailed ? [`none of ${all.length} ${f} operations succeeded`] : [];
  });

/** Negative adds that were refused are told once. */
function remarksOn(operations: readonly Operation[]): string[] {
  const refused = remarkOnNegativeAdds(operations);
  const others = operations.filter((each) => refused.length === 0 || each.f === 'read' || each.delta >= 0);
  return [...refused, ...remarkOnFailures(others)];
}

/** A check passes what was not answered, so a pass with less success than this proves little. */
const FEW = 0.9;

/** Unanswered final reads have a remark of their own. */
const remarkOnFailures = (operations: readonly Operation[]): string[] =>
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

/** A cause that was recognised in a run, as results.json holds it for people. */
export interface Cause {
  /** The cause, and its section in docs/diagnoses.md: `stale-read`. */
  readonly id: string;
  /** The first occurrence, with the names, values and moments of this run. */
  readonly evidence: string;
  /** What to try. */
  readonly remedy: string;
  /** The section of the documents that has more. */
  readonly docs: string;
  /** How often it happened. */
  readonly count: number;
  /** The ids in messages.jsonl of the messages that show it, the first time. */
  readonly messages: readonly number[];
}

/**
 * Each check gives a verdict, and one of them decides the exit status. `maelstrom` judges the final reads, as
 * Maelstrom does (maelstrom-check.ts); `strict` every read (checker.ts).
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

interface Checked {
  /** Why the run was cut short, if it was. */
  readonly stopped: NodeFailure | Interrupted | undefined;
  readonly protocolProblems: readonly ProtocolProblem[];
  /** The problems that the strict check found. */
  readonly problems: readonly string[];
  readonly finalReads: FinalReads;
  /** Why a pass of either check proves less than it seems to. */
  readonly remarks: readonly string[];
  /** The demands of each check on the figures that the run does not meet. */
  readonly shortcomings: Readonly<Record<Check, readonly string[]>>;
}

const verdictsOn = (checked: Checked): Readonly<Record<Check, Verdict>> => ({
  maelstrom: maelstroms(checked),
  strict: strict(checked),
});

/** Maelstrom judges only runs that come to their end, and does not ask whether nodes keep to the protocol. */
function maelstroms({ stopped, protocolProblems, finalReads, remarks, shortcomings }: Checked): Verdict {
  if (stopped !== undefined) {
    const valid = stopped instanceof NodeFailure ? 'crashed' : 'unknown';
    return { valid, problems: [stopped.message], remarks: [] };
  }
  const problems = [...finalReads.problems, ...shortcomings.maelstrom];
  const silences = protocolProblems
    .filter(({ silenced }) => silenced)
    .map(({ node, timeMs, text }) => `nothing from ${node} was read after ${seconds(timeMs)}: it ${text}`);
  return {
    valid: problems.length === 0,
    problems,
    remarks: [...finalReads.remarks, ...silences, ...remarks],
  };
}

function strict({ stopped, protocolProblems, problems, remarks, shortcomings }: Checked): Verdict {
  const found = [...protocolProblems.map(({ node, text }) => `${node} ${text}`), ...problems];
  if (stopped !== undefined) {
    const valid = stopped instanceof NodeFailure || found.length > 0 ? false : 'unknown';
    return { valid, problems: [stopped.message, ...found], remarks: [] };
  }
  const all = [...found, ...shortcomings.strict];
  return { valid: all.length === 0, problems: all, remarks };
}

/**
 * Counts and latencies of a set of operations.
 */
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

/** Returns the results of a run and the problems of the strict check. `stopped` is why it was cut short, if it was. */
export function outcomeOf(
  run: Run,
  described: Described,
  stopped: NodeFailure | Interrupted | undefined,
): { problems: Problem[]; results: Results } {
  const { operations, protocolProblems, messageCounts } = run;
  const problems = judge(operations, described.options.workload === 'g-counter', isSlow(described.options));
  return {
    problems,
    results: summarise(described, { operations, protocolProblems, messageCounts, problems, stopped }),
  };
}
