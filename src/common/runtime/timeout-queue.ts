/**
 * Tracks the timeouts of thousands of items with a single timer.
 *
 * All items in a queue have the same timeout, so they expire in the order in which they were added, and only the oldest
 * needs a timer. Each item is identified by a ticket, which is its sequence number.
 */
import type { Clock, Timer } from './clock.ts';

const FEWEST_SLOTS = 4;

export class TimeoutQueue<Item> {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #onTimeout: (item: Item, ticket: number) => void;
  /**
   * A ring buffer, in which the item with ticket t is at index t modulo the length. A Map would be simpler, but it is
   * ten times slower when items are constantly added and removed, because V8 keeps rebuilding its table.
   */
  #slots: (Item | undefined)[] = Array.from({ length: FEWEST_SLOTS });
  /** When the item in each slot expires. */
  #expiryMs: number[] = Array.from({ length: FEWEST_SLOTS }, () => 0);
  /** The ticket of the oldest item; in an empty queue, the next ticket. */
  #oldest = 0;
  #next = 0;
  #size = 0;
  #timer: Timer | undefined;

  /** Calls `onTimeout` once for each item that is still in the queue after `timeoutMs`. */
  constructor(clock: Clock, timeoutMs: number, onTimeout: (item: Item, ticket: number) => void) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#onTimeout = onTimeout;
  }

  get size(): number {
    return this.#size;
  }

  /** Adds an item. Returns its ticket, counted from 0. */
  add(item: Item): number {
    if (this.#next - this.#oldest === this.#slots.length) this.#grow();
    const ticket = this.#next++;
    const slot = this.#slotOf(ticket);
    this.#slots[slot] = item;
    this.#expiryMs[slot] = this.#clock.nowMs() + this.#timeoutMs;
    this.#size++;
    this.#timer ??= this.#clock.after(this.#timeoutMs, this.#expire);
    return ticket;
  }

  get(ticket: number): Item | undefined {
    if (!Number.isInteger(ticket) || ticket < this.#oldest || ticket >= this.#next) return undefined;
    return this.#slots[this.#slotOf(ticket)];
  }

  has(ticket: number): boolean {
    return this.get(ticket) !== undefined;
  }

  /** Removes an item before it expires. Returns false if it was not in the queue. */
  delete(ticket: number): boolean {
    if (!this.has(ticket)) return false;
    this.#slots[this.#slotOf(ticket)] = undefined;
    this.#size--;
    while (this.#oldest < this.#next && !this.has(this.#oldest)) this.#oldest++;
    return true;
  }

  /** Yields the items, oldest first. It is safe to delete items during the iteration. */
  *[Symbol.iterator](): Generator<Item, void, void> {
    for (let ticket = this.#oldest; ticket < this.#next; ticket++) {
      const item = this.get(ticket);
      if (item !== undefined) yield item;
    }
  }

  /** Removes and returns all items, oldest first, and stops the timer. */
  drain(): Item[] {
    const items: Item[] = [];
    for (let item = this.get(this.#oldest); item !== undefined; item = this.get(this.#oldest)) {
      items.push(item);
      this.delete(this.#oldest);
    }
    this.#timer?.cancel();
    this.#timer = undefined;
    return items;
  }

  /**
   * Returns the ticket modulo the number of slots. That number is a power of two, so a bit mask works, and is faster
   * than `%`.
   */
  #slotOf(ticket: number): number {
    return ticket & (this.#slots.length - 1);
  }

  #grow(): void {
    const length = 2 * this.#slots.length;
    const slots: (Item | undefined)[] = Array.from({ length });
    const expiryMs: number[] = Array.from({ length }, () => 0);
    for (let ticket = this.#oldest; ticket < this.#next; ticket++) {
      slots[ticket % length] = this.get(ticket);
      expiryMs[ticket % length] = this.#expiryMs[this.#slotOf(ticket)] ?? 0;
    }
    this.#slots = slots;
    this.#expiryMs = expiryMs;
  }

  readonly #expire = (): void => {
    const nowMs = this.#clock.nowMs();
    for (let item = this.get(this.#oldest); item !== undefined; item = this.get(this.#oldest)) {
      const ticket = this.#oldest;
      const expiryMs = this.#expiryMs[this.#slotOf(ticket)] ?? 0;
      if (expiryMs > nowMs) {
        this.#timer = this.#clock.after(expiryMs - nowMs, this.#expire);
        return;
      }
      this.delete(ticket);
      this.#onTimeout(item, ticket);
    }
    this.#timer = undefined;
  };
}
