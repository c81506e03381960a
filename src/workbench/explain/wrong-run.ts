/** Tells what is wrong in a small run, if anything is. */
import { isClient } from '../../common/sim/network.ts';
import { CLIENT_TIMEOUT_MS } from '../run/client.ts';
import type { Cause } from '../run/results.ts';
import { counted } from '../run/words.ts';
import { causesFrom, type Found, isProvenByMessages } from './causes/causes.ts';
import { hasOverwritten } from './causes/calls.ts';
import { hasGivenUp } from './causes/given-up.ts';
import { Messages } from './causes/messages.ts';
import { protocolCauses } from './causes/protocol.ts';
import { isTelling, sentBy } from './causes/sent.ts';
import { whyEndless } from './causes/endless.ts';
import { causeOfSilence, plainCause, waitsForOthers } from './causes/silence.ts';
import type { Demand, Operation } from './challenge.ts';
import { isBetweenNodes, isCalm, type Plan, sharedNode } from './plan.ts';
import type { Played } from './play.ts';
import { endOf } from './story.ts';

/** A small run in which something is wrong. */
export interface WrongRun {
  /**
   * What the program does not do. The last three did no harm: it broke the protocol, answered with errors, or passes messages
   * on for ever.
   */
  readonly demand: Demand | 'protocol' | 'errors' | 'endless';
  readonly played: Played;
  /** The operation that returned something wrong; undefined if the program broke the protocol or ended. */
  readonly wrong: Operation | undefined;
  /** Whether no longer rest can mend that, and whether the answers contradict each other. */
  readonly isForGood?: boolean | undefined;
  readonly isContradiction?: boolean | undefined;
  /** The operation that got no answer, or only an error. */
  readonly failed?: Operation | undefined;
  /** One sentence. */
  readonly problem: string;
  /** Undefined if it is none of those that are known. */
  readonly cause: Cause | undefined;
}

const firstCause = (found: readonly Found[], { challenge }: Played): Cause | undefined =>
  causesFrom(found, challenge.remedies)[0];

/** Returns what is wrong, by what a demand asks for. */
export function wrongIn(played: Played, demand: Demand): WrongRun | undefined {
  const { failure, plan, challenge } = played;
  const failed = failure === undefined ? (unanswered(played) ?? onlyErrors(played)) : undefined;
  const broken = failure ?? (failed && describeFailed(failed, played));
  if (broken !== undefined) {
    const found = [
      ...waitsForOthers(played),
      ...protocolIn(played),
      ...causeOfSilence(played, failed),
      ...whyEndless(played),
      ...plainCause(played, failed),
    ];
    // Maelstrom accepts no run in which a program ends.
    const isFatal = demand === 'reads' && failure !== undefined;
    return {
      demand: isFatal ? 'sum' : demand,
      played,
      wrong: undefined,
      failed,
      problem: broken,
      cause: firstCause(found, played),
    };
  }
  const judged = challenge.judge(played, demand);
  if (judged === undefined) return undefined;
  const { operation: wrong, problem, cause, isForGood, isContradiction } = judged;
  // Such a store also loses what one client writes, only later.
  const isForAll = demand === 'clients' && cause?.id === 'loses-writes';
  return {
    demand: isForAll ? 'sum' : demand,
    played,
    wrong,
    isForGood: isForGood || isContradiction,
    isContradiction,
    problem: `${problem}${crowd(plan)}`,
    cause: cause && firstCause([cause], played),
  };
}

/** By default, Maelstrom has one client for each node, so a program can fail here and pass there. */
function crowd(plan: Plan): string {
  const node = sharedNode(plan);
  return node === undefined ? '' : `, with two clients at ${node} (--concurrency 2n)`;
}

const withArticle = (f: string): string => `${/^[aeiou]/.test(f) ? 'an' : 'a'} ${f}`;

function describeFailed(operation: Operation, { plan }: Played): string {
  const { node, f, gaveUp, isError, error } = operation;
  if (gaveUp)
    return `${node} did not answer ${withArticle(f)} within ${CLIENT_TIMEOUT_MS / 1000} s${crowd(plan)}`;
  return isError ? `no ${f} succeeds: ${node} answers with ${endOf(operation)}` : `${node} ${error}`;
}

/** The first operation of a kind that never succeeds. Maelstrom accepts no such run. */
function onlyErrors({ plan, challenge, operations }: Played): Operation | undefined {
  if (plan.text !== challenge.afterStart) return undefined;
  const succeeded = new Set(operations.filter(({ outcome }) => outcome === 'ok').map(({ f }) => f));
  return operations.find(({ f }) => !succeeded.has(f));
}

/** An operation without an answer that a client understands, although nothing was in the way. An error is an answer. */
const unanswered = ({ plan, challenge: { isAvailable }, operations }: Played): Operation | undefined =>
  isAvailable || isCalm(plan)
    ? operations.find(({ outcome, isError }) => outcome !== 'ok' && (isAvailable || !isError))
    : undefined;

function protocolIn({ nodeIds, events, protocolProblems, outputs }: Played): Found[] {
  const deliveries = events.flatMap((event) => (event.kind === 'message' ? [event.delivery] : []));
  return protocolCauses({ nodeIds, messages: new Messages(deliveries), protocolProblems, outputs });
}

/** What Maelstrom may overlook in a run that passed: the first of these. */
export function luckyIn(played: Played): WrongRun[] {
  const base = { played, wrong: undefined };
  const cause = firstCause(protocolIn(played), played);
  if (cause !== undefined) return [{ ...base, demand: 'protocol', problem: cause.evidence, cause }];
  const failed = played.operations.find(({ final, isError }) => final && isError);
  if (failed !== undefined) {
    const problem = `${failed.node} answers ${withArticle(failed.f)} with ${endOf(failed)}`;
    return [{ ...base, demand: 'errors', failed, problem, cause: undefined }];
  }
  if (!played.isEndless) return [];
  const problem = `the nodes sent each other ${counted(played.events.filter(isTelling).length, 'message')}, and went on`;
  return [{ ...base, demand: 'endless', problem, cause: firstCause(whyEndless(played), played) }];
}

/** Whether a plan has faults that Maelstrom never injects. */
export const hasOtherFaults = (played: Played): boolean =>
  played.plan.steps.flat().some((step) => {
    if (step.f !== 'lose') return step.f === 'kill' || step.f === 'isolate-store';
    const lost = played.counted[step.message - 1];
    return lost !== undefined && !isBetweenNodes(lost);
  });

/** Whether a node had sent nothing to anybody but clients when it was killed. Nobody can know then what it had been told. */
function isForgotten({ events }: Played): boolean {
  const killed = events.findIndex((event) => event.kind === 'step' && event.step.f === 'kill');
  const begun = events.findIndex(({ kind }) => kind === 'begun');
  const sent = events
    .slice(begun, killed)
    .flatMap((event) => (event.kind === 'message' ? [event.delivery] : []));
  return killed !== -1 && sent.every(({ message }) => isClient(message.src) || isClient(message.dest));
}

/** Messages that go round show their cause hundreds of times, whatever timers and rests do. */
const goesRound = ({ played, failed, cause }: WrongRun): boolean =>
  cause?.id === 'passed-on' ||
  (cause?.id === 'swap-given-up' &&
    failed?.gaveUp === true &&
    !played.hasTimers &&
    played.events.length > LOOP);

/** Whether a longer rest may mend a last answer. */
export const isOfRest = ({ played, wrong, isForGood }: WrongRun): boolean =>
  played.hasTimers && wrong?.final === true && !isForGood;

/**
 * Whether something wrong may come from time: from a timer that went off early, or that nobody saw. Then it has to happen again
 * in real time before anybody is told of it.
 */
export function restsOnTime(run: WrongRun): boolean {
  const { played, failed } = run;
  if (isForgotten(played) || played.hasLasted || goesRound(run)) return false;
  const isAnswer = failed?.isError === true && !played.hasTimers;
  return failed?.gaveUp === true || isOfRest(run) || !(isAnswer || isProven(run));
}

/**
 * Whether the messages of the run prove the cause, and no time-out that went off too early can be the reason: that is to go on
 * without an answer. Answers that contradict each other are excused only where there was such a time-out.
 */
export const isProven = ({ cause, played, isContradiction }: WrongRun): boolean => {
  const isInTime = isContradiction || cause?.id === 'acknowledged-early';
  if (isInTime && !played.wasHurried) return true;
  const isExcused = hasGivenUp(played.events) && !(cause?.id === 'lost-update' && hasOverwritten(played));
  return (isContradiction || isProvenByMessages(cause?.id)) && !isExcused;
};

/** Whether a time-out may have ended a node's wait for others, in a wrong read of real time, so that the machine is to blame. */
export function wasHeldUp(
  { played: { events, plan }, wrong, isContradiction }: WrongRun,
  timeOutMs: number,
): boolean {
  // During a partition, nodes have to wait.
  if (isContradiction || wrong === undefined || !(wrong.final || isCalm(plan))) return false;
  const { node, invoked, completed } = wrong;
  const hasAsked = sentBy(events, node, invoked.index, completed.index).some(
    ({ delivery }) => !isClient(delivery.message.dest),
  );
  // Where it asked and no timer was seen, it may have one that nobody sees.
  const patienceMs = hasAsked && timeOutMs === Infinity ? QUICK_MS : Math.max(QUICK_MS, timeOutMs / 2);
  return completed.timeMs - invoked.timeMs > patienceMs;
}

/** No small run has so many events unless its messages go round. */
const LOOP = 1000;
/** On a machine that is not busy, a node has its answers sooner, and no time-out is shorter. */
const QUICK_MS = 8;
