/** Decides when attempts and their runs may use the machine. */
import { Interrupted, type OnWait } from '../hosts/host.ts';

/** Starts a run. The run must reject with `Interrupted` soon after `stop` is aborted. */
type StartRun<T> = (stop: AbortSignal) => Promise<T>;

/**
 * Lets runs share the machine, or gives the machine to one run alone.
 *
 * Waiting for the other runs to finish could take 20 s, so a run that has to be alone interrupts them instead. They
 * start again from the beginning afterwards. Usually the run that was alone fails the program, and they are not needed.
 */
export class Scheduler {
  readonly #shared = new Map<AbortController, Promise<unknown>>();
  /** Resolves when the last run that has asked to be alone is over. Undefined if there is no such run. */
  #lastAlone: Promise<unknown> | undefined;

  async shared<T>(start: StartRun<T>): Promise<T> {
    for (;;) {
      while (this.#lastAlone !== undefined) await this.#lastAlone;
      const preemption = new AbortController();
      const run = start(preemption.signal);
      this.#shared.set(preemption, run);
      try {
        return await run;
      } catch (error) {
        if (!(error instanceof Interrupted && preemption.signal.aborted)) throw error;
      } finally {
        this.#shared.delete(preemption);
      }
    }
  }

  alone<T>(start: () => Promise<T>): Promise<T> {
    const run = Promise.allSettled([this.#lastAlone, ...this.#shared.values()]).then(start);
    const over: Promise<unknown> = Promise.allSettled([run]).then(() => {
      if (this.#lastAlone === over) this.#lastAlone = undefined;
    });
    this.#lastAlone = over;
    for (const preemption of this.#shared.keys()) preemption.abort();
    return run;
  }
}

/** The maximum number of tasks in progress, including those that wait. Each task has a process for every node. */
const MAX_IN_PROGRESS = 12;

/**
 * Starts tasks in order, and keeps at most `atOnce` of them busy. A task that reports through `onWait` that it is only
 * waiting for time to pass does not count as busy.
 */
export class Queue {
  readonly #atOnce: number;
  readonly #waiting: { readonly begin: () => void; readonly atOnce: number }[] = [];
  #busy = 0;
  #inProgress = 0;

  constructor(atOnce: number) {
    this.#atOnce = atOnce;
  }

  /** Runs `task` when its turn comes. If `atOnce` is 1, that is when all earlier tasks have finished or are waiting. */
  async run<T>(task: (onWait: OnWait) => Promise<T>, atOnce = this.#atOnce): Promise<T> {
    await new Promise<void>((resolve) => {
      this.#waiting.push({ begin: resolve, atOnce });
      this.#beginNext();
    });
    let isBusy = true;
    const setBusy = (busy: boolean): void => {
      if (busy === isBusy) return;
      isBusy = busy;
      this.#busy += busy ? 1 : -1;
      this.#beginNext();
    };
    try {
      return await task((isWaiting) => setBusy(!isWaiting));
    } finally {
      this.#inProgress--;
      setBusy(false);
      this.#beginNext();
    }
  }

  #beginNext(): void {
    while (this.#busy < (this.#waiting[0]?.atOnce ?? 0) && this.#inProgress < MAX_IN_PROGRESS) {
      this.#busy++;
      this.#inProgress++;
      this.#waiting.shift()?.begin();
    }
  }
}
