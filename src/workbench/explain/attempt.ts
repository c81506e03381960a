/**
 * Judges a program by one plan, on two opinions.
 *
 * The first is a run in steps. A problem that its messages prove stands. One that rests on time has to happen again in real time.
 */
import type { Hosts, OnWait } from '../run/host.ts';
import type { StoreModel } from '../run/services.ts';
import { hasOverwritten } from './causes/calls.ts';
import { contentOf, isTelling } from './causes/sent.ts';
import type { Challenge, Demand, Operation } from './challenge.ts';
import { isCalm, isInHaste, type Plan } from './plan.ts';
import type { Trial } from './plans.ts';
import { FULL_REST_MS, type Played, play } from './play.ts';
import { isOfRest, isProven, restsOnTime, wasHeldUp, type WrongRun, wrongIn } from './wrong-run.ts';

/** How long nodes are left alone at first. */
export const REST_MS = 1000;
/** Programs may tell each other at intervals. These rests may be enough, and end sooner than Maelstrom's. */
const SHORT_RESTS_MS = [400, 1300, 5300];
/** The time for messages after a timer. */
const MARGIN_MS = 200;
/** How long clients wait at first. If they do so in vain, the program gets as long as in Maelstrom. */
const STEPS_PATIENCE_MS = 1500;
/** How long they wait for a program without timers, which nothing wakes. */
const PATIENCE_MS = 1000;
/** How often a plan is played while timers that go off too early spoil it. */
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
  /** The rest that earlier plans needed. */
  readonly restMs: number;
}

export interface Attempt {
  readonly wrongRun: WrongRun | undefined;
  readonly played: Played;
  /** The rest after which the sums were right. */
  readonly restMs: number;
  /** Whether the nodes told each other something in the run that was right. */
  readonly hasTold?: boolean;
  /** Whether it failed in steps and not in real time, and nobody knows why; or the machine was too slow for both. */
  readonly isUndecided?: boolean;
  /** What is wrong in a run, though its sums were right in the end. */
  readonly remark?: WrongRun | undefined;
}

/** Plays a plan. If something is wrong in it, the first of its parts that shows a problem is told instead. */
export async function attempt({ demand, plan, parts }: Trial, setting: Setting): Promise<Attempt> {
  const first = await firstOpinion(plan, demand, setting);
  const { wrongRun, played } = first;
  if (wrongRun === undefined) return first;
  // The story of a long plan says too little.
  const remark =
    parts.length === 0 && isProven(wrongRun) ? ({ ...wrongRun, demand: 'reads' } as const) : undefined;
  const short = await shortRun(wrongRun, demand, setting);
  if (short !== undefined && short.wrongRun === undefined)
    return { ...short, played, remark, restMs: Math.max(short.restMs, setting.restMs) };
  for (const part of parts) {
    const found = await attempt({ demand, plan: part, parts: [] }, setting);
    if (found.wrongRun !== undefined) return found;
  }
  const told = await withLaterMessages(wrongRun, setting);
  if (!restsOnTime(told)) return { ...first, wrongRun: told };
  // The timers have run out, so no longer rest can help.
  const isFinal = short?.wrongRun?.wrong !== undefined && !short.played.hasTimers && !played.wasHurried;
  const second = isFinal ? short : await secondOpinion(told, demand, setting);
  if (second.wrongRun !== undefined) return { ...first, wrongRun: second.wrongRun };
  // Steps dropped some of endless messages, a time-out of the program went off too early, or the rest was too short.
  const isExplained =
    played.isEndless ||
    setting.wasEndless ||
    played.shortestTimerMs < Infinity ||
    second.restMs > setting.restMs;
  return { ...second, played, remark, isUndecided: second.isUndecided || !isExplained };
}

const hasRest = ({ overlooked }: Challenge, demand: Demand): boolean =>
  demand !== 'reads' || overlooked !== undefined;

async function firstOpinion(plan: Plan, demand: Demand, setting: Setting): Promise<Attempt> {
  // Steps would slow such requests down.
  if (isInHaste(plan)) {
    const unknown = { plan, storeModel: 'stalest', hasTimers: true, shortestTimerMs: Infinity } as const;
    return inRealTime(unknown, demand, setting, setting.restMs);
  }
  const stale = await inSteps(plan, demand, setting, 'stalest');
  const { wrongRun, played } = stale;
  const isUnclear = wrongRun?.wrong !== undefined && wrongRun.cause === undefined && !played.wasHurried;
  const isOverwritten = hasOverwritten(played);
  const isLost = played.hasLasted && wrongRun?.cause?.id === 'lost-update';
  if (isLost || !(isUnclear || isOverwritten)) return stale;
  // With a store that is never stale, the cause may be plainer, and nobody finds in an old state what was overwritten.
  for (let runs = 1; ; runs++) {
    const fresh = await inSteps(plan, demand, setting, 'latest');
    if (fresh.wrongRun !== undefined && !restsOnTime(fresh.wrongRun)) return fresh;
    // A timer that goes off between a write and the late message that undoes it can save the total.
    const isLuck = !isCalm(plan) && played.hasTimers && isOverwritten;
    if (!isLuck || runs === MAX_RUNS) return fresh.wrongRun === undefined ? stale : fresh;
  }
}

/** A node that has told nobody when a run ends without a rest may have been about to. */
async function withLaterMessages(run: WrongRun, setting: Setting): Promise<WrongRun> {
  const { demand, cause, played } = run;
  if (demand !== 'reads' || cause?.id !== 'memory-only' || !played.hasTimers) return run;
  return (await inSteps(played.plan, demand, setting, played.storeModel, true)).wrongRun ?? run;
}

async function inSteps(
  plan: Plan,
  demand: Demand,
  setting: Setting,
  storeModel: StoreModel,
  isRested = hasRest(setting.challenge, demand),
): Promise<Attempt> {
  const { restMs } = setting;
  const played = await play(plan, {
    ...setting,
    storeModel,
    restMs: isRested ? restMs : undefined,
    patienceMs: isCalm(plan) ? STEPS_PATIENCE_MS : undefined,
    // A problem that the messages prove only has to last.
    doubted: (soFar): Operation | undefined => {
      const run = wrongIn(soFar, demand);
      return run !== undefined && isOfRest(run) && isProven(run) ? run.wrong : undefined;
    },
  });
  return { played, wrongRun: wrongIn(played, demand), ...learnedFrom(played, restMs) };
}

/** Plays as Maelstrom does, and again while the machine is to blame for a wrong answer. */
async function inRealTime(
  before: Pick<Played, 'plan' | 'storeModel' | 'hasTimers' | 'shortestTimerMs'>,
  demand: Demand,
  setting: Setting,
  restMs: number,
): Promise<Attempt> {
  const { plan, storeModel, hasTimers, shortestTimerMs } = before;
  const { challenge, stop } = setting;
  for (let runs = 1; ; runs++) {
    const played = await play(plan, {
      challenge,
      hostsOn: setting.inRealTime ?? setting.hostsOn,
      stop,
      restMs: hasRest(challenge, demand) ? restMs : undefined,
      storeModel,
      patienceMs: hasTimers || !isCalm(plan) ? undefined : PATIENCE_MS,
    });
    const wrongRun = wrongIn(played, demand);
    if (wrongRun === undefined) return { played, wrongRun, ...learnedFrom(played, restMs) };
    if (!wasHeldUp(wrongRun, shortestTimerMs)) return { played, wrongRun, restMs };
    if (runs === MAX_RUNS) return { played, wrongRun: undefined, restMs, isUndecided: true };
  }
}

/**
 * One run in real time clears most programs for which steps were too slow, or the rest shorter than a timer. Resolves with
 * undefined where it tells nothing.
 */
async function shortRun(first: WrongRun, demand: Demand, setting: Setting): Promise<Attempt | undefined> {
  const { played, wrong } = first;
  if (wrong === undefined || !restsOnTime(first)) return undefined;
  if (!isOfRest(first))
    return played.wasHurried
      ? inRealTime(played, demand, setting, played.hasTimers ? setting.restMs : 0)
      : undefined;
  if (!played.wasHurried && played.pendingMs <= setting.restMs) return undefined;
  setting.onWait?.(true);
  const restMs = Math.max(setting.restMs, played.pendingMs + MARGIN_MS);
  const found = await inRealTime(played, demand, setting, restMs);
  setting.onWait?.(false);
  return found.isUndecided ? undefined : found;
}

/** Resolves with a wrong run if the problem shows in real time as well, otherwise with the rest after which it did not. */
async function secondOpinion(first: WrongRun, demand: Demand, setting: Setting): Promise<Attempt> {
  const { played } = first;
  if (!isOfRest(first)) {
    const found = await inRealTime(played, demand, setting, REST_MS);
    // What happens in steps is told in the same words each time.
    if (found.wrongRun === undefined || !isOfRest(found.wrongRun))
      return { ...found, wrongRun: found.wrongRun && first };
  }
  const others = new AbortController();
  const stop = AbortSignal.any([others.signal, setting.stop ?? []].flat());
  const restFor = (ms: number): Promise<Attempt> => inRealTime(played, demand, { ...setting, stop }, ms);
  setting.onWait?.(true);
  const shorter = SHORT_RESTS_MS.filter((ms) => ms > played.pendingMs + MARGIN_MS).map(restFor);
  const full = restFor(FULL_REST_MS);
  const ended = Promise.allSettled([...shorter, full]);
  try {
    for (const run of shorter) {
      const found = await run;
      if (found.wrongRun === undefined && !found.isUndecided) return found;
    }
    return await full;
  } finally {
    others.abort();
    await ended;
    setting.onWait?.(false);
  }
}

const learnedFrom = (played: Played, restMs: number): Pick<Attempt, 'restMs' | 'hasTold'> => ({
  restMs: Math.min(restMs, restNeededIn(played)),
  hasTold: played.events.some(isTelling),
});

/** Servers that say nothing new any more need no longer rest. Those without timers need none, which takes no time. */
function restNeededIn({ events, operations, hasTimers }: Played): number {
  if (!hasTimers) return REST_MS;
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
