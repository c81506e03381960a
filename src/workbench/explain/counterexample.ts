/** Finds the problem in the trace of a plan, if there is one. diagnose.ts looks for its cause afterwards. */
import type { Challenge, Check, Level, Violation } from '../challenges/challenge.ts';
import { dataRaceIn, endlessCasLoopsIn, hasBrokenProtocol, lossyWriteIn } from '../facts/facts.ts';
import { isPeerMessage } from '../facts/peer-messages.ts';
import { isBetweenNodes } from '../hosts/addresses.ts';
import { CLIENT_TIMEOUT_MS } from '../run/client.ts';
import { isBurst, isFaultFree, isLong, type Plan, sharedNode } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';
import { hasTimedOut, type Operation } from '../run/trace.ts';
import { counted, grouped } from '../run/words.ts';
import { endOf } from './story.ts';

/** The trace of a run in which something went wrong, together with the problem. */
export type Counterexample = {
  readonly challenge: Challenge;
  readonly trace: PlanTrace;
  /** A sentence for the user that describes the problem. The end of the node's stderr may follow on further lines. */
  readonly problem: string;
  /** Whether policy.ts has set the run aside, because the problem may only be due to a retry that the run dropped. */
  readonly isSetAside?: boolean;
} &
  // The challenge's checker rejected an answer.
  (
    | ({ readonly kind: 'violation'; readonly level: Level } & Violation)
    /** A request got no valid reply, or all requests of one kind got errors. */
    | { readonly kind: 'unanswered'; readonly level: Level; readonly operation: Operation }
    /** The run could not continue, because a node exited, failed to initialize or violated the protocol. */
    | { readonly kind: 'stopped'; readonly level: Level; readonly operation?: undefined }
    /** The answers were correct, but a node violated the protocol, failed a request, or sends messages forever. */
    | {
        readonly kind: 'warning';
        readonly level: 'protocol' | 'errors' | 'endless';
        readonly operation?: Operation;
        /** Whether all requests of the operation's kind got errors. The causes are then the same as for `unanswered`. */
        readonly neverSucceeds?: boolean;
      }
  );

/** Returns a key that is equal for problems of the same kind and level, such as "required lost". */
export const anomalyOf = (found: Counterexample): string =>
  `${found.level} ${found.kind === 'violation' ? found.anomaly : found.kind}`;

export const atLevel = (found: Counterexample, level: Level): Counterexample =>
  found.kind === 'warning' ? found : { ...found, level };

/**
 * Returns the problem in a trace, or undefined if the run passes at `level`. A crash or a missing reply takes
 * precedence over a wrong answer.
 */
export function counterexampleIn(
  trace: PlanTrace,
  challenge: Challenge,
  level: Level,
): Counterexample | undefined {
  const { stopped, plan } = trace;
  const base = { level, challenge, trace };
  // A crash fails the program even in a strict plan, because Maelstrom fails any run in which a node exits.
  const broken = { ...base, kind: 'stopped', level: level === 'strict' ? 'required' : level } as const;
  if (stopped !== undefined) return { ...broken, problem: stopped.text };
  const operation =
    unanswered(trace, challenge) ??
    onlyErrors(trace, challenge).find(({ f }) => !challenge.requests[f]?.mayAlwaysFail);
  if (operation !== undefined)
    return { ...base, kind: 'unanswered', operation, problem: describeFailed(operation, plan) };
  const [violation] = challenge.check(trace, level);
  if (violation !== undefined)
    return { ...violation, ...base, kind: 'violation', problem: `${violation.problem}${crowd(plan)}` };
  // In a flood, the answers were only correct because the workbench dropped messages. Maelstrom drops none, so later
  // requests would not get through.
  const problem = 'the nodes flood each other: their messages multiply with each hop';
  return trace.isFlooded ? { ...broken, problem } : undefined;
}

/**
 * Returns the level at which a problem counts, given the level of its plan. The two differ if the problem does not
 * depend on the plan's extra clients, if it only arises because a burst is faster than the course's rate, or if the run
 * has lost a message that Maelstrom never loses.
 */
export function levelOfProblem(found: Counterexample, level: Level): Level {
  const { trace, challenge, operation } = found;
  if (!isLong(trace.plan)) {
    // A plan names the message to lose by its number, and messages can come in another order in each run.
    if (level === 'required' && hasLostOtherMessage(trace)) return 'faults';
    // A plan with two clients at one node normally only warns. But a counter in lww-kv also loses writes with the
    // course's single client, in a longer run, so its wrong answer fails the program.
    const isLossy = found.kind === 'violation' && level === 'clients' && lossyWriteIn(trace) !== undefined;
    return isLossy || found.level === 'required' ? 'required' : level;
  }
  // Two requests at one node are enough for a data race, and the course's command has that many.
  if (dataRaceIn(trace) !== undefined && (challenge.course.clients ?? 1) > 1) return 'required';
  // A burst is faster than the course's rate, so correct nodes may still be catching up at the final reads.
  return operation?.final && isBurst(trace.plan) ? 'clients' : level;
}

/** Returns a few of the operations that are involved in a problem. For a crash, these are the node's last two. */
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

/**
 * Returns a remark for the problem's text if the plan has two clients at one node, and '' otherwise. Maelstrom has one
 * client per node by default, so the user needs to know how to reproduce the problem there.
 */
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

/**
 * Returns the operations of each kind that never succeeded, which Maelstrom treats as invalid for most kinds. This only
 * applies to the plan `afterStart`, which first gives the nodes time to get ready.
 */
function onlyErrors({ plan, operations }: PlanTrace, { afterStart }: Challenge): Operation[] {
  if (plan.text !== afterStart) return [];
  const succeeded = new Set(operations.filter(({ outcome }) => outcome === 'ok').map(({ f }) => f));
  return operations.filter(({ f }) => !succeeded.has(f));
}

/** Returns a warning if a kind of request only got errors in a run that passed, because Maelstrom tolerates that. */
export function toleratedErrorsIn(trace: PlanTrace, challenge: Challenge): Counterexample[] {
  const operation = onlyErrors(trace, challenge).find(
    ({ f, failure }) => challenge.requests[f]?.mayAlwaysFail && failure?.kind === 'error',
  );
  if (operation === undefined) return [];
  const problem = describeFailed(operation, trace.plan);
  return [{ kind: 'warning', level: 'errors', challenge, trace, operation, problem, neverSucceeds: true }];
}

/**
 * Returns an operation whose missing or malformed reply fails the program.
 *
 * If the course's command demands total availability, that is any operation that does not succeed. Otherwise, an error
 * counts as an answer, and requests may fail during a fault. In a long run, Maelstrom treats an occasional timeout or
 * malformed reply as an unknown outcome, so a node only fails if it has stopped answering, or if the request is stuck in a
 * loop that repeats a rejected cas.
 */
function unanswered(trace: PlanTrace, { isAvailable }: Challenge): Operation | undefined {
  const { plan, operations } = trace;
  if (isAvailable) return operations.find(({ failure }) => failure !== undefined);
  if (!isFaultFree(plan)) return undefined;
  if (!isLong(plan))
    return operations.find((each) => hasTimedOut(each) || each.failure?.kind === 'malformed');
  const timedOut = operations.filter(hasTimedOut);
  const loops = timedOut.length === 0 ? [] : endlessCasLoopsIn(trace);
  const isStuck = ({ node, invoked, completed }: Operation): boolean =>
    loops.some((first) => first.node === node && first.at > invoked.index && first.at < completed.index);
  return timedOut.find((each) => stopsAnsweringAt(each, trace) || isStuck(each));
}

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
export function warningsIn(trace: PlanTrace, challenge: Challenge, check?: Check): Counterexample[] {
  const base = { kind: 'warning', challenge, trace } as const;
  const warnings = toleratedErrorsIn(trace, challenge);
  if (hasBrokenProtocol(trace))
    warnings.push({ ...base, level: 'protocol', problem: 'a node broke the protocol' });
  // Timeouts only produce a warning under load. If a small plan had a timeout and passed nevertheless, its second run
  // had none, so the machine was to blame. During a partition, requests are allowed to fail.
  const isUnderLoad = isLong(trace.plan) && isFaultFree(trace.plan);
  const operation = trace.operations.find(
    ({ final, failure }) =>
      failure && (final || failure.kind === 'malformed' || (failure.kind === 'timeout' && isUnderLoad)),
  );
  if (operation !== undefined) {
    const problem =
      operation.failure?.kind === 'error'
        ? `${operation.node} answers ${withArticle(operation.f)} with ${endOf(operation)}`
        : describeFailed(operation, trace.plan);
    warnings.push({ ...base, level: 'errors', operation, problem });
  } else if (isUnderLoad && check !== 'strict') {
    // Under the strict check, every warning fails the program. This warning depends on a threshold, so it is left out.
    warnings.push(...mostlyRefusedIn(trace).map((found) => ({ ...base, ...found })));
  }
  if (!trace.isEndless) return warnings;
  const problem = `the nodes sent each other ${counted(trace.events.filter(isPeerMessage).length, 'message')} and did not stop`;
  return [...warnings, { ...base, level: 'endless', problem }];
}

/**
 * Finds a kind of request that fails more often than it succeeds. An occasional error is normal, for example after a
 * rejected cas, but a run in which most writes fail has checked very little.
 */
function mostlyRefusedIn({ operations, plan }: PlanTrace) {
  // A burst is so short that a correct program may spend all of it electing a leader.
  if (isBurst(plan)) return [];
  for (const f of new Set(operations.map((each) => each.f))) {
    const all = operations.filter((each) => each.f === f);
    const refused = all.filter(({ failure }) => failure?.kind === 'error');
    const [operation] = refused;
    if (operation === undefined || 2 * refused.length <= all.length) continue;
    const problem = `${grouped(refused.length)} of ${counted(all.length, `${f} request`)} fail: ${operation.node} answers with ${endOf(operation)}`;
    return [{ level: 'errors', operation, problem } as const];
  }
  return [];
}

/** Whether a run had faults that Maelstrom never injects: a kill, or lost messages that are not between two nodes. */
export const hasOtherFaults = (trace: PlanTrace): boolean =>
  hasLostOtherMessage(trace) ||
  trace.plan.steps.flat().some(({ f }) => f === 'kill' || f === 'isolate-store');

/** Whether a `lose` step hit a message to or from a store, or from a node to itself. */
const hasLostOtherMessage = (trace: PlanTrace): boolean =>
  trace.plan.steps.flat().some((step) => {
    const lost = step.f === 'lose' ? trace.counted[step.message - 1] : undefined;
    return lost !== undefined && !isBetweenNodes(lost);
  });
