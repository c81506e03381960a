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
  readonly #waiting: (() => void)[] = [];
  #busy = 0;
  #underWay = 0;

  constructor(atOnce: number) {
    this.#atOnce = atOnce;
  }

  async run<T>(task: (onWait: OnWait) => Promise<T>): Promise<T> {
    await new Promise<void>((resolve) => {
      this.#waiting.push(resolve);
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
    while (this.#busy < this.#atOnce && this.#underWay < MAX_UNDER_WAY) {
      const begin = this.#waiting.shift();
      if (begin === undefined) return;
      this.#busy++;
      this.#underWay++;
      begin();
    }
  }
}
