/**
 * Judges a program by the stages of each challenge that it answers.
 *
 * A program is not judged, and its verdict is `undecided`, in three cases:
 *   - it answers a workload that the course does not have;
 *   - no plan that decides fails, but one gives no verdict (policy.ts), also when it is tried again alone, or is left over
 *     when such a plan has used up SEARCH_BUDGET_MS;
 *   - it misses a limit on latency while the machine cannot keep up.
 */
import { systemClock } from '../../common/runtime/system.ts';
import type { Challenge, Check } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import type { Checked } from '../challenges/results.ts';
import { Interrupted } from '../hosts/host.ts';
import { isFaultFree, type Plan, planFrom } from '../run/plan.ts';
import { courseOptions } from '../run/workload.ts';
import { type Context, decides } from './context.ts';
import { counterexampleIn } from './counterexample.ts';
import { recognise } from './recognise.ts';
import { findCounterexamples, type Findings, NOTHING, searchPlan } from './search.ts';
import { simulate } from './simulation.ts';

/** How long to try a program whose time-outs are too short for this machine. */
const SEARCH_BUDGET_MS = 18_000;

interface ExplainOptions extends Omit<Context, 'challenge'> {
  readonly check: Check;
  /** The stages to judge by, the easiest first; undefined to find them out. */
  readonly stages: readonly Challenge[] | undefined;
  /** Undefined for all plans. */
  readonly plan: string | undefined;
  readonly stop: AbortSignal;
  /** Called as soon as a stage has failed, if lower ones are still to be tried. */
  readonly onFailed?: (explained: Explained) => void;
  /** Called with the result of each challenge, before the next is tried. */
  readonly onJudged?: (explained: Explained) => void;
}

/**
 * The values of `verdict` in the JSON output.
 *   right: it passes; wrong: the checker refuses an answer, or it misses a limit; broken: it ends, or gives no answer that clients
 *   understand; undecided: see above.
 */
export type Judgement = 'right' | 'wrong' | 'broken' | 'undecided';

export interface Explained extends Findings {
  /** With its arguments. */
  readonly program: readonly string[];
  /** The highest stage, or the lowest that it does not pass. */
  readonly challenge: Challenge;
  /** The highest stage that it passes. Its warnings follow the counterexample of the stage above. */
  readonly solved?: Challenge | undefined;
  readonly verdict: Judgement;
  /** The run of the course's command, for a stage with limits. */
  readonly measured?: Checked;
  /** The workload of Maelstrom that it answers, if the course has none such. */
  readonly otherWorkload?: string;
}

/** Resolves with a result for each challenge. */
export async function explain(
  program: readonly string[],
  task: ExplainOptions,
): Promise<readonly Explained[]> {
  const { stages, stop, hostsOn, inRealTime = hostsOn } = task;
  const known =
    stages === undefined
      ? await recognise({ hostsOn, inRealTime }, stop)
      : ({ kind: 'course', challenges: [stages] } as const);
  const all: Explained[] = [];
  const add = (explained: Explained): void => {
    all.push(explained);
    task.onJudged?.(explained);
  };
  if (known.kind === 'other')
    add({ ...NOTHING, program, challenge: counter, verdict: 'undecided', otherWorkload: known.workload });
  else for (const each of known.challenges) (await byStages(program, each, task)).forEach(add);
  return all;
}

/** Goes from the highest stage down to one that the program passes: a right program passes the first, and a wrong one fails early. */
async function byStages(
  program: readonly string[],
  stages: readonly Challenge[],
  task: ExplainOptions,
): Promise<Explained[]> {
  let lowest: Explained | undefined;
  for (const challenge of stages.toReversed()) {
    const alike = lowest && failedAlike(lowest, challenge);
    if (lowest !== undefined && alike === undefined) task.onFailed?.(lowest);
    const explained = alike ?? (await byStage(program, challenge, task, lowest));
    if (explained.verdict === 'right') {
      const counterexamples = [lowest?.counterexamples.slice(0, 1) ?? [], explained.counterexamples].flat();
      return [{ ...(lowest ?? explained), counterexamples, leftOut: explained.leftOut, solved: challenge }];
    }
    lowest = explained;
  }
  return lowest === undefined ? [] : [lowest];
}

/** The run that failed the stage above also fails this one, if this one could play it too. Proving it again can take 15 s. */
function failedAlike(above: Explained, challenge: Challenge): Explained | undefined {
  const [found] = above.counterexamples;
  const isShared = (plan: Plan): boolean => isFaultFree(plan) || challenge.course.hasPartitions === true;
  if (found?.level !== 'required' || challenge.nodes !== above.challenge.nodes || !isShared(found.trace.plan))
    return undefined;
  const alike = counterexampleIn(found.trace, challenge, 'required');
  if (alike?.problem !== found.problem) return undefined;
  const passed = above.passed.filter(isShared);
  return {
    ...above,
    challenge,
    counterexamples: [{ ...found, challenge }],
    passed,
    inconclusive: [],
    generated: 0,
  };
}

async function byStage(
  program: readonly string[],
  challenge: Challenge,
  task: ExplainOptions,
  higher: Explained | undefined,
): Promise<Explained> {
  const { check, plan, stop, hostsOn, inRealTime = hostsOn } = task;
  const budget = new AbortController();
  const end = systemClock.after(SEARCH_BUDGET_MS, () => budget.abort());
  const onStatus = (text: string): void => task.onStatus?.(`${challenge.name}: ${text}`);
  onStatus('playing the first run');
  const above = higher?.challenge.nodes === challenge.nodes ? higher.attempts : undefined;
  const context = { ...task, challenge, onStatus };
  const single = plan === undefined ? undefined : planFrom(plan, challenge);
  const search =
    single === undefined
      ? findCounterexamples(context, { above, budget: budget.signal })
      : searchPlan(single, context);
  const findings = await search.finally(() => end.cancel());
  const explained = { ...findings, program, challenge, verdict: verdictOf(findings, check) };
  if (explained.verdict !== 'right' || !challenge.hasLimits || single !== undefined) return explained;
  // It has the machine to itself, since its times count.
  onStatus('measuring messages and latency, for 30 s');
  const settings = { program, check, stop, stage: challenge.name, keepsMessages: true };
  const measured = await simulate(courseOptions(challenge), { hostsOn: inRealTime }, settings);
  if (stop.aborted) throw new Interrupted('interrupted');
  return { ...explained, measured, verdict: verdictOnLimits(measured, challenge) };
}

function verdictOf({ counterexamples, inconclusive }: Findings, check: Check): Judgement {
  const first = counterexamples.find(({ level }) => decides(level, check));
  if (first !== undefined) return first.kind === 'violation' ? 'wrong' : 'broken';
  return inconclusive.some(({ level }) => decides(level, check)) ? 'undecided' : 'right';
}

function verdictOnLimits({ results: { verdicts, figures } }: Checked, { name }: Challenge): Judgement {
  if (verdicts.maelstrom.valid === 'crashed') return 'broken';
  if (verdicts.maelstrom.valid === true && Object(figures?.['meets'])[name] === true) return 'right';
  // The strict check excuses a latency that the machine may be to blame for.
  return verdicts.strict.valid === false ? 'wrong' : 'undecided';
}
