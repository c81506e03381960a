/**
 * The operations on one node's total, which differ between a G-Counter and a PN-Counter.
 *
 * A total only grows, and any two totals have a smallest total that includes both (they form a join semilattice). That
 * is what makes it safe to merge copies repeatedly and in any order.
 */
export interface CounterType<Total> {
  readonly zero: Total;
  /** Whether a value from a client is a valid amount to add to this type of counter. */
  readonly isDelta: (json: unknown) => json is number;
  isTotal(json: unknown): json is Total;
  /** `total` with `delta` added, or undefined if a number would pass 2^53 − 1. */
  increment(total: Total, delta: number): Total | undefined;
  equals(a: Total, b: Total): boolean;
  /** The smallest total that includes both. */
  merge(a: Total, b: Total): Total;
  /** The value of a counter with these totals, or undefined if a number would pass 2^53 − 1. */
  value(totals: Iterable<Total>): number | undefined;
}

/** Merges two copies of a counter, node by node. */
export function mergeTotals<Total>(
  type: CounterType<Total>,
  a: ReadonlyMap<string, Total>,
  b: Iterable<readonly [node: string, total: Total]>,
): ReadonlyMap<string, Total> {
  const merged = new Map(a);
  for (const [node, total] of b) merged.set(node, type.merge(total, merged.get(node) ?? type.zero));
  return merged;
}
