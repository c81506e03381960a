/**
 * Finds the counters with the largest balances. The balance of `KEY` is its value minus the value of `KEY/undone`, for
 * example the number of likes minus the likes that were taken back.
 */
import { UNDONE } from '../../common/crdt/undone.ts';
import type { NamedCounter, Store } from '../store/store.ts';
import type { Turns } from './turns.ts';

export interface Balance extends NamedCounter {
  /** The counter's value minus the value of the counter `KEY/undone`. It can be negative. */
  readonly balance: number;
}

/** The search for the largest balances examines at most this many counters, starting with the largest values. */
const MAX_COMPARED = 4096;
/** The two reads for one balance take about as long as listing this many counters. */
const BALANCE_COST = 10;

/**
 * Resolves with the `limit` largest balances, largest first, with ties sorted by key. The list is shorter if the rest
 * cannot be determined from the `MAX_COMPARED` largest counters. Rejects with an ApiError if the store is overloaded or
 * unavailable.
 */
export async function largestBalances(
  store: Store,
  turns: Turns,
  prefix: string,
  limit: number,
): Promise<readonly Balance[]> {
  for (let compared = 2 * limit; ; compared = Math.min(4 * compared, MAX_COMPARED)) {
    const found = await turns.resume(store.largest(prefix, compared), BALANCE_COST);
    const keys = found.map(({ key }) => key).filter((key) => !key.endsWith(UNDONE));
    const all = await turns.read('keys', 2 * keys.length, () =>
      Promise.all(keys.map((key) => balanceOf(store, key))),
    );
    // A balance never exceeds its counter's value. So no counter that we have not fetched can have a balance above the
    // value of the last one fetched, and the balances that rank before that value are in their final places.
    const last = found[compared - 1];
    const certain = all.filter(
      (each) => last === undefined || inOrder(each, { key: last.key, balance: last.value }) <= 0,
    );
    if (last === undefined || certain.length >= limit || compared === MAX_COMPARED) {
      return certain.toSorted(inOrder).slice(0, limit);
    }
  }
}

/**
 * Reads a counter and its `/undone` counter at the same time. If they were read one after the other, a like that is
 * added and taken back in between would be subtracted without having been added.
 */
async function balanceOf(store: Store, key: string): Promise<Balance> {
  const [{ value, nodes, lowerBound }, undone] = await Promise.all([
    store.read(key),
    store.read(key + UNDONE),
  ]);
  return { key, value, nodes, lowerBound, balance: value - undone.value };
}

type Ordered = Pick<Balance, 'key' | 'balance'>;

const inOrder = (a: Ordered, b: Ordered): number =>
  b.balance - a.balance || (a.key < b.key ? -1 : Number(a.key > b.key));
