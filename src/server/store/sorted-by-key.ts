/**
 * A set of items that is sorted by key, in the order of UTF-16 code units. Items can be added but not removed.
 *
 * The items are stored in a list of sorted arrays, called runs, of at most `MAX_RUN` items each. An insertion therefore
 * moves only a few hundred items even in a set of a million, and iteration can start at any key without copying.
 */
export class SortedByKey<Item extends { readonly key: string }> {
  readonly #runs: Item[][] = [];
  /** The index of the most recently used run. It is tried first, because keys often arrive in sorted order. */
  #last = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: string): Item | undefined {
    const run = this.#runs[this.#moveTo(key)];
    // A fast path for keys that arrive in order.
    if (run === undefined || (run.at(-1)?.key ?? '') < key) return undefined;
    const item = run[firstIndex(run.length, (index) => (run[index]?.key ?? '') >= key)];
    return item?.key === key ? item : undefined;
  }

  /** Adds an item whose key is not in the set. */
  add(item: Item): void {
    const { key } = item;
    const at = this.#moveTo(key);
    const run = this.#runs[at];
    this.#size++;
    if (run === undefined) {
      this.#runs.push([item]);
      return;
    }
    const isLast = !isAfter(run.at(-1), key);
    const place = isLast ? run.length : firstIndex(run.length, (index) => isAfter(run[index], key));
    if (isLast) run.push(item);
    else run.splice(place, 0, item);
    if (run.length <= MAX_RUN) return;
    // Split the run in half. But if the item was added at the end, keys are probably arriving in order, so keep the run
    // full and start a new run with that item.
    const kept = place === MAX_RUN ? MAX_RUN : MAX_RUN / 2;
    this.#runs.splice(at + 1, 0, run.splice(kept));
  }

  /** Yields the items whose keys are greater than or equal to `key`, in order. */
  *from(key: string): Generator<Item> {
    const first = this.#runFor(key);
    for (let at = first; at < this.#runs.length; at++) {
      const run = this.#runs[at] ?? [];
      // Only the first run can have smaller keys.
      const begin = at === first ? firstIndex(run.length, (index) => (run[index]?.key ?? '') >= key) : 0;
      for (let place = begin; place < run.length; place++) {
        const item = run[place];
        if (item !== undefined) yield item;
      }
    }
  }

  /** Returns the index of the run that `key` belongs in, and remembers it for the next lookup. */
  #moveTo(key: string): number {
    if (!this.#isIn(this.#last, key)) this.#last = this.#runFor(key);
    return this.#last;
  }

  /** Whether a key belongs to the run with this index. */
  #isIn(at: number, key: string): boolean {
    const next = this.#runs[at + 1]?.[0];
    return (at === 0 || !isAfter(this.#runs[at]?.[0], key)) && (next === undefined || isAfter(next, key));
  }

  /** Returns the index of the last run whose first key is at most `key`, or 0 if there is no such run. */
  #runFor(key: string): number {
    return Math.max(0, firstIndex(this.#runs.length, (index) => isAfter(this.#runs[index]?.[0], key)) - 1);
  }
}

const MAX_RUN = 512;

const isAfter = (item: { readonly key: string } | undefined, key: string): boolean =>
  item !== undefined && item.key > key;

/**
 * Binary search: returns the first index below `length` for which `holds` is true, or `length` if there is none. Once
 * `holds` is true for an index, it must be true for all higher indexes.
 */
export function firstIndex(length: number, holds: (index: number) => boolean): number {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}
