/** Names the cause of a counterexample. The verdict has been given by then, and nothing here changes it. */
import { type Cause, causesFrom, type Found } from '../causes/causes.ts';
import { whyEndless } from '../causes/endless.ts';
import { whyRefusalIgnored } from '../causes/missing.ts';
import { protocolCauses } from '../causes/protocol.ts';
import { causeOfSilence, plainCause, waitsForOthers } from '../causes/silence.ts';
import { callsOf } from '../facts/calls.ts';
import { isLong } from '../run/plan.ts';
import { inLockstep, type Setting } from './attempt.ts';
import type { Counterexample } from './counterexample.ts';

/** `cause` is undefined if it is none of the known ones. */
export type Diagnosed = Counterexample & { readonly cause: Cause | undefined };

/** Resolves with the counterexample and its cause, or with another run of its plan that fails alike and shows the cause better. */
export async function diagnose(found: Counterexample, setting: Setting): Promise<Diagnosed> {
  const first = withCause(found);
  if (found.kind !== 'violation' || isLong(found.trace.plan)) return first;
  const { level, trace } = found;
  // With a store that is never stale, the cause may be plainer.
  const isUnclear = first.cause === undefined && !trace.timeoutFiredEarly && callsOf(trace.events).length > 0;
  // A node that has sent nothing when a run ends without final reads may have been about to.
  const isEarly =
    first.cause?.id === 'memory-only' && trace.hasTimers && !trace.operations.some(({ final }) => final);
  if (!isUnclear && !isEarly) return first;
  const again = await inLockstep(
    trace.plan,
    { ...setting, level },
    isUnclear ? 'latest' : trace.storeModel,
    true,
  );
  if (again.kind !== 'failed' || again.counterexample.kind !== 'violation') return first;
  const second = withCause({ ...again.counterexample, level });
  return second.cause === undefined ? first : second;
}

function withCause(found: Counterexample): Diagnosed {
  const [cause] = causesFrom(candidatesFor(found), found.challenge.page);
  // A breach of the protocol is its own cause.
  const problem = found.level === 'protocol' ? cause?.evidence : undefined;
  return { ...found, problem: problem ?? found.problem, cause };
}

/** The likeliest comes first. */
function candidatesFor(found: Counterexample): Found[] {
  const { trace, challenge, operation } = found;
  // Among the messages of a long run, those of one operation cannot be told from the others, so no cause could be trusted.
  const isTraceable = !isLong(trace.plan) || trace.counted.length === 0;
  if (found.kind === 'violation') {
    if (!isTraceable) return [];
    const writes = trace.operations.filter(({ f }) => f === challenge.write);
    return [found.why?.() ?? writes.flatMap((write) => whyRefusalIgnored(trace, write) ?? [])].flat();
  }
  if (found.kind === 'warning')
    return { protocol: protocolCauses, endless: whyEndless, errors: () => [] }[found.level](trace);
  if (trace.stopped === undefined && operation === undefined) return whyEndless(trace);
  return [
    ...(challenge.isAvailable ? waitsForOthers(trace) : []),
    ...protocolCauses(trace),
    ...(isTraceable ? causeOfSilence(trace, operation) : []),
    ...whyEndless(trace),
    ...plainCause(trace, operation),
  ];
}
