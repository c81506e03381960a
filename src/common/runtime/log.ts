/**
 * The function through which code writes a line to the log. Programs send it to stderr; simulations usually discard it.
 */
import { type Clock, HOUR_MS } from './clock.ts';

export type Log = (text: string) => void;

export const silent: Log = () => {};

/** Returns a log for one kind of warning that every request can cause. It drops a line within an hour of the last one. */
export function atMostHourly(clock: Clock, warn: Log): Log {
  let warnedMs = -Infinity;
  return (text) => {
    const nowMs = clock.nowMs();
    if (nowMs - warnedMs < HOUR_MS) return;
    warnedMs = nowMs;
    warn(`${text}. This warning appears at most once an hour`);
  };
}
