/**
 * Sends and handles `combine` requests, between nodes with the combined counter.
 *
 * The request is `{"type": "combine", "claims": {"n1~k3f9qz": 7}, "read": true}`, and the reply
 * `{"type": "combine_ok", "totals": {"n0~a81m2b": 5, "n1~k3f9qz": 7}, "alone": true}`.
 */
import type { CombinedCounter, CombinedCounterOptions } from './combined-counter.ts';
import { decodeTotals, encodeTotals } from './vector.ts';
import type { CounterType } from '../../common/crdt/counter-type.ts';
import { RequestError } from '../../common/error-codes.ts';
import { type Cluster, type Handler } from '../message-loop.ts';

/** Returns a function that asks another node. It rejects if the reply is an error, or missing. */
export function askToCombine<Total>(
  kind: CounterType<Total>,
  call: Cluster['call'],
): CombinedCounterOptions<Total>['ask'] {
  return async (nodeId, claims, wantsTotals) => {
    const reply = await call(nodeId, { type: 'combine', claims: encodeTotals(claims), read: wantsTotals });
    const totals = reply['type'] === 'combine_ok' ? decodeTotals(kind, reply['totals']) : undefined;
    if (totals === undefined) throw new Error(`${nodeId} replied to combine with ${JSON.stringify(reply)}`);
    return { totals, isAlone: reply['alone'] === true };
  };
}

/** Returns the handler of `combine` requests. */
export function combineHandler<Total>(kind: CounterType<Total>, counter: CombinedCounter<Total>): Handler {
  return async ({ claims: json, read }) => {
    const claims = decodeTotals(kind, json);
    if (claims === undefined || typeof read !== 'boolean') {
      throw new RequestError('malformed-request', 'combine needs claims, and whether to read');
    }
    const { totals, isAlone } = await counter.combine(claims, read);
    return { type: 'combine_ok', totals: encodeTotals(totals), alone: isAlone };
  };
}
