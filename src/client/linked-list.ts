/**
 * A doubly linked list, in which adding or removing an item takes constant time. An array or a `Set` would not do for a
 * long queue: in V8, taking the first item of either can take time in proportion to the queue's length.
 */

/** The place of an item in a list. */
export interface Link<Item> {
  readonly item: Item;
  previous: Link<Item> | undefined;
  next: Link<Item> | undefined;
}

export class LinkedList<Item> {
  #first: Link<Item> | undefined;
  #last: Link<Item> | undefined;

  get isEmpty(): boolean {
    return this.#first === undefined;
  }

  *[Symbol.iterator](): Generator<Item, void, void> {
    for (let link = this.#first; link !== undefined; link = link.next) yield link.item;
  }

  push(item: Item): Link<Item> {
    return this.#insert({ item, previous: this.#last, next: undefined });
  }

  unshift(item: Item): Link<Item> {
    return this.#insert({ item, previous: undefined, next: this.#first });
  }

  shift(): Item | undefined {
    const first = this.#first;
    if (first !== undefined) this.remove(first);
    return first?.item;
  }

  /** The link must be in this list. */
  remove(link: Link<Item>): void {
    this.#connect(link.previous, link.next);
    // Whoever still holds the link would otherwise keep all later items in memory.
    link.previous = link.next = undefined;
  }

  #insert(link: Link<Item>): Link<Item> {
    this.#connect(link.previous, link);
    this.#connect(link, link.next);
    return link;
  }

  /** Makes two links neighbours. `undefined` stands for the start or the end of the list. */
  #connect(previous: Link<Item> | undefined, next: Link<Item> | undefined): void {
    if (previous === undefined) this.#first = next;
    else previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
  }
}
