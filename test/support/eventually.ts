/**
 * Waits for a condition that must eventually hold. These helpers work in tests, in programs and in browser pages.
 *
 * The timeout is long, because a delay does not indicate a bug. On a busy machine, a step can take a hundred times as
 * long as usual, and servers that consider each other unreachable in the meantime need half a minute to try again.
 */

/** The timeout, after which we assume that the condition will never hold. */
const TIMEOUT_MS = 120_000;
/** The interval between attempts grows with the time spent waiting, so that a long wait does not keep a core busy. */
const [MIN_INTERVAL_MS, MAX_INTERVAL_MS] = [20, 300];

/**
 * Calls `claim` until it does not throw, and resolves with its result. After the timeout, rejects with its last error.
 */
export async function eventually<T>(claim: () => T | Promise<T>): Promise<T> {
  const startMs = performance.now();
  for (;;) {
    try {
      return await claim();
    } catch (error) {
      if (performance.now() - startMs > TIMEOUT_MS) throw error;
    }
    const intervalMs = Math.min(MIN_INTERVAL_MS + (performance.now() - startMs) / 20, MAX_INTERVAL_MS);
    await new Promise((resolve) => void setTimeout(resolve, intervalMs));
  }
}

/**
 * Calls `look` until it returns something other than undefined or false, and resolves with that. Rejects after the
 * timeout.
 */
export const until = <T>(look: () => T | undefined | false | Promise<T | undefined | false>): Promise<T> =>
  eventually(async () => {
    const found = await look();
    if (found === undefined || found === false) throw new Error(`this never comes: ${look.toString()}`);
    return found;
  });
