/**
 * Keeps the latest changes for readers that follow them.
 *
 * Each change has a position, counted from 1. A reader that knows everything up to one asks for the changes after it.
 * New changes replace the oldest, so a reader that falls too far behind must start over.
 */
export class ChangeRing<Change> {
  /** The change at position p is in slot p mod capacity. */
  readonly #changes: Change[] = [];
  readonly #capacity: number;
  readonly #start: number;
  #position: number;

  /** `start` is the position before the first change. A ring that replaces another starts past it. */
  constructor(capacity: number, start = 0) {
    this.#start = this.#position = start;
    this.#capacity = capacity;
  }

  /** The position of the latest change. */
  get position(): number {
    return this.#position;
  }

  /** Adds a change. Its position is then the latest. */
  push(change: Change): void {
    this.#changes[++this.#position % this.#capacity] = change;
  }

  /** Whether the ring still has all changes after `position`. */
  remembers(position: number): boolean {
    return position <= this.#position && position >= Math.max(this.#start, this.#position - this.#capacity);
  }

  /** The change at a position, which must be one of the latest. */
  at(position: number): Change | undefined {
    return this.#changes[position % this.#capacity];
  }
}
