/** Finds out which challenge a program solves, judges it by the stages of that one, and gives the verdict. */
import { systemClock } from '../../common/runtime/system.ts';
import type { Challenge, Check } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import { challenges } from '../challenges/course.ts';
import type { Hosts, HostsOn } from '../hosts/host.ts';
import { NeverIdle } from '../hosts/lockstep.ts';
import { planFrom } from '../run/plan.ts';
import { play } from '../run/planned-run.ts';
import type { Operation } from '../run/trace.ts';
import { shown } from '../run/words.ts';
import { findCounterexamples, type Findings, searchPlan } from './search.ts';

/** How long to try a program whose time-outs are too short for this machine. */
const SEARCH_BUDGET_MS = 18_000;

interface Assignment extends Hosts {
  readonly check: Check;
  /** The stages to judge by, the easiest first; undefined to find them out. */
  readonly stages: readonly Challenge[] | undefined;
  /** Undefined for all small plans. */
  readonly plan: string | undefined;
  readonly stop: AbortSignal;
  /** Called after each plan with how many are done. */
  readonly onPlayed: (count: number) => void;
}

/**
 * The values of `verdict` in the JSON output. With the last two, a program is not judged, and the exit status is 255.
 *   right: it passes; wrong: the checker refuses an answer; broken: it ends, or gives no answer that clients understand;
 *   undecided: no required plan failed, and the attempts at one stayed inconclusive (attempt.ts);
 *   restless: it is never idle, so lockstep cannot run it (NeverIdle).
 */
export type Verdict = 'right' | 'wrong' | 'broken' | 'undecided' | 'restless';

export interface Explained extends Findings {
  /** With its arguments. */
  readonly program: readonly string[];
  /** The highest stage, or the lowest that it does not pass. */
  readonly challenge: Challenge;
  /** The highest stage that it passes. */
  readonly solved?: Challenge | undefined;
  readonly verdict: Verdict;
}

/**
 * Judges a program by the stages of its challenge, from the highest down to one that it passes: a right program passes the first,
 * and a wrong one fails early.
 */
export async function explain(program: readonly string[], task: Assignment): Promise<Explained> {
  const { check, stages: demanded, plan, ...shared } = task;
  const budget = new AbortController();
  const end = systemClock.after(SEARCH_BUDGET_MS, () => budget.abort());
  const search = (challenge: Challenge): Promise<Findings> => {
    const subject = { ...shared, challenge, budget: budget.signal };
    const single = plan === undefined ? undefined : planFrom(plan, challenge);
    return single === undefined ? findCounterexamples(subject) : searchPlan(single, subject);
  };
  let lowest: Explained | undefined;
  try {
    const stages = demanded ?? (await stagesFor(task.hostsOn, task.stop));
    for (const challenge of stages.toReversed()) {
      const findings = await search(challenge).catch(ifNeverIdle);
      const verdict = findings === undefined ? 'restless' : verdictOf(findings, check);
      if (verdict === 'right' && lowest !== undefined) return { ...lowest, solved: challenge };
      const solved = verdict === 'right' ? challenge : undefined;
      lowest = { program, challenge, solved, verdict, ...(findings ?? NOTHING) };
      if (solved !== undefined) break;
    }
  } catch (error) {
    ifNeverIdle(error);
  } finally {
    end.cancel();
  }
  return lowest ?? { program, challenge: demanded?.[0] ?? counter, verdict: 'restless', ...NOTHING };
}

const NOTHING: Findings = { counterexamples: [], passed: [], inconclusive: [] };

/** A program that is never idle cannot be judged. */
function ifNeverIdle(error: unknown): undefined {
  if (!(error instanceof NeverIdle)) throw error;
}

function verdictOf({ counterexamples, inconclusive }: Findings, check: Check): Verdict {
  const [first] = counterexamples;
  if (first?.level !== 'required' && inconclusive.some(({ level }) => level === 'required'))
    return 'undecided';
  if (first === undefined || (check === 'maelstrom' && first.level !== 'required')) return 'right';
  return first.kind === 'violation' ? 'wrong' : 'broken';
}

/** How long a program may take to show that it knows a request. */
const PROBE_TIMEOUT_MS = 1000;
const NOT_SUPPORTED = 10;

/**
 * Resolves with the stages of the challenge that a program solves; with those of the counter if it knows none. Each question
 * goes to a fresh node, since many programs end at a message that they do not know.
 */
export async function stagesFor(hostsOn: HostsOn, stop: AbortSignal): Promise<readonly Challenge[]> {
  /** The first challenge whose requests got only errors. Some programs answer everything with one. */
  let failing: readonly Challenge[] | undefined;
  for (const known of challenges) {
    const [stage] = known;
    if (stage === undefined) continue;
    // One node is enough, and starts sooner.
    const challenge = { ...stage, nodes: 1 };
    const { first, last } = challenge;
    const plan = planFrom(`${first[0]}, ${last} n0`, challenge) ?? { text: '', steps: [] };
    const { operations, hasStarted } = await play(plan, {
      cluster: challenge,
      hostsOn,
      stop,
      storeModel: 'latest',
      settleMs: undefined,
      timeoutMs: PROBE_TIMEOUT_MS,
      setUpTimeoutMs: PROBE_TIMEOUT_MS,
    });
    // All challenges begin with the same init.
    if (!hasStarted) break;
    if (operations.length < 2 || !operations.every(isKnown)) continue;
    if (operations.some(({ outcome }) => outcome === 'ok')) return known;
    failing ??= known;
  }
  return failing ?? challenges[0] ?? [];
}

/** An error says that the node knows the request, unless it says the opposite. */
function isKnown({ failure }: Operation): boolean {
  if (failure?.kind !== 'error') return failure === undefined;
  const { code, text } = failure.reply;
  return code !== NOT_SUPPORTED && !/unknown|support|handler/i.test(shown(text));
}
