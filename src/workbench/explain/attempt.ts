/** Plays one plan, and the second runs that second-runs.ts asks for. */
import type { Challenge, Check, Level } from '../challenges/challenge.ts';
import { contentOf, isPeerMessage } from '../facts/peer-messages.ts';
import { FULL_SETTLE_MS, type Hosts, type OnWait } from '../hosts/host.ts';
import { isFaultFree, isLong, type Plan } from '../run/plan.ts';
import { type PlanTrace, play } from '../run/planned-run.ts';
import type { StoreModel } from '../run/services.ts';
import type { Operation } from '../run/trace.ts';
import { atLevel, type Counterexample, counterexampleIn } from './counterexample.ts';
import * as policy from './second-runs.ts';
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

/** A program, and how to play a plan with it. */
export interface Setting extends Hosts, policy.Circumstances {
  readonly challenge: Challenge;
  /** With `strict`, plans of all levels decide. */
  readonly check?: Check;
  /** Ends the attempt early: it rejects with Interrupted. */
  readonly stop?: AbortSignal | undefined;
  /** Called when all nodes wait for their timers, and when they go on. */
  readonly onWait?: OnWait;
  /** Called with a problem that has to be confirmed. */
  readonly onDoubt?: (found: Counterexample) => void;
  /** Whether an earlier plan had messages without end. */
  readonly wasEndless?: boolean;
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

export async function attempt({ level, plan }: TestCase, given: Setting): Promise<Attempt> {
  const setting = { ...given, level };
  if (isLong(plan)) return longRun(plan, setting);
  const first = await firstRun(plan, setting);
  if (first.kind !== 'failed') return first;
  const { counterexample, trace } = first;
  setting.onDoubt?.(counterexample);
  const quick = await quickRun(counterexample, setting);
  const isCleared = quick !== undefined && quick.kind !== 'failed';
  const second = isCleared ? quick : await confirmed(counterexample, quick, setting);
  if (second.kind === 'failed') return { ...second, trace };
  // After a shorter time to settle, --plan might not show it again.
  const isWorthTelling = policy.isProven(counterexample) && setting.settleMs >= SETTLE_MS;
  const warning = isWorthTelling ? atLevel(counterexample, 'strict') : undefined;
  if (isCleared) return { ...second, trace, warning, settleMs: Math.max(second.settleMs, setting.settleMs) };
  const isExplained =
    policy.mayDifferInRealTime(trace) || setting.wasEndless || second.settleMs > setting.settleMs;
  return { ...second, trace, warning, kind: isExplained ? second.kind : 'inconclusive' };
}

async function longRun(plan: Plan, setting: Aim, isSecond = false): Promise<Attempt> {
  const { challenge, settleMs, level } = setting;
  const trace = await play(plan, {
    ...setting,
    cluster: challenge,
    hostsOn: setting.inRealTime ?? setting.hostsOn,
    storeModel: 'stalest',
    isWrong(soFar) {
      const found = counterexampleIn(soFar, challenge, 'required');
      if (found !== undefined) setting.onDoubt?.(found);
      return found !== undefined;
    },
  });
  const run = checked(trace, setting, settleMs);
  if (run.kind !== 'failed') {
    // Small plans show better that a read lags behind.
    const isAsked = level === 'required' && !challenge.strict.isEveryRead;
    return { ...run, warning: isAsked ? counterexampleIn(trace, challenge, 'strict') : undefined };
  }
  const found = run.counterexample;
  const isHeldUp = policy.wasHeldUp(found);
  // That would only be a warning, and is not worth another run.
  if (isHeldUp && found.level !== 'required') return { kind: 'passed', trace, settleMs };
  if (policy.secondRunsFor(found, setting).confirm && !isSecond) return longRun(plan, setting, true);
  return isHeldUp ? { kind: 'inconclusive', trace, settleMs } : run;
}

async function firstRun(plan: Plan, setting: Aim): Promise<Attempt> {
  const stale = await inLockstep(plan, setting, 'stalest');
  for (let left = policy.runsWithFreshStore(stale.trace); left > 0; left--) {
    const fresh = await inLockstep(plan, setting, 'latest');
    if (fresh.kind === 'failed' && (left === 1 || policy.isCertain(fresh.counterexample))) return fresh;
  }
  return stale;
}

/** Resolves with undefined if there is no such run, or it shows nothing. */
async function quickRun(found: Counterexample, setting: Aim): Promise<Attempt | undefined> {
  const { trace } = found;
  const { quick } = policy.secondRunsFor(found, setting);
  if (quick === undefined) return undefined;
  if (quick === 'same') return inRealTime(found, setting, trace.hasTimers ? setting.settleMs : 0);
  setting.onWait?.(true);
  const run = await inRealTime(found, setting, Math.max(setting.settleMs, trace.pendingMs + MARGIN_MS));
  setting.onWait?.(false);
  return run.kind === 'inconclusive' ? undefined : run;
}

async function confirmed(found: Counterexample, quick: Attempt | undefined, setting: Aim): Promise<Attempt> {
  const { trace } = found;
  const { confirm } = policy.secondRunsFor(found, setting);
  const accusation = { kind: 'failed', trace, counterexample: found } as const;
  if (confirm === undefined) return accusation;
  const hasRunOut =
    quick?.kind === 'failed' && quick.counterexample.kind === 'violation' && !quick.trace.hasTimers;
  if (confirm === 'ladder if timers' && hasRunOut) return quick;
  if (confirm === 'once') {
    const second = await inRealTime(found, setting, SETTLE_MS);
    if (second.kind !== 'failed') return second;
    // The story comes from lockstep, where it is the same each time, unless nodes that look at the time of day were silent there.
    const wasMute = !trace.events.some(isPeerMessage) && second.trace.events.some(isPeerMessage);
    if (!policy.maySettle(second.counterexample)) return wasMute ? second : accusation;
  }
  return onLadder(found, setting);
}

/** Resolves with the first run that passes, or else with the longest. */
async function onLadder(found: Counterexample, setting: Aim): Promise<Attempt> {
  const others = new AbortController();
  const stop = AbortSignal.any([others.signal, setting.stop ?? []].flat());
  const settleFor = (ms: number): Promise<Attempt> => inRealTime(found, { ...setting, stop }, ms);
  setting.onWait?.(true);
  const shorter = LADDER_MS.filter((ms) => ms > found.trace.pendingMs + MARGIN_MS).map(settleFor);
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

export const decides = ({ level, check }: { readonly level: string; readonly check?: Check }): boolean =>
  check === 'strict' || level === 'required';

const hasFinalReads = ({ challenge, level }: Aim): boolean =>
  level !== 'strict' || !challenge.strict.isEveryRead;

export async function inLockstep(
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
    doubted: (soFar): Operation | undefined => {
      const found = counterexampleIn(soFar, challenge, level);
      if (found === undefined || !policy.onlyHasToLast(found, setting)) return undefined;
      setting.onDoubt?.(found);
      return found.operation;
    },
  });
  return checked(trace, setting, settleMs);
}

/** Plays as Maelstrom does, and again while the machine is to blame for a wrong answer. */
async function inRealTime(first: Counterexample, setting: Aim, settleMs: number): Promise<Attempt> {
  const { plan, storeModel, hasTimers, shortestTimerMs } = first.trace;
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
    if (run.kind !== 'failed' || !policy.wasHeldUp(run.counterexample, shortestTimerMs)) return run;
    if (policy.repeatsCalmRun(run.counterexample, first)) return run;
    if (runs === policy.MAX_RUNS || !decides(setting)) return { kind: 'inconclusive', trace, settleMs };
  }
}

function checked(trace: PlanTrace, { challenge, level }: Aim, settleMs: number): Attempt {
  const found = counterexampleIn(trace, challenge, level);
  if (found !== undefined)
    return { kind: 'failed', trace, counterexample: atLevel(found, policy.levelOfProblem(found, level)) };
  if (isLong(trace.plan)) return { kind: 'passed', trace, settleMs };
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
    if (event.kind !== 'message') continue;
    const content = JSON.stringify(contentOf(event));
    if (!known.has(content)) newsMs = event.delivery.receivedMs ?? newsMs;
    known.add(content);
  }
  // Round numbers keep the story the same from one time to the next.
  return 100 + 100 * Math.round((2 * (newsMs - stepMs)) / 100);
}
