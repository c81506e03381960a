/**
 * Detects writes by old servers, which use the layout from before the log (one etcd key per total; see upgrade.ts).
 *
 * Whenever an old server claims a slot, commits or merges, it puts a key below `seq/` or `created/`. The log records
 * the etcd revision up to which the old data has been copied into it. If one of those keys is newer, the fence has been
 * crossed: the log is missing counts, and no client request may be appended until they have been copied too.
 */
import type { Compare, OperationResult, Range } from './etcd.ts';
import type { Keyspace } from './keys.ts';
import type { LogState } from './log-state.ts';

export const UPGRADING =
  'a server of an earlier version has used this etcd: its counts are being copied into the log; try again later';

export class Fence {
  /** Whether an old server has written something that has not been copied into the log yet. */
  isCrossed = false;
  readonly #folders: readonly Required<Pick<Range, 'range' | 'rangeEnd'>>[];

  constructor(keys: Keyspace) {
    this.#folders = [keys.all('seq'), keys.all('created')];
  }

  /**
   * Returns transaction conditions that fail as soon as an old server has written. While the fence is known to be
   * crossed, there are no conditions, because only the upgrade appends to the log then.
   */
  holds({ upgradedRevision }: LogState): Compare[] {
    if (this.isCrossed) return [];
    return this.#folders.map(({ range, rangeEnd }) => ({
      key: range,
      rangeEnd,
      notPutAfter: upgradedRevision,
    }));
  }

  ranges(): Range[] {
    return this.#folders.map((folder) => ({ ...folder, keysOnly: true }));
  }

  /**
   * Updates `isCrossed` from what etcd returned for `ranges()`. The state must be up to date as of the same
   * transaction.
   */
  learn(results: readonly OperationResult[], { upgradedRevision }: LogState): void {
    this.isCrossed = results.some(({ found }) =>
      found.some(({ modRevision }) => modRevision > upgradedRevision),
    );
  }
}
