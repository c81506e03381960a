/**
 * Remembers visitors by the rule of log format 1, which releases before 5.0.0 wrote.
 *
 * The log has requests, not results, so its old entries only give the counts that their servers have acknowledged if
 * they are replayed by exactly this rule: no visitor is refused, and at the limit, old visitors are forgotten. Those of
 * views go first, and then the oldest of the counter that has the most. Do not change any outcome in this file.
 *
 * An entry has a *group* of two characters, which is a hash of the counter's key, then a short hash of the visitor (see
 * visit-entry.ts), and then the hour in base 36. Counters with the same group are treated as one.
 */
import { entryOfShort, GROUP_OF_VIEWS, hourOf } from '../visit-entry.ts';
import type { VisitorLimits } from '../visitors.ts';

const GROUP_CHARS = 2;
/** The length of the hash in a request, which consists of the group and the short hash. */
export const FORMAT_1_HASH_CHARS = 10;
const HOUR_CHARS = 4;
const ENTRY_CHARS = FORMAT_1_HASH_CHARS + HOUR_CHARS;

/** The methods do the same as those of `Visitors`, unless a comment says otherwise. */
export class Format1Visitors {
  readonly #byGroup = new Map<string, VisitorsOfCounter>();
  readonly #bySize = new SizeHeap();
  #limits: VisitorLimits = {};
  #size = 0;
  /** The cutoff of the last expiry pass, in hours on the log's clock. Earlier visits have been forgotten. */
  #fromHour = -Infinity;

  setLimits(limits: VisitorLimits): void {
    this.#limits = limits;
    this.#fromHour = -Infinity;
  }

  get size(): number {
    return this.#size;
  }

  get keptSize(): number {
    return this.#size - (this.#byGroup.get(GROUP_OF_VIEWS)?.hours.size ?? 0);
  }

  has(hash: string, nowMs: number): boolean {
    this.trim(nowMs);
    const [group, shortHash] = [hash.slice(0, GROUP_CHARS), hash.slice(GROUP_CHARS)];
    return [group, GROUP_OF_VIEWS].some((each) => this.#byGroup.get(each)?.hours.has(shortHash));
  }

  entryOf(hash: string, isView: boolean, timeMs: number): string {
    const hour = hourOf(timeMs).toString(36).padStart(HOUR_CHARS, '0');
    return (isView ? GROUP_OF_VIEWS + hash.slice(GROUP_CHARS) : hash) + hour;
  }

  add(entries: string): void {
    for (let at = 0; at < entries.length; at += ENTRY_CHARS) {
      const group = entries.slice(at, at + GROUP_CHARS);
      let visitors = this.#byGroup.get(group);
      if (visitors === undefined) {
        visitors = new VisitorsOfCounter(group, this.#byGroup.size);
        this.#byGroup.set(group, visitors);
      }
      const shortHash = entries.slice(at + GROUP_CHARS, at + FORMAT_1_HASH_CHARS);
      const hour = Number.parseInt(entries.slice(at + FORMAT_1_HASH_CHARS, at + ENTRY_CHARS), 36);
      this.#size += visitors.add(shortHash, hour);
      this.#bySize.update(visitors);
    }
  }

  /** Forgets the visitors whose window has passed, and then more until at most `maxVisitors` remain. */
  trim(nowMs: number): void {
    const { onceWindowMs = Infinity, maxVisitors = Infinity } = this.#limits;
    const fromHour = hourOf(nowMs - onceWindowMs);
    if (fromHour > this.#fromHour) {
      this.#fromHour = fromHour;
      for (const visitors of this.#byGroup.values()) {
        while (visitors.earliestHour < fromHour) this.#forgetEarliestOf(visitors);
      }
    }
    while (this.#size > maxVisitors) {
      const first = this.#firstToForget();
      if (first === undefined) return;
      this.#forgetEarliestOf(first);
    }
  }

  /**
   * Yields all visitors in the current format, as strings of at most `most` entries. Nothing may change the visitors
   * until the iteration has ended.
   */
  *converted(most: number): Generator<string> {
    let entries: string[] = [];
    for (const [group, { hours }] of this.#byGroup) {
      for (const [shortHash, hour] of hours) {
        entries.push(entryOfShort(group, shortHash, hour));
        if (entries.length < most) continue;
        yield entries.join('');
        entries = [];
      }
    }
    if (entries.length > 0) yield entries.join('');
  }

  #firstToForget(): VisitorsOfCounter | undefined {
    const views = this.#byGroup.get(GROUP_OF_VIEWS);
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
 * insertion. All servers must forget the same visitor.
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
    return known === undefined ? 1 : 0;
  }

  forgetEarliest(): void {
    if (this.earliestHour === Infinity || this.#next === undefined) return;
    this.hours.delete(this.#next[0]);
    this.#next = undefined;
  }
}
