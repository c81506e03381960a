/**
 * The vector: a single value that holds the totals of all nodes, so that one compare-and-swap can store the adds of
 * many nodes.
 *
 * Each incarnation of a node, meaning each start of its process, counts from zero under a new name. Totals can
 * therefore be merged by maximum, even if they arrive late, twice or out of order, and a total from before a restart is
 * never confused with one from after it.
 */
import type { CounterType } from '../../common/crdt/counter-type.ts';
import { isObject } from '../../common/runtime/json.ts';

/**
 * Maps the name of each node process to its total. The same type holds *claims*, which are totals that have not been
 * stored yet.
 */
export type Totals<Total> = ReadonlyMap<string, Total>;

/** No totals, or no claims. */
export const none: Totals<never> = new Map<string, never>();

export interface Vector<Total> {
  /**
   * Incremented by every compare-and-swap. This ensures that each swap changes the store, and that no value ever
   * repeats.
   */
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
