/**
 * Finds the cause of a counterexample, which is a run in which the program did something wrong. The verdict has already
 * been decided, and nothing in this file changes it.
 */
import type { Message } from '../../common/message.ts';
import { type Cause, causesFrom, type Finding } from '../causes/causes.ts';
import { whyEndless } from '../causes/endless.ts';
import { ADVICE_BY_ANOMALY, ADVICE_BY_FAILURE } from '../causes/general-advice.ts';
import { whyRefusalIgnored } from '../causes/missing.ts';
import { protocolCauses } from '../causes/protocol.ts';
import { type CauseId, REMEDIES } from '../causes/remedies.ts';
import { causeOfSilence, plainCause, waitsForOthers } from '../causes/silence.ts';
import { errorOnStderr } from '../causes/stderr.ts';
import { callsOf } from '../facts/calls.ts';
import { isForwardedForever } from '../facts/facts.ts';
import { isFaultFree, isLong } from '../run/plan.ts';
import type { Operation } from '../run/trace.ts';
import { inLockstep } from './attempt.ts';
import type { Context } from './context.ts';
import { type Counterexample, involvedIn } from './counterexample.ts';

/**
 * A counterexample with its cause. `cause` is undefined if the trace proves none of the known causes, and `cited` lists
 * the messages that the cause mentions.
 */
export type Diagnosed = Counterexample & {
  readonly cause: Cause | undefined;
  readonly cited?: readonly Message[];
  /** The client operations that the cause mentions. */
  readonly citedOperations?: readonly Operation[];
};

/**
 * Adds the cause to a counterexample. If the cause is unclear, this runs the same plan once more under different
 * conditions, and resolves with that second run if it also fails and shows a cause.
 */
export async function diagnose(found: Counterexample, context: Context): Promise<Diagnosed> {
  const first = withCause(found, context);
  if (found.kind !== 'violation' || isLong(found.trace.plan)) return first;
  const { level, trace } = found;
  // Stale reads can hide the real mistake, so the second run uses a store that always returns the latest value.
  const isUnclear = first.cause === undefined && !trace.timeoutFiredEarly && callsOf(trace.events).length > 0;
  // A run without final reads ends immediately, possibly before the node's timer has sent the value. The second run
  // waits.
  const isEarly =
    first.cause?.id === 'memory-only' && trace.hasTimers && !trace.operations.some(({ final }) => final);
  if (!isUnclear && !isEarly) return first;
  const again = await inLockstep(
    { plan: trace.plan, level },
    context,
    isUnclear ? 'latest' : trace.storeModel,
    true,
  );
  if (again.kind !== 'failed' || again.counterexample.kind !== 'violation') return first;
  const second = withCause({ ...again.counterexample, level }, context);
  return second.cause === undefined ? first : second;
}

/**
 * Causes that only say that a node failed to send something. If the node also wrote an error to stderr, that error is
 * reported as the cause instead, because it has probably ended the thread that does the sending.
 */
const OMISSIONS = new Set<CauseId>(['tells-nobody', 'no-timer', 'not-passed-on', 'polls-time-out']);

/** Causes that no error on stderr can explain, because an error makes a node send less and not more. */
const EXCESSES = new Set<CauseId>(['passed-on', 'never-stops']);

function withCause(found: Counterexample, context: Context): Diagnosed {
  const [likeliest] = candidatesFor(found, context);
  const [error] = errorOnStderr(
    found.trace,
    involvedIn(found).map(({ node }) => node),
  );
  const isOmission =
    likeliest === undefined ||
    OMISSIONS.has(likeliest.id) ||
    (likeliest.id === 'memory-only' && isFaultFree(found.trace.plan));
  const [cause] = causesFrom(
    [(isOmission ? error : undefined) ?? likeliest ?? []].flat(),
    found.challenge.page,
  );
  // For a protocol warning, the evidence describes the problem more precisely than the generic text does.
  const problem = (found.level === 'protocol' ? likeliest?.evidence : undefined) ?? found.problem;
  const diagnosed = {
    ...found,
    problem,
    cause,
    cited: likeliest?.cited ?? [],
    citedOperations: likeliest?.operations ?? [],
  };
  if (cause === undefined || error === undefined) return diagnosed;
  // The error on stderr may be unrelated, so the advice for the problem itself is given as well.
  // `polls-time-out` is only chosen if no other cause fits, so its remedy takes the place of the general advice.
  if (likeliest === undefined || likeliest.id === 'polls-time-out') {
    const advice = likeliest ? REMEDIES['docs/course.md']['polls-time-out'] : generalAdviceFor(found);
    const remedy = `${cause.remedy} If that error is expected: ${advice}`;
    return { ...diagnosed, cause: { ...cause, remedy } };
  }
  const evidence = `${likeliest.evidence} ${error.evidence}`;
  const remedy =
    isOmission || EXCESSES.has(likeliest.id)
      ? cause.remedy
      : `Fix that error first, unless it is expected. ${cause.remedy}`;
  return { ...diagnosed, cause: { ...cause, evidence, remedy } };
}

/** Returns the causes that the trace shows, with the most likely one first. */
function candidatesFor(found: Counterexample, { wasForwardedForever = false }: Context): Finding[] {
  const { trace, challenge, operation } = found;
  // In a long run, many operations overlap, so a message between servers cannot be attributed to one of them. Causes
  // that depend on tracing such messages would be guesses.
  const isTraceable = !isLong(trace.plan) || trace.counted.length === 0;
  if (found.kind === 'violation') {
    if (!isTraceable) return [found.whyFromReplies?.() ?? []].flat();
    // If the checker names the operations that contradict each other, a rejected cas of any other one is unrelated.
    const suspects = found.others?.length ? involvedIn(found) : trace.operations;
    const writes = suspects.filter(({ f }) => f === challenge.write);
    const own = found.why?.() ?? found.whyFromReplies?.();
    const causes = [own ?? writes.flatMap((write) => whyRefusalIgnored(trace, write) ?? [])].flat();
    return isDueToDropping(found, causes[0]) ? whyEndless(trace) : causes;
  }
  if (found.kind === 'warning' && !found.neverSucceeds)
    return { protocol: protocolCauses, endless: whyEndless, errors: () => [] }[found.level](trace);
  if (trace.stopped === undefined && operation === undefined) return whyEndless(trace);
  // A second reply to init that did not silence its node has no consequences. It gets a warning of its own.
  const protocolProblems = trace.protocolProblems.filter(({ kind, silenced }) => silenced || kind !== 'init');
  const violations = protocolCauses({ ...trace, protocolProblems });
  // A request that waits behind forwarded messages looks like one that its node has forgotten, or answers late.
  // Under load, many messages are normal, so only a small run can have shown that they never end.
  // A backlog makes replies late, but it does not explain any other violation of the protocol.
  const isBacklog =
    operation?.failure?.kind === 'timeout' &&
    violations.every(({ id }) => id === 'answers-late') &&
    (isLong(trace.plan) ? wasForwardedForever : isForwardedForever(trace));
  return [
    ...(isBacklog ? whyEndless({ ...trace, isEndless: true }) : []),
    ...(challenge.isAvailable ? waitsForOthers(trace) : []),
    ...violations,
    ...(isTraceable ? causeOfSilence(trace, operation) : []),
    ...whyEndless(trace),
    ...plainCause(trace, operation),
    ...((operation?.final ? challenge.whyFinalUnanswered?.(trace) : undefined) ?? []),
  ];
}

/**
 * Whether an answer is wrong because the run dropped messages to stop an endless exchange. `apparent` is the cause that
 * was found without regard to that.
 */
function isDueToDropping(found: Counterexample, apparent: Finding | undefined): boolean {
  // Each request allows a few more messages, so a retry can get through just after the wrong read. The value then seems
  // to be merely late, which no other cause describes.
  if (apparent === undefined) return found.isSetAside === true;
  const { dropped } = found.trace;
  const { id, cited = [] } = apparent;
  // The message that the cause cites was dropped to end the run, and not lost through a fault of the plan.
  if (id === 'told-once') return cited.some((message) => dropped.includes(message));
  // The node may only seem to give up, because the run dropped its later retries.
  const retriedTypes = new Set(cited.map(({ body }) => body['type']));
  return id === 'gives-up' && dropped.some(({ body }) => retriedTypes.has(body['type']));
}

/** Returns what to try for this kind of problem. It is printed when the run proves no cause. */
export function generalAdviceFor(found: Counterexample): string {
  if (found.kind === 'violation') return ADVICE_BY_ANOMALY[found.anomaly];
  const { stopped, isEndless, protocolProblems } = found.trace;
  if (stopped?.kind === 'exit') return ADVICE_BY_FAILURE.exit;
  if (stopped?.kind === 'refusal') return ADVICE_BY_FAILURE.setUp;
  const failure = found.operation?.failure;
  if (failure !== undefined) return ADVICE_BY_FAILURE[failure.kind];
  // A run that stops after the start, although no message broke the protocol, was flooded with messages.
  const isFlooded = stopped !== undefined && found.trace.hasStarted && protocolProblems.length === 0;
  return isEndless || isFlooded ? ADVICE_BY_FAILURE.tooManyMessages : ADVICE_BY_FAILURE.protocol;
}
