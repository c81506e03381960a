/**
 * Appends clients' merge requests to the log in etcd.
 *
 * A rejected merge must not change any counter or leave any key in etcd. For that reason, a merge is a single log
 * request whenever it fits into one entry, and its replica names are retired (see upgrade.ts) only after it has been
 * applied.
 */
import { LOWER_BOUND } from '../../../common/crdt/counter-state.ts';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import { ApiError } from '../api-error.ts';
import type { NamedCounter } from '../store.ts';
import type { Connection } from './endpoints.ts';
import { groupsOfMerge } from './entry.ts';
import { asApiError } from './errors.ts';
import type { LogState } from './log-state.ts';
import type { SharedLog } from './shared-log.ts';
import { retire } from './upgrade.ts';

/**
 * A merge with more totals than this is validated before it is appended, because even a rejected request takes up space
 * in the log.
 */
const MAX_UNCHECKED_TOTALS = 100;

export class Merges {
  readonly #connection: Connection;
  readonly #log: SharedLog;
  /**
   * The replica names that this server has already retired in etcd. They are cached per state object, because a restore
   * of etcd can undo the retirement, and a restore always replaces the state.
   */
  readonly #retired = new WeakMap<LogState, Set<string>>();

  constructor(connection: Connection, log: SharedLog) {
    this.#connection = connection;
    this.#log = log;
  }

  /** Merges per-replica totals into a counter, and resolves with the resulting counter. Rejects with an ApiError. */
  async merge(key: string, parts: GCounter): Promise<NamedCounter> {
    const log = this.#log;
    if (parts.size > MAX_UNCHECKED_TOTALS) {
      await log.catchUp();
      log.state.checkMerge(key, parts);
    }
    const [first = [], ...rest] = groupsOfMerge(parts);
    let counter = await log.append({ type: 'merge', key, parts: first });
    try {
      for (const some of rest) counter = await log.append({ type: 'merge', key, parts: some });
      await this.#retire(parts);
    } catch (error) {
      const cause = asApiError(error);
      if (!(cause instanceof ApiError)) throw error;
      throw new ApiError(
        'unknown_outcome',
        `this merge may have been applied in part, and is safe to repeat: ${cause.message}`,
      );
    }
    return counter;
  }

  async #retire(parts: GCounter): Promise<void> {
    const { state } = this.#log;
    const retired = this.#retired.get(state) ?? new Set();
    this.#retired.set(state, retired);
    // An old server could claim any name without a `~` as its slot, so only those names have to be retired.
    const names = [...parts]
      .filter(
        ([name, total]) => total > 0 && name !== LOWER_BOUND && !name.includes('~') && !retired.has(name),
      )
      .map(([name]) => name);
    await retire(this.#connection, names);
    for (const name of names) retired.add(name);
  }
}
