/** Finds what is wrong in the trace of a small run, and says how far the trace proves it. */
import { isClient } from '../../common/sim/network.ts';
import { hasOverwritten } from '../causes/calls.ts';
import { type Cause, causesFrom, type Found, isProvenByMessages } from '../causes/causes.ts';
import { whyEndless } from '../causes/endless.ts';
import { hasGivenUp } from '../causes/given-up.ts';
import { Messages } from '../causes/messages.ts';
import { isPeerMessage, sentBy } from '../causes/peer-messages.ts';
import { protocolCauses } from '../causes/protocol.ts';
import { causeOfSilence, plainCause, waitsForOthers } from '../causes/silence.ts';
import type { Challenge, Level, Violation } from '../challenges/challenge.ts';
import { isBetweenNodes } from '../hosts/addresses.ts';
import { CLIENT_TIMEOUT_MS } from '../run/client.ts';
import { isFaultFree, isLong, type Plan, sharedNode } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';
import { deliveriesIn, type Operation, type Trace } from '../run/trace.ts';
import { counted } from '../run/words.ts';
import { endOf } from './story.ts';

/** A trace with a problem. */
export type Counterexample = {
  readonly challenge: Challenge;
  readonly trace: PlanTrace;
  /** One sentence. */
  readonly problem: string;
  /** Undefined if it is none of the known causes. */
  readonly cause: Cause | undefined;
} &
  // The checker refuses an answer.
  (
    | ({ readonly kind: 'violation'; readonly level: Level } & Violation)
    /** A request got no answer that a client understands, or never anything but errors. */
    | { readonly kind: 'unanswered'; readonly level: Level; readonly operation: Operation }
    /** A node ended, or broke the protocol so that the run stopped. */
    | { readonly kind: 'stopped'; readonly level: Level; readonly operation?: undefined }
    /** The answers were right, but a node broke the protocol, answered with errors, or passes messages on for ever. */
    | {
        readonly kind: 'warning';
        readonly level: 'protocol' | 'errors' | 'endless';
        readonly operation?: Operation;
      }
  );

export const atLevel = (found: Counterexample, level: Level): Counterexample =>
  found.kind === 'warning' ? found : { ...found, level };

const firstCause = (found: readonly Found[], { remedies }: Challenge): Cause | undefined =>
  causesFrom(found, remedies)[0];

/** Returns what is wrong at a level, if anything is. A broken run comes before the checker. */
export function counterexampleIn(
  trace: PlanTrace,
  challenge: Challenge,
  level: Level,
): Counterexample | undefined {
  const { stopped, plan } = trace;
  if (stopped !== undefined) {
    // Maelstrom accepts no run in which a program ends.
    const broken = level === 'strict' ? 'required' : level;
    const cause = whyBroken(trace, challenge);
    return { kind: 'stopped', level: broken, challenge, trace, problem: stopped.text, cause };
  }
  const operation = unanswered(trace, challenge) ?? onlyErrors(trace, challenge);
  if (operation !== undefined) {
    const [problem, cause] = [describeFailed(operation, plan), whyBroken(trace, challenge, operation)];
    return { kind: 'unanswered', level, challenge, trace, operation, problem, cause };
  }
  const [violation] = challenge.check(trace, level);
  if (violation === undefined) return trace.isFlooded ? flood(trace, challenge, level) : undefined;
  const [problem, cause] = [violation.problem, isTraceable(trace) ? violation.why?.() : undefined];
  return {
    ...violation,
    kind: 'violation',
    // Such a store also loses what one client writes, only later.
    level: level === 'clients' && cause?.id === 'loses-writes' ? 'required' : level,
    challenge,
    trace,
    problem: `${problem}${crowd(plan)}`,
    cause: cause && firstCause([cause], challenge),
  };
}

/** Whether `counterexampleIn` would find anything at the level `required`. This is quick, since it looks for no cause. */
export function hasProblem(trace: PlanTrace, challenge: Challenge): boolean {
  const [violation] = challenge.check(trace, 'required');
  return violation !== undefined || unanswered(trace, challenge) !== undefined;
}

/** A few of the operations that make up a problem. If a node ended, these are its last ones. */
export function involvedIn(found: Counterexample): readonly Operation[] {
  const {
    operation,
    trace: { operations, stopped },
  } = found;
  if (operation !== undefined)
    return [...(found.kind === 'violation' ? (found.others ?? []) : []).slice(0, MAX_OTHERS), operation];
  const node = stopped !== undefined && 'node' in stopped ? stopped.node : undefined;
  return operations.filter((each) => node === undefined || each.node === node).slice(-2);
}
const MAX_OTHERS = 4;

/** Among the messages of a long run, those of one operation cannot be told from the others, so no cause could be trusted. */
const isTraceable = ({ plan, counted: messages }: PlanTrace): boolean =>
  !isLong(plan) || messages.length === 0;

/** The answers were right only because the run dropped messages. Maelstrom drops none, so later requests would not get through. */
function flood(trace: PlanTrace, challenge: Challenge, level: Level): Counterexample {
  const problem = 'the nodes flood each other: their messages multiply with each hop';
  const cause = firstCause(endlessIn(trace, challenge), challenge);
  return {
    kind: 'stopped',
    level: level === 'strict' ? 'required' : level,
    challenge,
    trace,
    problem,
    cause,
  };
}

const whyBroken = (trace: PlanTrace, challenge: Challenge, failed?: Operation): Cause | undefined =>
  firstCause(
    [
      ...(challenge.isAvailable ? waitsForOthers(trace) : []),
      ...protocolIn(trace),
      ...(isTraceable(trace) ? causeOfSilence(trace, failed) : []),
      ...endlessIn(trace, challenge),
      ...plainCause(trace, failed),
    ],
    challenge,
  );

const protocolIn = (trace: Trace): Found[] =>
  protocolCauses({ ...trace, messages: new Messages(deliveriesIn(trace.events)) });

const endlessIn = (trace: Trace, { remedies = {} }: Challenge): Found[] =>
  whyEndless(trace).filter(({ id }) => id in remedies);

/** By default, Maelstrom has one client for each node, so a program can fail here and pass there. */
function crowd(plan: Plan): string {
  const node = sharedNode(plan);
  return node === undefined ? '' : `, with two clients at ${node} (--concurrency 2n)`;
}

const withArticle = (f: string): string => `${/^[aeiou]/.test(f) ? 'an' : 'a'} ${f}`;

function describeFailed(operation: Operation, plan: Plan): string {
  const { node, f, failure, error } = operation;
  if (failure?.kind === 'timeout')
    return `${node} did not answer ${withArticle(f)} within ${CLIENT_TIMEOUT_MS / 1000} s${crowd(plan)}`;
  return failure?.kind === 'error'
    ? `no ${f} succeeds: ${node} answers with ${endOf(operation)}`
    : `${node} ${error}`;
}

/** The first operation of a kind that never succeeds. Maelstrom accepts no such run. */
function onlyErrors({ plan, operations }: PlanTrace, { afterStart }: Challenge): Operation | undefined {
  if (plan.text !== afterStart) return undefined;
  const succeeded = new Set(operations.filter(({ outcome }) => outcome === 'ok').map(({ f }) => f));
  return operations.find(({ f }) => !succeeded.has(f));
}

/**
 * An operation without an answer that a client understands, although nothing was in the way. An error is an answer. Among many
 * good replies, Maelstrom takes a malformed one for an error.
 */
const unanswered = ({ plan, operations }: PlanTrace, { isAvailable }: Challenge): Operation | undefined =>
  operations.find(
    ({ failure }) =>
      failure &&
      (isAvailable ||
        (isFaultFree(plan) &&
          (failure.kind === 'timeout' || (failure.kind === 'malformed' && !isLong(plan))))),
  );

/** Returns the first warning about a run that passed, if there is one. */
export function warningsIn(trace: PlanTrace, challenge: Challenge): Counterexample[] {
  const base = { kind: 'warning', challenge, trace } as const;
  const cause = firstCause(protocolIn(trace), challenge);
  if (cause !== undefined) return [{ ...base, level: 'protocol', problem: cause.evidence, cause }];
  const operation = trace.operations.find(
    ({ final, failure }) => failure && (final || failure.kind === 'malformed'),
  );
  if (operation !== undefined) {
    const problem =
      operation.failure?.kind === 'error'
        ? `${operation.node} answers ${withArticle(operation.f)} with ${endOf(operation)}`
        : describeFailed(operation, trace.plan);
    return [{ ...base, level: 'errors', operation, problem, cause: undefined }];
  }
  if (!trace.isEndless) return [];
  const problem = `the nodes sent each other ${counted(trace.events.filter(isPeerMessage).length, 'message')}, and went on`;
  return [{ ...base, level: 'endless', problem, cause: firstCause(endlessIn(trace, challenge), challenge) }];
}

/** Whether a plan has faults that Maelstrom never injects. */
export const hasOtherFaults = (trace: PlanTrace): boolean =>
  trace.plan.steps.flat().some((step) => {
    if (step.f !== 'lose') return step.f === 'kill' || step.f === 'isolate-store';
    const lost = trace.counted[step.message - 1];
    return lost !== undefined && !isBetweenNodes(lost);
  });

/** Whether more time to settle may mend a final answer. */
export const maySettle = (found: Counterexample): boolean =>
  found.kind === 'violation' &&
  found.trace.hasTimers &&
  found.operation.final &&
  !found.isPermanent &&
  !found.isContradiction;

/** Whether the problem may come from timing: from a timer that fired early, was not seen, or has not fired yet. */
export function isTimingDependent(found: Counterexample): boolean {
  const { trace, operation, cause } = found;
  const failure = found.kind === 'unanswered' ? operation?.failure?.kind : undefined;
  // Messages that go round show their cause hundreds of times, whatever timers do.
  const isLoop =
    cause?.id === 'swap-given-up' && failure === 'timeout' && !trace.hasTimers && trace.events.length > LOOP;
  if (
    isLoop ||
    (trace.isFlooded && !trace.hasTimers) ||
    cause?.id === 'passed-on' ||
    isForgotten(trace) ||
    trace.hasLasted
  )
    return false;
  if (failure === 'timeout' || maySettle(found)) return true;
  return !(failure === 'error' && !trace.hasTimers) && !isProven(found);
}

/** No small run has so many events unless its messages go round. */
const LOOP = 1000;

/** Whether a node was killed before it had sent anything but replies to clients. Nobody else can know its state then. */
function isForgotten({ events }: Trace): boolean {
  const killed = events.findIndex((event) => event.kind === 'step' && event.step.f === 'kill');
  const begun = events.findIndex(({ kind }) => kind === 'begun');
  const sent = deliveriesIn(events.slice(begun, killed));
  return killed !== -1 && sent.every(({ message }) => isClient(message.src) || isClient(message.dest));
}

/**
 * Whether the messages prove the cause, or the answers contradict each other. Neither counts if a node went on without an answer
 * that it had asked for: its timeout may have fired early.
 */
export function isProven(found: Counterexample): boolean {
  const { cause, trace } = found;
  const isContradiction = found.kind === 'violation' && found.isContradiction === true;
  if ((isContradiction || cause?.id === 'acknowledged-early') && !trace.timeoutFiredEarly) return true;
  const isExcused = hasGivenUp(trace.events) && !(cause?.id === 'lost-update' && hasOverwritten(trace));
  return (isContradiction || isProvenByMessages(cause?.id)) && !isExcused;
}

/** On a machine that is not busy, a node has its answers sooner, and no timeout is shorter. */
const QUICK_MS = 8;

/** Whether a wrong answer in real time took so long that a timeout of the node may have fired. Then the machine is to blame. */
export function wasHeldUp(found: Counterexample, timeoutMs: number): boolean {
  if (found.kind !== 'violation' || found.isContradiction) return false;
  const { events, plan } = found.trace;
  const { node, invoked, completed, final } = found.operation;
  // During a partition, nodes have to wait.
  if (!final && !isFaultFree(plan)) return false;
  const hasAsked = sentBy(events, node, invoked.index, completed.index).some(
    ({ delivery }) => !isClient(delivery.message.dest),
  );
  // A node that showed no timer may have one that lockstep cannot see.
  const limitMs = timeoutMs === Infinity ? QUICK_MS : Math.max(QUICK_MS, timeoutMs / 2);
  return hasAsked && completed.timeMs - invoked.timeMs > limitMs;
}
