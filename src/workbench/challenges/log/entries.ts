/** Provides accessors for the keys, offsets and entries in the requests and replies of the log challenge. */
import { isObject } from '../../../common/runtime/json.ts';
import type { Operation } from '../../run/trace.ts';

/** Returns the key that a send appends to. */
export const keyOf = ({ fields }: Operation): string => String(fields['key']);

export type LogEntry = readonly [offset: number, message: unknown];
export const entriesOf = ({ value }: Operation, key: string): readonly LogEntry[] => {
  const entries = isObject(value) ? value[key] : undefined;
  return Array.isArray(entries) ? entries.map(([at, message]) => [Number(at), message]) : [];
};
/**
 * Returns the offset that a request gives for `key`: the starting offset of a poll, or the committed offset of a
 * commit.
 */
export const fromOf = ({ fields: { offsets } }: Operation, key: string): number =>
  isObject(offsets) ? Number(offsets[key] ?? 0) : 0;

/** Whether the request of a poll has an offset for `key`. */
export const asksFor = ({ fields: { offsets } }: Operation, key: string): boolean =>
  isObject(offsets) && Object.hasOwn(offsets, key);

/** Returns the keys in the reply to a poll. */
export const keysIn = ({ value }: Operation): readonly string[] =>
  isObject(value) ? Object.keys(value) : [];

/**
 * Deletes the entries of `byKey` whose keys are not in the request `list`. A `list` assigns its client a new set of
 * keys, and Jepsen's checker then forgets what that client has done with all other keys.
 */
export function forgetUnassigned(byKey: Map<string, unknown>, list: Operation): void {
  const assigned = new Set([list.fields['keys']].flat());
  for (const key of byKey.keys()) if (!assigned.has(key)) byKey.delete(key);
}
