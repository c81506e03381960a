/**
 * Explains a whole run of `test` or `simulate`: adds the causes that its messages show, and the smallest failing run.
 */
import { systemClock } from '../../common/runtime/system.ts';
import { causesFrom } from '../causes/causes.ts';
import type { Anomaly } from '../causes/general-advice.ts';
import { protocolCauses } from '../causes/protocol.ts';
import { type Challenge, type Level, LEVELS, type Simulate, type Summary } from '../challenges/challenge.ts';
import { challengeOf } from '../challenges/course.ts';
import { type CheckedRun, hasFailingKind, type Results } from '../challenges/results.ts';
import { type Hosts, Interrupted } from '../hosts/host.ts';
import { OutputLimitError } from '../hosts/output-limit.ts';
import type { RunOptions } from '../run/options.ts';
import { findCounterexamples } from './search.ts';
import { simulate } from './simulation.ts';
import { diagramOf, smallestRun } from './smallest-run.ts';

/** Resolves with the run, after adding causes and, if anything went wrong, the smallest failing run to its results. */
export async function explainRun(
  run: CheckedRun,
  options: RunOptions,
  hosts: Hosts & { readonly stop?: AbortSignal },
): Promise<CheckedRun> {
  const results = await withCauses(run, options);
  // Also search if only the strict check found a wrong answer, because the program may have passed Maelstrom's check by
  // luck, or if a kind of request always fails, because a small run shows why. Do not search if the program only missed
  // a limit, because no small run can show that.
  const isWrong =
    hasFailingKind(results) ||
    results.verdicts.maelstrom.valid !== true ||
    run.problems.length + run.trace.protocolProblems.length > 0;
  if (!isWrong) return { ...run, results };
  const challenge = challengeOf(options);
  return { ...run, results: await withSmallestRun(results, hosts, challenge, anomaliesIn(run, challenge)) };
}

/** Returns the kinds of wrong answers that make a run invalid for Maelstrom. A run that ended in a crash has none. */
function anomaliesIn({ trace, results }: CheckedRun, challenge: Challenge): Set<Anomaly> {
  if (results.verdicts.maelstrom.valid !== false) return new Set();
  const operations = trace.operations.filter(({ extra }) => !extra);
  return new Set(Array.from(challenge.check({ ...trace, operations }, 'required'), ({ anomaly }) => anomaly));
}

const summaryOf = ({ trace, results }: CheckedRun, options: RunOptions): Summary => ({
  trace,
  options,
  messagesPerOperation: results.messages.serversPerOperation,
  isValid: results.verdicts.strict.valid === true,
});

const summarised: Simulate = async (options, node) =>
  summaryOf(await simulate(options, node, { keepsMessages: true }), options);

/** Resolves with the run's results, after adding the causes that its messages show. */
export async function withCauses(run: CheckedRun, options: RunOptions): Promise<Results> {
  const { wasteIn, page } = challengeOf(options);
  // Protocol violations come first, followed by the causes that only make the program slower.
  const found = [
    ...protocolCauses(run.trace),
    ...((await wasteIn?.(summaryOf(run, options), summarised)) ?? []),
  ];
  return { ...run.results, diagnoses: [...causesFrom(found, page), ...run.results.diagnoses] };
}

/** The time limit for finding the smallest failing run after a whole run. */
const SEARCH_BUDGET_MS = 10_000;

/**
 * Searches for the smallest failing run, and adds it and its cause to the results of a run that failed the strict
 * check. Sets `smallest` to null if the search finds nothing in time. `provenAnomalies` are the kinds of wrong answers
 * with which the run failed Maelstrom's check.
 */
export async function withSmallestRun(
  results: Results,
  { stop, ...hosts }: Hosts & { readonly stop?: AbortSignal },
  challenge: Challenge,
  provenAnomalies: ReadonlySet<Anomaly> = new Set(),
): Promise<Results> {
  const { check, verdicts, program } = results;
  if (verdicts.strict.valid === true || results.valid === 'unknown' || stop?.aborted) return results;
  const late = new AbortController();
  const timer = systemClock.after(SEARCH_BUDGET_MS, () => late.abort());
  const signals = stop === undefined ? [late.signal] : [late.signal, stop];
  const levels: readonly Level[] = check === 'strict' ? LEVELS : ['required'];
  try {
    // Skip the long plans if the program has just passed Maelstrom's check in a long run.
    const isSmallOnly = verdicts.maelstrom.valid === true;
    const context = { ...hosts, challenge, stop: AbortSignal.any(signals) };
    const { counterexamples } = await findCounterexamples(context, { levels, isSmallOnly, provenAnomalies });
    const { concurrency, nodeIds } = results.options;
    const counterexample = counterexamples.find(
      ({ level }) => level !== 'clients' || concurrency > nodeIds.length,
    );
    if (counterexample === undefined) return { ...results, smallest: null };
    // A small run ends at the client's timeout, so it cannot tell a late reply from none. The whole run can.
    const tooLate = results.diagnoses.find(({ id }) => id === 'answers-late');
    const isSilent =
      counterexample.cause?.id === 'never-answers' && counterexample.operation?.failure?.kind === 'timeout';
    const cause = (isSilent && tooLate) || counterexample.cause;
    const known = results.diagnoses.filter(({ id }) => id !== cause?.id);
    return {
      ...results,
      smallest: { ...smallestRun({ ...counterexample, cause }, program), diagram: diagramOf(counterexample) },
      diagnoses: cause === undefined ? known : [cause, ...known],
    };
  } catch (error) {
    if (error instanceof Interrupted || error instanceof OutputLimitError)
      return { ...results, smallest: null };
    throw error;
  } finally {
    timer.cancel();
  }
}
