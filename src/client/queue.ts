/** Holds calls that have not been sent, and combines them into the entries of batches (see batch.ts). */
import { type Call, type Entry, MAX_ENTRIES, addTo, callersKeyOf, entryOf, withinLimit } from './batch.ts';

const hasCalls = ({ calls }: Entry): boolean => calls.size > 0;

export class Queue {
  /** The ordinary increments: one entry for each counter, in order of arrival. */
  readonly #sums = new Map<string, Entry>();
  /** Entries that must not be summed with others. Each group becomes a batch of its own, and groups are sent first. */
  readonly #groups: Entry[][] = [];

  get isEmpty(): boolean {
    // A group stays in the list when its calls are withdrawn, because finding it would take a search.
    while (this.#groups[0]?.some(hasCalls) === false) this.#groups.shift();
    return this.#sums.size === 0 && this.#groups.length === 0;
  }

  get entries(): Entry[] {
    return [...this.#groups.flat(), ...this.#sums.values()];
  }

  add(key: string, call: Call, once: string | undefined): void {
    if (call.idempotencyKey !== undefined) this.#groups.push([entryOf(key, [call], once)]);
    else if (once === undefined) this.#addToSum(key, call);
    else this.#addVisit(key, call, once);
  }

  /** Adds entries that become a batch of their own. */
  addGroup(group: Entry[]): void {
    this.#groups.push(group);
  }

  /** Forgets an entry whose last call has been withdrawn. */
  dropEmpty(entry: Entry): void {
    if (this.#sums.get(entry.key) === entry) this.#sums.delete(entry.key);
  }

  /** Removes the entries for the next batch: at most `most` entries, adding at most `limit` to any one counter. */
  take(most = MAX_ENTRIES, limit = Infinity): Entry[] {
    const group: Entry[] = this.#groups.shift() ?? [];
    if (group[0] === undefined) {
      for (const [key, entry] of this.#sums) {
        group.push(entry);
        this.#sums.delete(key);
        if (group.length === MAX_ENTRIES) break;
      }
    }
    const waiting = group.filter(hasCalls);
    const [now, later] =
      limit < Number.MAX_SAFE_INTEGER
        ? withinLimit(waiting.slice(0, most), limit)
        : [waiting.slice(0, most), []];
    const rest = [...later, ...waiting.slice(most)];
    if (rest.length > 0) this.#groups.unshift(rest);
    return now;
  }

  /** Removes all calls, and returns them as the entries of batches. */
  takeAll(): Entry[][] {
    const groups: Entry[][] = [];
    while (!this.isEmpty) groups.push(this.take());
    return groups;
  }

  #addToSum(key: string, call: Call): void {
    let entry = this.#sums.get(key);
    if (entry !== undefined && entry.amount + call.amount > Number.MAX_SAFE_INTEGER) {
      this.#groups.push([entry]);
      entry = undefined;
    }
    if (entry === undefined) {
      entry = entryOf(key);
      this.#sums.set(key, entry);
    }
    addTo(entry, call);
  }

  /**
   * Calls with `once` never share a batch with ordinary calls, because the first entry of a batch decides whether its
   * visitors or an idempotency key protect it from counting twice.
   */
  #addVisit(key: string, call: Call, once: string): void {
    const last = this.#groups.at(-1);
    const isOpen = last?.[0]?.once !== undefined && callersKeyOf(last[0].calls) === undefined;
    const group = isOpen && last.length < MAX_ENTRIES ? last : [];
    if (group !== last) this.#groups.push(group);
    const same = group.find((each) => each.key === key && each.once === once && each.amount === call.amount);
    if (same === undefined) group.push(entryOf(key, [call], once));
    else addTo(same, call);
  }
}
