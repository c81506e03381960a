/**
 * Shows the table of counters and keeps it up to date.
 *
 * It has the first counters with a prefix, sorted by key or by value. Values only grow, so the larger of two is the later, in
 * whichever order they arrive. Changes that arrive while the list is loading wait for its reply, because they may be
 * newer.
 */
import type { AddForm } from './add.ts';
import { isUnauthorized, listCounters, messageOf, type Order } from './api.ts';
import { byId, setLine } from './dom.ts';
import type { Counter } from './replies.ts';
import { CounterRow } from './row.ts';
import { askForToken } from './token.ts';

const PAGE_SIZE = 100;
/** How many rows events can add before the list is loaded again, which cuts it. */
const SLACK = 400;
/** The server lists the largest values in one page, of at most this many. */
const MAX_LARGEST = 1000;

interface Loaded {
  readonly counters: readonly Counter[];
  readonly hasMore: boolean;
}

type Place = Pick<Counter, 'key' | 'value'>;

const table = byId('counters', HTMLTableElement);
const emptyHint = byId('empty', HTMLElement);
const extent = byId('shown', HTMLElement);
const more = byId('more', HTMLButtonElement);
const problem = byId('list-error', HTMLElement);

export class CounterList {
  readonly #onAdd: (key: string, form: AddForm) => void;
  readonly #rows = new Map<string, CounterRow>();
  /** Rows to paint in the next frame. */
  readonly #dirty = new Set<CounterRow>();
  #prefix = '';
  #order: Order = 'key';
  #wanted = PAGE_SIZE;
  /** The last loaded counter if more follow it: null if none does, undefined until the list has been loaded. */
  #end: Place | null | undefined;
  /** Aborts the pending request for the list. */
  #request: AbortController | undefined;
  /** The changes that wait for its reply, by key. */
  #held: Map<string, Counter> | undefined;
  /** The number of characters of the longest value. */
  #digits = 8;

  /** Calls `onAdd` when the form of a row is submitted. */
  constructor(onAdd: (key: string, form: AddForm) => void) {
    this.#onAdd = onAdd;
  }

  get prefix(): string {
    return this.#prefix;
  }

  get hasFailed(): boolean {
    return problem.textContent !== '';
  }

  /** Selects other keys, or another order. The old rows stay until `load` has replaced them. */
  select(prefix: string, order: Order): void {
    this.#request?.abort();
    this.#held = undefined;
    this.#end = undefined;
    this.#wanted = PAGE_SIZE;
    this.#prefix = prefix;
    this.#order = order;
  }

  showMore(): void {
    this.#wanted += PAGE_SIZE;
    void this.load();
  }

  /** Loads the list from the server. Shows errors, and never rejects. */
  async load(): Promise<void> {
    this.#request?.abort();
    const { signal } = (this.#request = new AbortController());
    this.#held ??= new Map();
    try {
      this.#replace(await this.#fetch(signal));
      setLine(problem, '');
    } catch (error) {
      if (signal.aborted) return; // by a newer request, which takes over what is held
      setLine(problem, `The list is missing or out of date: ${messageOf(error)}`);
      if (isUnauthorized(error)) askForToken();
    }
    const held = this.#held;
    this.#held = undefined;
    for (const counter of held.values()) this.change(counter);
    this.#showExtent();
  }

  /** Shows a changed counter. */
  change(counter: Counter): void {
    if (this.#held !== undefined) {
      this.#held.set(counter.key, counter);
      return;
    }
    let row = this.#rows.get(counter.key);
    if (row === undefined) {
      if (this.#end && this.#compare(counter, this.#end) > 0) return;
      // A counter that was missing in the loaded list has started at 0 since, unless it has risen into the list.
      const isNew = this.#end === null || (this.#end !== undefined && this.#order === 'key');
      row = this.#insert(counter, isNew ? 0 : counter.value);
      row.light();
    } else {
      if (counter.value < row.value) return;
      // Below a lower bound, the parts can grow while the value stays.
      if (counter.value !== row.value) row.light();
    }
    this.#update(row, counter);
    if (this.#rows.size > this.#wanted + SLACK) void this.load();
  }

  /** Samples the values for the trends. `seconds` have passed since the last samples. */
  tick(seconds: number): void {
    for (const row of this.#rows.values()) row.tick(seconds);
    // A row must not slip away under a pointer that is about to add to it.
    const isAimedAt = matchMedia('(hover: hover)').matches && table.querySelector('form:hover') !== null;
    if (this.#order === 'value' && !isAimedAt) this.#sort();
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
    for (const [key, row] of this.#rows) {
      if (keys.has(key)) continue;
      this.#rows.delete(key);
      row.body.remove();
    }
    for (const counter of counters) {
      this.#update(this.#rows.get(counter.key) ?? this.#insert(counter, counter.value), counter);
    }
    this.#end = hasMore ? counters.at(-1) : null;
    this.#sort();
  }

  #compare(a: Place, b: Place): number {
    return (this.#order === 'value' ? b.value - a.value : 0) || (a.key < b.key ? -1 : Number(a.key > b.key));
  }

  /** Moves the rows that are out of order, around the one with the focus: moving that would take the focus away. */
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
    const row = new CounterRow(counter, start, this.#onAdd);
    let next: CounterRow | undefined;
    for (const other of this.#rows.values()) {
      if (this.#compare(other, row) > 0 && (next === undefined || this.#compare(other, next) < 0))
        next = other;
    }
    table.insertBefore(row.body, next?.body ?? null);
    this.#rows.set(row.key, row);
    return row;
  }

  #update(row: CounterRow, counter: Counter): void {
    row.update(counter);
    if (this.#dirty.size === 0) requestAnimationFrame(() => this.#paint());
    this.#dirty.add(row);
  }

  #paint(): void {
    for (const row of this.#dirty) this.#makeRoom(row.paint());
    this.#dirty.clear();
    this.#showExtent();
  }

  /** Widens the column for values of this length. */
  #makeRoom(length: number): void {
    if (length <= this.#digits) return;
    this.#digits = length;
    table.style.setProperty('--digits', `${length}`);
  }

  #showExtent(): void {
    const { size } = this.#rows;
    const isFiltered = this.#prefix !== '';
    table.hidden = size === 0;
    emptyHint.hidden = size > 0 || isFiltered || this.#end === undefined;
    extent.textContent = size > 0 ? `${size} shown` : isFiltered ? 'No key begins with this.' : '';
    more.hidden = !this.#end || (this.#order === 'value' && this.#wanted >= MAX_LARGEST);
  }
}
