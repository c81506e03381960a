/**
 * Begins tasks in order, as many at once as the machine can serve.
 *
 * Those that wait for time to pass leave room for others.
 */
import type { OnWait } from '../hosts/host.ts';

/** The most that are under way at once, waiting or not: each plan has a process for every node. */
const MAX_UNDER_WAY = 12;

export class Queue {
  readonly #atOnce: number;
  readonly #waiting: { readonly begin: () => void; readonly atOnce: number }[] = [];
  #busy = 0;
  #underWay = 0;

  constructor(atOnce: number) {
    this.#atOnce = atOnce;
  }

  /** With `atOnce` 1, the task begins only when all before it have ended or wait. */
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
      this.#underWay--;
      setBusy(false);
      this.#beginNext();
    }
  }

  #beginNext(): void {
    while (this.#busy < (this.#waiting[0]?.atOnce ?? 0) && this.#underWay < MAX_UNDER_WAY) {
      this.#busy++;
      this.#underWay++;
      this.#waiting.shift()?.begin();
    }
  }
}
