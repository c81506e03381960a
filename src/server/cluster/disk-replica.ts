/**
 * Adapts `DiskStore` to the `Replica` interface that the cluster uses.
 *
 * The cluster does not use the asynchronous `Store` interface of the HTTP handlers, because replication has to observe
 * every change synchronously and in order.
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
  /**
   * The last error that was logged. A counter that cannot be merged fails in every exchange, but is logged only once.
   */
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

  get isStalled(): boolean {
    return this.#store.isStalled;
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
