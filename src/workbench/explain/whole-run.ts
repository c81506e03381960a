/**
 * Explains a whole run: names the causes that its messages show, and adds the smallest run that fails.
 */
import { systemClock } from '../../common/runtime/system.ts';
import { causesFrom } from '../causes/causes.ts';
import { Messages } from '../causes/messages.ts';
import { protocolCauses } from '../causes/protocol.ts';
import { sharedKeys } from '../causes/shared-key.ts';
import { type Challenge, type Level, LEVELS } from '../challenges/challenge.ts';
import { counter } from '../challenges/counter/counter.ts';
import { challengeOf } from '../challenges/course.ts';
import type { Checked, Results } from '../challenges/results.ts';
import { type Hosts, Interrupted } from '../hosts/host.ts';
import type { RunOptions } from '../run/options.ts';
import { deliveriesIn } from '../run/trace.ts';
import { comparedWithBest } from './far-from-best.ts';
import { findCounterexamples } from './search.ts';
import { smallestRun } from './smallest-run.ts';

/** Resolves with the run, the causes that its messages show, and the smallest run that fails. */
export async function explainRun(
  run: Checked,
  options: RunOptions,
  hosts: Hosts & { readonly stop?: AbortSignal },
): Promise<Checked> {
  const results = await withCauses(run, options);
  const challenge = challengeOf(options);
  // A counter with a wrong read may have been lucky. Of other workloads, small runs show no missed limit.
  const isWrong =
    results.verdicts.maelstrom.valid !== true || (results.check === 'strict' && run.problems.length > 0);
  return {
    ...run,
    results: challenge === counter || isWrong ? await withSmallestRun(results, hosts, challenge) : results,
  };
}

/** Resolves with the results and the causes that the messages show. */
export async function withCauses({ trace, results }: Checked, options: RunOptions): Promise<Results> {
  const { nodeIds } = trace;
  const messages = new Messages(deliveriesIn(trace.events));
  // Causes that keep a node from being heard come first, then those that cost time.
  const found = [
    ...protocolCauses({ ...trace, messages }),
    ...(challengeOf(options) === counter
      ? [...sharedKeys(messages, nodeIds), ...(await comparedWithBest({ messages, results }, options))]
      : []),
  ];
  return { ...results, diagnoses: [...causesFrom(found), ...results.diagnoses] };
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
    const subject = { ...hosts, challenge, isSmallOnly, stop: AbortSignal.any(signals) };
    const { counterexamples } = await findCounterexamples(subject, levels);
    const { concurrency, nodeIds } = results.options;
    const counterexample = counterexamples.find(
      ({ level }) => level !== 'clients' || concurrency > nodeIds.length,
    );
    if (counterexample === undefined) return { ...results, smallest: null };
    const { cause } = counterexample;
    const known = results.diagnoses.filter(({ id }) => id !== cause?.id);
    return {
      ...results,
      smallest: smallestRun(counterexample, program),
      diagnoses: cause === undefined ? known : [cause, ...known],
    };
  } catch (error) {
    if (error instanceof Interrupted) return { ...results, smallest: null };
    throw error;
  } finally {
    timer.cancel();
  }
}
