/** Reads the reads and writes out of transactions. */
import type { Operation } from '../../run/trace.ts';

/** A read or a write of a key. */
export type Part = readonly [f: unknown, key: unknown, value: unknown];

export const partsIn = (json: unknown): readonly Part[] => (Array.isArray(json) ? json : []);
/** Without an answer, only the writes of the request are known. */
export const partsOf = ({ outcome, value, fields }: Operation): readonly Part[] =>
  outcome === 'ok' ? partsIn(value) : partsIn(fields['txn']).filter(([f]) => f === 'w');
