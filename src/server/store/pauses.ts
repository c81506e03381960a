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
 *
 * The requests that arrive during a pause are its *backlog*. Reading thousands of them can take many seconds. Once the
 * process has been idle, it has read them all, apart from pipelined requests that wait for an earlier response.
 *
 * While a backlog may be waiting, the store on etcd refuses a request with an idempotency key if the pause began more
 * than a quarter of the idempotency window ago. So any pause can cause refusals if the window is below about 25 s (see
 * `MIN_BACKLOG_MS`), or below about four minutes under full load (see `MAX_BACKLOG`).
 */
import type { Clock } from '../../common/runtime/clock.ts';

export interface Pauses {
  /** Returns the time on the clock, minus the length of all pauses so far. It never goes back. */
  runningMs(): number;
  /**
   * Returns the earliest time on the clock at which a request that is read now may have arrived. That is the beginning of
   * a pause whose backlog may still be waiting, and otherwise the present time.
   */
  earliestArrivalMs(): number;
}

const TICK_MS = 250;
/** A longer gap between two readings is a pause. No idempotency window is shorter than this. */
const MAX_GAP_MS = 1000;
/** A backlog is assumed for at least this long, because a request can wait behind another one on its connection. */
const MIN_BACKLOG_MS = 5000;
/**
 * A server under full load is never idle, so its backlog is taken to be read when both of these limits are reached. The
 * ticks of the timer make sure that the server has really run, and has not spent the whole time in a second pause.
 */
const MAX_BACKLOG = { ms: 60_000, ticks: 20 };

interface Pause {
  readonly beganMs: number;
  /** The readings at the end of the pause. */
  readonly end: { readonly ms: number; readonly ticks: number; readonly idleMs: number };
}

/**
 * Starts to watch for pauses. The timer never ends, so pass a clock whose timers do not keep the process alive. `idleMs`
 * returns the total time for which the process has had nothing to do.
 */
export function watchForPauses(clock: Clock, idleMs: () => number): Pauses {
  let lastMs = clock.nowMs();
  let runningMs = lastMs;
  let ticks = 0;
  /**
   * The recent pauses, oldest first. A pause stays in this list until the process can be assumed to have read all the
   * requests that arrived during the pause.
   */
  const recent: Pause[] = [];

  // If the process has been idle since the pause ended, it has caught up, so the short limit applies. If it has been busy
  // all the time, requests from the pause may still be unread, so the long limit applies.
  const isBacklogRead = ({ end }: Pause): boolean =>
    idleMs() > end.idleMs
      ? lastMs - end.ms >= MIN_BACKLOG_MS
      : lastMs - end.ms >= MAX_BACKLOG.ms && ticks - end.ticks >= MAX_BACKLOG.ticks;
  // Each method calls this too, because a process that resumes can handle requests before it runs its timers.
  const readClock = (): void => {
    const nowMs = clock.nowMs();
    if (nowMs - lastMs <= MAX_GAP_MS) runningMs += nowMs - lastMs;
    else recent.push({ beganMs: lastMs, end: { ms: nowMs, ticks, idleMs: idleMs() } });
    lastMs = nowMs;
    while (recent[0] !== undefined && isBacklogRead(recent[0])) recent.shift();
  };
  const tick = (): void => {
    readClock();
    ticks++;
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
