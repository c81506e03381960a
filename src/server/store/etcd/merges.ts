/**
 * Appends the merges of clients to the log in etcd.
 *
 * A refused merge changes no counter and leaves no key. So it is one request wherever it fits into an entry, and its names
 * are retired only after it has counted.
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

/** A merge with more totals is tried on the state first: even a refused request takes its room in the log. */
const MAX_UNCHECKED_TOTALS = 100;

export class Merges {
  readonly #connection: Connection;
  readonly #log: SharedLog;
  /** The names that this server has retired. After a restore, etcd can lack them, and the state is another. */
  readonly #retired = new WeakMap<LogState, Set<string>>();

  constructor(connection: Connection, log: SharedLog) {
    this.#connection = connection;
    this.#log = log;
  }

  /** Like `Store.merge`. */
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
        `this merge may count in part, and is safe to repeat: ${cause.message}`,
      );
    }
    return counter;
  }

  async #retire(parts: GCounter): Promise<void> {
    const { state } = this.#log;
    const retired = this.#retired.get(state) ?? new Set();
    this.#retired.set(state, retired);
    // A server of an earlier version can claim any name without a `~`.
    const names = [...parts]
      .filter(
        ([name, total]) => total > 0 && name !== LOWER_BOUND && !name.includes('~') && !retired.has(name),
      )
      .map(([name]) => name);
    await retire(this.#connection, names);
    for (const name of names) retired.add(name);
  }
}
