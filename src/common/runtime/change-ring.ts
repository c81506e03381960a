/**
 * A ring buffer of the most recent changes, for readers that follow them.
 *
 * Changes are numbered consecutively, and that number is called the position. A reader remembers the last position that
 * it has seen, and asks for the changes after it. New changes overwrite the oldest, so a reader that falls too far
 * behind must start over.
 */
export class ChangeRing<Change> {
  /** The change at position p is in slot p mod capacity. */
  readonly #changes: Change[] = [];
  readonly #capacity: number;
  readonly #start: number;
  #position: number;

  /**
   * The first change gets position `start + 1`. When a ring replaces another, pass a `start` beyond the old ring's
   * position, so that readers of the old ring have to start over.
   */
  constructor(capacity: number, start = 0) {
    this.#start = this.#position = start;
    this.#capacity = capacity;
  }

  /** The position of the latest change. */
  get position(): number {
    return this.#position;
  }

  /** Appends a change at the next position. */
  push(change: Change): void {
    this.#changes[++this.#position % this.#capacity] = change;
  }

  /** Whether the ring still has all changes after `position`. */
  remembers(position: number): boolean {
    return position <= this.#position && position >= Math.max(this.#start, this.#position - this.#capacity);
  }

  /** Returns the change at `position`. The caller must check with `remembers` that it has not been overwritten. */
  at(position: number): Change | undefined {
    return this.#changes[position % this.#capacity];
  }
}
