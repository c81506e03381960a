/** Stops programs gracefully at the first signal, at once at the second. */
import { systemClock } from '../runtime/system.ts';

/**
 * A second SIGINT within this time is ignored. Under npm, one Ctrl-C arrives twice: from the terminal, and forwarded by
 * npm.
 */
const SAME_CTRL_C_MS = 200;

/**
 * Calls `stop` at the first SIGINT, SIGTERM or SIGHUP, and `giveUp` at any later one. By default, `giveUp` exits with
 * status 1. If `onHangUp` is passed, SIGHUP calls that instead and does not stop the program.
 */
export function onStopSignal(
  stop: (signal: string) => void,
  giveUp: () => void = () => process.exit(1),
  onHangUp?: () => void,
): void {
  if (onHangUp !== undefined) process.on('SIGHUP', onHangUp);
  let firstMs: number | undefined;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    if (signal === 'SIGHUP' && onHangUp !== undefined) continue;
    process.on(signal, () => {
      const nowMs = systemClock.nowMs();
      if (firstMs === undefined) {
        firstMs = nowMs;
        stop(signal);
      } else if (signal !== 'SIGINT' || nowMs - firstMs > SAME_CTRL_C_MS) {
        giveUp();
      }
    });
  }
}
