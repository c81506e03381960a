/**
 * Shows the table of counters and keeps it up to date.
 *
 * The table holds the first counters whose keys have the chosen prefix, sorted by key or by value. It is loaded with a
 * list request and then updated from the stream of changes. Changes that arrive during a list request are applied after
 * its response, because they may be newer. Counters only grow, so a change with a lower value than the row's is
 * outdated and is ignored.
 */
import { codeOf } from './api-error.ts';
import { listCounters, type Order } from './api.ts';
import { byId, setLine } from './dom.ts';
import { reasonOf } from './reasons.ts';
import type { Counter } from './replies.ts';
import { CounterRow } from './row.ts';

const PAGE_SIZE = 100;
/**
 * If change events add this many rows beyond the wanted number, the list is reloaded, which removes the excess rows.
 */
const SLACK = 400;
/** The maximum number of counters that the server returns when it sorts by value. That order has no further pages. */
const MAX_LARGEST = 1000;

interface Loaded {
  readonly counters: readonly Counter[];
  readonly hasMore: boolean;
}

type Place = Pick<Counter, 'key' | 'value'>;

const section = byId('unlocked', HTMLElement);
const table = byId('counters', HTMLTableElement);
const emptyHint = byId('empty', HTMLElement);
const extent = byId('shown', HTMLElement);
const more = byId('more', HTMLButtonElement);
const restriction = byId('restricted', HTMLElement);
const problem = byId('list-error', HTMLElement);

export class CounterList {
  readonly #rows = new Map<string, CounterRow>();
  /** The rows that have changed and must be repainted in the next animation frame. */
  readonly #dirty = new Set<CounterRow>();
  /** Why the latest request for the list has failed, or undefined if it has not. */
  #failure: unknown;
  #prefix = '';
  #order: Order = 'key';
  #wanted = PAGE_SIZE;
  /**
   * The last counter of the loaded list, if the server has more counters after it. Null if the list is complete, and
   * undefined if no list has been loaded for the current prefix and order.
   */
  #end: Place | null | undefined;
  /** Aborts the pending request for the list. */
  #request: AbortController | undefined;
  /** The changes that have arrived while the list is loading, by key. Undefined if the list is not loading. */
  #held: Map<string, Counter> | undefined;
  /** The width of the value column in characters. It grows with the longest value that has been shown. */
  #digits = 8;

  get prefix(): string {
    return this.#prefix;
  }

  get hasPendingRequest(): boolean {
    return this.#held !== undefined;
  }

  /** Whether the latest request that has finished was a failure. */
  get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  /** Whether the token is valid, but does not permit listing the keys with this prefix. */
  get isForbidden(): boolean {
    return codeOf(this.#failure) === 'forbidden';
  }

  /** Drops the pending request and any failure, because the token, the prefix or the order has changed. */
  interrupt(): void {
    this.#request?.abort();
    this.#held = undefined;
    this.#failure = undefined;
    this.#showStatus();
  }

  /**
   * Changes the prefix or the order of the list. The old rows are only hidden, so that a row which is also in the new
   * list keeps its trend.
   */
  select(prefix: string, order: Order): void {
    this.#end = undefined;
    this.#wanted = PAGE_SIZE;
    this.#prefix = prefix;
    this.#order = order;
    this.interrupt();
  }

  /**
   * Drops all rows, because the next token may not be allowed to see them. Their space stays until the server has
   * answered that token, so that the page can return to its scroll position.
   */
  forget(): void {
    section.style.setProperty('--kept-height', `${section.offsetHeight}px`);
    this.#held?.clear();
    this.#clear();
    this.#showStatus();
  }

  showMore(): void {
    // The button is hidden only in the frame after a change, so a click can arrive when there is no more to show.
    if (!this.#canShowMore) return;
    this.#wanted = this.#length + PAGE_SIZE;
    void this.load();
  }

  /** The number of rows that the list has or is about to get. New counters can make it greater than `#wanted`. */
  get #length(): number {
    return Math.max(this.#wanted, this.#rows.size);
  }

  /** Whether the server can list more counters than the list has. */
  get #canShowMore(): boolean {
    return Boolean(this.#end) && (this.#order === 'key' || this.#length < MAX_LARGEST);
  }

  /** Loads the list from the server. Never rejects: an error is shown on the page instead. */
  async load(): Promise<void> {
    this.#request?.abort();
    this.#request = new AbortController();
    const { signal } = this.#request;
    this.#held ??= new Map();
    try {
      this.#replace(await this.#fetch(signal));
      this.#failure = undefined;
    } catch (error) {
      if (signal.aborted) return; // A newer request has replaced this one, and will apply the held changes.
      this.#failure = error;
      // Outdated rows are better than none, but not if the token may not list them.
      if (this.isForbidden) this.#clear();
    }
    if (codeOf(this.#failure) !== 'unauthorized') section.style.removeProperty('--kept-height');
    const held = this.#held;
    this.#held = undefined;
    for (const counter of held.values()) this.change(counter);
    this.#showStatus();
  }

  /**
   * Applies a change from the event stream. It updates the counter's row, or adds a row if the counter belongs in the
   * list.
   */
  change(counter: Counter): void {
    if (this.#held !== undefined) {
      this.#held.set(counter.key, counter);
      return;
    }
    let row = this.#rows.get(counter.key);
    if (row === undefined) {
      if (this.#end && this.#compare(counter, this.#end) > 0) return;
      // If the loaded list would have contained this counter, the counter is new, and its trend starts at 0. In a
      // partial list sorted by value, it may instead be an old counter that has just grown into the list.
      const isNew = this.#end === null || (this.#end !== undefined && this.#order === 'key');
      row = this.#insert(counter, isNew ? 0 : counter.value);
      row.light();
    } else {
      if (counter.value < row.value) return;
      // The value can stay the same in a change: the nodes' totals may grow while their sum is still below the lower
      // bound.
      if (counter.value !== row.value) row.light();
    }
    this.#update(row, counter);
    if (this.#rows.size > this.#wanted + SLACK) void this.load();
  }

  /**
   * Records a sample of each value for the trend lines, and sorts the rows again if they are ordered by value.
   * `seconds` is the time since the previous call.
   */
  tick(seconds: number): void {
    for (const row of this.#rows.values()) row.tick(seconds);
    if (this.#order === 'value') this.#sort();
  }

  async #fetch(signal: AbortSignal): Promise<Loaded> {
    if (this.#order === 'value') {
      const limit = Math.min(this.#wanted, MAX_LARGEST);
      const { counters } = await listCounters(this.#prefix, 'value', limit, null, signal);
      return { counters, hasMore: counters.length === limit };
    }
    const counters: Counter[] = [];
    let cursor: string | null = null;
    do {
      const page = await listCounters(this.#prefix, 'key', PAGE_SIZE, cursor, signal);
      counters.push(...page.counters);
      ({ cursor } = page);
    } while (cursor !== null && counters.length < this.#wanted);
    return { counters, hasMore: cursor !== null };
  }

  #replace({ counters, hasMore }: Loaded): void {
    const keys = new Set(counters.map(({ key }) => key));
    this.#keepRows(keys);
    for (const counter of counters) {
      this.#update(this.#rows.get(counter.key) ?? this.#insert(counter, counter.value), counter);
    }
    this.#end = hasMore ? counters.at(-1) : null;
    this.#sort();
  }

  #clear(): void {
    this.#keepRows(new Set());
    this.#end = undefined;
  }

  #keepRows(keys: ReadonlySet<string>): void {
    for (const row of this.#rows.values()) {
      if (keys.has(row.key)) continue;
      this.#rows.delete(row.key);
      row.body.remove();
    }
  }

  #compare(a: Place, b: Place): number {
    return (this.#order === 'value' ? b.value - a.value : 0) || (a.key < b.key ? -1 : Number(a.key > b.key));
  }

  /** Moves the rows into sorted order. The row that has the focus is never moved, because it would lose the focus. */
  #sort(): void {
    const bodies = [...this.#rows.values()].toSorted((a, b) => this.#compare(a, b)).map(({ body }) => body);
    let previous: Element | null = table.tHead;
    for (const body of bodies) {
      if (previous?.nextElementSibling !== body && !body.contains(document.activeElement))
        previous?.after(body);
      previous = body;
    }
  }

  #insert(counter: Counter, start: number): CounterRow {
    const row = new CounterRow(counter, start);
    table.insertBefore(row.body, this.#rowAfter(row)?.body ?? null);
    this.#rows.set(row.key, row);
    return row;
  }

  /** Returns the row that follows `place` in the list's order, or undefined if there is none. */
  #rowAfter(place: Place): CounterRow | undefined {
    let next: CounterRow | undefined;
    for (const other of this.#rows.values()) {
      if (this.#compare(other, place) > 0 && (next === undefined || this.#compare(other, next) < 0))
        next = other;
    }
    return next;
  }

  #update(row: CounterRow, counter: Counter): void {
    row.update(counter);
    if (this.#dirty.size === 0) requestAnimationFrame(() => this.#paint());
    this.#dirty.add(row);
  }

  #paint(): void {
    for (const row of this.#dirty) this.#makeRoom(row.paint());
    this.#dirty.clear();
    this.#showStatus();
  }

  /** Widens the value column if it is too narrow for `length` characters. */
  #makeRoom(length: number): void {
    if (length <= this.#digits) return;
    this.#digits = length;
    table.style.setProperty('--digits', `${length}`);
  }

  #showStatus(): void {
    const size = this.#end === undefined ? 0 : this.#rows.size;
    const { hasFailed } = this;
    const isFiltered = this.#prefix !== '';
    const isKnownEmpty = size === 0 && this.#end === null && !hasFailed;
    const isLoading = this.#end === undefined && !hasFailed;
    // The old rows keep their space until the new list arrives, so that a scrolled page does not jump to its top.
    table.hidden = (isLoading ? this.#rows.size : size) === 0;
    table.classList.toggle('loading', isLoading);
    emptyHint.hidden = !isKnownEmpty || isFiltered;
    const none = isKnownEmpty && isFiltered ? 'No key begins with this prefix.' : '';
    if (isLoading) extent.textContent = 'Loading…';
    else extent.textContent = size > 0 ? `${size} shown` : none;
    more.hidden = !this.#canShowMore;
    restriction.hidden = !this.isForbidden;
    // The form for the token says all there is to say about a missing or wrong token.
    const isError = hasFailed && !this.isForbidden && codeOf(this.#failure) !== 'unauthorized';
    setLine(problem, isError ? `Could not update the list, because ${reasonOf(this.#failure)}.` : '');
  }
}
