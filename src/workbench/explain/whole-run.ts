/** Explains a whole run: names the causes that its messages show, and adds the smallest run that fails. */
import { systemClock } from '../../common/runtime/system.ts';
import { causesFrom } from '../causes/causes.ts';
import { protocolCauses } from '../causes/protocol.ts';
import { type Challenge, type Level, LEVELS, type Simulate, type Summary } from '../challenges/challenge.ts';
import { challengeOf } from '../challenges/course.ts';
import type { Checked, Results } from '../challenges/results.ts';
import { type Hosts, Interrupted } from '../hosts/host.ts';
import type { RunOptions } from '../run/options.ts';
import { findCounterexamples } from './search.ts';
import { simulate } from './simulation.ts';
import { diagramOf, smallestRun } from './smallest-run.ts';

/** Resolves with the run, the causes that its messages show, and the smallest run that fails. */
export async function explainRun(
  run: Checked,
  options: RunOptions,
  hosts: Hosts & { readonly stop?: AbortSignal },
): Promise<Checked> {
  const results = await withCauses(run, options);
  // A program with a wrong answer that Maelstrom overlooks may have been lucky. A missed limit shows in no small run.
  const isWrong =
    results.verdicts.maelstrom.valid !== true || run.problems.length + run.trace.protocolProblems.length > 0;
  return { ...run, results: isWrong ? await withSmallestRun(results, hosts, challengeOf(options)) : results };
}

const summaryOf = ({ trace, results }: Checked, options: RunOptions): Summary => ({
  trace,
  options,
  messagesPerOperation: results.messages.serversPerOperation,
  isValid: results.verdicts.strict.valid === true,
});

const summarised: Simulate = async (options, node) =>
  summaryOf(await simulate(options, node, { keepsMessages: true }), options);

/** Resolves with the results and the causes that the messages show. */
export async function withCauses(run: Checked, options: RunOptions): Promise<Results> {
  const { wasteIn, page } = challengeOf(options);
  // Causes that keep a node from being heard come first, then those that cost time.
  const found = [
    ...protocolCauses(run.trace),
    ...((await wasteIn?.(summaryOf(run, options), summarised)) ?? []),
  ];
  return { ...run.results, diagnoses: [...causesFrom(found, page), ...run.results.diagnoses] };
}

/** The longest that a run is kept waiting for its explanation. */
const SEARCH_BUDGET_MS = 10_000;

/**
 * Adds the smallest run that shows what is wrong, and why, to the results of a run in which some answer was wrong. A run
 * that Maelstrom accepts can have been lucky.
 */
export async function withSmallestRun(
  results: Results,
  { stop, ...hosts }: Hosts & { readonly stop?: AbortSignal },
  challenge: Challenge,
): Promise<Results> {
  const { check, verdicts, program } = results;
  if (verdicts.strict.valid === true || results.valid === 'unknown' || stop?.aborted) return results;
  const late = new AbortController();
  const timer = systemClock.after(SEARCH_BUDGET_MS, () => late.abort());
  const signals = stop === undefined ? [late.signal] : [late.signal, stop];
  const levels: readonly Level[] = check === 'strict' ? LEVELS : ['required'];
  try {
    // The program has just passed a long run.
    const isSmallOnly = verdicts.maelstrom.valid === true;
    const context = { ...hosts, challenge, stop: AbortSignal.any(signals) };
    const { counterexamples } = await findCounterexamples(context, { levels, isSmallOnly });
    const { concurrency, nodeIds } = results.options;
    const counterexample = counterexamples.find(
      ({ level }) => level !== 'clients' || concurrency > nodeIds.length,
    );
    if (counterexample === undefined) return { ...results, smallest: null };
    // A small run ends when its client gives up. The whole run may have seen the answer come.
    const tooLate = results.diagnoses.find(({ id }) => id === 'answers-late');
    const cause = (counterexample.cause?.id === 'never-answers' && tooLate) || counterexample.cause;
    const known = results.diagnoses.filter(({ id }) => id !== cause?.id);
    return {
      ...results,
      smallest: { ...smallestRun({ ...counterexample, cause }, program), diagram: diagramOf(counterexample) },
      diagnoses: cause === undefined ? known : [cause, ...known],
    };
  } catch (error) {
    if (error instanceof Interrupted) return { ...results, smallest: null };
    throw error;
  } finally {
    timer.cancel();
  }
}
