/**
 * Finds out whether the old layout (one etcd key per total; see upgrade.ts) has data that the log lacks.
 *
 * Every write in the old layout includes a key below `seq/` or `created/`. The log records the etcd revision up to
 * which the old layout has been copied into it. If one of those keys is newer, the log is missing counts, and no client
 * request may be appended until they have been copied. That is the case at the first start on such a store, and after
 * etcd is restored to a time before the end of the upgrade.
 */
import type { OperationResult, Range } from './etcd.ts';
import type { Keyspace } from './keys.ts';
import type { LogState } from './log-state.ts';

export const UPGRADING =
  'a server of an earlier version has used this etcd: its counts are being copied into the log; try again later';

/** Returns the ranges whose results `hasUncopiedData` needs. */
export const oldLayoutRanges = (keys: Keyspace): Range[] =>
  [keys.all('seq'), keys.all('created')].map((folder) => ({ ...folder, keysOnly: true }));

/** `results` are those of `oldLayoutRanges`. The state must be up to date as of the same transaction. */
export const hasUncopiedData = (
  results: readonly OperationResult[],
  { upgradedRevision }: LogState,
): boolean => results.some(({ found }) => found.some(({ modRevision }) => modRevision > upgradedRevision));
