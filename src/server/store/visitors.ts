/**
 * Remembers which visitors have been counted on which counter, so that an increment with `once` counts only once.
 *
 * A visitor is the text that a client passes as `once`. Only a hash of that text and the counter's key is stored (see
 * visit-entry.ts). A visitor is *kept* until its window has passed, whatever the limit is, because its repeats would
 * otherwise count again. The state machine refuses a new visitor for which there is no room.
 *
 * The visitors of views (`--count-views`) are the only exception. Anybody can invent them without a token, so they must
 * neither take room from kept visitors nor be refused. They use the room that is left, and lose their oldest hour
 * whenever the limit is exceeded.
 */
import type { Clock } from '../../common/runtime/clock.ts';
import { atMostHourly, type Log } from '../../common/runtime/log.ts';
import { bytesOf, bytesOfHash, ENTRY_BYTES, hourOf, isViewAt, visitEntry } from './visit-entry.ts';
import { VisitTable } from './visit-table.ts';

export interface VisitorLimits {
  /** How long a visitor is remembered. Times are kept in hours, so it can be up to an hour longer. Default: forever. */
  readonly onceWindowMs?: number;
  /** The number of visitors that there is room for, across all counters. Default: no limit. */
  readonly maxVisitors?: number;
  /** The key prefixes of the counters of views. */
  readonly viewsPrefixes?: readonly string[];
}

/** Whether the key has a `--count-views` prefix, so that anybody may read the counter and count views on it. */
export const isViewed = ({ viewsPrefixes = [] }: VisitorLimits, key: string): boolean =>
  viewsPrefixes.some((prefix) => key.startsWith(prefix));

export class Visitors {
  readonly #kept = new VisitTable();
  readonly #ofViews = new VisitTable();
  #limits: VisitorLimits;

  constructor(limits: VisitorLimits) {
    this.#limits = limits;
  }

  setLimits(limits: VisitorLimits): void {
    this.#limits = limits;
  }

  get size(): number {
    return this.#kept.size + this.#ofViews.size;
  }

  /** The number of visitors without those of views. */
  get keptSize(): number {
    return this.#kept.size;
  }

  /**
   * Whether the visitor with this hash has already been counted. Calls `trim` first, so expired visitors are not found.
   */
  has(hash: string, nowMs: number): boolean {
    this.trim(nowMs);
    const bytes = bytesOfHash(hash);
    // Look in both tables, because `--count-views` may have been different at the time of the visit.
    return this.#kept.has(bytes) || this.#ofViews.has(bytes);
  }

  /** Returns the entry that records a visit. The visitor is not remembered until `add`. */
  entryOf(hash: string, isView: boolean, timeMs: number): string {
    return visitEntry(hash, isView, hourOf(timeMs));
  }

  /**
   * Remembers the visitors in a string of concatenated entries. Call this only after the entries are durably stored.
   */
  add(text: string): void {
    const entries = bytesOf(text);
    for (let at = 0; at < entries.byteLength; at += ENTRY_BYTES) {
      (isViewAt(entries, at) ? this.#ofViews : this.#kept).add(entries, at);
    }
  }

  /** Forgets the visitors whose window has passed, and then the visitors of views for which there is no room. */
  trim(nowMs: number): void {
    const { onceWindowMs = Infinity, maxVisitors = Infinity } = this.#limits;
    const fromHour = hourOf(nowMs - onceWindowMs);
    this.#kept.forgetBefore(fromHour);
    this.#ofViews.forgetBefore(fromHour);
    while (this.size > maxVisitors && this.#ofViews.size > 0) this.#ofViews.forgetEarliestHour();
  }

  /** Call this when recovery has added all visits. Those after `nowMs` are treated as if they had happened then. */
  endAt(nowMs: number): void {
    this.#kept.endAt(hourOf(nowMs));
    this.#ofViews.endAt(hourOf(nowMs));
    this.trim(nowMs);
  }

  /** Returns the visitors that are remembered at the time of the call, as strings of at most `most` entries. */
  entries(most: number): Generator<string> {
    return concatenated([this.#kept.entries(most), this.#ofViews.entries(most)]);
  }
}

function* concatenated(parts: readonly Iterable<string>[]): Generator<string> {
  for (const part of parts) yield* part;
}

/** Returns the fraction of the limit that the kept visitors use. It exceeds 1 if the limit has been lowered. */
export const usedRoom = (
  { keptSize }: Pick<Visitors, 'keptSize'>,
  { maxVisitors = Infinity }: VisitorLimits,
): number => keptSize / maxVisitors;

/** The alert `GCounterLimit` in deploy/prometheus-alerts.yaml has the same threshold for visitors. */
const WARN_FROM = 0.8;

/** Returns a function that takes the result of `usedRoom`, and warns the operator before visitors are refused. */
export function roomWarning(clock: Clock, warn: Log): (used: number) => void {
  const warnHourly = atMostHourly(clock, warn);
  return (used) => {
    if (used < WARN_FROM) return;
    warnHourly(
      `${Math.floor(100 * used)}% of --max-visitors is in use: raise that limit, because new visitors are refused when there is no room for them`,
    );
  };
}
