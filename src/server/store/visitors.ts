/**
 * Remembers which visitors have counted on which counter.
 *
 * A visitor is kept as a hash of eight characters, together with the counter. Too many visitors must not keep anybody from
 * counting, and views must not push out likes. So the earliest views are forgotten first, then the earliest visitors of the
 * counter with the most.
 */
import { createHash } from 'node:crypto';

export interface VisitorLimits {
  /** How long a visitor is remembered at least, and at most an hour longer. Without a limit if it is missing. */
  readonly onceWindowMs?: number;
  /** How many visitors are remembered, over all counters. Without a limit if it is missing. */
  readonly maxVisitors?: number;
  /** Counters whose keys begin with one of these count views, which are forgotten first. */
  readonly viewsPrefixes?: readonly string[];
}

/** 12 bits tell counters apart. Those that share them also share their part of the memory. */
const COUNTER_CHARS = 2;
/** Stands for the counters of entries that do not say theirs. */
const UNKNOWN = '  ';
/** Stands for all counters of views, so that their visitors are one group. Base64 has no such character. */
const VIEWS = '--';
/** 48 bits: of a million visitors, one in 280 million newcomers is mistaken for one of them. */
const HASH_CHARS = 8;
/** The hour of the visit in base 36, enough until the year 2161. */
const HOUR_CHARS = 4;
const ENTRY_CHARS = COUNTER_CHARS + HASH_CHARS + HOUR_CHARS;
const HOUR_MS = 3_600_000;

const digest = (text: string): string => createHash('sha256').update(text).digest('base64');

/** The hash of a visitor of a counter, with that of the counter before it. Keys have no zero characters. */
export const visitorHash = (key: string, visitor: string): string =>
  digest(key).slice(0, COUNTER_CHARS) + digest(`${key}\0${visitor}`).slice(0, HASH_CHARS);

export const VISITOR_HASH = new RegExp(`^[A-Za-z0-9+/]{${COUNTER_CHARS + HASH_CHARS}}$`);

/** A visit, as the log has it. Several are one text without separators. */
const visitEntry = (hash: string, timeMs: number): string =>
  hash +
  Math.floor(timeMs / HOUR_MS)
    .toString(36)
    .padStart(HOUR_CHARS, '0');

/** The entries of earlier versions, which do not have the counter, as entries of today. */
export const fromEarlier = (entries: string): string =>
  entries.replace(new RegExp(`.{${HASH_CHARS + HOUR_CHARS}}`, 'g'), `${UNKNOWN}$&`);

/** The time of the latest of some entries. */
export function latestVisitMs(entries: string): number {
  let hour = 0;
  for (let at = 0; at < entries.length; at += ENTRY_CHARS) hour = Math.max(hour, hourOf(entries, at));
  return HOUR_MS * hour;
}

/** The hour of the entry that begins at a position. */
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
  /** Visits before this hour are forgotten. */
  #fromHour = -Infinity;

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

  /** Whether a visitor is remembered. Forgets first what `trim` does. */
  has(hash: string, nowMs: number): boolean {
    this.trim(nowMs);
    const [counter, visitor] = [hash.slice(0, COUNTER_CHARS), hash.slice(COUNTER_CHARS)];
    // A run with another prefix can have kept a view under its own counter, or a like under VIEWS.
    return [counter, VIEWS, UNKNOWN].some((each) => this.#byCounter.get(each)?.hours.has(visitor));
  }

  /** The entry of a visitor of a counter. */
  entryOf(key: string, hash: string, timeMs: number): string {
    const isView = this.#limits.viewsPrefixes.some((prefix) => key.startsWith(prefix));
    return visitEntry(isView ? VIEWS + hash.slice(COUNTER_CHARS) : hash, timeMs);
  }

  /** Adds entries that are on the disk. */
  add(entries: string): void {
    for (let at = 0; at < entries.length; at += ENTRY_CHARS) {
      const counter = entries.slice(at, at + COUNTER_CHARS);
      let visitors = this.#byCounter.get(counter);
      if (visitors === undefined)
        this.#byCounter.set(counter, (visitors = new VisitorsOfCounter(counter, this.#byCounter.size)));
      const hash = entries.slice(at + COUNTER_CHARS, at + COUNTER_CHARS + HASH_CHARS);
      this.#size += visitors.add(hash, hourOf(entries, at));
      this.#bySize.update(visitors);
    }
  }

  /** Forgets the visitors whose window has passed, and some if there are too many. */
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
    }
  }

  /** Sorts the visitors, earliest first. Later visits than `nowMs` count as being from then. */
  sort(nowMs: number): void {
    for (const visitors of this.#byCounter.values()) visitors.sort(Math.floor(nowMs / HOUR_MS));
    this.trim(nowMs);
  }

  /** All entries, the earliest of each counter first, in texts of at most `most` visitors. */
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

  /** The views if there are any, otherwise the counter with the most visitors. */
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

/** A binary heap of the counters by their numbers of visitors: a full server needs the largest for each newcomer. */
class SizeHeap {
  readonly #heap: VisitorsOfCounter[] = [];

  get largest(): VisitorsOfCounter | undefined {
    return this.#heap[0];
  }

  /** Moves a counter that is new, or has another size, to its place. */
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
      heap[(visitors.place = other.place)] = visitors;
      heap[(other.place = place)] = other;
    }
  }
}

/** Names break ties, so the order does not depend on history: servers on etcd must all forget the same visitor. */
const isLarger = (a: VisitorsOfCounter | undefined, b: VisitorsOfCounter | undefined): boolean =>
  a !== undefined &&
  b !== undefined &&
  (a.hours.size === b.hours.size ? a.name < b.name : a.hours.size > b.hours.size);

class VisitorsOfCounter {
  readonly name: string;
  /** Its index in the SizeHeap. */
  place: number;
  /** The hours of the visits by hash, earliest first. */
  hours = new Map<string, number>();
  /** Goes on where it stopped: to begin anew would pass all deleted entries each time. */
  #earliest = this.hours.entries();
  #next: [hash: string, hour: number] | undefined;
  #latestHour = 0;
  #isSorted = true;

  constructor(name: string, place: number) {
    this.name = name;
    this.place = place;
  }

  /** Infinity if there are none. */
  get earliestHour(): number {
    if (this.hours.size === 0) return Infinity;
    // An iterator that has reached the end stays there.
    this.#next ??= this.#earliest.next().value ?? (this.#earliest = this.hours.entries()).next().value;
    return this.#next?.[1] ?? Infinity;
  }

  /** Returns how many are added: none if the visitor is known. The log can still have a visit before the latest. */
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
