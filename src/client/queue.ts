/**
 * Holds calls that have not been sent, and combines them into the entries of batches (see batch.ts).
 *
 * The cost of a call does not depend on the length of the queue. An entry leaves the queue as soon as its last call is
 * withdrawn, so calls that time out during a long outage keep no memory.
 */
import { type Call, type Entry, MAX_ENTRIES, addTo, entryOf, withinLimit } from './batch.ts';
import { type Link, LinkedList } from './linked-list.ts';

export class Queue {
  /** The plain increments: one entry for each counter, in order of arrival. */
  readonly #sums = new LinkedList<Entry>();
  readonly #sumsByKey = new Map<string, Entry>();
  /** Entries that must not be summed with others. Each group becomes a batch of its own, and groups are sent first. */
  readonly #groups = new LinkedList<Entry[]>();
  /** The group that further calls with `once` join, until it is full or leaves the queue. */
  #visits: Link<Entry[]> | undefined;

  get isEmpty(): boolean {
    return this.#sums.isEmpty && this.#groups.isEmpty;
  }

  get entries(): Entry[] {
    return [...this.#groups, [...this.#sums]].flat();
  }

  add(key: string, call: Call, once: string | undefined): void {
    switch (call.kind) {
      case 'plain':
        return this.#addToSum(key, call);
      case 'once':
        return this.#addVisit(key, call, once);
      case 'keyed':
        return this.addGroup([entryOf(key, [call], once)]);
    }
  }

  /** Adds entries that become a batch of their own. */
  addGroup(entries: readonly Entry[]): void {
    this.#join(this.#groups.push([]), entries);
  }

  /** Removes the entries for the next batch: at most `most` entries, adding at most `limit` to any one counter. */
  take(most = MAX_ENTRIES, limit = Infinity): Entry[] {
    const entries = this.#groups.shift() ?? this.#takeSums();
    if (entries === this.#visits?.item) this.#visits = undefined;
    if (entries.length > most) this.#join(this.#groups.unshift([]), entries.splice(most));
    if (limit >= Number.MAX_SAFE_INTEGER) return entries;
    const groups = withinLimit(entries, limit);
    while (groups.length > 1) this.#join(this.#groups.unshift([]), groups.pop() ?? []);
    return groups[0] ?? [];
  }

  /** Removes all calls, and returns them as the entries of batches. */
  takeAll(): Entry[][] {
    const groups: Entry[][] = [];
    while (!this.isEmpty) groups.push(this.take());
    return groups;
  }

  #takeSums(): Entry[] {
    const entries: Entry[] = [];
    for (let entry = this.#sums.shift(); entry !== undefined; entry = this.#sums.shift()) {
      this.#sumsByKey.delete(entry.key);
      if (entries.push(entry) === MAX_ENTRIES) break;
    }
    return entries;
  }

  #addToSum(key: string, call: Call): void {
    const entry = this.#sumsByKey.get(key);
    if (entry !== undefined && entry.amount + call.amount > Number.MAX_SAFE_INTEGER) {
      entry.dequeue?.();
      this.addGroup([entry]);
    }
    addTo(this.#sumsByKey.get(key) ?? this.#addSum(key), call);
  }

  #addSum(key: string): Entry {
    const entry = entryOf(key);
    const link = this.#sums.push(entry);
    this.#sumsByKey.set(key, entry);
    entry.dequeue = () => {
      this.#sums.remove(link);
      this.#sumsByKey.delete(key);
    };
    return entry;
  }

  /**
   * Calls with `once` never share a batch with plain calls, because the first entry of a batch decides whether its
   * visitors or an idempotency key protect it from counting twice.
   */
  #addVisit(key: string, call: Call, once: string | undefined): void {
    if (this.#visits === undefined || this.#visits.item.length === MAX_ENTRIES)
      this.#visits = this.#groups.push([]);
    const same = this.#visits.item.find(
      (each) => each.key === key && each.once === once && each.amount === call.amount,
    );
    if (same === undefined) this.#join(this.#visits, [entryOf(key, [call], once)]);
    else addTo(same, call);
  }

  /** Adds entries to a group, which leaves the queue together with its last entry. */
  #join(group: Link<Entry[]>, entries: readonly Entry[]): void {
    for (const entry of entries) {
      group.item.push(entry);
      entry.dequeue = () => {
        group.item.splice(group.item.indexOf(entry), 1);
        if (group.item.length > 0) return;
        this.#groups.remove(group);
        if (group === this.#visits) this.#visits = undefined;
      };
    }
  }
}
