/**
 * Looks for a run in which a program does something wrong in one challenge, and shrinks it.
 *
 * Written plans find the usual mistakes at once, and generated runs beside them find those that nobody has thought of. A program
 * passes or fails by what the course's command can cause, and Maelstrom judges. The other levels give warnings.
 */
import { type Level, LEVELS } from '../challenges/challenge.ts';
import { Interrupted } from '../hosts/host.ts';
import { isLong, type Plan } from '../run/plan.ts';
import type { PlanTrace } from '../run/planned-run.ts';
import { type Attempt, attempt, type Setting, SETTLE_MS } from './attempt.ts';
import { atLevel, type Counterexample, hasOtherFaults, warningsIn } from './counterexample.ts';
import { diagnose, type Diagnosed } from './diagnose.ts';
import { Queue } from './queue.ts';
import {
  beforehandOf,
  burstsOf,
  levelOf,
  loadOf,
  othersOf,
  type TestCase,
  testCasesOf,
  variationsOf,
} from './select-plans.ts';
import { shrink } from './shrink.ts';

/** The results of a search. */
export interface Findings {
  /** The first counterexample of each level, the most important first. After one of `required`, no others are looked for. */
  readonly counterexamples: readonly Diagnosed[];
  readonly passed: readonly Plan[];
  /** The plans whose attempt was inconclusive, and those that were left when the budget ended the search. */
  readonly inconclusive: readonly TestCase[];
  /** The requests in the generated runs that passed. */
  readonly generated: number;
}

export interface Subject extends Pick<Setting, 'challenge' | 'hostsOn' | 'inRealTime' | 'stop'> {
  /** Once this is aborted, the next inconclusive attempt ends the search. */
  readonly budget?: AbortSignal | undefined;
  /** Finds the causes. No verdict depends on it. */
  readonly diagnose?: typeof diagnose;
  /** Whether to leave out the generated runs. */
  readonly isSmallOnly?: boolean;
  /** Called after each plan with how many are done. */
  readonly onPlayed?: (count: number) => void;
}

const withCauses = (all: readonly Counterexample[], setting: Setting & Subject): Promise<Diagnosed[]> =>
  Promise.all(all.map((found) => (setting.diagnose ?? diagnose)(found, setting)));

/** A race does not show in every run. */
const TRIES_OF_LONG = 3;

/** Plays one plan, for the last answers and for all. */
export async function searchPlan(plan: Plan, subject: Subject): Promise<Findings> {
  const { challenge } = subject;
  const setting = { ...subject, settleMs: SETTLE_MS };
  const testCase = { level: isLong(plan) ? levelOf(plan, challenge) : 'required', plan } as const;
  const none = { counterexamples: [], passed: [], inconclusive: [], generated: 0 };
  let first = await attempt(testCase, setting);
  for (
    let tries = 1;
    isLong(plan) && first.kind === 'passed' && !first.warning && tries < TRIES_OF_LONG;
    tries++
  )
    first = await attempt(testCase, setting);
  if (first.kind === 'failed') {
    const found = isLong(plan)
      ? await shrink(first.counterexample, setting)
      : atLevel(first.counterexample, levelOf(plan, challenge));
    const counterexample = hasOtherFaults(first.trace) ? atLevel(found, 'faults') : found;
    return { ...none, counterexamples: await withCauses([counterexample], setting) };
  }
  if (first.kind === 'inconclusive') return { ...none, inconclusive: [testCase] };
  const strict = isLong(plan) ? first : await attempt({ plan, level: 'strict' }, setting);
  const missed = strict.kind === 'failed' ? strict.counterexample : first.warning;
  const counterexamples = await withCauses(
    [missed ?? [], warningsIn(first.trace, challenge)].flat(),
    setting,
  );
  return {
    ...none,
    counterexamples,
    passed: [plan],
    generated: isLong(plan) ? first.trace.operations.length : 0,
  };
}

/** Tries the plans of some levels. After a counterexample at `required`, the others prove nothing. */
export async function findCounterexamples(
  subject: Subject,
  levels: readonly Level[] = LEVELS,
): Promise<Findings> {
  const { challenge } = subject;
  const search = new Search(subject, levels);
  const [simplestText = ''] = challenge.first;
  // Most wrong programs fail this one, so it has the machine to itself until it waits for timers.
  const alone = new Queue(1);
  const simplest = search.tryAll(RANKS.first, testCasesOf(challenge, 'required', [simplestText]), alone);
  const trySimplest = simplest.then(([trace]) => trace && tryOthers(search, subject, levels, trace));
  const tryLoad = async (): Promise<unknown> => {
    // A single node has nobody to wait for, so it is soon known which load it needs.
    await (challenge.nodes === 1 ? simplest : alone.run(async () => {}));
    return search.tryAll(
      RANKS.generated,
      testCasesOf(challenge, 'required', [loadOf(challenge, search.traceOf(simplestText))]),
    );
  };
  await search.settled([trySimplest, tryLoad()]);
  return search.end();
}

/** Tries the plans that depend on what the program did in the simplest one. */
async function tryOthers(
  search: Search,
  { challenge }: Subject,
  levels: readonly Level[],
  simplest: PlanTrace,
): Promise<void> {
  const beforehand = beforehandOf(simplest);
  const casesOf = (level: Level, texts: readonly string[]): readonly TestCase[] =>
    testCasesOf(challenge, level, texts, beforehand);
  const queue = new Queue(atOnceAfter(simplest));
  const tryVaried = async (testCase: TestCase, at: number): Promise<PlanTrace[]> => {
    const traces = await search.tryAll(RANKS.first + 1 + at, [testCase], queue);
    const varied = traces.flatMap((trace) =>
      levels.flatMap((level) => casesOf(level, variationsOf(challenge, level, trace))),
    );
    await search.tryAll(RANKS.varied + 10 * at, varied, queue);
    return traces;
  };
  const tryFirst = async (): Promise<unknown> => {
    const traces = await Promise.all(
      testCasesOf(challenge, 'required', challenge.first.slice(1)).map(tryVaried),
    );
    const operations = [simplest, ...traces.flat()].flatMap((trace) => trace.operations);
    const succeeded = new Set(operations.filter(({ outcome }) => outcome === 'ok').map(({ f }) => f));
    if (operations.every(({ f }) => succeeded.has(f))) return;
    const again = beforehand === '' ? [] : casesOf('required', challenge.first);
    return search.tryAll(
      RANKS.afterStart,
      [...testCasesOf(challenge, 'required', [challenge.afterStart]), ...again],
      queue,
    );
  };
  const tryBursts = async (): Promise<unknown> => {
    // A burst takes all cores, so it waits until the small plans have begun. It would drown in messages without end.
    await queue.run(async () => {});
    const bursts = simplest.isEndless || challenge.hasLimits ? [] : burstsOf(challenge);
    return search.tryAll(RANKS.generated + 1, casesOf('required', bursts));
  };
  await search.settled([
    tryFirst(),
    search.tryAll(
      RANKS.others,
      levels.flatMap((level) => casesOf(level, othersOf(challenge, level, simplest))),
      queue,
    ),
    tryBursts(),
  ]);
}

/** Plans run side by side. Of those that fail, the one with the lowest rank is told, whichever ends first. */
const RANKS = { first: 0, afterStart: 100, varied: 200, others: 300, generated: 400 };

/** Timers up to this length go off early while other plans have their turn. */
const SHORT_MS = 100;

/** How many plans may have something to do at once: fewer if the program has short intervals, and one if it has short time-outs. */
const atOnceAfter = ({ shortestTimerMs, hasTimers }: PlanTrace): number =>
  shortestTimerMs > SHORT_MS ? 4 : hasTimers ? 2 : 1;

interface Trial extends TestCase {
  readonly rank: number;
  readonly abort: AbortController;
  result?: Attempt;
}

class Search {
  readonly #subject: Subject;
  readonly #levels: readonly Level[];
  readonly #trials: Trial[] = [];
  /** How long the program needed until its answers were right. */
  #settleMs: number | undefined;
  /** Whether a run had messages without end. */
  #wasEndless = false;
  /** Ends what is left to try, without a verdict. */
  readonly #givenUp = new AbortController();

  constructor(subject: Subject, levels: readonly Level[]) {
    this.#subject = subject;
    this.#levels = levels;
  }

  /** Plays plans, with ranks from `rank` on. Resolves with the traces of those that did not fail. */
  async tryAll(rank: number, testCases: readonly TestCase[], queue = new Queue(1)): Promise<PlanTrace[]> {
    const trials = testCases
      .filter(
        ({ level, plan }) => this.#levels.includes(level) && !(this.#subject.isSmallOnly && isLong(plan)),
      )
      .map(({ level, plan }, at): Trial => ({ level, plan, rank: rank + at, abort: new AbortController() }));
    this.#trials.push(...trials);
    this.#abortNeedless();
    await this.settled(trials.map((trial) => this.#try(trial, queue)));
    return trials.flatMap(({ result }) =>
      result === undefined || result.kind === 'failed' ? [] : [result.trace],
    );
  }

  /** The trace of a plan, if that has been played. */
  traceOf(text: string): PlanTrace | undefined {
    return this.#trials.find(({ plan }) => plan.text === text)?.result?.trace;
  }

  /** Waits for all, so that no process is left behind if one rejects. */
  async settled(work: readonly Promise<unknown>[]): Promise<void> {
    await Promise.all(work).catch(async (error: unknown) => {
      this.#givenUp.abort();
      await Promise.allSettled(work);
      throw error;
    });
  }

  async end(): Promise<Findings> {
    // Inconclusive plans get a second attempt, each with the machine to itself.
    for (const trial of this.#inOrder())
      if (trial.result?.kind === 'inconclusive') await this.#try(trial, new Queue(1));
    const trials = this.#inOrder();
    const passed = trials.filter(({ result }) => result?.kind === 'passed');
    const long = passed.filter(({ plan }) => isLong(plan));
    const known = new Set(passed.filter(({ level }) => level === 'required').map(({ plan }) => plan.text));
    const found: Counterexample[] = [];
    for (const level of this.#levels) {
      const first = trials.flatMap(problemIn).find((each) => each.level === level);
      if (first === undefined || found.some((each) => each.level === 'required' || each.level === level))
        continue;
      found.push(await shrink(first, this.#setting(), level === 'required' ? known : undefined));
    }
    const required = found.find(({ level }) => level === 'required');
    const { challenge } = this.#subject;
    const warnings = passed
      .filter(
        ({ plan, level }) => challenge.first.includes(plan.text) || (isLong(plan) && level === 'required'),
      )
      .flatMap(({ result }) => (result === undefined ? [] : warningsIn(result.trace, challenge)));
    return {
      counterexamples: await withCauses(
        required === undefined ? [...found, ...warnings.slice(0, 1)] : [required],
        this.#setting(),
      ),
      passed: passed.map(({ plan }) => plan),
      inconclusive: trials.filter(
        ({ result, abort }) =>
          !abort.signal.aborted && (result === undefined || result.kind === 'inconclusive'),
      ),
      generated: long.reduce((sum, { result }) => sum + (result?.trace.operations.length ?? 0), 0),
    };
  }

  #inOrder(): Trial[] {
    return this.#trials.toSorted((a, b) => a.rank - b.rank);
  }

  #setting(): Setting & Subject {
    return { ...this.#subject, wasEndless: this.#wasEndless, settleMs: this.#settleMs ?? SETTLE_MS };
  }

  async #try(trial: Trial, queue: Queue): Promise<void> {
    const { stop: stopAll, budget, onPlayed } = this.#subject;
    const stop = AbortSignal.any([trial.abort.signal, this.#givenUp.signal, stopAll ?? []].flat());
    try {
      await queue.run(async (onWait) => {
        const result = (trial.result = await attempt(trial, { ...this.#setting(), stop, onWait }));
        this.#wasEndless ||= result.trace.isEndless;
        if (result.kind !== 'failed' && trial.level !== 'strict')
          this.#settleMs = Math.max(this.#settleMs ?? 0, result.settleMs);
        if (result.kind === 'inconclusive' && budget?.aborted) this.#givenUp.abort();
        this.#abortNeedless();
      });
      onPlayed?.(this.#trials.filter(({ result }) => result !== undefined).length);
    } catch (error) {
      if (stopAll?.aborted || !(error instanceof Interrupted)) throw error;
    }
  }

  /** Ends the plans that could only find what would not be told. */
  #abortNeedless(): void {
    for (const failed of this.#trials) {
      for (const { level } of problemIn(failed)) {
        const isBehind = (trial: Trial): boolean =>
          trial.level === level ? trial.rank > failed.rank : level === 'required';
        for (const trial of this.#trials)
          if (trial.result === undefined && isBehind(trial)) trial.abort.abort();
      }
    }
  }
}

function problemIn({ result }: Trial): Counterexample[] {
  const found = result?.kind === 'failed' ? result.counterexample : result?.warning;
  return found === undefined ? [] : [found];
}
