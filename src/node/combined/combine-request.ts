/**
 * Sends and handles `combine` requests, with which a node asks a combiner to store its claims (see
 * combined-counter.ts).
 *
 * A request looks like `{"type": "combine", "claims": {"n1~k3f9qz": 7}, "read": true}`, and its reply like `{"type":
 * "combine_ok", "totals": {"n0~a81m2b": 5, "n1~k3f9qz": 7}, "alone": true}`.
 */
import { decodeTotals, encodeTotals, type Totals } from './vector.ts';
import type { CounterType } from '../../common/crdt/counter-type.ts';
import { excerpt } from '../../common/runtime/quoting.ts';
import { RequestError } from '../requests.ts';
import type { Handler } from '../message-loop.ts';
import type { Call } from '../rpc.ts';

/** The reply of a combiner, which is a node that updates the shared totals on behalf of other nodes. */
export interface Combined<Total> {
  /** The totals of all nodes if the request asked for them, and otherwise an empty map. */
  readonly totals: Totals<Total>;
  /**
   * Whether the combiner seems to be the only node that writes the shared totals. If not, it is cheaper to read them
   * from the store directly.
   */
  readonly isAlone: boolean;
}

/** Sends claims to the combiner `nodeId`, and asks it for all totals if `wantsTotals` is set. */
export type AskCombiner<Total> = (
  nodeId: string,
  claims: Totals<Total>,
  wantsTotals: boolean,
) => Promise<Combined<Total>>;

/**
 * Returns a function that sends a `combine` request to another node. That function rejects on an error reply or a
 * timeout.
 */
export function askToCombine<Total>(arithmetic: CounterType<Total>, call: Call): AskCombiner<Total> {
  return async (nodeId, claims, wantsTotals) => {
    const reply = await call(nodeId, { type: 'combine', claims: encodeTotals(claims), read: wantsTotals });
    const totals = reply['type'] === 'combine_ok' ? decodeTotals(arithmetic, reply['totals']) : undefined;
    if (totals === undefined)
      throw new Error(`${nodeId} replied to combine with ${excerpt(JSON.stringify(reply))}`);
    return { totals, isAlone: reply['alone'] === true };
  };
}

/** Returns the handler of `combine` requests. */
export function combineHandler<Total>(
  arithmetic: CounterType<Total>,
  combine: (claims: Totals<Total>, wantsTotals: boolean) => Promise<Combined<Total>>,
): Handler {
  return async ({ claims: json, read }) => {
    const claims = decodeTotals(arithmetic, json);
    if (claims === undefined || typeof read !== 'boolean') {
      throw new RequestError(
        'malformed-request',
        'a combine request needs the object "claims" and the boolean "read"',
      );
    }
    const { totals, isAlone } = await combine(claims, read);
    return { type: 'combine_ok', totals: encodeTotals(totals), alone: isAlone };
  };
}
