/**
 * Decides whether a plan passes, fails, has to run again, gives no verdict, or is set aside.
 *
 * One failed run does not always prove that the program is incorrect. In lockstep, a node's timers keep running in real
 * time while other nodes take their turns. In real time, `explain`'s other runs compete with the program for the CPU.
 * So unless the messages themselves prove the mistake, a failure has to be reproduced.
 *
 * A small run drops the messages of nodes that never stop sending, so that it can end. If it has also dropped a retry, a
 * wrong final read may be the run's own doing, and repeating the run would drop the retry again. Such a run is _set
 * aside_: it has not passed, but it is no evidence against the program either.
 *
 * The decision has two parts. `factsOf` classifies the problem of a run, for example as proven or as a timeout, and
 * most of this file serves that purpose. `nextStep` then chooses what to do, and attempt.ts performs the runs that it
 * asks for. Each condition has a comment that names the kind of program that it is for, and a case in
 * policy.heavy.test.ts.
 */
import { isClient } from '../../common/sim/network.ts';
import * as facts from '../facts/facts.ts';
import { sentBy } from '../facts/peer-messages.ts';
import type { Timers } from '../hosts/host.ts';
import { isFaultFree, isLong } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';
import type { Trace } from '../run/trace.ts';
import type { Counterexample } from './counterexample.ts';

/**
 * The ways to run a plan again if its first run has failed without proving a mistake. Each one rules out a harmless
 * reason for the failure. All of them use the real clock, as Maelstrom does.
 *
 * - `real time` rules out that lockstep caused the failure. If a final read was wrong while a node had a pending timer,
 *   this run waits for that timer before its final reads.
 * - `full settle` rules out that the nodes only needed more time to agree. The run waits up to Maelstrom's 10 s before
 *   its final reads.
 * - `confirm` rules out that the machine was too busy. It repeats the previous run. If the result decides the verdict,
 *   `explain` normally runs nothing else at the same time.
 */
export type Rerun = 'real time' | 'full settle' | 'confirm';

export type Step = 'pass' | 'fail' | 'no verdict' | 'set aside' | Rerun;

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
  /** Whether the problem is a wrong final read that a retry might have fixed, if the run had not dropped that retry. */
  readonly mayLackRetry: boolean;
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
  mayLackRetry,
  isDecisive,
  isLastRun,
}: RunFacts): Step {
  const failure = mayLackRetry ? 'set aside' : 'fail';
  switch (problem) {
    case 'none':
      // A program with a race between threads can fail once and then pass, so a problem that disappears for no known
      // reason gives no verdict. A longer time to settle is a known reason.
      return wasDeterministic && (run === 'real time' || run === 'confirm') ? 'no verdict' : 'pass';
    case 'proven':
      return failure;
    case 'timeout':
      // A correct program that starts or answers slowly can time out while other runs use the CPU.
      return run === 'confirm' ? failure : 'confirm';
    case 'unsettled':
      // A node that gossips every 2 s usually passes once the timer that lockstep saw has fired, which saves 8 s.
      return run === 'first in lockstep' ? 'real time' : 'full settle';
    case 'slow answer':
      // A correct node that waits 30 ms for its peers, and then answers from a cache, is wrong on a busy machine. A
      // mere warning is not worth more runs.
      if (!isDecisive) return 'pass';
      return isLastRun ? 'no verdict' : 'confirm';
    case 'other':
      // A node that checks the time of day, instead of setting a timer, may only work in real time.
      if (run === 'first in lockstep') return 'real time';
      // A node that crashes when its own short timeout fires gets one run with the machine to itself. After the full
      // time to settle, that would cost a gossiping node another 10 s.
      if (run === 'confirm' || run === 'full settle') return failure;
      return mayHaveTimedOut ? 'confirm' : failure;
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

/**
 * Whether the program may have set a timer at any time in a run. `hasTimers` alone is a sample from one moment. It misses
 * the timer of a retry that has already fired, and the timer of a node that only sleeps during a final read.
 */
export const hasSetTimers = ({ hasTimers, shortestTimerMs, timeoutFiredEarly }: Timers): boolean =>
  hasTimers || shortestTimerMs < Infinity || timeoutFiredEarly;

export function factsOf(history: History): RunFacts {
  const { first, latest, reruns, isDecisive, wasEndless } = history;
  const { plan, isRealTime, isEndless, timeoutFiredEarly } = first.trace;
  // Without /proc, or with a program that is never idle, small plans run in real time too.
  const isLockstep = !isRealTime && !isLong(plan);
  return {
    run: reruns.at(-1) ?? (isLockstep ? 'first in lockstep' : 'first in real time'),
    problem: problemOf(history),
    // If nodes forward values forever, the network drops messages, and drops different ones in real time.
    wasDeterministic: isLockstep && !hasSetTimers(first.trace) && !isEndless && !wasEndless,
    mayHaveTimedOut: timeoutFiredEarly,
    mayLackRetry: latest !== undefined && mayLackDroppedRetry(latest),
    isDecisive,
    isLastRun: 1 + reruns.length >= (isLong(plan) ? MAX_LONG_RUNS : MAX_SMALL_RUNS),
  };
}

function problemOf({ first, latest, reruns, isShrinking }: History): RunFacts['problem'] {
  if (latest === undefined) return 'none';
  const { plan, hasTimers, timeoutFiredEarly, protocolProblems } = latest.trace;
  if (isLong(plan)) {
    // On a busy machine, a correct node can reply after its client has left. Like Maelstrom, the run then ignores all
    // further output of that node, so the other nodes miss its values. That is treated as the timeout with which it
    // began. During a partition, a late reply is the program's own doing: it has waited for an unreachable node.
    const wasLate = isFaultFree(plan) && protocolProblems.some(({ kind }) => kind === 'late');
    if (isTimeout(latest) || wasLate) return 'timeout';
    // A long run has already given the nodes all the time that Maelstrom gives them, and a program with a rare race
    // might pass a second one.
    return wasSlow(latest) ? 'slow answer' : 'proven';
  }
  // Only a first run can prove a mistake by its messages. Later runs are in real time, where a node with a short
  // timeout can go on without a reply and leave no sign of that.
  const isFirst = reruns.length === 0;
  if (isFirst && isCertain(latest)) return 'proven';
  // A program that has already failed gets no second run for each smaller plan, unless it has a timer that could fix
  // the answer, or a timeout that could have spoiled it. If the answer is missing, any timer may have delayed it.
  const mayBeTimer = isTimeout(latest) ? hasSetTimers(latest.trace) : hasTimers || timeoutFiredEarly;
  if (isFirst && isShrinking && !mayBeTimer) return 'proven';
  if (isTimeout(latest)) return 'timeout';
  // A node that gossips every few seconds gets Maelstrom's 10 s, but only once.
  if (maySettle(latest) && !reruns.includes('full settle')) return 'unsettled';
  // `wasSlow` below excuses a wrong answer that came slowly. That would excuse every run of nodes that forward adds
  // forever, because they are always slow. So a sum that is too high is not excused once it has recurred in the
  // confirming run, which rules out a busy machine.
  if (latest.kind === 'violation' && latest.isPermanent && reruns.at(-1) === 'confirm') return 'other';
  // A node whose reads are both slow and wrong would never get a verdict if every slow answer were excused. So a slow
  // answer counts if it repeats the answer of the first run, and none of the node's timeouts can have fired in that
  // run.
  const isRepeated =
    latest.problem === first.problem && !first.trace.timeoutFiredEarly && !facts.hasGivenUp(first.trace);
  return !isFirst && !isRepeated && wasSlow(latest, first.trace.shortestTimerMs) ? 'slow answer' : 'other';
}

/** Whether the problem is that a node did not answer a request, `init` or `topology` in time. */
export function isTimeout({ kind, operation, trace }: Counterexample): boolean {
  const { stopped } = trace;
  // A node that answers a request or `init` with an error was not too slow.
  if (kind === 'unanswered') return operation.failure?.kind === 'timeout';
  return (stopped?.kind === 'refusal' && stopped.reply === undefined) || endsInLateReply(trace);
}

/** Whether the run was stopped because a node replied to a request after its client had timed out and left. */
export const endsInLateReply = ({ stopped, protocolProblems, operations }: Trace): boolean =>
  stopped?.kind === 'protocol' &&
  protocolProblems.some(({ kind, silenced }) => kind === 'late' && silenced) &&
  operations.some(({ failure }) => failure?.kind === 'timeout');

/** Whether the problem is a wrong final answer that a timer might fix if the nodes had more time to settle. */
export function maySettle(found: Counterexample): boolean {
  // Waiting helps neither a counter that has counted too much, nor a node that has given out the same id twice.
  if (found.kind !== 'violation' || found.isPermanent || found.isContradiction) return false;
  // A node that gossips from a timer may not have sent its latest update yet. The nodes only get time to settle before
  // the final reads, so more time cannot change the answer to an earlier read.
  return found.trace.hasTimers && found.operation.final;
}

/**
 * Whether a wrong final answer may be the run's own doing. Nodes that answer each other's answers forever can still
 * deliver every value, but not if the run drops their retries. A flood fails a program whatever its answers are, and a
 * long run drops nothing once its load has begun.
 */
function mayLackDroppedRetry(found: Counterexample): boolean {
  const { hasDroppedRetry, isFlooded, plan } = found.trace;
  return maySettle(found) && hasDroppedRetry && !isFlooded && !isLong(plan);
}

/** Whether no timer can be the reason for the problem, either by firing too early or by not having fired yet. */
export function isCertain(found: Counterexample): boolean {
  const { trace } = found;
  // Lockstep rounds timers up, so a node that sleeps for 4.8 s is late there, although it is in time under Maelstrom.
  if (endsInLateReply(trace) && !trace.isRealTime && hasSetTimers(trace)) return false;
  // A node that reads stale values and also has a timer, such as a heartbeat, has kept its answer for long enough.
  if (trace.hasLasted) return true;
  // A node that keeps its count only in memory has nowhere to get it back from.
  if (facts.wasKilledBeforeSharing(trace)) return true;
  // Nodes that flood the network with an add count it hundreds of times, which no early timeout can explain.
  if (found.kind === 'violation' && found.isPermanent && trace.isEndless) return true;
  // The nodes forward every value to all neighbours, even if they know it already. With a pending timer, they may just
  // gossip very often.
  if (trace.isFlooded && !trace.hasTimers) return true;
  // With timers, each of these can be a correct program: one that polls a lock until a lease ends, or one that refuses a
  // request because its own timeout has fired early.
  if (!hasSetTimers(trace)) {
    // A node waits in a loop for a lock that nobody releases.
    if (isTimeout(found) && facts.isSpinning(trace)) return true;
    // A node answers with an error, for example because it has no handler for the request.
    if (found.kind === 'unanswered' && found.operation.failure?.kind === 'error') return true;
  }
  // Otherwise the problem is certain if the messages show a mistake, with two exceptions. First, a client's request that
  // timed out needs a second run, because the mistake may be a harmless stray reply from a node that was merely slow. (A
  // timeout of `init` needs none, because the malformed message is often the reply to `init` itself.) Second, a wrong
  // final read needs more time if the node has a timer, because a node that polls may still replace its stale value.
  const isSilent = found.kind === 'unanswered' && isTimeout(found);
  return !isSilent && showsMistake(found) && !maySettle(found);
}

/**
 * Whether it is enough to ask the node again later in the same run. If its answer is still the same after Maelstrom's
 * 10 s, the problem counts as proven, unless `mayMissReplies` excuses it. This shortcut is only safe if the messages
 * already show a mistake, or if the program has already failed, in which case the wait is shorter.
 */
export const canRecheckInPlace = (found: Counterexample, isShrinking: boolean): boolean =>
  maySettle(found) && (isShrinking || showsMistake(found));

/**
 * Whether lockstep may be the reason why a node keeps a wrong answer although it uses `seq-kv` during the wait. The store
 * serves fresh values then, so a stale read cannot be the reason. But lockstep can hold a request back until the node's
 * own timeout has fired, however long that timeout is, and the messages do not show that. Such a failure has to happen
 * again in real time. A node that has overwritten an update is wrong whichever replies it misses.
 */
export const mayMissReplies = (trace: PlanTrace): boolean =>
  !trace.isRealTime && !facts.hasLostUpdate(trace) && !facts.hasLoweredOthersTotal(trace);

/** Whether the messages show a mistake, such as a stale read. If a timer later fixes its effect, it becomes a warning. */
export function showsMistake(found: Counterexample): boolean {
  const { trace } = found;
  if (found.kind !== 'violation') {
    // A node that logs to stdout breaks the protocol, and one without a handler says so. But a message before `init`
    // proves nothing, because the gossip timer of a correct node can fire that early on a slow machine. Nor does the
    // second reply of a node that has given up waiting, and then gets its answer after all.
    const isBreach =
      facts.hasBrokenProtocol(trace) && trace.protocolProblems.every(({ kind }) => kind !== 'early');
    return (isBreach || facts.missingHandlerIn(trace) !== undefined) && !facts.hasGivenUp(trace);
  }
  const { operation, isContradiction = false, isPermanent = false } = found;
  // A node has given out an id twice, or a read in the middle of the plan has missed an add. No later timer undoes
  // that.
  if ((isContradiction || !operation.final) && !trace.timeoutFiredEarly) return true;
  // A node writes the totals that it hears from its peers into their keys, over newer totals. No timeout excuses that.
  if (facts.hasLoweredOthersTotal(trace)) return true;
  const misusesStore =
    // The node reads seq-kv without changing it first.
    facts.reliedOnStaleData(trace, operation) ||
    // The nodes read a shared key and write the sum back, without a cas.
    facts.hasLostUpdate(trace) ||
    // The node keeps its count in lww-kv.
    facts.lossyWriteIn(trace) !== undefined ||
    // The node acknowledges a write although its cas was rejected. A read that only swaps to refresh may do that.
    trace.operations.some((each) => each.f === found.challenge.write && facts.ignoredRefusalIn(trace, each));
  // On a slow machine, a short timeout makes a correct node continue without a reply, so what follows proves nothing.
  // Otherwise, a duplicate id or a sum that is too high proves a mistake even in real time.
  return (isContradiction || isPermanent || misusesStore) && !facts.hasGivenUp(trace);
}

/** On an idle machine, a node gets its replies within this time, and no reasonable timeout is shorter. */
const PROMPT_MS = 8;

/**
 * Whether a node asked another server and then took so long to give its wrong answer that one of its own timeouts may
 * have fired. `shortestTimerMs` is the shortest timer that lockstep saw the program set.
 */
function wasSlow(found: Counterexample, shortestTimerMs = Infinity): boolean {
  // A log that gives two messages the same offset is wrong however long it took.
  if (found.kind !== 'violation' || found.isContradiction) return false;
  const { events, plan } = found.trace;
  const { node, invoked, completed, final } = found.operation;
  // A node that counts an unreachable peer as 0 is slow in every partition, and any node is slow under load.
  if (!final && (isLong(plan) || !isFaultFree(plan))) return false;
  // A log that fetches each message from a store always needs long for its final polls after a load.
  if (isLong(plan) && found.challenge.hasMore !== undefined) return false;
  // A node that answers from memory waits for nothing, so it has no timeout that could fire.
  const hasAsked = sentBy(events, node, invoked.index, completed.index).some(
    ({ delivery }) => !isClient(delivery.message.dest),
  );
  // If the answer took longer than `limitMs`, one of the node's own timeouts may have fired. Lockstep cannot see every
  // timer, so the limit is `PROMPT_MS` if it saw none. A node that polls every millisecond gets the same limit.
  const limitMs = shortestTimerMs === Infinity ? PROMPT_MS : Math.max(PROMPT_MS, shortestTimerMs / 2);
  return hasAsked && completed.timeMs - invoked.timeMs > limitMs;
}
