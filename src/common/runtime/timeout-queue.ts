/**
 * Runs thousands of time-outs with one timer.
 *
 * All items of a queue have the same time-out, so they expire in the order in which they were added, and a timer for
 * the oldest is enough. A ticket identifies an item.
 */
import type { Clock, Timer } from './clock.ts';

const FEWEST_SLOTS = 4;

export class TimeoutQueue<Item> {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #onTimeout: (item: Item, ticket: number) => void;
  /**
   * The item with ticket t is in slot t mod the number of slots. A Map would work, but a long-lived one whose items
   * come and go is ten times slower: V8 replaces its table again and again.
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

  /** Yields the items, oldest first. They can be deleted meanwhile. */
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

  /** The number of slots is a power of two. A ticket that comes from a message id is a double, whose remainder is slow. */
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
