/**
 * Decides whether a plan passes, fails, has to run again, or gives no verdict.
 *
 * One failed run does not always prove that the program is incorrect. In lockstep, a node's timers keep running in real
 * time while other nodes take their turns. In real time, `explain`'s other runs compete with the program for the CPU.
 * So unless the messages themselves prove the mistake, a failure has to be reproduced.
 *
 * `nextStep` is the whole rule, and `factsOf` reads the facts that it needs from the traces. attempt.ts performs the
 * runs that `nextStep` asks for.
 */
import { isClient } from '../../common/sim/network.ts';
import * as facts from '../facts/facts.ts';
import { sentBy } from '../facts/peer-messages.ts';
import { isFaultFree, isLong } from '../run/plan.ts';
import type { Counterexample } from './counterexample.ts';

/**
 * The kinds of run that follow the first run of a plan. All of them are in real time.
 *
 * - `real time`: the plan runs as it would under Maelstrom, with enough time to settle for the pending timer to fire.
 * - `full settle`: the nodes get up to Maelstrom's 10 s to settle before the final reads.
 * - `confirm`: the previous run is repeated. If this run could fail the program, no other run is in progress meanwhile.
 */
export type Rerun = 'real time' | 'full settle' | 'confirm';

export type Step = 'pass' | 'fail' | 'no verdict' | Rerun;

/** The facts about the latest run of a plan. */
export interface RunFacts {
  /** The kind of run. A first run is in real time if the plan is long or lockstep is not available. */
  readonly run: 'first in lockstep' | 'first in real time' | Rerun;
  /**
   * What went wrong.
   *
   * - `none`: nothing.
   * - `proven`: something that neither a timer nor a busy machine can explain.
   * - `timeout`: a node did not answer in time.
   * - `unsettled`: a final read was wrong, but a timer might have fixed it within Maelstrom's 10 s.
   * - `slow answer`: an answer was wrong, and it took so long that one of the node's own timeouts may have fired.
   * - `other`: anything else, such as a crash or a wrong answer that came promptly.
   */
  readonly problem: 'none' | 'proven' | 'timeout' | 'unsettled' | 'slow answer' | 'other';
  /** Whether the first run had no timer or dropped message that could explain why a later run ends differently. */
  readonly wasDeterministic: boolean;
  /** Whether one of the program's timeouts may have fired too early in the first run, because the machine was busy. */
  readonly mayHaveTimedOut: boolean;
  /** Whether the problem would fail the program, as opposed to producing a warning. */
  readonly isDecisive: boolean;
  /** Whether the plan has used up its runs. */
  readonly isLastRun: boolean;
}

export function nextStep({
  run,
  problem,
  wasDeterministic,
  mayHaveTimedOut,
  isDecisive,
  isLastRun,
}: RunFacts): Step {
  switch (problem) {
    case 'none':
      // A problem that disappears for no known reason may be a race, so the program has not passed either.
      return wasDeterministic && (run === 'real time' || run === 'confirm') ? 'no verdict' : 'pass';
    case 'proven':
      return 'fail';
    case 'timeout':
      return run === 'confirm' ? 'fail' : 'confirm';
    case 'unsettled':
      return run === 'first in lockstep' ? 'real time' : 'full settle';
    case 'slow answer':
      if (!isDecisive) return 'pass';
      return isLastRun ? 'no verdict' : 'confirm';
    case 'other':
      if (run === 'first in lockstep') return 'real time';
      if (run === 'confirm' || run === 'full settle') return 'fail';
      return mayHaveTimedOut ? 'confirm' : 'fail';
  }
}

/** The maximum number of runs of a small plan and of a long plan, when slow answers keep spoiling them. */
const MAX_SMALL_RUNS = 6;
const MAX_LONG_RUNS = 2;

/** The runs of one plan so far. */
export interface History {
  /** The problem of the first run. */
  readonly first: Counterexample;
  /** The problem of the latest run, or undefined if that run passed. */
  readonly latest: Counterexample | undefined;
  /** The kinds of the runs after the first, in order. */
  readonly reruns: readonly Rerun[];
  /** Whether the problem would fail the program, as opposed to producing a warning. */
  readonly isDecisive: boolean;
  /** Whether the program has already failed, and the plan is only a candidate for a smaller example. */
  readonly isShrinking: boolean;
  /** Whether an earlier plan caused endless messages, in which case the network drops messages early in this plan. */
  readonly wasEndless: boolean;
}

export function factsOf(history: History): RunFacts {
  const { first, reruns, isDecisive, wasEndless } = history;
  const { plan, isRealTime, isEndless, hasTimers, shortestTimerMs, timeoutFiredEarly } = first.trace;
  const isLockstep = !isRealTime && !isLong(plan);
  const hasSetTimers = hasTimers || shortestTimerMs < Infinity || timeoutFiredEarly;
  return {
    run: reruns.at(-1) ?? (isLockstep ? 'first in lockstep' : 'first in real time'),
    problem: problemOf(history),
    wasDeterministic: isLockstep && !hasSetTimers && !isEndless && !wasEndless,
    mayHaveTimedOut: timeoutFiredEarly,
    isDecisive,
    isLastRun: 1 + reruns.length >= (isLong(plan) ? MAX_LONG_RUNS : MAX_SMALL_RUNS),
  };
}

function problemOf({ first, latest, reruns, isShrinking }: History): RunFacts['problem'] {
  if (latest === undefined) return 'none';
  const { plan, hasTimers, timeoutFiredEarly, protocolProblems } = latest.trace;
  if (isLong(plan)) {
    // A late reply silences its node, so whatever goes wrong afterwards is a consequence of that timeout.
    const wasLate = isFaultFree(plan) && protocolProblems.some(({ kind }) => kind === 'late');
    if (isTimeout(latest) || wasLate) return 'timeout';
    // A long run has already given the nodes all the time that Maelstrom gives them.
    return wasSlow(latest) ? 'slow answer' : 'proven';
  }
  const isFirst = reruns.length === 0;
  if (isFirst && (isCertain(latest) || (isShrinking && !hasTimers && !timeoutFiredEarly))) return 'proven';
  if (isTimeout(latest)) return 'timeout';
  if (maySettle(latest) && !reruns.includes('full settle')) return 'unsettled';
  // Slowness is no excuse if the first run gave the same wrong answer while no node gave up waiting for a reply.
  const isRepeated =
    latest.problem === first.problem && !first.trace.timeoutFiredEarly && !facts.hasGivenUp(first.trace);
  return !isFirst && !isRepeated && wasSlow(latest, first.trace.shortestTimerMs) ? 'slow answer' : 'other';
}

/** Whether the problem is that a node did not answer a request, `init` or `topology` in time. */
export function isTimeout({ kind, operation, trace: { stopped } }: Counterexample): boolean {
  if (kind === 'unanswered') return operation.failure?.kind === 'timeout';
  return stopped?.kind === 'refusal' && stopped.reply === undefined;
}

/** Whether the problem is a wrong final answer that a timer might fix if the nodes had more time to settle. */
export function maySettle(found: Counterexample): boolean {
  if (found.kind !== 'violation' || found.isPermanent || found.isContradiction) return false;
  return found.trace.hasTimers && found.operation.final;
}

/** Whether no timer can be the reason for the problem, either by firing too early or by not having fired yet. */
export function isCertain(found: Counterexample): boolean {
  const { trace } = found;
  if (trace.hasLasted || facts.wasKilledBeforeSharing(trace)) return true;
  // Messages that circulate forever repeat their effect hundreds of times, which no early timeout can explain.
  if (found.kind === 'violation' && found.isPermanent && trace.isEndless) return true;
  if (!trace.hasTimers) {
    if (trace.isFlooded) return true;
    if (isTimeout(found) && facts.isSpinning(trace)) return true;
    if (found.kind === 'unanswered' && found.operation.failure?.kind === 'error') return true;
  }
  const isSilent = found.kind === 'unanswered' && isTimeout(found);
  return !isSilent && showsMistake(found) && !maySettle(found);
}

/**
 * Whether it is enough to ask the node again later in the same run. If its answer is still the same after two of its
 * timer intervals, the problem counts as proven. This shortcut is only safe if the messages already show a mistake, or
 * if the program has already failed.
 */
export const canRecheckInPlace = (found: Counterexample, isShrinking: boolean): boolean =>
  maySettle(found) && (isShrinking || showsMistake(found));

/** Whether the messages show a mistake, such as a stale read. If a timer later fixes its effect, it becomes a warning. */
export function showsMistake(found: Counterexample): boolean {
  const { trace } = found;
  if (found.kind !== 'violation') {
    // A message before `init` proves nothing, because a timer can fire that early on a slow machine.
    const isBreach =
      facts.hasBrokenProtocol(trace) && trace.protocolProblems.every(({ kind }) => kind !== 'early');
    return (isBreach || facts.missingHandlerIn(trace) !== undefined) && !facts.hasGivenUp(trace);
  }
  const { operation, isContradiction = false, isPermanent = false } = found;
  if ((isContradiction || !operation.final) && !trace.timeoutFiredEarly) return true;
  if (facts.hasLoweredOthersTotal(trace)) return true;
  const misusesStore =
    facts.reliedOnStaleData(trace, operation) ||
    facts.hasLostUpdate(trace) ||
    facts.lossyWriteIn(trace) !== undefined ||
    trace.operations.some((each) => each.f === found.challenge.write && facts.ignoredRefusalIn(trace, each));
  // On a slow machine, a short timeout makes a correct node continue without a reply, so what follows proves nothing.
  return (isContradiction || isPermanent || misusesStore) && !facts.hasGivenUp(trace);
}

/** On an idle machine, a node gets its replies within this time, and no reasonable timeout is shorter. */
const PROMPT_MS = 8;

/**
 * Whether a node asked another server and then took so long to give its wrong answer that one of its own timeouts may
 * have fired. `shortestTimerMs` is the shortest timer that lockstep saw the program set.
 */
function wasSlow(found: Counterexample, shortestTimerMs = Infinity): boolean {
  if (found.kind !== 'violation' || found.isContradiction) return false;
  const { events, plan } = found.trace;
  const { node, invoked, completed, final } = found.operation;
  // Requests are expected to be slow during a fault or a load, and so are the final polls of a long log.
  if (!final && (isLong(plan) || !isFaultFree(plan))) return false;
  if (isLong(plan) && found.challenge.hasMore !== undefined) return false;
  const hasAsked = sentBy(events, node, invoked.index, completed.index).some(
    ({ delivery }) => !isClient(delivery.message.dest),
  );
  // If the answer took longer than `limitMs`, one of the node's own timeouts may have fired. Lockstep cannot see every
  // timer, so the limit is `PROMPT_MS` if it saw none.
  const limitMs = shortestTimerMs === Infinity ? PROMPT_MS : Math.max(PROMPT_MS, shortestTimerMs / 2);
  return hasAsked && completed.timeMs - invoked.timeMs > limitMs;
}
