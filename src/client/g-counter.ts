/**
 * Implements the public G-Counter as an immutable value.
 *
 * Each node has one total, which only it increments. The value is the sum of the totals, and two copies merge by
 * taking the larger total of each node.
 */
import { type GCounter as Totals, gTotal, isTotal, merge } from '../common/crdt/g-counter.ts';
import type { Order } from './order.ts';
import { compareTotals, totalEntriesFrom, incrementedTotals, totalsOfCopy, valueOf } from './totals.ts';

/**
 * A counter that only grows. For all counters `a`, `b` and `c`, where `=` means that `compare` returns `equal`:
 *
 *  - `a.merge(b)` = `b.merge(a)`, `a.merge(b).merge(c)` = `a.merge(b.merge(c))`, `a.merge(a)` = `a`, and `new GCounter()`
 *    merged with `a` is `a`. So late, repeated or reordered copies neither lose nor double-count anything.
 *  - `a.merge(b)` is the least counter that is neither `before` `a` nor `before` `b`.
 *  - `a.increment(node, n)` is `after` `a`, and its value is larger by `n`.
 *
 * The caller must ensure that no two copies increment under the same node.
 */
export class GCounter {
  #totals: Totals = new Map();

  static #of(totals: Totals): GCounter {
    const counter = new GCounter();
    counter.#totals = totals;
    return counter;
  }

  static #totalsOf(counter: GCounter): Totals {
    return #totals in Object(counter) ? counter.#totals : totalsOfCopy('GCounter', counter, isTotal);
  }

  /**
   * Restores a counter from the result of `toJSON`, or from the `nodes` of a server's counter. Throws a TypeError for
   * anything but an object of whole numbers from 0 to 2^53 − 1.
   */
  static fromJSON(json: unknown): GCounter {
    return GCounter.#of(new Map(totalEntriesFrom(json, isTotal)));
  }

  /** The sum of all totals. Throws a RangeError if it passes 2^53 − 1, beyond which numbers are not exact. */
  get value(): number {
    return valueOf(gTotal, this.#totals);
  }

  /**
   * Returns the counter after an increment at a node. Throws a TypeError if the amount is not a whole number from 0
   * to 2^53 − 1, and a RangeError if the value would pass 2^53 − 1.
   */
  increment(node: string, amount = 1): GCounter {
    return GCounter.#of(incrementedTotals(gTotal, this.#totals, node, amount));
  }

  /** Returns a counter that combines both copies, by taking the larger total of each node. */
  merge(other: GCounter): GCounter {
    return GCounter.#of(merge(this.#totals, GCounter.#totalsOf(other)));
  }

  /**
   * Returns whether this copy is `before`, `after` or `equal` to the other, or `concurrent` if each has increments that
   * the other lacks.
   */
  compare(other: GCounter): Order {
    return compareTotals(gTotal, this.#totals, GCounter.#totalsOf(other));
  }

  /** The totals by node, for `JSON.stringify`. */
  toJSON(): Record<string, number> {
    return Object.fromEntries(this.#totals);
  }
}
