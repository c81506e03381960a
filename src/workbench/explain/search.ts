/**
 * Finds the smallest run in which a program does something wrong in one challenge.
 *
 * It plays small plans, the smallest first. A program passes or fails by what Maelstrom does and judges: partitions, and
 * what nodes answer once they have settled. The other levels follow, and give warnings.
 */
import { type Level, LEVELS } from '../challenges/challenge.ts';
import { Interrupted } from '../hosts/host.ts';
import type { Plan } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';
import { type Attempt, attempt, type Setting, SETTLE_MS } from './attempt.ts';
import { atLevel, type Counterexample, hasOtherFaults, warningsIn } from './counterexample.ts';
import { Queue } from './queue.ts';
import { levelOf, othersOf, type TestCase, testCasesOf } from './select-plans.ts';

/** The results of a search. */
export interface Findings {
  /** The first counterexample of each level, the most important first. After one of `required`, no others are looked for. */
  readonly counterexamples: readonly Counterexample[];
  readonly passed: readonly Plan[];
  /** The plans whose attempt was inconclusive, and those that were left when the budget ended the search. */
  readonly inconclusive: readonly TestCase[];
}

export interface Subject extends Pick<Setting, 'challenge' | 'hostsOn' | 'inRealTime' | 'stop'> {
  /** Once this is aborted, the next inconclusive attempt ends the search. */
  readonly budget?: AbortSignal | undefined;
  /** Called after each plan with how many are done. */
  readonly onPlayed?: (count: number) => void;
}

/** Plays one plan, for the last answers and for all. */
export async function searchPlan(plan: Plan, subject: Subject): Promise<Findings> {
  const setting = { ...subject, settleMs: SETTLE_MS };
  const testCase = { level: 'required', plan, shrinks: [] } as const;
  const first = await attempt(testCase, setting);
  if (first.kind === 'failed') {
    const level = hasOtherFaults(first.trace) ? 'faults' : levelOf(plan, subject.challenge);
    return { counterexamples: [atLevel(first.counterexample, level)], passed: [], inconclusive: [] };
  }
  if (first.kind === 'inconclusive') return { counterexamples: [], passed: [], inconclusive: [testCase] };
  const strict = await attempt({ ...testCase, level: 'strict' }, setting);
  const missed = strict.kind === 'failed' ? strict.counterexample : first.warning;
  const counterexamples = [missed ?? [], warningsIn(first.trace, subject.challenge)].flat();
  return { counterexamples, passed: [plan], inconclusive: [] };
}

/** Tries the plans of some levels. After a counterexample at `required`, the others prove nothing. */
export async function findCounterexamples(
  subject: Subject,
  levels: readonly Level[] = LEVELS,
): Promise<Findings> {
  const { challenge } = subject;
  const search = new Search(subject);
  const first = testCasesOf(challenge, 'required', challenge.first);
  // Most wrong programs fail one of these, so each has the machine to itself.
  await search.tryAll(first, 1);
  const asked = first.flatMap(({ plan }) =>
    plan.steps.flat().flatMap((step) => (step.f === 'ask' ? [step.request] : [])),
  );
  const isSlow = asked.some((f) => !search.hasSucceeded(f));
  if (isSlow || !search.hasSucceeded(challenge.last))
    await search.tryAll(testCasesOf(challenge, 'required', [challenge.afterStart]), 1);
  // Until it has started, such a program refuses all that would show something wrong.
  const beforehand = isSlow ? 'rest, ' : '';
  await search.tryAll(
    levels.flatMap((level) => othersOf(challenge, level, search, beforehand)),
    atOnceAfter([...search.traces.values()]),
  );
  // Inconclusive plans get a second attempt, each with the machine to itself.
  await search.tryAll(search.inconclusive.splice(0), 1);
  const { counterexamples, passed, inconclusive, warnings } = search;
  const required = counterexamples.find(({ level }) => level === 'required');
  return {
    counterexamples: required === undefined ? [...counterexamples, ...warnings] : [required],
    passed,
    inconclusive,
  };
}

/** Timers up to this length go off early while other plans have their turn. */
const SHORT_MS = 100;

/** How many plans may have something to do at once: fewer if the program has short intervals, and one if it has short time-outs. */
function atOnceAfter(runs: readonly PlanTrace[]): number {
  const quick = runs.filter(({ shortestTimerMs }) => shortestTimerMs <= SHORT_MS);
  if (quick.length === 0) return 4;
  return quick.every(({ hasTimers }) => hasTimers) ? 2 : 1;
}

class Search {
  readonly counterexamples: Counterexample[] = [];
  readonly passed: Plan[] = [];
  readonly inconclusive: TestCase[] = [];
  /** The first run that broke the protocol, though it passed. */
  readonly warnings: Counterexample[] = [];
  /** The first runs that passed, by plan. */
  readonly traces = new Map<string, PlanTrace>();
  /** The longest time that the nodes needed to gossip about a request. */
  gossipMs = 0;
  readonly #subject: Subject;
  /** The kinds of operations that have succeeded. */
  readonly #succeeded = new Set<string>();
  /** Each ends what is left to try at its level. */
  readonly #ends = {
    required: new AbortController(),
    clients: new AbortController(),
    strict: new AbortController(),
    faults: new AbortController(),
  };
  /** How long the program needed until its answers were right. */
  #settleMs = SETTLE_MS;
  /** Whether a run had messages without end. */
  #isEndless = false;
  /** Ends what is left to try, without a verdict. */
  readonly #timeIsUp = new AbortController();

  constructor(subject: Subject) {
    this.#subject = subject;
  }

  /** Plays plans in order, up to the first that fails at each level. */
  async tryAll(testCases: readonly TestCase[], atOnce: number): Promise<void> {
    const queue = new Queue(atOnce);
    const { stop: stopAll } = this.#subject;
    const attempts = testCases.map((testCase) => {
      const { level } = testCase;
      const signals = [this.#ends.required.signal, this.#ends[level].signal, this.#timeIsUp.signal];
      const stop = AbortSignal.any(stopAll === undefined ? signals : [stopAll, ...signals]);
      return queue.run(async (onWait) => {
        const learned = { wasEndless: this.#isEndless, settleMs: this.#settleMs };
        const found = await attempt(testCase, { ...this.#subject, ...learned, stop, onWait });
        this.#isEndless ||= found.trace.isEndless;
        return found;
      });
    });
    const ended = Promise.allSettled(attempts);
    try {
      for (const [index, testCase] of testCases.entries()) {
        const { required, [testCase.level]: end } = this.#ends;
        if (required.signal.aborted || end.signal.aborted) continue;
        const attempted = await attempts[index]?.catch((error: unknown) => {
          const isLeft = this.#timeIsUp.signal.aborted && !stopAll?.aborted && error instanceof Interrupted;
          if (!isLeft) throw error;
          this.inconclusive.push(testCase);
        });
        if (attempted !== undefined) this.#record(testCase, attempted);
      }
    } catch (error) {
      this.#ends.required.abort();
      throw error;
    } finally {
      await ended;
    }
  }

  /** Whether an operation of this kind has succeeded. */
  hasSucceeded(f: string): boolean {
    return this.#succeeded.has(f);
  }

  #record(testCase: TestCase, attempted: Attempt): void {
    const { level, plan } = testCase;
    if (attempted.kind === 'failed') {
      this.counterexamples.push(attempted.counterexample);
      this.#ends[attempted.counterexample.level === 'required' ? 'required' : level].abort();
      return;
    }
    const { kind, trace, settleMs, hasGossiped, warning } = attempted;
    const { challenge } = this.#subject;
    if (warning !== undefined && !this.#ends.strict.signal.aborted) {
      this.counterexamples.push(warning);
      this.#ends.strict.abort();
    }
    for (const { f, outcome } of trace.operations) if (outcome === 'ok') this.#succeeded.add(f);
    if (kind === 'inconclusive') this.inconclusive.push(testCase);
    else this.passed.push(plan);
    if (kind === 'inconclusive' && this.#subject.budget?.aborted) this.#timeIsUp.abort();
    if (challenge.first.includes(plan.text) && this.warnings.length === 0)
      this.warnings.push(...warningsIn(trace, challenge));
    this.traces.set(plan.text, trace);
    this.#settleMs = this.traces.size === 1 ? settleMs : Math.max(this.#settleMs, settleMs);
    if (hasGossiped) this.gossipMs = Math.max(this.gossipMs, settleMs);
    this.#subject.onPlayed?.(this.passed.length + this.inconclusive.length);
  }
}
