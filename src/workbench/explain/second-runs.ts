/**
 * Decides when a failure needs a second run, and when a plan gives no verdict.
 *
 * A small plan is played in lockstep, where a right program can fail because its timers run in real time. So a problem has to
 * show in real time too, unless facts of the trace prove it. attempt.ts plays what this file asks for.
 */
import { isClient } from '../../common/sim/network.ts';
import type { Level } from '../challenges/challenge.ts';
import * as facts from '../facts/facts.ts';
import { sentBy } from '../facts/peer-messages.ts';
import { isFaultFree, isLong } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';
import type { Counterexample } from './counterexample.ts';

/** The runs in real time that must fail too, before the program is accused. */
interface SecondRuns {
  /** One quick run; if it passes, so does the plan. It settles as long as the first run, or past the pending timer. */
  readonly quick?: 'same' | 'past timer';
  /**
   * `once`: one run, and the ladder after it if only real time shows timers. `ladder`: runs side by side that settle for up to
   * Maelstrom's 10 s. `ladder if timers`: the quick run is enough if the timers had run out by its end.
   */
  readonly confirm?: 'once' | 'ladder' | 'ladder if timers';
}

/** The circumstances of a run. */
export interface Circumstances {
  /** The time to settle that earlier plans needed. */
  readonly settleMs: number;
  /** Whether the program has failed already, and this run only has to show that. */
  readonly isShrinking?: boolean;
}

export function secondRunsFor(found: Counterexample, { settleMs, isShrinking }: Circumstances): SecondRuns {
  const { plan, hasTimers, pendingMs, timeoutFiredEarly, isRealTime } = found.trace;
  // A long run gives nodes all the time that Maelstrom does, so only silence and slow answers have to show twice.
  if (isLong(plan)) return isTimeout(found) || wasHeldUp(found) ? { confirm: 'once' } : {};
  if (isCertain(found) || (isShrinking && !hasTimers && !timeoutFiredEarly)) return {};
  if (found.kind !== 'violation') return { confirm: 'once' };
  if (!maySettle(found)) return timeoutFiredEarly ? { quick: 'same', confirm: 'once' } : { confirm: 'once' };
  // In real time, nobody sees how long the timers are.
  if (isRealTime) return { confirm: 'ladder' };
  if (timeoutFiredEarly) return { quick: 'past timer', confirm: 'ladder' };
  return pendingMs > settleMs ? { quick: 'past timer', confirm: 'ladder if timers' } : { confirm: 'ladder' };
}

const isTimeout = (found: Counterexample): boolean =>
  found.kind === 'unanswered' && found.operation.failure?.kind === 'timeout';

/** Whether more time to settle may mend a final answer. */
export function maySettle(found: Counterexample): boolean {
  if (found.kind !== 'violation' || found.isPermanent || found.isContradiction) return false;
  return found.trace.hasTimers && found.operation.final;
}

/** Whether no timer can be the reason for the problem: neither one that fired early, nor one that has not fired yet. */
export function isCertain(found: Counterexample): boolean {
  const { trace } = found;
  if (trace.hasLasted || facts.wasKilledUnheard(trace)) return true;
  // Messages that go round show their problem hundreds of times.
  if (found.kind === 'violation' && found.isPermanent && trace.isEndless) return true;
  if (trace.isFlooded && !trace.hasTimers) return true;
  if (isTimeout(found)) return !trace.hasTimers && facts.isSpinning(trace);
  const isRefused = found.kind === 'unanswered' && found.operation.failure?.kind === 'error';
  return (isRefused && !trace.hasTimers) || (isProven(found) && !maySettle(found));
}

/**
 * Whether a node is asked again after two of its intervals, so that the same answer makes the problem certain. That takes the
 * place of the ladder if the trace shows a mistake, and while shrinking.
 */
export const onlyHasToLast = (found: Counterexample, { isShrinking = false }: Circumstances): boolean =>
  maySettle(found) && (isShrinking || isProven(found));

/** Whether the trace shows a mistake. If time mends its effect, it is a warning. */
export function isProven(found: Counterexample): boolean {
  const { trace } = found;
  if (found.kind !== 'violation') {
    // A timer can fire before init, on a slow machine.
    const isBreach =
      facts.hasBrokenProtocol(trace) && trace.protocolProblems.every(({ kind }) => kind !== 'early');
    return (isBreach || facts.missingHandlerIn(trace) !== undefined) && !facts.hasGivenUp(trace);
  }
  const { operation, isContradiction = false, isPermanent = false } = found;
  if ((isContradiction || !operation.final) && !trace.timeoutFiredEarly) return true;
  if (facts.hasLoweredOthersTotal(trace)) return true;
  const misusesStore =
    facts.wasToldOldState(trace, operation) ||
    facts.hasLostUpdate(trace) ||
    facts.lossyWriteIn(trace) !== undefined ||
    trace.operations.some((each) => each.f === found.challenge.write && facts.ignoredRefusalIn(trace, each));
  // On a slow machine, a short timeout makes a right program go on without an answer, so what follows proves nothing.
  return (isContradiction || isPermanent || misusesStore) && !facts.hasGivenUp(trace);
}

/** How often a plan is played while timers that fire early spoil it. */
export const MAX_RUNS = 5;

/** How often a plan is played again with a store that is never stale: in an old state, a node still finds what was overwritten. */
export function runsWithFreshStore(trace: PlanTrace): number {
  if (trace.hasLasted || !facts.hasLoweredOthersTotal(trace)) return 0;
  // A timer that fires between a write and the late message that undoes it can save the total.
  const hasDelay = trace.plan.steps.flat().some(({ f }) => f === 'delay' || f === 'delay-told');
  return hasDelay && trace.hasTimers ? MAX_RUNS : 1;
}

/** Whether a second run gave the same wrong answer as a run in lockstep in which no node went on without an answer. */
export function repeatsCalmRun(second: Counterexample, { trace, problem }: Counterexample): boolean {
  return second.problem === problem && !trace.timeoutFiredEarly && !facts.hasGivenUp(trace);
}

/** On a machine that is not busy, a node has its answers sooner, and no timeout is shorter. */
const QUICK_MS = 8;

/**
 * Whether a wrong answer in real time took so long that a timeout of the node may have fired. Then the machine is to blame. The
 * plan gives NO VERDICT if that happens in MAX_RUNS small runs, or in two long ones. A plan that can only warn is given up at once.
 */
export function wasHeldUp(found: Counterexample, shortestTimerMs = Infinity): boolean {
  if (found.kind !== 'violation' || found.isContradiction) return false;
  const { events, plan } = found.trace;
  const { node, invoked, completed, final } = found.operation;
  // During a partition, nodes have to wait. The final polls of a long log are slow by nature.
  if (!final && (isLong(plan) || !isFaultFree(plan))) return false;
  if (isLong(plan) && found.challenge.hasMore !== undefined) return false;
  const hasAsked = sentBy(events, node, invoked.index, completed.index).some(
    ({ delivery }) => !isClient(delivery.message.dest),
  );
  // A node that showed no timer may have one that lockstep cannot see.
  const limitMs = shortestTimerMs === Infinity ? QUICK_MS : Math.max(QUICK_MS, shortestTimerMs / 2);
  return hasAsked && completed.timeMs - invoked.timeMs > limitMs;
}

/**
 * Whether dropped messages or a timer explain that a plan failed in lockstep and passed in real time. If they do not, and the
 * second run had no more time to settle either, the plan gives NO VERDICT.
 */
export const mayDifferInRealTime = ({ isEndless, shortestTimerMs, timeoutFiredEarly }: PlanTrace): boolean =>
  isEndless || shortestTimerMs < Infinity || timeoutFiredEarly;

/** The level at which a problem counts, where its plan had more clients or a higher rate than the course has. */
export function levelOfProblem(found: Counterexample, level: Level): Level {
  const { trace, challenge, operation } = found;
  if (!isLong(trace.plan)) {
    // Such a store also loses what one client writes, only later.
    const isLossy =
      found.kind === 'violation' && level === 'clients' && facts.lossyWriteIn(trace) !== undefined;
    return isLossy || found.level === 'required' ? 'required' : level;
  }
  // Two requests at one node are enough for that, whatever made them meet.
  if (facts.dataRaceIn(trace) !== undefined && (challenge.course.clients ?? 1) > 1) return 'required';
  // A burst is quicker than the course, so nodes may fall behind.
  return operation?.final && trace.plan.steps.flat().some(({ f }) => f === 'burst') ? 'clients' : level;
}
