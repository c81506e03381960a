/** Stops programs gracefully at the first signal, at once at the second. */
import { systemClock } from '../runtime/system.ts';

/**
 * A repeat of the first signal within this time is ignored. A terminal, systemd and GNU `timeout` signal a whole group
 * of processes, so a program gets the signal twice if a parent such as npm forwards it too.
 */
const SAME_SIGNAL_MS = 200;

/**
 * Calls `stop` at the first SIGINT, SIGTERM or SIGHUP, and `giveUp` at any later one, except an immediate repeat. By
 * default, `giveUp` exits with status 1. If `onHangUp` is passed, SIGHUP calls that instead and does not stop the
 * program.
 */
export function onStopSignal(
  stop: (signal: string) => void,
  giveUp: () => void = () => process.exit(1),
  onHangUp?: () => void,
): void {
  if (onHangUp !== undefined) process.on('SIGHUP', onHangUp);
  let first: { readonly signal: string; readonly timeMs: number } | undefined;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    if (signal === 'SIGHUP' && onHangUp !== undefined) continue;
    process.on(signal, () => {
      const nowMs = systemClock.nowMs();
      if (first === undefined) {
        first = { signal, timeMs: nowMs };
        stop(signal);
      } else if (signal !== first.signal || nowMs - first.timeMs > SAME_SIGNAL_MS) {
        giveUp();
      }
    });
  }
}
