/**
 * Notices when the process has been paused, as by `docker pause` or SIGSTOP.
 *
 * The clock keeps running during a pause, and the system keeps receiving requests for the process. When the process
 * resumes, it reads requests that look new, but may be as old as the pause. If the record of an idempotency key has
 * expired in the meantime, such a request counts a second time. The disk store prevents this by not letting its records
 * age during a pause. On etcd, the other servers keep the log's time running, so the store refuses the request instead.
 *
 * A process is not notified of a pause. A timer therefore reads the clock at short intervals, and a long gap between two
 * readings is a pause. A blocked event loop leaves the same gap, and has the same effect on waiting requests.
 */
import type { Clock } from '../../common/runtime/clock.ts';

export interface Pauses {
  /** Returns the time on the clock, minus the length of all pauses so far. It never goes back. */
  runningMs(): number;
  /**
   * Returns the earliest time on the clock at which a request that is read now may have arrived. That is the beginning of
   * a pause if the process has only just resumed, and otherwise the present time.
   */
  earliestArrivalMs(): number;
}

const TICK_MS = 250;
/** A longer gap between two readings is a pause. No idempotency window is shorter than this. */
const MAX_GAP_MS = 1000;
/**
 * The time that a server gets to read the requests that arrived during a pause, which is 5 s. It is counted in ticks of
 * the timer, so that a second pause does not use it up.
 */
const BACKLOG_TICKS = 5000 / TICK_MS;

/** Starts to watch for pauses. The timer never ends, so pass a clock whose timers do not keep the process alive. */
export function watchForPauses(clock: Clock): Pauses {
  let lastMs = clock.nowMs();
  let runningMs = lastMs;
  let ticks = 0;
  /** The pauses whose requests may still be waiting, oldest first. */
  let recent: { readonly beganMs: number; readonly untilTick: number }[] = [];

  // Each method calls this too, because a process that resumes can handle requests before it runs its timers.
  const readClock = (): void => {
    const nowMs = clock.nowMs();
    if (nowMs - lastMs > MAX_GAP_MS) recent.push({ beganMs: lastMs, untilTick: ticks + BACKLOG_TICKS });
    else runningMs += nowMs - lastMs;
    lastMs = nowMs;
  };
  const tick = (): void => {
    readClock();
    ticks++;
    recent = recent.filter(({ untilTick }) => ticks <= untilTick);
    clock.after(TICK_MS, tick);
  };
  clock.after(TICK_MS, tick);

  return {
    runningMs() {
      readClock();
      return runningMs;
    },
    earliestArrivalMs() {
      readClock();
      return recent[0]?.beganMs ?? lastMs;
    },
  };
}

/** Notices no pauses, and needs no timer. It is for simulations, in which every tick of a timer costs real time. */
export const ignorePauses = (clock: Clock): Pauses => ({
  runningMs: () => clock.nowMs(),
  earliestArrivalMs: () => clock.nowMs(),
});
