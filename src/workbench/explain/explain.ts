/** Finds out which challenge a program solves, judges it by the stages of that one, and gives the verdict. */
import { isObject, parseJson } from '../../common/runtime/json.ts';
import { systemClock } from '../../common/runtime/system.ts';
import type { Hosts, HostsOn } from '../run/host.ts';
import type { Check } from '../run/results.ts';
import { shown } from '../run/words.ts';
import type { Challenge, Operation } from './challenge.ts';
import { challenges } from './challenges.ts';
import { counter } from './challenges/counter.ts';
import { judge, type Judgement, judgePlan } from './judge.ts';
import { Restless } from './lockstep.ts';
import { planFrom } from './plan.ts';
import { play } from './play.ts';

/** How long to try a program whose time-outs are too short for this machine. */
const PATIENCE_MS = 18_000;

interface Task extends Hosts {
  readonly check: Check;
  /** Undefined to find it out. */
  readonly challenge: Challenge | undefined;
  /** Undefined for all small plans. */
  readonly plan: string | undefined;
  readonly stop: AbortSignal;
  /** Called after each plan with how many are done. */
  readonly onPlayed: (count: number) => void;
}

export type Verdict = 'right' | 'wrong' | 'broken' | 'undecided' | 'restless';

export interface Explained extends Judgement {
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
export async function explain(program: readonly string[], task: Task): Promise<Explained> {
  const { check, challenge: demanded, plan, ...shared } = task;
  const patience = new AbortController();
  const end = systemClock.after(PATIENCE_MS, () => patience.abort());
  const judgeBy = (challenge: Challenge): Promise<Judgement> => {
    const subject = { ...shared, challenge, patience: patience.signal };
    const single = plan === undefined ? undefined : planFrom(plan, challenge);
    return single === undefined ? judge(subject) : judgePlan(single, subject);
  };
  let lowest: Explained | undefined;
  try {
    const stages = demanded === undefined ? await stagesFor(task.hostsOn, task.stop) : [demanded];
    for (const challenge of stages.toReversed()) {
      const judgement = await judgeBy(challenge).catch(ifRestless);
      const verdict = judgement === undefined ? 'restless' : verdictOf(judgement, check);
      if (verdict === 'right' && lowest !== undefined) return { ...lowest, solved: challenge };
      const solved = verdict === 'right' ? challenge : undefined;
      lowest = { program, challenge, solved, verdict, ...(judgement ?? NOTHING) };
      if (solved !== undefined) break;
    }
  } catch (error) {
    ifRestless(error);
  } finally {
    end.cancel();
  }
  return lowest ?? { program, challenge: demanded ?? counter, verdict: 'restless', ...NOTHING };
}

const NOTHING: Judgement = { wrongRuns: [], passed: [], undecided: [] };

/** A program that never rests cannot be judged. */
function ifRestless(error: unknown): undefined {
  if (!(error instanceof Restless)) throw error;
}

function verdictOf({ wrongRuns, undecided }: Judgement, check: Check): Verdict {
  const [first] = wrongRuns;
  // Nobody knows what was wrong in those.
  if (first?.demand !== 'sum' && undecided.some(({ demand }) => demand === 'sum')) return 'undecided';
  if (first === undefined || (check === 'maelstrom' && first.demand !== 'sum')) return 'right';
  return first.wrong === undefined ? 'broken' : 'wrong';
}

/** How long a program may take to show that it knows a request. */
const ANSWER_MS = 1000;
const NOT_SUPPORTED = 10;

/**
 * Resolves with the stages of the challenge that a program solves; with those of the counter if it knows none. Each question
 * goes to a fresh node, since many programs end at a message that they do not know.
 */
export async function stagesFor(hostsOn: HostsOn, stop: AbortSignal): Promise<readonly Challenge[]> {
  /** Some answer everything with an error, and some know a request that only fails. */
  let failing: readonly Challenge[] | undefined;
  for (const known of challenges) {
    const [stage] = known;
    if (stage === undefined) continue;
    // One node is enough, and starts sooner.
    const challenge = { ...stage, nodes: 1 };
    const { first, last } = challenge;
    const plan = planFrom(`${first[0]}, ${last} n0`, challenge) ?? { text: '', steps: [] };
    const { operations, hasStarted } = await play(plan, {
      challenge,
      hostsOn,
      stop,
      storeModel: 'latest',
      restMs: undefined,
      patienceMs: ANSWER_MS,
      setUpMs: ANSWER_MS,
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
function isKnown({ outcome, isError, error = '' }: Operation): boolean {
  if (!isError) return outcome === 'ok';
  const body = parseJson(error);
  return (
    isObject(body) && body['code'] !== NOT_SUPPORTED && !/unknown|support|handler/i.test(shown(body['text']))
  );
}
