/** Runs one plan, and repeats it in the ways that policy.ts asks for until there is a result. */
import type { Level } from '../challenges/challenge.ts';
import { hasLoweredOthersTotal, reliedOnStaleData } from '../facts/facts.ts';
import { contentOf, isPeerMessage } from '../facts/peer-messages.ts';
import { FULL_SETTLE_MS } from '../hosts/host.ts';
import { isFaultFree, isLong, type Plan } from '../run/plan.ts';
import { type PlanTrace, runPlan } from '../run/planned-run.ts';
import type { StoreModel } from '../run/services.ts';
import type { Operation } from '../run/trace.ts';
import { type Context, decides, SETTLE_MS } from './context.ts';
import {
  anomalyOf,
  atLevel,
  type Counterexample,
  counterexampleIn,
  levelOfProblem,
} from './counterexample.ts';
import * as policy from './policy.ts';
import type { TestCase } from './select-plans.ts';
import { playStepped } from './stepped.ts';

/** Times to settle that are tried in parallel with Maelstrom's 10 s, so that most programs that gossip pass sooner. */
const SHORTER_SETTLE_MS = [2800, 5300];
/** The time allowed for the messages that a timer sends when it fires. */
const MARGIN_MS = 200;
/** The clients' timeout in the first run of a plan without faults. If it expires, the next run allows Maelstrom's 5 s. */
const FIRST_TIMEOUT_MS = 1500;
/** The clients' timeout when lockstep has seen that the node is asleep, and that no node has set a timer. */
const TIMERLESS_TIMEOUT_MS = 1000;
/** The order in which runs start their processes. A rerun is likely to end the search, so it goes first. */
const PRIORITY = { rerun: 1, long: -1 };

/**
 * The result of a plan. `trace` normally comes from the first run. If the plan has not failed, but is long or was repeated
 * because of a timeout, `trace` comes from the last run, because the first run may have ended early. The search uses
 * `trace` to choose further plans and to find warnings.
 */
export type Attempt = { readonly trace: PlanTrace } & (
  | { readonly kind: 'failed'; readonly counterexample: Counterexample }
  /** The run had a wrong final read that does not count against the program. See policy.ts. */
  | { readonly kind: 'set aside'; readonly counterexample: Counterexample }
  | {
      readonly kind: 'passed' | 'inconclusive';
      /** The time to settle after which the answers were correct. */
      readonly settleMs: number;
      /** Whether a final read was stale at first, but correct once the nodes had polled `seq-kv` for longer. */
      readonly hasCaughtUp?: boolean;
      /** Whether a request timed out after `FIRST_TIMEOUT_MS`, but not when the plan ran again. */
      readonly answersSlowly?: boolean;
      /** A mistake whose effect a timer fixed later, or a problem in a long run that only the level `strict` reports. */
      readonly warning?: Counterexample | undefined;
      /**
       * If the attempt is inconclusive, this is the problem that did not happen again. It is undefined if a timeout, of
       * a client or of the program, may have caused the problem.
       */
      readonly unrepeated?: Counterexample | undefined;
    }
);

/** The result of a single run, before policy.ts has judged it. */
type Run = Exclude<Attempt, { readonly kind: 'set aside' }>;

export async function attempt(testCase: TestCase, context: Context): Promise<Attempt> {
  const { check, shrinksFor, wasEndless = false, settleMs = SETTLE_MS } = context;
  const isLongPlan = isLong(testCase.plan);
  const firstRun = await shared(context, (own) => (isLongPlan ? longRun : firstSmallRun)(testCase, own));
  if (firstRun.kind !== 'failed') return firstRun;
  const { counterexample: first, trace } = firstRun;
  context.onSuspected?.(first);
  const wasCutShort = hasShortTimeout(testCase.plan, context) && first.operation?.failure?.kind === 'timeout';
  const reruns: policy.Rerun[] = [];
  let run: Run = firstRun;
  for (;;) {
    const latest: Counterexample | undefined = run.kind === 'failed' ? run.counterexample : undefined;
    const { level }: Counterexample = latest ?? first;
    const facts = policy.factsOf({
      first,
      latest,
      reruns,
      // Nodes may fall behind in a long run that is heavier than the course's, even with --check strict.
      isDecisive: decides(level, isLongPlan ? undefined : check),
      isShrinking: shrinksFor === 'example',
      wasEndless,
    });
    const step = policy.nextStep(facts);
    if (step === 'fail') return { kind: 'failed', trace, counterexample: clearerOf(first, latest ?? first) };
    if (step === 'set aside')
      return { kind: 'set aside', trace, counterexample: { ...(latest ?? first), isSetAside: true } };
    if (step === 'pass' || step === 'no verdict') {
      const kind = step === 'pass' ? 'passed' : 'inconclusive';
      const isUnexplained = kind === 'inconclusive' && latest === undefined && !policy.isTimeout(first);
      const result = {
        ...(run.kind === 'failed' ? { settleMs } : run),
        unrepeated: isUnexplained ? first : undefined,
        answersSlowly: wasCutShort,
      };
      if (isLongPlan || policy.isTimeout(first)) {
        // Only lockstep can measure timers, so keep what the first run saw.
        return { ...result, kind, trace: { ...run.trace, shortestTimerMs: trace.shortestTimerMs } };
      }
      // With a shorter time to settle than --plan uses, the warning's command might not show the problem.
      const isWarning = policy.showsMistake(first) && settleMs >= SETTLE_MS;
      return { ...result, kind, trace, warning: isWarning ? atLevel(first, 'strict') : undefined };
    }
    // A slow wrong answer only counts if the first run shows it too, so start again with the full timeout.
    if (facts.problem === 'slow answer' && wasCutShort)
      return attempt(testCase, { ...context, answersSlowly: true });
    reruns.push(step);
    const affectsVerdict: boolean =
      shrinksFor === undefined ? decides(level, check) : shrinksFor === 'verdict';
    // A long run that is alone holds up the small plans for 20 s. After a slow answer, that is not needed, because the
    // result is at worst inconclusive, and the search repeats inconclusive plans alone at its end.
    const wouldStall: boolean = isLongPlan && facts.problem === 'slow answer';
    const again = (own: Context): Promise<Run> =>
      isLongPlan
        ? longRun(testCase, own)
        : inRealTime(testCase, own, first, settleTimeFor(first, reruns, settleMs));
    if (step === 'full settle') run = await withFullSettle(testCase, context, first, latest ?? first);
    else run = await (step === 'confirm' && affectsVerdict && !wouldStall ? alone : shared)(context, again);
  }
}

/** Whether the clients only wait for `FIRST_TIMEOUT_MS` in the first run of a plan. */
const hasShortTimeout = (plan: Plan, { answersSlowly }: Context): boolean =>
  !isLong(plan) && isFaultFree(plan) && !answersSlowly;

type StartRun = (context: Context) => Promise<Run>;

/** Starts a run that shares the machine with others. The scheduler may interrupt it and start it again. */
function shared(context: Context, start: StartRun): Promise<Run> {
  const { scheduler, stop } = context;
  if (scheduler === undefined) return start(context);
  return scheduler.shared((preempted) =>
    start({ ...context, stop: AbortSignal.any([preempted, stop ?? []].flat()) }),
  );
}

function alone(context: Context, start: StartRun): Promise<Run> {
  return context.scheduler?.alone(() => start(context)) ?? start(context);
}

/** Returns the time to settle for the last of `reruns`. `neededMs` is the time that earlier plans needed. */
function settleTimeFor(first: Counterexample, reruns: readonly policy.Rerun[], neededMs: number): number {
  if (reruns.includes('full settle')) return FULL_SETTLE_MS;
  // A node that retries through a partition only replies after its next retry, which can come later than in lockstep.
  if (policy.endsInLateReply(first.trace) && !isFaultFree(first.trace.plan)) return FULL_SETTLE_MS;
  const timerMs = policy.maySettle(first) ? first.trace.pendingMs + MARGIN_MS : 0;
  return Math.max(SETTLE_MS, neededMs, timerMs);
}

/**
 * Chooses which of two failed runs the user sees. A run in lockstep gives the same story every time, so it is preferred
 * if it shows the same failure as the later run. The later run is chosen instead if the nodes needed more time to settle,
 * if they only talk to each other in real time, as nodes that check the time of day do, or if only that run has lasted
 * long enough to show a late reply.
 */
function clearerOf(first: Counterexample, last: Counterexample): Counterexample {
  const summaryOf = (found: Counterexample): string =>
    [
      anomalyOf(found),
      policy.isTimeout(found),
      found.trace.events.some(isPeerMessage),
      found.trace.protocolProblems.some(({ kind }) => kind === 'late'),
    ].join();
  const isLockstep = !first.trace.isRealTime && !isLong(first.trace.plan);
  const neededTime = policy.maySettle(first) || policy.maySettle(last);
  return isLockstep && !neededTime && summaryOf(first) === summaryOf(last) ? first : last;
}

async function longRun({ plan, level }: TestCase, context: Context): Promise<Run> {
  const { challenge, settleMs = SETTLE_MS } = context;
  const trace = await runPlan(plan, {
    ...context,
    settleMs,
    cluster: challenge,
    hostsOn: context.inRealTime ?? context.hostsOn,
    priority: PRIORITY.long,
    storeModel: 'stalest',
    isWrong(soFar) {
      const found = counterexampleIn(soFar, challenge, 'required');
      if (found !== undefined) context.onSuspected?.(found);
      return found !== undefined;
    },
  });
  const run = checked(trace, level, context, settleMs);
  // A read that lags behind is easier to understand in a small plan, so long runs do not look for one.
  if (run.kind === 'failed' || level !== 'required' || challenge.strict.isEveryRead) return run;
  return { ...run, warning: counterexampleIn(trace, challenge, 'strict') };
}

/** How often a plan with a delay is repeated to show a lost update, because a timer can happen to repair the loss. */
const TRIES_FOR_LOST_UPDATE = 5;

/**
 * Runs a small plan with a store that is as stale as possible. A stale store can hide a lost update, because nodes still
 * read the total that was overwritten. So if a node overwrote another's total, the plan also runs with a fresh store.
 */
async function firstSmallRun(testCase: TestCase, context: Context): Promise<Run> {
  const stale = await inLockstep(testCase, context, 'stalest');
  const { trace } = stale;
  if (trace.hasLasted || !hasLoweredOthersTotal(trace)) return stale;
  const hasDelay = trace.plan.steps.flat().some(({ f }) => f === 'delay' || f === 'delay-told');
  for (let left = hasDelay && trace.hasTimers ? TRIES_FOR_LOST_UPDATE : 1; left > 0; left--) {
    const fresh = await inLockstep(testCase, context, 'latest');
    if (fresh.kind === 'failed' && (left === 1 || policy.isCertain(fresh.counterexample))) return fresh;
  }
  return stale;
}

/**
 * Runs a plan with several times to settle in parallel. Resolves with the first run that passes, or else the longest.
 * `first` and `latest` are the problems of the plan's first and latest run.
 */
async function withFullSettle(
  testCase: TestCase,
  context: Context,
  first: Counterexample,
  latest: Counterexample,
): Promise<Run> {
  const others = new AbortController();
  const stop = AbortSignal.any([others.signal, context.stop ?? []].flat());
  const settleFor = (ms: number): Promise<Run> =>
    shared({ ...context, stop, onWait: () => {} }, (own) => inRealTime(testCase, own, first, ms));
  const triedMs = settleTimeFor(first, [], context.settleMs ?? SETTLE_MS);
  context.onWait?.(true);
  const full = settleFor(FULL_SETTLE_MS);
  // A cluster with endless messages keeps a CPU core busy, so it gets only one run.
  const shorter = SHORTER_SETTLE_MS.filter((ms) => ms > triedMs && !first.trace.isEndless).map(settleFor);
  const ended = Promise.allSettled([...shorter, full]);
  const wasStale = latest.operation !== undefined && reliedOnStaleData(latest.trace, latest.operation);
  try {
    for (const pending of [...shorter, full]) {
      const run = await pending;
      if (run.kind === 'passed') return { ...run, hasCaughtUp: wasStale };
    }
    return await full;
  } finally {
    others.abort();
    await ended;
    context.onWait?.(false);
  }
}

const hasFinalReads = (level: Level, { challenge }: Context): boolean =>
  level !== 'strict' || !challenge.strict.isEveryRead;

/** Runs a small plan once, in lockstep if that is possible. If `settles` is false, the run has no final reads. */
export async function inLockstep(
  { plan, level }: TestCase,
  context: Context,
  storeModel: StoreModel,
  settles = hasFinalReads(level, context),
): Promise<Run> {
  const { challenge, settleMs = SETTLE_MS } = context;
  const isShrinking = context.shrinksFor === 'example';
  const trace = await playStepped(plan, {
    ...context,
    isShrinking,
    cluster: challenge,
    storeModel,
    settleMs: settles ? settleMs : undefined,
    timeoutMs: hasShortTimeout(plan, context) ? FIRST_TIMEOUT_MS : undefined,
    answerToRecheck: (soFar): Operation | undefined => {
      const found = counterexampleIn(soFar, challenge, level);
      if (found === undefined || !policy.canRecheckInPlace(found, isShrinking)) return undefined;
      context.onSuspected?.(found);
      return found.operation;
    },
    mayMissReplies: (soFar) => !isShrinking && policy.mayMissReplies(soFar),
  });
  return checked(trace, level, context, settleMs);
}

/** Runs a small plan again, as Maelstrom would. `first` is the problem of its first run. */
async function inRealTime(
  { plan, level }: TestCase,
  context: Context,
  first: Counterexample,
  settleMs: number,
): Promise<Run> {
  const { storeModel, isRealTime } = first.trace;
  const wrongRead = first.kind === 'violation' && first.operation.final ? first.operation : undefined;
  const { challenge, stop, onWait, onExit, catchesUp } = context;
  const isAsleep =
    policy.isTimeout(first) && !isRealTime && !policy.hasSetTimers(first.trace) && isFaultFree(plan);
  const trace = await runPlan(plan, {
    cluster: challenge,
    hostsOn: context.inRealTime ?? context.hostsOn,
    priority: PRIORITY.rerun,
    stop,
    onExit,
    // Other plans may start while this run waits for a timer, but not while it reproduces any other problem.
    onWait: policy.maySettle(first) ? onWait : undefined,
    settleMs: hasFinalReads(level, context) ? settleMs : undefined,
    storeModel,
    catchesUp,
    // If the nodes gossip whenever a client asks, the final reads of other nodes would spread the missing value. In
    // Maelstrom, all final reads begin together, so no node can rely on that.
    firstToRead: wrongRead?.node,
    timeoutMs: isAsleep ? TIMERLESS_TIMEOUT_MS : undefined,
  });
  return checked(trace, level, context, settleMs);
}

function checked(trace: PlanTrace, level: Level, { challenge }: Context, settleMs: number): Run {
  const found = counterexampleIn(trace, challenge, level);
  if (found !== undefined)
    return { kind: 'failed', trace, counterexample: atLevel(found, levelOfProblem(found, level)) };
  if (isLong(trace.plan)) return { kind: 'passed', trace, settleMs };
  return { kind: 'passed', trace, settleMs: Math.min(settleMs, settleTimeIn(trace)) };
}

/**
 * Estimates how long the program needs to settle: twice the time from the last request until the last message with new
 * content. A program without timers gets the default, because its settling takes no real time.
 */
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
  // Round the result, so that the story is the same in every run.
  return 100 + 100 * Math.round((2 * (newsMs - stepMs)) / 100);
}
