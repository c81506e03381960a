/** Extracts the individual reads and writes from a transaction. */
import type { Operation } from '../../run/trace.ts';

/** One operation within a transaction: `["r", key, value]` or `["w", key, value]`. */
export type Part = readonly [f: unknown, key: unknown, value: unknown];

export const partsIn = (json: unknown): readonly Part[] => (Array.isArray(json) ? json : []);
/**
 * Returns the reads and writes of a transaction. If it did not succeed, the results of its reads are unknown, so only
 * the writes of the request are returned.
 */
export const partsOf = ({ outcome, value, fields }: Operation): readonly Part[] =>
  outcome === 'ok' ? partsIn(value) : partsIn(fields['txn']).filter(([f]) => f === 'w');
