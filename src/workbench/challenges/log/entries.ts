/** Reads the entries of a log out of polls. */
import { isObject } from '../../../common/runtime/json.ts';
import type { Operation } from '../../run/trace.ts';

/** The key of a send. */
export const keyOf = ({ fields }: Operation): string => String(fields['key']);

export type LogEntry = readonly [offset: number, message: unknown];
export const entriesOf = ({ value }: Operation, key: string): readonly LogEntry[] => {
  const entries = isObject(value) ? value[key] : undefined;
  return Array.isArray(entries) ? entries.map(([at, message]) => [Number(at), message]) : [];
};
/** Where a poll was asked to begin, or which offset a commit has. */
export const fromOf = ({ fields: { offsets } }: Operation, key: string): number =>
  isObject(offsets) ? Number(offsets[key] ?? 0) : 0;

/** The keys in the answer to a poll. */
export const keysIn = ({ value }: Operation): readonly string[] =>
  isObject(value) ? Object.keys(value) : [];
