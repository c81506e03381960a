/**
 * Implements the etcd engine: counters in memory, over a log that servers share.
 *
 * Each server appends its requests to a log in etcd, and applies the entries of all in the same order, as in Tango and
 * Delos. An acknowledged increment is on a majority of etcd's members. A read first catches up with the log, so it
 * includes everything that any server acknowledged before it began.
 */
import { LOWER_BOUND, zero } from '../../../common/crdt/counter-state.ts';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import { within } from '../../../common/runtime/clock.ts';
import type { Log } from '../../../common/runtime/log.ts';
import { ApiError } from '../api-error.ts';
import type { Counters } from '../counters.ts';
import { largestAmong, slicesOf } from '../largest.ts';
import { changesAfter, listPage, namedCounter } from '../named-counter.ts';
import { type OwnerView, withFirstId } from '../retries.ts';
import { withHashes } from '../state-machine.ts';
import type {
  Changes,
  Counted,
  Fault,
  Health,
  Idempotency,
  IdempotencyMemory,
  Increment,
  NamedCounter,
  Slot,
  Store,
  StoreLimits,
  ValidOwners,
} from '../store.ts';
import { type Connection, Endpoints, type EndpointsOptions } from './endpoints.ts';
import type { EntryHead, IncrementRequest } from './entry.ts';
import { asApiError, unavailable } from './errors.ts';
import { EtcdHealth, HEALTH_PATIENCE_MS } from './etcd-health.ts';
import { UPGRADING } from './fence.ts';
import { Keyspace } from './keys.ts';
import { type LogState, NODE_ID } from './log-state.ts';
import { Merges } from './merges.ts';
import { Preparation } from './preparation.ts';
import { SharedLog } from './shared-log.ts';
import { Slots } from './slots.ts';

export interface EtcdStoreOptions extends EndpointsOptions {
  /** How long a request waits before it gets an error. */
  readonly patienceMs?: number;
  /** The log is cut only from this length on. */
  readonly minLogBytes?: number;
  /** The slot to hold, without a `~`; undefined for the lowest free one. */
  readonly nodeId: string | undefined;
  /** This server's address, such as HOST:PORT, which `GET /slots` shows. */
  readonly at: string;
  /** They hold for all servers, until one starts with others. */
  readonly limits: StoreLimits;
  /** Runs a task after all received requests have been handled. */
  readonly afterThisTurn: (task: () => void) => void;
  readonly info: Log;
  /** Called after each commit, with its number of increments and its duration. */
  readonly onCommit: (increments: number, durationMs: number) => void;
  /** Called with an error that ends the store once it is open. */
  readonly onFailure: (error: unknown) => void;
  /** Called after each transaction that reads have waited for, with its duration. */
  readonly onRead: (durationMs: number) => void;
  /** Called with each entry of the log, and the state after it. */
  readonly onApplied?: (entry: EntryHead, state: LogState) => void;
}

/** Figures for operators, besides the health. */
export interface EtcdStatistics {
  readonly slot: string | undefined;
  /** The time left on the slot's lease. */
  readonly leaseLeftMs: number;
  readonly claimsLost: number;
  /** How many commits turned out to be done although an attempt had no answer. */
  readonly answersRecovered: number;
  /** Unanswered writes. */
  readonly waiting: number;
}

const PATIENCE_MS = 10_000;

export class EtcdStore implements Store {
  /** Resolves when the store accepts increments for the first time. */
  readonly served: Promise<void>;
  readonly #options: EtcdStoreOptions;
  readonly #log: SharedLog;
  readonly #slots: Slots;
  readonly #preparation: Preparation;
  readonly #merges: Merges;
  readonly #health: EtcdHealth;
  readonly #largest: Store['largest'];
  /** The increments that wait for the log and can be retried with another token, by the ids of their future records. */
  readonly #unanswered = new Map<string, Idempotency>();
  /** The records in the log, and those that the unanswered increments will have. */
  readonly #owners: OwnerView = {
    fingerprintOf: (id) =>
      (this.#log.state.records.get(id, this.#log.timeMs) ?? this.#unanswered.get(id))?.fingerprint,
    removedOwners: (valid) => this.#log.state.records.removedOwners(valid, this.#log.timeMs),
    isDone: (id) => this.#log.state.records.isDone(id),
  };
  #onServed: () => void = () => {};
  #onFailure: (error: unknown) => void = () => {};

  /**
   * Resolves when the server has read the log, and either counts or knows what it has to wait for, which it logs. Rejects if
   * the log cannot be read.
   */
  static async open(options: EtcdStoreOptions): Promise<EtcdStore> {
    const store = new EtcdStore(options, await Endpoints.connect(options));
    try {
      await new Promise<void>((resolve, reject) => {
        store.#onFailure = reject;
        store.#prepare(resolve).then(resolve, store.#fail);
      });
    } catch (error) {
      await store.close();
      throw error;
    }
    store.#onFailure = options.onFailure;
    return store;
  }

  private constructor(options: EtcdStoreOptions, endpoints: Endpoints) {
    const { clock, afterThisTurn, patienceMs = PATIENCE_MS } = options;
    this.#options = options;
    const keys = new Keyspace(options.prefix);
    const connection: Connection = { endpoints, keys, untilMs: () => clock.nowMs() + patienceMs };
    const shared = { ...options, ...connection, onFailure: this.#fail };
    this.#slots = new Slots(shared);
    this.#log = new SharedLog({
      ...shared,
      patienceMs,
      slot: () => this.nodeId,
      onNeed: (need) => void this.#preparation.repeat(need).catch(this.#fail),
    });
    this.#preparation = new Preparation(shared, this.#log, this.#slots);
    this.#merges = new Merges(connection, this.#log);
    this.#health = new EtcdHealth(endpoints, keys, clock);
    const turn = (): Promise<void> => new Promise(afterThisTurn);
    this.#largest = largestAmong((prefix) => slicesOf(NODE_ID, this.#log.state.counters, prefix, turn));
    this.served = new Promise((resolve) => (this.#onServed = resolve));
  }

  get nodeId(): string {
    return this.#slots.name || (this.#options.nodeId ?? NODE_ID);
  }

  get replicaId(): string {
    return this.#log.state.replicaId;
  }

  get memory(): IdempotencyMemory {
    const { windowMs, onceWindowMs } = this.#preparation.limits;
    return { scope: 'store', windowMs, onceWindowMs };
  }

  get statistics(): EtcdStatistics {
    const { isHeld, name, leaseLeftMs, claimsLost } = this.#slots;
    const { answersRecovered, waiting } = this.#log.statistics;
    return { slot: isHeld ? name : undefined, leaseLeftMs, claimsLost, answersRecovered, waiting };
  }

  async increment(increments: readonly Increment[], idempotency?: Idempotency): Promise<Counted> {
    this.#checkUpgraded();
    const request = { type: 'increment', increments: withHashes(increments) } as const;
    if (idempotency?.validOwners === undefined) return this.#append({ ...request, idempotency });
    const arrivedMs = this.#options.clock.nowMs();
    if (this.#wasTokenRemoved(idempotency.validOwners)) {
      // The log only recognizes a retry under the id of its first attempt. Another server may have appended that attempt a
      // moment ago, with the removed token, so this server reads the log before it chooses the id.
      try {
        await this.#log.catchUp();
      } catch (error) {
        const retry = { ...request, idempotency: withFirstId(this.#owners, idempotency) };
        return this.#log.state.answerTo(retry) ?? Promise.reject(error);
      }
    }
    const first = withFirstId(this.#owners, idempotency);
    this.#unanswered.set(first.id, first);
    this.#log.state.records.expect(first.id, this.#log.timeMs);
    try {
      return await this.#append({ ...request, idempotency: first }, arrivedMs);
    } finally {
      if (this.#unanswered.get(first.id) === first) this.#unanswered.delete(first.id);
    }
  }

  async merge(key: string, parts: GCounter): Promise<NamedCounter> {
    if (this.#refusal !== undefined) throw this.#refusal;
    return this.#merges.merge(key, parts);
  }

  async raiseTo(key: string, lowerBound: number): Promise<number> {
    const { value } = await this.read(key);
    return lowerBound <= value ? value : (await this.merge(key, new Map([[LOWER_BOUND, lowerBound]]))).value;
  }

  async read(key: string): Promise<NamedCounter> {
    return namedCounter(NODE_ID, key, (await this.#present()).get(key) ?? zero);
  }

  async list(prefix: string, after: string | undefined, limit: number): Promise<readonly NamedCounter[]> {
    return listPage(NODE_ID, await this.#present(), prefix, after, limit);
  }

  async largest(prefix: string, limit: number): Promise<readonly NamedCounter[]> {
    await this.#present();
    return this.#largest(prefix, limit);
  }

  changesAfter(position: number | undefined, prefix: string, limit: number): Promise<Changes> {
    return Promise.resolve(changesAfter(NODE_ID, this.#log.state.counters, position, prefix, limit));
  }

  slots(): Promise<readonly Slot[]> {
    return this.#slots.list().catch(refused);
  }

  async health(): Promise<Health> {
    // The probe says what is wrong with etcd.
    const caughtUp = within(
      this.#options.clock,
      HEALTH_PATIENCE_MS,
      this.#log.catchUp().catch(() => {}),
      () => {},
    );
    const [ofEtcd] = await Promise.all([this.#health.fault(), caughtUp]);
    const { message } = this.#refusal ?? {};
    const fault: Fault | undefined =
      ofEtcd ?? (message === undefined ? undefined : { code: 'no-slot', message });
    const { counters, records, visitors } = this.#log.state;
    return {
      isWritable: fault === undefined,
      fault,
      counters: counters.size,
      idempotencyRecords: records.size,
      visitors: visitors.size,
      logBytes: this.#log.bytes,
      snapshots: this.#log.statistics.snapshots,
    };
  }

  /** Commits the waiting writes and frees the slot. Do not use the store afterwards. */
  async close(): Promise<void> {
    this.#preparation.stop();
    await this.#log.close();
    await this.#slots.release();
  }

  /** The counters with all that was acknowledged before the call. */
  async #present(): Promise<Counters> {
    await this.#log.catchUp();
    this.#checkUpgraded();
    return this.#log.state.counters;
  }

  /** Until then, the log lacks increments and idempotency keys that clients know of. */
  #checkUpgraded(): void {
    if (this.#log.needsUpgrade) throw this.#refusal;
  }

  /** Why this server does not try to write. */
  get #refusal(): ApiError | undefined {
    const { obstacle, isComplete } = this.#preparation;
    if (this.#log.needsUpgrade) return unavailable(obstacle?.message ?? UPGRADING);
    if (isComplete) return undefined;
    const isKnown = obstacle !== undefined && obstacle.code !== 'unknown_outcome';
    return isKnown ? obstacle : new ApiError('starting', 'the server is starting');
  }

  /** Whether a token was removed so recently that requests which came with it can still be retried. */
  #wasTokenRemoved(valid: ValidOwners): boolean {
    const sinceMs = this.#options.clock.nowMs() - valid.lastRemovalMs;
    // If the token was removed by a restart, only its records in the log show the removal.
    return sinceMs < this.memory.windowMs || this.#owners.removedOwners(valid).length > 0;
  }

  #append(request: IncrementRequest, arrivedMs?: number): Promise<Counted> {
    const refusal = this.#refusal;
    if (refusal === undefined) return this.#log.append(request, arrivedMs);
    // A refusal means "not counted", so a retry gets its answer.
    return this.#present().then(() => this.#log.state.answerTo(request) ?? Promise.reject(refusal));
  }

  async #prepare(onWait: () => void): Promise<void> {
    await this.#preparation.run(onWait);
    if (this.#preparation.isComplete) this.#onServed();
  }

  readonly #fail = (error: unknown): void => {
    this.#preparation.stop();
    this.#onFailure(error);
  };
}

function refused(error: unknown): never {
  throw asApiError(error);
}
