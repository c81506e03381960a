/**
 * Explains a whole run: names the causes that its messages show, and adds the smallest run that fails.
 */
import { systemClock } from '../../common/runtime/system.ts';
import type { Delivery } from '../../common/sim/network.ts';
import { type Hosts, Interrupted } from '../run/host.ts';
import type { Results } from '../run/results.ts';
import type { Run } from '../run/run.ts';
import { causesFrom } from './causes/causes.ts';
import { comparedWithBest } from './causes/far-from-best.ts';
import { Messages } from './causes/messages.ts';
import { protocolCauses } from './causes/protocol.ts';
import { sharedKeys } from './causes/shared-key.ts';
import { type Demand, DEMANDS } from './challenge.ts';
import { counter } from './challenges/counter.ts';
import { judge } from './judge.ts';
import { Restless } from './lockstep.ts';
import { smallestRun } from './smallest-run.ts';

/** Only the first messages of a run are analysed. More would take more memory than the run itself. */
const MAX_MESSAGES = 100_000;

/** Keeps the messages of a run for its causes. */
export class MessageLog {
  readonly deliveries: Delivery[] = [];

  record(delivery: Delivery): void {
    if (this.deliveries.length < MAX_MESSAGES) this.deliveries.push(delivery);
  }
}

/** A run that has ended, and was judged. */
interface Judged {
  readonly run: Run;
  readonly results: Results;
}

/** Resolves with the results, with what the messages show, and with the smallest run that fails. */
export const explainRun = async (
  judged: Judged,
  log: MessageLog,
  hosts: Hosts & { readonly stop?: AbortSignal },
): Promise<Results> => withSmallestRun(await withCauses(judged, log), hosts);

/** Resolves with the results and the causes that the messages show. */
export async function withCauses({ run, results }: Judged, log: MessageLog): Promise<Results> {
  const { options, protocolProblems, outputs } = run;
  const { nodeIds } = options;
  const messages = new Messages(log.deliveries);
  // Those that keep a node from being heard come first, then those that make it count wrong, and what costs time.
  const found = [
    ...protocolCauses({ nodeIds, messages, protocolProblems, outputs }),
    ...sharedKeys(messages, nodeIds),
    ...(await comparedWithBest({ messages, results }, options)),
  ];
  return { ...results, diagnoses: causesFrom(found) };
}

/** The longest that a run is kept waiting for its explanation. */
const PATIENCE_MS = 10_000;

/**
 * Adds the smallest run that shows what is wrong, and why, to the results of a run in which some read was wrong. A run
 * that Maelstrom accepts can have been lucky.
 */
export async function withSmallestRun(
  results: Results,
  { stop, ...hosts }: Hosts & { readonly stop?: AbortSignal },
): Promise<Results> {
  const { check, verdicts, program } = results;
  if (verdicts.strict.valid === true || results.valid === 'unknown' || stop?.aborted) return results;
  const late = new AbortController();
  const timer = systemClock.after(PATIENCE_MS, () => late.abort());
  const signals = stop === undefined ? [late.signal] : [late.signal, stop];
  const demands: readonly Demand[] = check === 'strict' ? DEMANDS : ['sum'];
  try {
    const { wrongRuns } = await judge(
      { ...hosts, challenge: counter, stop: AbortSignal.any(signals) },
      demands,
    );
    const { concurrency, nodeIds } = results.options;
    const wrongRun = wrongRuns.find(({ demand }) => demand !== 'clients' || concurrency > nodeIds.length);
    if (wrongRun === undefined) return { ...results, smallest: null };
    const { cause } = wrongRun;
    const known = results.diagnoses.filter(({ id }) => id !== cause?.id);
    return {
      ...results,
      smallest: smallestRun(wrongRun, program),
      diagnoses: cause === undefined ? known : [cause, ...known],
    };
  } catch (error) {
    if (error instanceof Interrupted) return { ...results, smallest: null };
    if (error instanceof Restless) return results;
    throw error;
  } finally {
    timer.cancel();
  }
}
