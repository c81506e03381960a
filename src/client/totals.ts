/**
 * The arithmetic that the exported `GCounter` and `PNCounter` classes share.
 *
 * It wraps the functions in src/common/crdt/, and throws a TypeError or RangeError where those return undefined.
 */
import { type CounterType, mergeTotals } from '../common/crdt/counter-type.ts';
import type { Order } from './order.ts';

type TotalsOf<Total> = ReadonlyMap<string, Total>;

/**
 * Returns the totals of a counter that was created by a second copy of this package, as in a program that uses both
 * `import` and `require`. Throws a TypeError if `other` is not a counter object, for example if it is a counter's JSON.
 */
export function totalsOfCopy<Total>(
  name: string,
  other: unknown,
  isTotal: (json: unknown) => json is Total,
): TotalsOf<Total> {
  const { toJSON }: { readonly toJSON?: unknown } = Object(other);
  if (typeof toJSON === 'function') return new Map(totalEntriesFrom(toJSON.call(other), isTotal));
  throw new TypeError(`expected a ${name}: create one from JSON with ${name}.fromJSON`);
}

export function valueOf<Total>(type: CounterType<Total>, totals: TotalsOf<Total>): number {
  const value = type.value(totals.values());
  if (value === undefined) throw new RangeError('the value exceeds 2^53 - 1');
  return value;
}

export function incrementedTotals<Total>(
  type: CounterType<Total>,
  totals: TotalsOf<Total>,
  node: string,
  amount: number,
): TotalsOf<Total> {
  if (!type.isDelta(amount)) throw new TypeError(`${String(amount)} is not a valid amount for this counter`);
  const total = type.increment(totals.get(node) ?? type.zero, amount);
  if (total === undefined) throw new RangeError('the total would exceed 2^53 - 1');
  const incremented = new Map(totals).set(node, total);
  valueOf(type, incremented);
  return incremented;
}

/** Reads totals from JSON. Throws a TypeError if it is not an object of totals. */
export function totalEntriesFrom<Total>(
  json: unknown,
  isTotal: (json: unknown) => json is Total,
): [node: string, total: Total][] {
  if (typeof json !== 'object' || json === null || Array.isArray(json)) {
    throw new TypeError('expected an object that maps each node to its total');
  }
  return Object.entries(json).map(([node, total]: [string, unknown]) => {
    if (!isTotal(total))
      throw new TypeError(
        `${JSON.stringify(total)} is not a valid total for the node ${JSON.stringify(node)}`,
      );
    return [node, total];
  });
}

export function compareTotals<Total>(
  type: CounterType<Total>,
  one: TotalsOf<Total>,
  other: TotalsOf<Total>,
): Order {
  const merged = mergeTotals(type, one, other);
  const has = (totals: TotalsOf<Total>): boolean =>
    [...merged].every(([node, total]) => type.equals(totals.get(node) ?? type.zero, total));
  if (has(one)) return has(other) ? 'equal' : 'after';
  return has(other) ? 'before' : 'concurrent';
}
