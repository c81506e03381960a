/**
 * Finds the smallest run in which a program does something wrong in one challenge.
 *
 * It plays small plans, the smallest first. A program passes or fails by what Maelstrom does and judges: partitions, and
 * what nodes answer after a rest. Stronger demands follow, which `--check strict` makes of it as well.
 */
import { Interrupted } from '../run/host.ts';
import { type Attempt, attempt, REST_MS, type Setting } from './attempt.ts';
import { type Demand, DEMANDS } from './challenge.ts';
import type { Plan } from './plan.ts';
import { demandOf, othersOf, type Trial, trialsOf } from './plans.ts';
import type { Played } from './play.ts';
import { Queue } from './queue.ts';
import { hasOtherFaults, luckyIn, type WrongRun } from './wrong-run.ts';

/** What was found out about a program. */
export interface Judgement {
  /** The first wrong run for each demand, the most important first. After one of `sum`, no others are looked for. */
  readonly wrongRuns: readonly WrongRun[];
  readonly passed: readonly Plan[];
  /** Those that failed in steps, but not in real time, and those that there was no time for. */
  readonly undecided: readonly Trial[];
}

export interface Subject extends Pick<Setting, 'challenge' | 'hostsOn' | 'inRealTime' | 'stop'> {
  /** Ends the search if a plan gives no verdict after this: the program could not be judged. */
  readonly patience?: AbortSignal | undefined;
  /** Called after each plan with how many are done. */
  readonly onPlayed?: (count: number) => void;
}

/** Plays one plan, for the last answers and for all. */
export async function judgePlan(plan: Plan, subject: Subject): Promise<Judgement> {
  const setting = { ...subject, restMs: REST_MS };
  const trial = { demand: 'sum', plan, parts: [] } as const;
  const { wrongRun, isUndecided, played, remark } = await attempt(trial, setting);
  if (isUndecided) return { wrongRuns: [], passed: [], undecided: [trial] };
  if (wrongRun !== undefined) {
    const demand = hasOtherFaults(played) ? 'faults' : demandOf(plan, subject.challenge);
    return { wrongRuns: [{ ...wrongRun, demand }], passed: [], undecided: [] };
  }
  const { wrongRun: missed = remark } = await attempt({ ...trial, demand: 'reads' }, setting);
  const wrongRuns = [...(missed === undefined ? [] : [missed]), ...luckyIn(played)];
  return { wrongRuns, passed: [plan], undecided: [] };
}

/** Tries the plans of some demands. After a wrong sum, the others prove nothing. */
export async function judge(subject: Subject, demands: readonly Demand[] = DEMANDS): Promise<Judgement> {
  const { challenge } = subject;
  const search = new Search(subject);
  const first = trialsOf(challenge, 'sum', challenge.first);
  // Most wrong programs fail one of these, so each has the machine to itself.
  await search.tryAll(first, 1);
  const asked = first.flatMap(({ plan }) =>
    plan.steps.flat().flatMap((step) => (step.f === 'ask' ? [step.request] : [])),
  );
  const isSlow = asked.some((f) => !search.hasSucceeded(f));
  if (isSlow || !search.hasSucceeded(challenge.last))
    await search.tryAll(trialsOf(challenge, 'sum', [challenge.afterStart]), 1);
  // Until it has started, such a program refuses all that would show something wrong.
  const beforehand = isSlow ? 'rest, ' : '';
  await search.tryAll(
    demands.flatMap((demand) => othersOf(challenge, demand, search, beforehand)),
    atOnceAfter([...search.played.values()]),
  );
  // Alone, they may be quick enough.
  await search.tryAll(search.undecided.splice(0), 1);
  const { wrongRuns, passed, undecided, lucky } = search;
  const wrongSum = wrongRuns.find(({ demand }) => demand === 'sum');
  return { wrongRuns: wrongSum === undefined ? [...wrongRuns, ...lucky] : [wrongSum], passed, undecided };
}

/** Timers up to this length go off early while other plans have their turn. */
const SHORT_MS = 100;

/** How many plans may have something to do at once: fewer if the program has short intervals, and one if it has short time-outs. */
function atOnceAfter(runs: readonly Played[]): number {
  const quick = runs.filter(({ shortestTimerMs }) => shortestTimerMs <= SHORT_MS);
  if (quick.length === 0) return 4;
  return quick.every(({ hasTimers }) => hasTimers) ? 2 : 1;
}

class Search {
  readonly wrongRuns: WrongRun[] = [];
  readonly passed: Plan[] = [];
  readonly undecided: Trial[] = [];
  /** The first run that broke the protocol, though it passed. */
  readonly lucky: WrongRun[] = [];
  /** The first runs that passed, by plan. */
  readonly played = new Map<string, Played>();
  /** The longest rest that the nodes needed to tell each other of a request. */
  tellingMs = 0;
  readonly #subject: Subject;
  /** The kinds of operations that have succeeded. */
  readonly #succeeded = new Set<string>();
  /** End what is left to try for a demand. */
  readonly #ends = {
    sum: new AbortController(),
    clients: new AbortController(),
    reads: new AbortController(),
    faults: new AbortController(),
  };
  /** How long the program needed until its sums were right. */
  #restMs = REST_MS;
  /** Whether a run had messages without end. */
  #isEndless = false;
  /** Ends what is left to try, without a verdict. */
  readonly #timeIsUp = new AbortController();

  constructor(subject: Subject) {
    this.#subject = subject;
  }

  /** Plays plans in order, up to the first that fails for each demand. */
  async tryAll(trials: readonly Trial[], atOnce: number): Promise<void> {
    const queue = new Queue(atOnce);
    const { stop: stopAll } = this.#subject;
    const attempts = trials.map((trial) => {
      const { demand } = trial;
      const signals = [this.#ends.sum.signal, this.#ends[demand].signal, this.#timeIsUp.signal];
      const stop = AbortSignal.any(stopAll === undefined ? signals : [stopAll, ...signals]);
      return queue.run(async (onWait) => {
        const learned = { wasEndless: this.#isEndless, restMs: this.#restMs };
        const found = await attempt(trial, { ...this.#subject, ...learned, stop, onWait });
        this.#isEndless ||= found.played.isEndless;
        return found;
      });
    });
    const ended = Promise.allSettled(attempts);
    try {
      for (const [index, trial] of trials.entries()) {
        const { sum, [trial.demand]: end } = this.#ends;
        if (sum.signal.aborted || end.signal.aborted) continue;
        const attempted = await attempts[index]?.catch((error: unknown) => {
          const isLeft = this.#timeIsUp.signal.aborted && !stopAll?.aborted && error instanceof Interrupted;
          if (!isLeft) throw error;
          this.undecided.push(trial);
        });
        if (attempted !== undefined) this.#judge(trial, attempted);
      }
    } catch (error) {
      this.#ends.sum.abort();
      throw error;
    } finally {
      await ended;
    }
  }

  /** Whether an operation of this kind has succeeded. */
  hasSucceeded(f: string): boolean {
    return this.#succeeded.has(f);
  }

  #judge(trial: Trial, { played, wrongRun, restMs, hasTold, isUndecided, remark }: Attempt): void {
    const { demand, plan } = trial;
    if (remark !== undefined && !this.#ends.reads.signal.aborted) {
      this.wrongRuns.push(remark);
      this.#ends.reads.abort();
    }
    if (wrongRun !== undefined) {
      this.wrongRuns.push(wrongRun);
      this.#ends[wrongRun.demand === 'sum' ? 'sum' : demand].abort();
      return;
    }
    for (const { f, outcome } of played.operations) if (outcome === 'ok') this.#succeeded.add(f);
    if (isUndecided) this.undecided.push(trial);
    else this.passed.push(plan);
    if (isUndecided && this.#subject.patience?.aborted) this.#timeIsUp.abort();
    if (played.challenge.first.includes(plan.text) && this.lucky.length === 0)
      this.lucky.push(...luckyIn(played));
    this.played.set(plan.text, played);
    this.#restMs = this.played.size === 1 ? restMs : Math.max(this.#restMs, restMs);
    if (hasTold) this.tellingMs = Math.max(this.tellingMs, restMs);
    this.#subject.onPlayed?.(this.passed.length + this.undecided.length);
  }
}
