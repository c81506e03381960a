/**
 * Notices when a version without the log has written to etcd.
 *
 * Each of its claims, commits and merges puts a key below `seq/` or `created/`. The log says up to which revision it has
 * taken those over (upgrade.ts), and no request of a client may follow a later one.
 */
import type { Compare, OperationResult, Range } from './etcd.ts';
import type { Keyspace } from './keys.ts';
import type { LogState } from './log-state.ts';

export const UPGRADING = 'a server of an earlier version has used this etcd: its counts are being taken over';

export class Fence {
  /** Whether such a version has written something that the log lacks. */
  isCrossed = false;
  readonly #folders: readonly Required<Pick<Range, 'range' | 'rangeEnd'>>[];

  constructor(keys: Keyspace) {
    this.#folders = [keys.all('seq'), keys.all('created')];
  }

  /** The comparisons that fail once it is crossed. After that there are none, since only the takeover appends. */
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

  /** Takes the results of `ranges`, and the state at the same revision. */
  learn(results: readonly OperationResult[], { upgradedRevision }: LogState): void {
    this.isCrossed = results.some(({ found }) =>
      found.some(({ modRevision }) => modRevision > upgradedRevision),
    );
  }
}
