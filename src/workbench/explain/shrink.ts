/**
 * Makes a counterexample smaller.
 *
 * A long run is first converted to a small plan that contains only the requests around its problem. If that plan
 * passes, the problem needs a particular order of messages, so each message is delayed in turn. Then requests, keys,
 * clients and faults are removed for as long as the plan still fails. The program has already failed by then, so these
 * candidate plans need less proof than usual (see policy.ts).
 */
import { systemClock } from '../../common/runtime/system.ts';
import { isNode } from '../hosts/addresses.ts';
import { Interrupted, type OnWait } from '../hosts/host.ts';
import { OutputLimitError } from '../hosts/output-limit.ts';
import { type Groups, groupsIn, isLong, planFrom, requestsIn, SLOT_MS, textOf } from '../run/plan.ts';
import { type Attempt, attempt } from './attempt.ts';
import { type Context, SETTLE_MS } from './context.ts';
import { anomalyOf, atLevel, type Counterexample, involvedIn } from './counterexample.ts';
import { Queue } from './scheduler.ts';
import { levelOf } from './select-plans.ts';
import { KEY, requestsFor, slicesOf, stepsFor } from './slices.ts';

/**
 * No new candidate starts after `BUDGET_MS`, and running candidates are aborted at `LIMIT_MS`. The limit is high
 * because in real time a candidate may run twice, each time with a long partition, and then settle for 10 s.
 */
const [BUDGET_MS, LIMIT_MS] = [6000, 38_000];
const AT_ONCE = 3;
/** The number of messages, from the start of a plan, that are each tried with a delay. */
const MAX_DELAYED = 30;

/** Resolves with the smallest counterexample that is found in time. `passed` has plans that need not be tried. */
export async function shrink(
  found: Counterexample,
  context: Context,
  passed: ReadonlySet<string> = new Set(),
): Promise<Counterexample> {
  const { plan } = found.trace;
  const { first, afterStart } = found.challenge;
  // Do not shrink the challenge's simplest plans, or any plan with only two requests. Smaller ones have already run.
  if (!isLong(plan) && (requestsIn(plan) <= 2 || [...first, afterStart].includes(plan.text))) return found;
  const late = new AbortController();
  const timer = systemClock.after(LIMIT_MS, () => late.abort());
  const stop = AbortSignal.any([late.signal, context.stop ?? []].flat());
  const shrinker = new Shrinker(found, { ...context, stop }, passed);
  try {
    const small = isLong(plan) ? await shrinker.asSmallPlan() : found;
    if (small === undefined) return found;
    const smallest = await shrinker.smallest(small);
    // If the smallest plan needs no more clients than the course has, the warning becomes a failure.
    return found.level === 'clients'
      ? atLevel(smallest, levelOf(smallest.trace.plan, found.challenge))
      : smallest;
  } finally {
    timer.cancel();
  }
}

class Shrinker {
  readonly #found: Counterexample;
  readonly #context: Context;
  readonly #tried: Set<string>;
  readonly #endMs = systemClock.nowMs() + BUDGET_MS;

  constructor(found: Counterexample, context: Context, passed: ReadonlySet<string>) {
    this.#found = found;
    this.#context = context;
    this.#tried = new Set(passed);
  }

  async smallest(found: Counterexample): Promise<Counterexample> {
    const next = await this.firstFailing(smaller(groupsIn(found.trace.plan.text)));
    return next === undefined ? found : this.smallest(next);
  }

  /** Resolves with a small plan that fails like the long run, or with undefined if none is found. */
  async asSmallPlan(): Promise<Counterexample | undefined> {
    const { trace, challenge } = this.#found;
    const selections = slicesOf(this.#found);
    const slices = selections.map((slice) => stepsFor(slice, trace, challenge));
    // Prepare a plan for reproducing a race with a delay. A delayed message blocks all later messages on its link, so
    // the first operation moves to n0 and the others to the last node. A copy of the first operation goes before them,
    // because checkers cannot detect a gap at the very start of a log.
    const involved = involvedIn(this.#found).filter(({ final }) => !final);
    const apart = [...involved.slice(0, 1), ...involved].map((each, at) => ({
      ...each,
      node: trace.nodeIds.at(at === 1 ? 0 : -1) ?? each.node,
    }));
    // Try the involved requests without the partition first, because a plan with it takes 10 s in real time.
    const few = requestsFor(selections[0] ?? [], challenge);
    return (
      (await this.firstFailing([few, ...slices.slice(0, -2).flat()])) ??
      (await this.#withDelay(requestsFor(apart, challenge))) ??
      (await this.#withDelay(requestsFor(selections[1] ?? [], challenge))) ??
      (await this.firstFailing(slices.slice(-2).flat()))
    );
  }

  /**
   * Starts the requests at short intervals, and tries delaying each message in turn until all requests have started.
   */
  async #withDelay(groups: Groups): Promise<Counterexample | undefined> {
    const steps = groups.flat();
    const apart = steps.flatMap((step, at) => (at === 0 ? [step] : [`pause ${SLOT_MS}`, step]));
    const undelayed =
      this.#found.trace.counted.length === 0 ? undefined : await this.#attempt([apart], undefined);
    if (undelayed?.kind === 'failed') return undelayed.counterexample;
    // Only messages from nodes are delayed. Delaying a store's reply has the same effect as delaying the next request.
    const places = (undelayed?.trace.counted ?? []).flatMap(({ src }, at) => (isNode(src) ? [at + 1] : []));
    return this.firstFailing(
      places.slice(0, MAX_DELAYED).map((place) => [[`delay ${place} by ${SLOT_MS * steps.length}`], apart]),
    );
  }

  /** Runs the candidates in parallel, and resolves with the failure of the earliest one in the list that fails. */
  async firstFailing(candidates: Iterable<Groups>): Promise<Counterexample | undefined> {
    const queue = new Queue(AT_ONCE);
    const others = new AbortController();
    const fresh = [...new Map([...candidates].map((groups) => [textOf(groups), groups]))].filter(
      ([text]) => !this.#tried.has(text),
    );
    let hasFailed = false;
    const attempts = fresh.map(([text, groups]) =>
      queue.run(async (onWait) => {
        const result = hasFailed ? undefined : await this.#attempt(groups, others.signal, onWait);
        if (result?.kind === 'failed') hasFailed = true;
        else if (result !== undefined) this.#tried.add(text);
        return result;
      }),
    );
    const ended = Promise.allSettled(attempts);
    try {
      for (const each of attempts) {
        const result = await each;
        if (result?.kind === 'failed') return result.counterexample;
      }
      return undefined;
    } finally {
      others.abort();
      await ended;
    }
  }

  /**
   * Runs one candidate. Resolves with undefined if the candidate is invalid, is out of time, aborted or set aside, or
   * needs more clients than the original plan.
   */
  async #attempt(
    groups: Groups,
    cancelled: AbortSignal | undefined,
    onWait: OnWait = () => {},
  ): Promise<Attempt | undefined> {
    const { challenge, kind, level } = this.#found;
    const plan = planFrom(textOf(groups), challenge);
    if (plan === undefined || requestsIn(plan) === 0 || systemClock.nowMs() > this.#endMs) return undefined;
    if (kind === 'warning' || levelOf(plan, challenge, level) !== level) return undefined;
    const { stop } = this.#context;
    const signals = [cancelled ?? [], stop ?? []].flat();
    const context: Context = {
      ...this.#context,
      // A candidate for a `clients` warning can turn it into a failure, so it needs the full proof.
      shrinksFor: level === 'clients' ? 'verdict' : 'example',
      // Settle at least as long as --plan does, so that the printed command reproduces the result.
      settleMs: Math.max(SETTLE_MS, this.#context.settleMs ?? 0),
      onWait,
      stop: AbortSignal.any(signals),
    };
    const result = await attempt({ level, plan }, context).catch((error: unknown) => {
      // The program has already failed, so a candidate that writes too much must not take that verdict away.
      if (!(error instanceof Interrupted || error instanceof OutputLimitError)) throw error;
    });
    // If a candidate is set aside, its variations would drop retries too, so they are not worth the time.
    if (result?.kind === 'set aside') return undefined;
    // A warning must not shrink into a different kind of warning, which is reported separately.
    const isOther =
      level === 'strict' &&
      result?.kind === 'failed' &&
      anomalyOf(result.counterexample) !== anomalyOf(this.#found);
    return isOther ? undefined : (result ?? undefined);
  }
}

/** Yields simpler plans, the greatest simplification first. */
function* smaller(groups: Groups): Generator<Groups> {
  const steps = groups.flat();
  const changed = (change: (step: string, index: number) => readonly string[]): Groups => {
    let index = 0;
    return groups.map((group) => tidy(group.flatMap((step) => change(step, index++))));
  };
  // First try running the steps one after another instead of concurrently.
  if (groups.some((group) => group.length > 1))
    yield steps.filter((step) => step !== `pause ${SLOT_MS}`).map((step) => [step]);
  for (let size = Math.ceil(steps.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2))
    for (let from = 0; from < steps.length; from += size)
      yield changed((step, index) => (index >= from && index < from + size ? [] : [step]));
  for (const [index, step] of steps.entries()) {
    const words = step.split(' ');
    for (const [at, word] of words.length > 3 ? [...words.entries()].slice(1, -1) : [])
      if (KEY.test(word))
        yield changed((each, place) => [place === index ? words.toSpliced(at, 1).join(' ') : each]);
  }
}

/** Removes the short pauses in a group that no longer separate two requests. */
const tidy = (group: readonly string[]): readonly string[] =>
  group.filter(
    (step, at) => step !== `pause ${SLOT_MS}` || (at > 0 && at < group.length - 1 && group[at + 1] !== step),
  );
