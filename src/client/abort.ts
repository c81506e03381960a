/**
 * Helpers for AbortSignal that add only one listener to a signal, however many calls share that signal.
 *
 * Node.js warns about a leak when a signal has more than ten listeners, and Safari before 17.4 lacks `AbortSignal.any`.
 */

const tasksOf = new WeakMap<AbortSignal, Set<() => void>>();

/** Runs a task once if the signal is aborted later. Returns a function that cancels it. */
export function onAbort(signal: AbortSignal | null | undefined, task: () => void): () => void {
  if (!signal) return () => {};
  let tasks = tasksOf.get(signal);
  if (tasks === undefined) {
    const all = new Set<() => void>();
    tasks = all;
    tasksOf.set(signal, all);
    signal.addEventListener('abort', () => {
      for (const each of all) each();
    });
  }
  const own = (): void => task();
  tasks.add(own);
  return () => tasks.delete(own);
}

/**
 * Returns a controller that is aborted as soon as any of the signals is. Call `release` to detach it from the signals.
 */
export function abortedWith(signals: readonly (AbortSignal | undefined)[]): {
  readonly controller: AbortController;
  readonly release: () => void;
} {
  const controller = new AbortController();
  const abort = (): void => controller.abort();
  const cancels = signals.map((signal) => onAbort(signal, abort));
  if (signals.some((signal) => signal?.aborted)) abort();
  return { controller, release: () => cancels.forEach((cancel) => cancel()) };
}
