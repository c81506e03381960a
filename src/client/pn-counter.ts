/**
 * Implements the public PN-Counter as an immutable value.
 *
 * It counts up and down. A node's total is the sum of its increments and the sum of its decrements, which both only
 * grow.
 */
import { mergeTotals } from '../common/crdt/counter-type.ts';
import { type PnTotal, pnTotal } from '../common/crdt/pn-counter.ts';
import type { Order } from './order.ts';
import { compareTotals, totalEntriesFrom, incrementedTotals, totalsOfCopy, valueOf } from './totals.ts';

/**
 * A counter that goes up and down. It obeys the laws of GCounter: merging is commutative, associative and idempotent,
 * and returns the least counter that is `before` neither copy. An increment or decrement is always `after` the
 * counter it started from, even if the value falls.
 */
export class PNCounter {
  #totals: ReadonlyMap<string, PnTotal> = new Map();

  static #of(totals: ReadonlyMap<string, PnTotal>): PNCounter {
    const counter = new PNCounter();
    counter.#totals = totals;
    return counter;
  }

  static #totalsOf(counter: PNCounter): ReadonlyMap<string, PnTotal> {
    return #totals in Object(counter)
      ? counter.#totals
      : totalsOfCopy('PNCounter', counter, (total) => pnTotal.isTotal(total));
  }

  /**
   * Restores a counter from the result of `toJSON`. Throws a TypeError for anything but an object of pairs of whole
   * numbers from 0 to 2^53 − 1.
   */
  static fromJSON(json: unknown): PNCounter {
    return PNCounter.#of(new Map(totalEntriesFrom(json, (total) => pnTotal.isTotal(total))));
  }

  /**
   * The sum of all increments minus the sum of all decrements. Throws a RangeError if either sum passes 2^53 − 1,
   * beyond which numbers are not exact.
   */
  get value(): number {
    return valueOf(pnTotal, this.#totals);
  }

  /**
   * Returns the counter after an increment at a node, or a decrement if the amount is negative. Throws a TypeError if
   * the amount is not a whole number from −(2^53 − 1) to 2^53 − 1, and a RangeError if a sum would pass 2^53 − 1.
   */
  increment(node: string, amount = 1): PNCounter {
    return PNCounter.#of(incrementedTotals(pnTotal, this.#totals, node, amount));
  }

  /**
   * Returns a counter that combines both copies, by taking each node's larger sum of increments and larger sum of
   * decrements.
   */
  merge(other: PNCounter): PNCounter {
    return PNCounter.#of(mergeTotals(pnTotal, this.#totals, PNCounter.#totalsOf(other)));
  }

  /**
   * Returns whether this copy is `before`, `after` or `equal` to the other, or `concurrent` if each has changes that
   * the other lacks.
   */
  compare(other: PNCounter): Order {
    return compareTotals(pnTotal, this.#totals, PNCounter.#totalsOf(other));
  }

  /** The sums of increments and of decrements by node, for `JSON.stringify`. */
  toJSON(): Record<string, readonly [increments: number, decrements: number]> {
    return Object.fromEntries(this.#totals);
  }
}
