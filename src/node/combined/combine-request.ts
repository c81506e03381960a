/**
 * Sends and handles `combine` requests, between nodes with the combined counter.
 *
 * The request is `{"type": "combine", "claims": {"n1~k3f9qz": 7}, "read": true}`, and the reply
 * `{"type": "combine_ok", "totals": {"n0~a81m2b": 5, "n1~k3f9qz": 7}, "alone": true}`.
 */
import { decodeTotals, encodeTotals, type Totals } from './vector.ts';
import type { CounterType } from '../../common/crdt/counter-type.ts';
import { RequestError } from '../requests.ts';
import type { Handler } from '../message-loop.ts';
import type { Call } from '../rpc.ts';

/** A combiner's answer. */
export interface Combined<Total> {
  /** All totals, if they were asked for. */
  readonly totals: Totals<Total>;
  /** Whether the combiner alone changes the vector. If not, reads are cheaper without it. */
  readonly isAlone: boolean;
}

/** Sends claims to the combiner `nodeId`, and asks it for all totals if `wantsTotals` is set. */
export type AskCombiner<Total> = (
  nodeId: string,
  claims: Totals<Total>,
  wantsTotals: boolean,
) => Promise<Combined<Total>>;

/** Returns a function that asks another node. It rejects if the reply is an error, or missing. */
export function askToCombine<Total>(arithmetic: CounterType<Total>, call: Call): AskCombiner<Total> {
  return async (nodeId, claims, wantsTotals) => {
    const reply = await call(nodeId, { type: 'combine', claims: encodeTotals(claims), read: wantsTotals });
    const totals = reply['type'] === 'combine_ok' ? decodeTotals(arithmetic, reply['totals']) : undefined;
    if (totals === undefined) throw new Error(`${nodeId} replied to combine with ${JSON.stringify(reply)}`);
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
