/** Finds what is wrong in the trace of a plan. It looks for no cause: diagnose.ts does that afterwards. */
import type { Challenge, Level, Violation } from '../challenges/challenge.ts';
import { dataRaceIn, hasBrokenProtocol, lossyWriteIn } from '../facts/facts.ts';
import { isPeerMessage } from '../facts/peer-messages.ts';
import { isBetweenNodes } from '../hosts/addresses.ts';
import { CLIENT_TIMEOUT_MS } from '../run/client.ts';
import { isFaultFree, isLong, type Plan, sharedNode } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';
import type { Operation } from '../run/trace.ts';
import { counted } from '../run/words.ts';
import { endOf } from './story.ts';

/** A trace with a problem. */
export type Counterexample = {
  readonly challenge: Challenge;
  readonly trace: PlanTrace;
  /** One sentence. */
  readonly problem: string;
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

/** The kind of problem, at its level. */
export const anomalyOf = (found: Counterexample): string =>
  `${found.level} ${found.kind === 'violation' ? found.anomaly : found.kind}`;

export const atLevel = (found: Counterexample, level: Level): Counterexample =>
  found.kind === 'warning' ? found : { ...found, level };

/** Returns what is wrong at a level, if anything is. A broken run comes before the checker. */
export function counterexampleIn(
  trace: PlanTrace,
  challenge: Challenge,
  level: Level,
): Counterexample | undefined {
  const { stopped, plan } = trace;
  const base = { level, challenge, trace };
  // Maelstrom accepts no run in which a program ends.
  const broken = { ...base, kind: 'stopped', level: level === 'strict' ? 'required' : level } as const;
  if (stopped !== undefined) return { ...broken, problem: stopped.text };
  const operation = unanswered(trace, challenge) ?? onlyErrors(trace, challenge);
  if (operation !== undefined)
    return { ...base, kind: 'unanswered', operation, problem: describeFailed(operation, plan) };
  const [violation] = challenge.check(trace, level);
  if (violation !== undefined)
    return { ...violation, ...base, kind: 'violation', problem: `${violation.problem}${crowd(plan)}` };
  // The answers were right only because the run dropped messages. Maelstrom drops none, so later requests would not get through.
  const problem = 'the nodes flood each other: their messages multiply with each hop';
  return trace.isFlooded ? { ...broken, problem } : undefined;
}

/**
 * Returns the level at which a problem counts, given the level of its plan. The two differ if the problem does not
 * depend on the plan's extra clients, or if it only arises because a burst is faster than the course's rate.
 */
export function levelOfProblem(found: Counterexample, level: Level): Level {
  const { trace, challenge, operation } = found;
  if (!isLong(trace.plan)) {
    // lww-kv also loses the writes of a single client. It only takes longer.
    const isLossy = found.kind === 'violation' && level === 'clients' && lossyWriteIn(trace) !== undefined;
    return isLossy || found.level === 'required' ? 'required' : level;
  }
  // Two requests at one node are enough for a data race, and the course's command has that many.
  if (dataRaceIn(trace) !== undefined && (challenge.course.clients ?? 1) > 1) return 'required';
  // A burst is faster than the course's rate, so correct nodes may still be catching up at the final reads.
  return operation?.final && trace.plan.steps.flat().some(({ f }) => f === 'burst') ? 'clients' : level;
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
 * Returns an operation whose missing or malformed reply fails the program.
 *
 * If the course's command demands total availability, that is any operation that does not succeed. Otherwise, an error
 * counts as an answer, and requests may fail during a fault. In a long run, Maelstrom treats an occasional timeout or
 * malformed reply as an unknown outcome, so only a node that has stopped answering fails.
 */
function unanswered(trace: PlanTrace, { isAvailable }: Challenge): Operation | undefined {
  const { plan, operations } = trace;
  if (isAvailable) return operations.find(({ failure }) => failure !== undefined);
  if (!isFaultFree(plan)) return undefined;
  if (isLong(plan)) return operations.find((each) => hasTimedOut(each) && stopsAnsweringAt(each, trace));
  return operations.find((each) => hasTimedOut(each) || each.failure?.kind === 'malformed');
}

const hasTimedOut = ({ failure }: Operation): boolean => failure?.kind === 'timeout';

/**
 * Whether a node has stopped answering for good after an operation timed out: a later request timed out too, and no later
 * request of the same kind succeeded. This excludes a node that replied late, because the run ignores its output.
 */
function stopsAnsweringAt(
  { node, f, completed }: Operation,
  { operations, protocolProblems }: PlanTrace,
): boolean {
  if (protocolProblems.some((problem) => problem.node === node && problem.kind === 'late')) return false;
  const later = operations.filter((each) => each.node === node && each.invoked.index > completed.index);
  return later.some(hasTimedOut) && !later.some((each) => each.f === f && each.outcome === 'ok');
}

/** Returns the warnings about a run that passed. */
export function warningsIn(trace: PlanTrace, challenge: Challenge): Counterexample[] {
  const base = { kind: 'warning', challenge, trace } as const;
  const warnings: Counterexample[] = [];
  if (hasBrokenProtocol(trace))
    warnings.push({ ...base, level: 'protocol', problem: 'a node broke the protocol' });
  const operation = trace.operations.find(
    ({ final, failure }) =>
      failure &&
      (final || failure.kind === 'malformed' || (failure.kind === 'timeout' && isFaultFree(trace.plan))),
  );
  if (operation !== undefined) {
    const problem =
      operation.failure?.kind === 'error'
        ? `${operation.node} answers ${withArticle(operation.f)} with ${endOf(operation)}`
        : describeFailed(operation, trace.plan);
    warnings.push({ ...base, level: 'errors', operation, problem });
  }
  if (!trace.isEndless) return warnings;
  const problem = `the nodes sent each other ${counted(trace.events.filter(isPeerMessage).length, 'message')}, and went on`;
  return [...warnings, { ...base, level: 'endless', problem }];
}

/** Whether a plan has faults that Maelstrom never injects. */
export const hasOtherFaults = (trace: PlanTrace): boolean =>
  trace.plan.steps.flat().some((step) => {
    if (step.f !== 'lose') return step.f === 'kill' || step.f === 'isolate-store';
    const lost = trace.counted[step.message - 1];
    return lost !== undefined && !isBetweenNodes(lost);
  });
