/**
 * Makes a counterexample smaller.
 *
 * A long run is first written down as a small plan: the requests around its problem. If that passes, the problem needed a lucky
 * order of messages, so each message is delayed in turn. Then requests, keys, clients and faults are left out while the plan
 * fails. The verdict stands by then, so a wrong answer that lasts is enough for a candidate (policy.ts).
 */
import { systemClock } from '../../common/runtime/system.ts';
import { isNode } from '../hosts/addresses.ts';
import { Interrupted, type OnWait } from '../hosts/host.ts';
import { type Groups, groupsIn, isLong, planFrom, requestsIn, SLOT_MS, textOf } from '../run/plan.ts';
import { type Attempt, attempt } from './attempt.ts';
import { type Context, SETTLE_MS } from './context.ts';
import { anomalyOf, atLevel, type Counterexample, involvedIn } from './counterexample.ts';
import { Queue } from './scheduler.ts';
import { levelOf } from './select-plans.ts';
import { KEY, requestsFor, slicesOf, stepsFor } from './slices.ts';

/**
 * No further candidate begins after the first time, and all end at the second. In real time, one may wait for a partition twice,
 * and 10 s more.
 */
const [BUDGET_MS, LIMIT_MS] = [6000, 38_000];
const AT_ONCE = 3;
/** Only the first messages of a plan are delayed. */
const MAX_DELAYED = 30;

/** Resolves with the smallest counterexample that is found in time. `passed` has plans that need not be tried. */
export async function shrink(
  found: Counterexample,
  context: Context,
  passed: ReadonlySet<string> = new Set(),
): Promise<Counterexample> {
  const { plan } = found.trace;
  const { first, afterStart } = found.challenge;
  // Written plans are ordered by size, so the short ones cannot shrink.
  if (!isLong(plan) && (requestsIn(plan) <= 2 || [...first, afterStart].includes(plan.text))) return found;
  const late = new AbortController();
  const timer = systemClock.after(LIMIT_MS, () => late.abort());
  const stop = AbortSignal.any([late.signal, context.stop ?? []].flat());
  const shrinker = new Shrinker(found, { ...context, stop }, passed);
  try {
    const small = isLong(plan) ? await shrinker.writtenDown() : found;
    if (small === undefined) return found;
    const smallest = await shrinker.smallest(small);
    // What fails in a few steps with the course's clients does not need the pace of a burst.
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

  /** Resolves with a small plan that fails as the long run did. */
  async writtenDown(): Promise<Counterexample | undefined> {
    const { trace, challenge } = this.#found;
    const selections = slicesOf(this.#found);
    const slices = selections.map((slice) => stepsFor(slice, trace, challenge));
    // A race needs no partition. A late message holds up all behind it, so the first operation gets a node to itself. The same
    // request at another node comes before it, since checkers miss a gap at the very beginning.
    const involved = involvedIn(this.#found).filter(({ final }) => !final);
    const apart = [...involved.slice(0, 1), ...involved].map((each, at) => ({
      ...each,
      node: trace.nodeIds.at(at === 1 ? 0 : -1) ?? each.node,
    }));
    // In real time, a plan with the partition takes 10 s, so the few requests come first without it.
    const few = requestsFor(selections[0] ?? [], challenge);
    return (
      (await this.firstFailing([few, ...slices.slice(0, -2).flat()])) ??
      (await this.#withDelay(requestsFor(apart, challenge))) ??
      (await this.#withDelay(requestsFor(selections[1] ?? [], challenge))) ??
      (await this.firstFailing(slices.slice(-2).flat()))
    );
  }

  /** Lets requests begin one after the other, and holds up each message in turn until all have begun. */
  async #withDelay(groups: Groups): Promise<Counterexample | undefined> {
    const steps = groups.flat();
    const apart = steps.flatMap((step, at) => (at === 0 ? [step] : [`pause ${SLOT_MS}`, step]));
    const undelayed =
      this.#found.trace.counted.length === 0 ? undefined : await this.#attempt([apart], undefined);
    if (undelayed?.kind === 'failed') return undelayed.counterexample;
    // A late answer of a store does the same as the late message that follows it.
    const places = (undelayed?.trace.counted ?? []).flatMap(({ src }, at) => (isNode(src) ? [at + 1] : []));
    return this.firstFailing(
      places.slice(0, MAX_DELAYED).map((place) => [[`delay ${place} by ${SLOT_MS * steps.length}`], apart]),
    );
  }

  /** Tries candidates side by side, and resolves with the first in their order that fails. */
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

  /** Resolves with undefined if the candidate is not played to its end, or demands more than the original. */
  async #attempt(
    groups: Groups,
    needless: AbortSignal | undefined,
    onWait: OnWait = () => {},
  ): Promise<Attempt | undefined> {
    const { challenge, kind, level } = this.#found;
    const plan = planFrom(textOf(groups), challenge);
    if (plan === undefined || requestsIn(plan) === 0 || systemClock.nowMs() > this.#endMs) return undefined;
    if (kind === 'warning' || levelOf(plan, challenge, level) !== level) return undefined;
    const { stop } = this.#context;
    const signals = [needless ?? [], stop ?? []].flat();
    const context: Context = {
      ...this.#context,
      // A plan that fails with the course's clients turns a warning into a failure, so it needs all second runs.
      shrinksFor: level === 'clients' ? 'verdict' : 'example',
      // As with --plan, so that the command of the result shows the same.
      settleMs: Math.max(SETTLE_MS, this.#context.settleMs ?? 0),
      onWait,
      stop: AbortSignal.any(signals),
    };
    const result = await attempt({ level, plan }, context).catch((error: unknown) => {
      if (!(error instanceof Interrupted)) throw error;
    });
    // A warning must not shrink to another one, which has a line of its own.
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
  // One client in place of several.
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

/** Drops the pauses that no longer lie between two requests. */
const tidy = (group: readonly string[]): readonly string[] =>
  group.filter(
    (step, at) => step !== `pause ${SLOT_MS}` || (at > 0 && at < group.length - 1 && group[at + 1] !== step),
  );
