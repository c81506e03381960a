/**
 * Remembers which visitors have been counted on which counter, so that an increment with `once` counts only once.
 *
 * A visitor is the text that a client passes as `once`. Only a short hash of that text and the counter's key is stored.
 * When the limit on visitors is reached, we forget old visitors instead of refusing new ones. Visitors of view counters
 * (`--count-views`) are forgotten first, so that page views cannot push out likes. After those, we forget the oldest
 * visitors of the counter that has the most. Those visitors are *displaced*: their repeats count again within the window,
 * so the engines log a warning.
 */
import { createHash } from 'node:crypto';

export interface VisitorLimits {
  /** How long a visitor is remembered. Times are kept in hours, so it can be up to an hour longer. Default: forever. */
  readonly onceWindowMs?: number;
  /** The maximum number of visitors to remember, across all counters. Default: no limit. */
  readonly maxVisitors?: number;
  /** The key prefixes of counters that count page views. Their visitors are forgotten first when memory is full. */
  readonly viewsPrefixes?: readonly string[];
}

/**
 * Visitors are grouped by a hash of the counter's key with this many Base64 characters (12 bits). Counters with the
 * same hash are treated as one counter when we choose which visitors to forget.
 */
const COUNTER_CHARS = 2;
/** Takes the place of the counter's hash in visitor entries from older versions, which did not record the counter. */
const UNKNOWN = '  ';
/**
 * Takes the place of the counter's hash for all view counters, so that their visitors form one group. It cannot collide
 * with a real hash, because `-` is not a Base64 character.
 */
const VIEWS = '--';
/**
 * The length of a visitor's hash in Base64 characters (48 bits). With a million visitors remembered, at most one new
 * visitor in 280 million collides with one of them and is not counted.
 */
const HASH_CHARS = 8;
/** The time of a visit is stored as hours on the log's clock in this many base-36 digits, enough for 191 years. */
const HOUR_CHARS = 4;
const ENTRY_CHARS = COUNTER_CHARS + HASH_CHARS + HOUR_CHARS;
export const HOUR_MS = 3_600_000;

export const DISPLACED_WARNING =
  'the limit of --max-visitors is reached, so visitors are forgotten early, and their repeats count again: raise that limit';

const digest = (text: string): string => createHash('sha256').update(text).digest('base64');

/**
 * Returns a short hash of the counter's key, followed by a hash of the key and the visitor together. A key cannot
 * contain NUL, so NUL is an unambiguous separator.
 */
export const visitorHash = (key: string, visitor: string): string =>
  digest(key).slice(0, COUNTER_CHARS) + digest(`${key}\0${visitor}`).slice(0, HASH_CHARS);

export const VISITOR_HASH = new RegExp(`^[A-Za-z0-9+/]{${COUNTER_CHARS + HASH_CHARS}}$`);

/**
 * Encodes a visit for the log as the visitor's hash followed by the hour. Entries have a fixed length, so they are
 * concatenated without separators.
 */
const visitEntry = (hash: string, timeMs: number): string =>
  hash +
  Math.floor(timeMs / HOUR_MS)
    .toString(36)
    .padStart(HOUR_CHARS, '0');

/** Converts visitor entries from older versions, which lack the counter's hash, to the current format. */
export const fromEarlier = (entries: string): string =>
  entries.replace(new RegExp(`.{${HASH_CHARS + HOUR_CHARS}}`, 'g'), `${UNKNOWN}$&`);

/** Returns the time of the latest visit in a string of concatenated entries, rounded down to the hour. */
export function latestVisitMs(entries: string): number {
  let hour = 0;
  for (let at = 0; at < entries.length; at += ENTRY_CHARS) hour = Math.max(hour, hourOf(entries, at));
  return HOUR_MS * hour;
}

/** Returns the time, in hours on the log's clock, of the visitor entry that begins at offset `at`. */
const hourOf = (entries: string, at: number): number =>
  Number.parseInt(entries.slice(at + ENTRY_CHARS - HOUR_CHARS, at + ENTRY_CHARS), 36);

const withDefaults = ({
  onceWindowMs = Infinity,
  maxVisitors = Infinity,
  viewsPrefixes = [],
}: VisitorLimits): Required<VisitorLimits> => ({ onceWindowMs, maxVisitors, viewsPrefixes });

export class Visitors {
  readonly #byCounter = new Map<string, VisitorsOfCounter>();
  readonly #bySize = new SizeHeap();
  #limits = withDefaults({});
  #size = 0;
  /** The cutoff of the last expiry pass, in hours on the log's clock. Earlier visits have been forgotten. */
  #fromHour = -Infinity;
  #hasDisplaced = false;

  constructor(limits: VisitorLimits) {
    this.setLimits(limits);
  }

  setLimits(limits: VisitorLimits): void {
    this.#limits = withDefaults(limits);
    this.#fromHour = -Infinity;
  }

  get size(): number {
    return this.#size;
  }

  /**
   * Whether the visitor with this hash has already been counted. Calls `trim` first, so expired visitors are not found.
   */
  has(hash: string, nowMs: number): boolean {
    this.trim(nowMs);
    const [counter, visitor] = [hash.slice(0, COUNTER_CHARS), hash.slice(COUNTER_CHARS)];
    // Look in every group that could hold the visitor. `--count-views` may have been different when the visit was
    // recorded, so the current prefixes do not tell us the group.
    return [counter, VIEWS, UNKNOWN].some((each) => this.#byCounter.get(each)?.hours.has(visitor));
  }

  /** Returns the log entry that records a visit to the counter `key`. The visitor is not remembered until `add`. */
  entryOf(key: string, hash: string, timeMs: number): string {
    const isView = this.#limits.viewsPrefixes.some((prefix) => key.startsWith(prefix));
    return visitEntry(isView ? VIEWS + hash.slice(COUNTER_CHARS) : hash, timeMs);
  }

  /**
   * Remembers the visitors in a string of concatenated entries. Call this only after the entries are durably stored.
   */
  add(entries: string): void {
    for (let at = 0; at < entries.length; at += ENTRY_CHARS) {
      const counter = entries.slice(at, at + COUNTER_CHARS);
      let visitors = this.#byCounter.get(counter);
      if (visitors === undefined) {
        visitors = new VisitorsOfCounter(counter, this.#byCounter.size);
        this.#byCounter.set(counter, visitors);
      }
      const hash = entries.slice(at + COUNTER_CHARS, at + COUNTER_CHARS + HASH_CHARS);
      this.#size += visitors.add(hash, hourOf(entries, at));
      this.#bySize.update(visitors);
    }
  }

  /** Forgets the visitors that are older than `onceWindowMs`, and then more until at most `maxVisitors` remain. */
  trim(nowMs: number): void {
    const { onceWindowMs, maxVisitors } = this.#limits;
    const fromHour = Math.floor((nowMs - onceWindowMs) / HOUR_MS);
    if (fromHour > this.#fromHour) {
      this.#fromHour = fromHour;
      for (const visitors of this.#byCounter.values()) {
        while (visitors.earliestHour < fromHour) this.#forgetEarliestOf(visitors);
      }
    }
    while (this.#size > maxVisitors) {
      const first = this.#firstToForget();
      if (first === undefined) return;
      this.#forgetEarliestOf(first);
      this.#hasDisplaced ||= first.name !== VIEWS;
    }
  }

  /** Returns whether a visitor has been displaced since the previous call. */
  takeDisplaced(): boolean {
    const hasDisplaced = this.#hasDisplaced;
    this.#hasDisplaced = false;
    return hasDisplaced;
  }

  /**
   * Sorts each counter's visitors by time, oldest first, after they were loaded. Times after `nowMs` become `nowMs`.
   */
  sort(nowMs: number): void {
    for (const visitors of this.#byCounter.values()) visitors.sort(Math.floor(nowMs / HOUR_MS));
    this.trim(nowMs);
  }

  /**
   * Yields all visitors as strings of at most `most` concatenated entries. Each counter's oldest visitors come first.
   */
  *entries(most: number): Generator<string> {
    let text = '';
    for (const [counter, { hours }] of this.#byCounter) {
      for (const [hash, hour] of hours) {
        text += visitEntry(counter + hash, hour * HOUR_MS);
        if (text.length < most * ENTRY_CHARS) continue;
        yield text;
        text = '';
      }
    }
    if (text !== '') yield text;
  }

  /**
   * Returns the group that loses a visitor when memory is full: the view counters if they have any, else the largest.
   */
  #firstToForget(): VisitorsOfCounter | undefined {
    const views = this.#byCounter.get(VIEWS);
    return views !== undefined && views.hours.size > 0 ? views : this.#bySize.largest;
  }

  #forgetEarliestOf(visitors: VisitorsOfCounter): void {
    visitors.forgetEarliest();
    this.#size--;
    this.#bySize.update(visitors);
  }
}

/**
 * A max-heap of counters, ordered by their number of visitors. At the limit, each new visitor evicts a visitor of a
 * view counter or, if there is none, of the largest counter. So finding the largest counter must be fast.
 */
class SizeHeap {
  readonly #heap: VisitorsOfCounter[] = [];

  get largest(): VisitorsOfCounter | undefined {
    return this.#heap[0];
  }

  /** Inserts a counter into the heap, or restores the heap order after the counter's number of visitors has changed. */
  update(visitors: VisitorsOfCounter): void {
    const heap = this.#heap;
    heap[visitors.place] = visitors;
    for (;;) {
      const { place } = visitors;
      const parent = place === 0 ? undefined : heap[(place - 1) >> 1];
      const [left, right] = [heap[2 * place + 1], heap[2 * place + 2]];
      const child = isLarger(right, left) ? right : left;
      const other = isLarger(visitors, parent) ? parent : isLarger(child, visitors) ? child : undefined;
      if (other === undefined) return;
      visitors.place = other.place;
      other.place = place;
      heap[visitors.place] = visitors;
      heap[other.place] = other;
    }
  }
}

/**
 * Whether `a` has more visitors than `b`. Ties are broken by name, so that the result does not depend on the order of
 * insertion. This matters on etcd, where all servers must forget the same visitor.
 */
const isLarger = (a: VisitorsOfCounter | undefined, b: VisitorsOfCounter | undefined): boolean =>
  a !== undefined &&
  b !== undefined &&
  (a.hours.size === b.hours.size ? a.name < b.name : a.hours.size > b.hours.size);

class VisitorsOfCounter {
  readonly name: string;
  /** The index of this group in the array of the `SizeHeap`. */
  place: number;
  /** Maps each visitor's hash to the hour of the visit. The map's insertion order is oldest first. */
  hours = new Map<string, number>();
  /**
   * A long-lived iterator that finds the oldest visitor. A new iterator for each lookup would be slow, because it would
   * have to skip all deleted entries of the map again.
   */
  #earliest = this.hours.entries();
  #next: [hash: string, hour: number] | undefined;
  #latestHour = 0;
  #isSorted = true;

  constructor(name: string, place: number) {
    this.name = name;
    this.place = place;
  }

  /** The hour of the oldest remembered visit, or Infinity if there are no visitors. */
  get earliestHour(): number {
    if (this.hours.size === 0) return Infinity;
    this.#next ??= this.#earliest.next().value;
    if (this.#next === undefined) {
      // An exhausted iterator does not see entries that were added later, so start a new one.
      this.#earliest = this.hours.entries();
      this.#next = this.#earliest.next().value;
    }
    return this.#next?.[1] ?? Infinity;
  }

  /**
   * Records a visit. Returns 1 for a new visitor, and 0 for a known one. The log can contain several visits by the same
   * visitor, and the latest is kept.
   */
  add(hash: string, hour: number): 0 | 1 {
    const known = this.hours.get(hash);
    if (known !== undefined && hour <= known) return 0;
    this.hours.delete(hash);
    this.hours.set(hash, hour);
    if (hour < this.#latestHour) this.#isSorted = false;
    else this.#latestHour = hour;
    return known === undefined ? 1 : 0;
  }

  forgetEarliest(): void {
    if (this.earliestHour === Infinity || this.#next === undefined) return;
    this.hours.delete(this.#next[0]);
    this.#next = undefined;
  }

  sort(nowHour: number): void {
    if (this.#isSorted && this.#latestHour <= nowHour) return;
    const sorted = [...this.hours].toSorted(([, a], [, b]) => a - b);
    this.hours = new Map(sorted.map(([hash, hour]) => [hash, Math.min(hour, nowHour)]));
    this.#earliest = this.hours.entries();
    this.#next = undefined;
    this.#latestHour = Math.min(this.#latestHour, nowHour);
    this.#isSorted = true;
  }
}
