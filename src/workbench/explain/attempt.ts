/**
 * Decides whether a program passes one plan.
 *
 * A long plan is played in real time. A small one is played in lockstep first. `SECOND_RUNS` says which problems must also show
 * in real time before the program is accused. An attempt is inconclusive only where that is marked INCONCLUSIVE below.
 */
import assert from 'node:assert';
import { hasOverwritten } from '../causes/calls.ts';
import { contentOf, isPeerMessage } from '../causes/peer-messages.ts';
import type { Challenge, Level } from '../challenges/challenge.ts';
import { FULL_SETTLE_MS, type Hosts, type OnWait } from '../hosts/host.ts';
import { isFaultFree, isLong, type Plan } from '../run/plan.ts';
import { type PlanTrace, play } from '../run/planned-run.ts';
import type { StoreModel } from '../run/services.ts';
import type { Operation } from '../run/trace.ts';
import {
  atLevel,
  type Counterexample,
  counterexampleIn,
  hasProblem,
  isProven,
  isTimingDependent,
  maySettle,
  wasHeldUp,
} from './counterexample.ts';
import type { TestCase } from './select-plans.ts';
import { playStepped } from './stepped.ts';

/** How long a cluster settles at first. */
export const SETTLE_MS = 1000;
/** Programs may gossip at intervals. These times may be enough to settle, and end sooner than Maelstrom's. */
const LADDER_MS = [1300, 2800, 5300];
/** The time for messages after a timer. */
const MARGIN_MS = 200;
/** How long clients wait in lockstep. If they do so in vain, the program gets as long as in Maelstrom. */
const LOCKSTEP_TIMEOUT_MS = 1500;
/** How long clients wait in real time for a program without timers, which nothing wakes. */
const TIMERLESS_TIMEOUT_MS = 1000;
/** How often a plan is played while timers that fire early spoil it. */
const MAX_RUNS = 5;

/** A program, and how to play a plan with it. */
export interface Setting extends Hosts {
  readonly challenge: Challenge;
  /** Ends the attempt early: it rejects with Interrupted. */
  readonly stop?: AbortSignal | undefined;
  /** Called when all nodes wait for their timers, and when they go on. */
  readonly onWait?: OnWait;
  /** Whether an earlier plan had messages without end. */
  readonly wasEndless?: boolean;
  /** The time to settle that earlier plans needed. */
  readonly settleMs: number;
}

type Aim = Setting & { readonly level: Level };

export type Attempt = { readonly trace: PlanTrace } & (
  | { readonly kind: 'failed'; readonly counterexample: Counterexample }
  | {
      readonly kind: 'passed' | 'inconclusive';
      /** The time to settle after which the answers were right. */
      readonly settleMs: number;
      /** A proven problem of the first run, which more time mended; or one that only the level `strict` sees in a long run. */
      readonly warning?: Counterexample | undefined;
    }
);

type Row = readonly [evidence: string, timers: string, firedEarly: 'any' | boolean, Clear, Confirm];
type Clear = 'no' | 'same' | 'past timer';
type Confirm = 'no' | 'once' | 'ladder' | 'ladder if timers';

/**
 * When an accusation needs runs in real time. The first three columns describe the counterexample, the last two name the runs.
 *
 * evidence     proof: the problem does not depend on timing. Otherwise a node stopped or gave no answer, or a wrong one.
 * timers       Can a timer still mend the answer? `long`: one is pending that is longer than the cluster had to settle.
 *              `unseen`: the run was in real time already, where nobody knows.
 * firedEarly   Did a timeout of the program fire before it was due in virtual time, because the machine was slow?
 * clear        One quick run before shrinking; if it passes, so does the plan. It settles as long as before, or past the timer.
 * confirm      The runs that must fail too. `ladder`: all of LADDER_MS and Maelstrom's 10 s, side by side. `ladder if timers`:
 *              the quick run is enough if the timers had run out by its end.
 */
// prettier-ignore
const SECOND_RUNS: readonly Row[] = [
  // evidence      timers    firedEarly  clear         confirm
  ['proof',        'any',    'any',      'no',         'no'],
  ['no answer',    'any',    'any',      'no',         'once'],
  ['wrong answer', 'none',   false,      'no',         'once'],
  ['wrong answer', 'none',   true,       'same',       'once'],
  ['wrong answer', 'short',  false,      'no',         'ladder'],
  ['wrong answer', 'short',  true,       'past timer', 'ladder'],
  ['wrong answer', 'long',   false,      'past timer', 'ladder if timers'],
  ['wrong answer', 'long',   true,       'past timer', 'ladder'],
  ['wrong answer', 'unseen', 'any',      'no',         'ladder'],
];

function secondRunsFor(found: Counterexample, { settleMs }: Setting): { clear: Clear; confirm: Confirm } {
  const { pendingMs, timeoutFiredEarly, isRealTime } = found.trace;
  const answer = found.kind === 'violation' ? 'wrong answer' : 'no answer';
  const evidence = isTimingDependent(found) ? answer : 'proof';
  const pending = pendingMs > settleMs ? 'long' : 'short';
  const timers = !maySettle(found) ? 'none' : isRealTime ? 'unseen' : pending;
  const facts = [evidence, timers, timeoutFiredEarly];
  const row = SECOND_RUNS.find((cells) =>
    facts.every((fact, at) => cells[at] === fact || cells[at] === 'any'),
  );
  assert(row !== undefined, 'the table has a row for every case');
  return { clear: row[3], confirm: row[4] };
}

export async function attempt({ level, plan }: TestCase, given: Setting): Promise<Attempt> {
  const setting = { ...given, level };
  if (isLong(plan)) return longRun(plan, setting);
  const first = await firstRun(plan, setting);
  if (first.kind !== 'failed') return first;
  const { counterexample, trace } = first;
  const warning = isProven(counterexample) ? atLevel(counterexample, 'strict') : undefined;
  const quick = await quickRun(counterexample, setting);
  if (quick !== undefined && quick.kind !== 'failed')
    return { ...quick, trace, warning, settleMs: Math.max(quick.settleMs, setting.settleMs) };
  const second = await confirmed(await withLaterMessages(counterexample, setting), quick, setting);
  if (second.kind === 'failed') return { ...second, trace };
  // INCONCLUSIVE: the plan failed in lockstep and passed in real time, and neither dropped messages, a timer of the program nor
  // too little time to settle explains the difference.
  const isExplained =
    trace.isEndless ||
    setting.wasEndless ||
    trace.shortestTimerMs < Infinity ||
    trace.timeoutFiredEarly ||
    second.settleMs > setting.settleMs;
  return { ...second, trace, warning, kind: isExplained ? second.kind : 'inconclusive' };
}

/** A long run gives nodes all the time that Maelstrom does, so only silence and slow answers have to show twice. */
async function longRun(plan: Plan, setting: Aim, isSecond = false): Promise<Attempt> {
  const { challenge, settleMs, level } = setting;
  const trace = await play(plan, {
    ...setting,
    cluster: challenge,
    hostsOn: setting.inRealTime ?? setting.hostsOn,
    storeModel: 'stalest',
    isWrong: (soFar) => hasProblem(soFar, challenge),
  });
  const found = counterexampleIn(trace, challenge, level);
  if (found === undefined) {
    // Most checkers hold the reads of an eventually consistent program against it, and small plans show that better.
    const overlooked =
      challenge.overlooked === undefined ? undefined : counterexampleIn(trace, challenge, 'strict');
    return { kind: 'passed', trace, settleMs, warning: level === 'required' ? overlooked : undefined };
  }
  const counterexample = atLevel(found, levelAfterLong(found, level));
  const isSilent = found.kind === 'unanswered' && found.operation.failure?.kind === 'timeout';
  // The final polls of a log are slow by nature.
  const isHeldUp =
    found.operation?.final === true && challenge.hasMore === undefined && wasHeldUp(found, Infinity);
  // That would only be a warning, and is not worth another run.
  if (isHeldUp && counterexample.level !== 'required') return { kind: 'passed', trace, settleMs };
  if ((isSilent || isHeldUp) && !isSecond) return longRun(plan, setting, true);
  // INCONCLUSIVE: as in a small run, the machine was too slow for the timeouts of the program.
  return isHeldUp ? { kind: 'inconclusive', trace, settleMs } : { kind: 'failed', trace, counterexample };
}

/** A burst is quicker than the course. It fails a program only for a problem that has nothing to do with falling behind. */
function levelAfterLong({ trace, challenge, operation, cause }: Counterexample, level: Level): Level {
  // Two requests at one node are enough for that, whatever made them meet.
  if (cause?.id === 'no-lock' && (challenge.course.clients ?? 1) > 1) return 'required';
  return operation?.final && trace.plan.steps.flat().some(({ f }) => f === 'burst') ? 'clients' : level;
}

async function firstRun(plan: Plan, setting: Aim): Promise<Attempt> {
  const stale = await inLockstep(plan, setting, 'stalest');
  const { trace } = stale;
  const found = stale.kind === 'failed' ? stale.counterexample : undefined;
  const isUnclear = found?.kind === 'violation' && found.cause === undefined && !trace.timeoutFiredEarly;
  const isOverwritten = hasOverwritten(trace);
  const isLost = trace.hasLasted && found?.cause?.id === 'lost-update';
  if (isLost || !(isUnclear || isOverwritten)) return stale;
  // With a store that is never stale, the cause may be plainer, and nobody finds in an old state what was overwritten.
  for (let runs = 1; ; runs++) {
    const fresh = await inLockstep(plan, setting, 'latest');
    if (fresh.kind === 'failed' && !isTimingDependent(fresh.counterexample)) return fresh;
    // A timer that fires between a write and the late message that undoes it can save the total.
    const isLate = plan.steps.flat().some(({ f }) => f === 'delay' || f === 'delay-told');
    const isLuck = isLate && trace.hasTimers && isOverwritten;
    if (!isLuck || runs === MAX_RUNS) return fresh.kind === 'failed' ? fresh : stale;
  }
}

/** Plays the column `clear`. Resolves with undefined if there is no such run, or it shows nothing. */
async function quickRun(found: Counterexample, setting: Aim): Promise<Attempt | undefined> {
  const { trace } = found;
  const { clear } = secondRunsFor(found, setting);
  if (clear === 'no') return undefined;
  if (clear === 'same') return inRealTime(trace, setting, trace.hasTimers ? setting.settleMs : 0);
  setting.onWait?.(true);
  const quick = await inRealTime(trace, setting, Math.max(setting.settleMs, trace.pendingMs + MARGIN_MS));
  setting.onWait?.(false);
  return quick.kind === 'inconclusive' ? undefined : quick;
}

/** A node that has sent nothing when a run ends without final reads may have been about to. */
async function withLaterMessages(found: Counterexample, setting: Aim): Promise<Counterexample> {
  const { level, cause, trace } = found;
  if (level !== 'strict' || cause?.id !== 'memory-only' || !trace.hasTimers) return found;
  const longer = await inLockstep(trace.plan, setting, trace.storeModel, true);
  return longer.kind === 'failed' ? longer.counterexample : found;
}

/** Plays the column `confirm`. */
async function confirmed(found: Counterexample, quick: Attempt | undefined, setting: Aim): Promise<Attempt> {
  const { trace } = found;
  const { confirm } = secondRunsFor(found, setting);
  const accusation = { kind: 'failed', trace, counterexample: found } as const;
  if (confirm === 'no') return accusation;
  const hasRunOut =
    quick?.kind === 'failed' && quick.counterexample.kind === 'violation' && !quick.trace.hasTimers;
  if (confirm === 'ladder if timers' && hasRunOut) return quick;
  if (confirm === 'once') {
    const second = await inRealTime(trace, setting, SETTLE_MS);
    if (second.kind !== 'failed') return second;
    // The story comes from lockstep, where it is the same each time, unless nodes that look at the time of day were silent there.
    const wasMute = !trace.events.some(isPeerMessage) && second.trace.events.some(isPeerMessage);
    // Timers that only real time shows get the ladder.
    if (!maySettle(second.counterexample)) return wasMute ? second : accusation;
  }
  return onLadder(trace, setting);
}

/** Resolves with the first run that passes, or else with the longest. */
async function onLadder(trace: PlanTrace, setting: Aim): Promise<Attempt> {
  const others = new AbortController();
  const stop = AbortSignal.any([others.signal, setting.stop ?? []].flat());
  const settleFor = (ms: number): Promise<Attempt> => inRealTime(trace, { ...setting, stop }, ms);
  setting.onWait?.(true);
  const shorter = LADDER_MS.filter((ms) => ms > trace.pendingMs + MARGIN_MS).map(settleFor);
  const full = settleFor(FULL_SETTLE_MS);
  const ended = Promise.allSettled([...shorter, full]);
  try {
    for (const run of shorter) if ((await run).kind === 'passed') return await run;
    return await full;
  } finally {
    others.abort();
    await ended;
    setting.onWait?.(false);
  }
}

const hasFinalReads = ({ challenge, level }: Aim): boolean =>
  level !== 'strict' || challenge.overlooked !== undefined;

async function inLockstep(
  plan: Plan,
  setting: Aim,
  storeModel: StoreModel,
  settles = hasFinalReads(setting),
): Promise<Attempt> {
  const { challenge, level, settleMs } = setting;
  const trace = await playStepped(plan, {
    ...setting,
    cluster: challenge,
    storeModel,
    settleMs: settles ? settleMs : undefined,
    timeoutMs: isFaultFree(plan) ? LOCKSTEP_TIMEOUT_MS : undefined,
    // A problem that the messages prove only has to last.
    doubted: (soFar): Operation | undefined => {
      const found = counterexampleIn(soFar, challenge, level);
      return found !== undefined && maySettle(found) && isProven(found) ? found.operation : undefined;
    },
  });
  return checked(trace, setting, settleMs);
}

/** Plays as Maelstrom does, and again while the machine is to blame for a wrong answer. */
async function inRealTime(before: PlanTrace, setting: Aim, settleMs: number): Promise<Attempt> {
  const { plan, storeModel, hasTimers, shortestTimerMs } = before;
  const { challenge, stop } = setting;
  for (let runs = 1; ; runs++) {
    const trace = await play(plan, {
      cluster: challenge,
      hostsOn: setting.inRealTime ?? setting.hostsOn,
      stop,
      settleMs: hasFinalReads(setting) ? settleMs : undefined,
      storeModel,
      timeoutMs: hasTimers || !isFaultFree(plan) ? undefined : TIMERLESS_TIMEOUT_MS,
    });
    const run = checked(trace, setting, settleMs);
    if (run.kind !== 'failed' || !wasHeldUp(run.counterexample, shortestTimerMs)) return run;
    // INCONCLUSIVE: in every run, the machine was too slow for the timeouts of the program.
    if (runs === MAX_RUNS) return { kind: 'inconclusive', trace, settleMs };
  }
}

function checked(trace: PlanTrace, { challenge, level }: Aim, settleMs: number): Attempt {
  const counterexample = counterexampleIn(trace, challenge, level);
  if (counterexample !== undefined) return { kind: 'failed', trace, counterexample };
  return { kind: 'passed', trace, settleMs: Math.min(settleMs, settleTimeIn(trace)) };
}

/** A cluster has settled when its servers send nothing new any more. Without timers, settling takes no real time. */
function settleTimeIn({ events, operations, hasTimers }: PlanTrace): number {
  if (!hasTimers) return SETTLE_MS;
  const stepMs = operations.findLast(({ final }) => !final)?.completed.timeMs ?? 0;
  const end = operations.find(({ final }) => final)?.invoked.index;
  const known = new Set<string>();
  let newsMs = stepMs;
  for (const event of events.slice(0, end)) {
    if (event.kind !== 'message' || known.size === known.add(JSON.stringify(contentOf(event))).size) continue;
    newsMs = event.delivery.receivedMs ?? newsMs;
  }
  // Round numbers keep the story the same from one time to the next.
  return 100 + 100 * Math.round((2 * (newsMs - stepMs)) / 100);
}
