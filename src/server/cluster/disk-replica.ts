/**
 * Adapts the disk store to the port `Replica` of a cluster.
 *
 * It uses the store's synchronous view, because replication needs every change in order. The port of src/server/store is for HTTP
 * handlers.
 */
import type { Identity } from '../../common/crdt/replica-id.ts';
import type { Totals } from '../../common/crdt/counter-state.ts';
import type { Log } from '../../common/runtime/log.ts';
import type { Counters } from '../store/counters.ts';
import type { DiskStore } from '../store/disk/disk-store.ts';
import type { Replica } from './replica.ts';

export class DiskReplica implements Replica {
  readonly #store: DiskStore;
  readonly #warn: Log;
  /** The last warning. Every exchange repeats counters that cannot be merged, but one warning is enough. */
  #warned = '';

  constructor(store: DiskStore, warn: Log) {
    this.#store = store;
    this.#warn = warn;
  }

  get identity(): Identity {
    return this.#store.identity;
  }

  get counters(): Counters {
    return this.#store.counters;
  }

  async merge(totals: Totals): Promise<boolean> {
    const error = await this.#store.mergeAll(totals);
    if (this.#store.failure !== undefined) throw this.#store.failure;
    if (error !== undefined && error.message !== this.#warned) {
      this.#warned = error.message;
      this.#warn(`cannot merge the counts that a peer has sent: ${error.message}`);
    }
    return error === undefined;
  }

  useRandomReplicaId(): Promise<void> {
    return this.#store.useRandomReplicaId();
  }
}
