/**
 * Judges a program on each challenge that it implements, stage by stage.
 *
 * The verdict is `undecided` in four cases:
 *
 * - The program implements a Maelstrom workload that is not part of the course.
 * - No plan fails, but a plan that could fail the program gives no verdict (see policy.ts). Such a plan gets a second
 *   attempt after all other plans have finished, unless the search has given up.
 * - The program misses a latency limit while the machine is overloaded.
 * - The program's output passes a limit of the workbench.
 */
import { systemClock } from '../../common/runtime/system.ts';
import type { Challenge, Check } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import type { CheckedRun } from '../challenges/results.ts';
import { Interrupted } from '../hosts/host.ts';
import { OutputLimitError } from '../hosts/output-limit.ts';
import { isFaultFree, type Plan, planFrom } from '../run/plan.ts';
import type { PlannedExit } from '../run/planned-run.ts';
import { courseOptions } from '../run/workload.ts';
import { type Context, decides } from './context.ts';
import { counterexampleIn } from './counterexample.ts';
import { recognise, type Recognition, type SkippedChallenge } from './recognise.ts';
import { distinct, findCounterexamples, type Findings, NOTHING, searchPlan } from './search.ts';
import { simulate } from './simulation.ts';

/**
 * After this long, the search for a stage gives up if several plans have given no verdict.
 */
const SEARCH_BUDGET_MS = 18_000;

interface ExplainOptions extends Omit<Context, 'challenge'> {
  readonly check: Check;
  /** The stages to judge the program on, easiest first. If undefined, they are detected by probing the program. */
  readonly stages: readonly Challenge[] | undefined;
  /** The text of the only plan to run. If undefined, the whole search runs. */
  readonly plan: string | undefined;
  readonly stop: AbortSignal;
  /** Called as soon as a stage has failed, if lower stages still have to be tried. */
  readonly onFailed?: (explained: Explained) => void;
  /** Called with the result of each challenge, before the next is tried. */
  readonly onJudged?: (explained: Explained) => void;
}

/**
 * The values of `verdict` in the JSON output.
 *
 * - `right`: the program passes.
 * - `wrong`: the checker rejected an answer, or the program missed a limit.
 * - `broken`: a node crashed, hung or violated the protocol.
 * - `undecided`: the program could not be judged.
 */
export type Judgement = 'right' | 'wrong' | 'broken' | 'undecided';

export interface Explained extends Findings {
  /** The program's path, followed by its arguments. */
  readonly program: readonly string[];
  /** The lowest stage that the program does not pass, or the highest stage if it passes all of them. */
  readonly challenge: Challenge;
  /**
   * The highest stage that the program passes. In `counterexamples`, the warnings for this stage come after the failure
   * of the next stage. `leftOut` and `setAside` qualify the pass, so they refer to this stage.
   */
  readonly solved?: Challenge | undefined;
  readonly verdict: Judgement;
  /** The result of running the course's command, if the stage has limits on messages and latency (3d and 3e). */
  readonly measured?: CheckedRun;
  /** Set if the program implements a Maelstrom workload that is not part of the course, such as lin-kv. */
  readonly otherWorkload?: string;
  /** Set if the program's output has passed a limit of the workbench. It names the limit. */
  readonly overLimit?: string;
  /** Every exit of a node in a plan of any stage, whether or not it decided the verdict. `measured` has its own. */
  readonly exits?: readonly PlannedExit[];
  /** The challenges that are not judged. Only the last result of a program lists them, so that they are reported once. */
  readonly skipped?: readonly SkippedChallenge[] | undefined;
}

/** Resolves with a result for each challenge. */
export async function explain(
  program: readonly string[],
  task: ExplainOptions,
): Promise<readonly Explained[]> {
  const { stages, stop, hostsOn, inRealTime = hostsOn } = task;
  const exits: PlannedExit[] = [];
  const onExit = (exit: PlannedExit): void => void exits.push(exit);
  let known: Recognition;
  try {
    known =
      stages === undefined
        ? await recognise({ hostsOn, inRealTime, onExit }, stop)
        : { kind: 'course', challenges: [stages] };
  } catch (error) {
    const explained = undecidedAfter(error, program, counter);
    task.onJudged?.(explained);
    return [explained];
  }
  const all: Explained[] = [];
  const add = (result: Explained): void => {
    const isLast = known.kind === 'other' || all.length === known.challenges.length - 1;
    const explained = { ...result, exits: exits.splice(0), skipped: isLast ? known.skipped : undefined };
    all.push(explained);
    task.onJudged?.(explained);
  };
  if (known.kind === 'other')
    add({ ...NOTHING, program, challenge: counter, verdict: 'undecided', otherWorkload: known.workload });
  else for (const each of known.challenges) (await byStages(program, each, { ...task, onExit })).forEach(add);
  return all;
}

/** Returns the result for a program whose output has passed a limit. Throws `error` again if it is any other error. */
function undecidedAfter(error: unknown, program: readonly string[], challenge: Challenge): Explained {
  if (!(error instanceof OutputLimitError)) throw error;
  return { ...NOTHING, program, challenge, verdict: 'undecided', overLimit: error.message };
}

/**
 * Tries the stages from the highest down, until the program passes one. This order is the fastest: a correct program
 * needs only one stage, and an incorrect program usually fails a stage quickly.
 */
async function byStages(
  program: readonly string[],
  stages: readonly Challenge[],
  task: ExplainOptions,
): Promise<Explained[]> {
  let lowest: Explained | undefined;
  for (const challenge of stages.toReversed()) {
    const alike = lowest && failedAlike(lowest, challenge);
    if (lowest !== undefined && alike === undefined) task.onFailed?.(lowest);
    const explained =
      alike ??
      (await byStage(program, challenge, task, lowest).catch((error: unknown) =>
        undecidedAfter(error, program, challenge),
      ));
    if (explained.verdict === 'right') {
      // If the stage above is undecided, its first entry is a warning, which this stage is likely to have too.
      const counterexamples = distinct(
        [lowest?.counterexamples.slice(0, 1) ?? [], explained.counterexamples].flat(),
      );
      const { leftOut, setAside } = explained;
      return [{ ...(lowest ?? explained), counterexamples, leftOut, setAside, solved: challenge }];
    }
    lowest = explained;
  }
  return lowest === undefined ? [] : [lowest];
}

/**
 * Reuses the failure of a higher stage for `challenge`, if the same plan and the same problem apply to both stages.
 * Returns undefined if they do not. This saves up to 15 s.
 */
function failedAlike(above: Explained, challenge: Challenge): Explained | undefined {
  const [found] = above.counterexamples;
  const isShared = (plan: Plan): boolean => isFaultFree(plan) || challenge.course.hasPartitions === true;
  if (found?.level !== 'required' || challenge.nodes !== above.challenge.nodes || !isShared(found.trace.plan))
    return undefined;
  // Such a run is only the example. The program failed another plan, which may have faults that this stage lacks.
  if (found.isSetAside) return undefined;
  const alike = counterexampleIn(found.trace, challenge, 'required');
  if (alike?.problem !== found.problem) return undefined;
  const passed = above.passed.filter(isShared);
  return {
    ...above,
    challenge,
    counterexamples: [{ ...found, challenge }],
    passed,
    setAside: above.setAside.filter(({ trace }) => isShared(trace.plan)),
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
  const onStatus = (text: string): void => task.onStatus?.(`challenge ${challenge.name}: ${text}`);
  onStatus('running the first plan');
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
  // This run measures latency, so it starts only after all other runs have finished.
  onStatus('measuring messages and latency, which takes 30 s');
  const settings = { program, check, stop, stage: challenge.name, keepsMessages: true };
  const measured = await simulate(courseOptions(challenge), { hostsOn: inRealTime }, settings);
  if (stop.aborted) throw new Interrupted('interrupted');
  if (measured.trace.stopped?.kind === 'limit') throw new OutputLimitError(measured.trace.stopped.text);
  return { ...explained, measured, verdict: verdictOnLimits(measured, challenge) };
}

function verdictOf({ counterexamples, inconclusive }: Findings, check: Check): Judgement {
  const first = counterexamples.find(({ level }) => decides(level, check));
  if (first !== undefined) return first.kind === 'violation' ? 'wrong' : 'broken';
  return inconclusive.some(({ level }) => decides(level, check)) ? 'undecided' : 'right';
}

function verdictOnLimits({ results: { verdicts, figures } }: CheckedRun, { name }: Challenge): Judgement {
  if (verdicts.maelstrom.valid === 'crashed') return 'broken';
  if (verdicts.maelstrom.valid === true && Object(figures?.['meets'])[name] === true) return 'right';
  // A missed limit only fails the program if the strict check agrees, because that check allows for a busy machine.
  return verdicts.strict.valid === false ? 'wrong' : 'undecided';
}
