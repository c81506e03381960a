/**
 * Holds all totals of a counter in one value.
 *
 * One compare-and-swap can then store the adds of many nodes. Each *incarnation* of a node, one start of its process,
 * counts from zero under a name of its own. So totals merge by maximum, however late, repeated or reordered they are,
 * and the totals of a dead incarnation are never mistaken for those of the next.
 */
import type { CounterType } from '../../common/crdt/counter-type.ts';
import { isObject } from '../../common/runtime/json.ts';

/** Totals by incarnation. A *claim* is a total that is yet to be stored. */
export type Totals<Total> = ReadonlyMap<string, Total>;

/** No totals, or no claims. */
export const none: Totals<never> = new Map<string, never>();

export interface Vector<Total> {
  /** Every swap increments it. So every swap changes the store, and no value ever comes back. */
  readonly version: number;
  readonly totals: Totals<Total>;
}

/** The vector before any node has written it. */
export const emptyVector: Vector<never> = { version: 0, totals: none };

/** Whether merging `claims` into `totals` would change nothing. */
export function includes<Total>(
  type: CounterType<Total>,
  totals: Totals<Total>,
  claims: Totals<Total>,
): boolean {
  for (const [incarnation, claimed] of claims) {
    const total = totals.get(incarnation);
    if (total === undefined || !type.equals(type.merge(total, claimed), total)) return false;
  }
  return true;
}

export const encodeTotals = <Total>(totals: Totals<Total>): unknown => Object.fromEntries(totals);

/** Returns undefined if `json` does not encode totals. */
export function decodeTotals<Total>(type: CounterType<Total>, json: unknown): Totals<Total> | undefined {
  if (!isObject(json)) return undefined;
  const totals = new Map<string, Total>();
  for (const [incarnation, total] of Object.entries(json)) {
    if (!type.isTotal(total)) return undefined;
    totals.set(incarnation, total);
  }
  return totals;
}

export const encodeVector = <Total>({ version, totals }: Vector<Total>): unknown => ({
  version,
  totals: encodeTotals(totals),
});

/** Returns undefined if `json` does not encode a vector. */
export function decodeVector<Total>(type: CounterType<Total>, json: unknown): Vector<Total> | undefined {
  if (!isObject(json)) return undefined;
  const { version } = json;
  const totals = decodeTotals(type, json['totals']);
  if (!Number.isSafeInteger(version) || totals === undefined) return undefined;
  return { version: Number(version), totals };
}
