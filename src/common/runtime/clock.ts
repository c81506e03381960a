/**
 * The interface through which code reads the time and sets timers. Simulations pass a virtual clock instead of the real
 * one.
 */

export const HOUR_MS = 3_600_000;

export interface Clock {
  /** Milliseconds since an arbitrary but fixed moment, with fractions. Never goes back. */
  nowMs(): number;
  /** Runs `task` once, `delayMs` from now, unless it is cancelled first. */
  after(delayMs: number, task: () => void): Timer;
}

export interface Timer {
  cancel(): void;
}

/** Resolves when that much time has passed. */
export const pause = (clock: Clock, durationMs: number): Promise<void> =>
  new Promise((resolve) => void clock.after(durationMs, resolve));

/**
 * Waits for `work` for at most `durationMs`. If it takes longer, resolves with `late()` instead; `work` is not
 * cancelled.
 */
export function within<T>(clock: Clock, durationMs: number, work: Promise<T>, late: () => T): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.after(durationMs, () => resolve(late()));
    work.then(resolve, reject).finally(() => timer.cancel());
  });
}
