/**
 * The real implementations of `Clock`, `Random` and `Log`, and other access to the machine's time and event loop.
 *
 * The logic of the node and the server receives these as arguments, so simulations can replace them.
 */
import type { Clock } from './clock.ts';
import type { Log } from './log.ts';
import type { Random } from './random.ts';

export const systemClock: Clock = {
  nowMs: () => performance.now(),
  after(delayMs, task) {
    const timer = setTimeout(task, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
};

/** Like `systemClock`, but its timers do not keep the process alive. */
export const backgroundClock: Clock = {
  ...systemClock,
  after(delayMs, task) {
    const timer = setTimeout(task, delayMs).unref();
    return { cancel: () => clearTimeout(timer) };
  },
};

/** The total time for which the event loop has had nothing to do, and has waited for input or for a timer. */
export const idleMs = (): number => performance.nodeTiming.idleTime;

/** Reads the system's monotonic clock, in ms. Unlike `systemClock`, its values can be compared between processes. */
export const machineMs = (): number => Number(process.hrtime.bigint()) / 1e6;

export const systemRandom: Random = { next: () => Math.random() };

export const stderrLog: Log = (text) => void process.stderr.write(`${text}\n`);

/** The current time in a form that is safe in file names, such as 20261122T094530.123Z. */
export const timestamp = (): string => timeOfDay().replaceAll(/[-:]/g, '');

/** Runs `task` after pending promises have settled and all received input has been handled. */
export const afterThisTurn = (task: () => void): void => void setImmediate(task);

/** Runs `task` as soon as pending promises have settled, before any input is handled. */
export const afterPromises = (task: () => void): void => process.nextTick(task);

/** Milliseconds since 1970. Unlike `Clock.nowMs`, this can be compared between machines, but it can jump backwards. */
export const wallClockMs = (): number => Date.now();

/** The current time in ISO 8601 format, such as 2026-11-22T09:45:30.123Z. */
export const timeOfDay = (): string => new Date().toISOString();

/** Parses a written time, such as `Nov 24 19:00:10 2026 GMT`, into milliseconds since 1970. */
export const timeFrom = (text: string): number => Date.parse(text);
