/**
 * Implements the etcd engine: counters shared by servers without disks.
 *
 * An acknowledged increment is on a majority of etcd's members. Each server counts under a slot that it holds, and
 * the value is the sum over the slots. Reads are linearizable: they include everything that any server acknowledged
 * before they began.
 */
import { LOWER_BOUND } from '../../../common/crdt/counter-state.ts';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import type { Clock } from '../../../common/runtime/clock.ts';
import type { Log } from '../../../common/runtime/log.ts';
import type { Random } from '../../../common/runtime/random.ts';
import { largestAmong } from '../largest.ts';
import type {
  Changes,
  Counted,
  Fault,
  Health,
  Idempotency,
  IdempotencyMemory,
  Increment,
  NamedCounter,
  Permit,
  Slot,
  Store,
  StoreLimits,
} from '../store.ts';
import { PendingRequests } from './answers.ts';
import { EtcdChanges } from './changes.ts';
import { Commits } from './commits.ts';
import { Endpoints } from './endpoints.ts';
import { EtcdHealth } from './etcd-health.ts';
import { type Endpoint, type Etcd, EtcdError, isIndefinite } from './etcd.ts';
import { fingerprintOf } from './idempotency-record.ts';
import { Keyspace } from './keys.ts';
import { checkMerge, MergeQueue } from './merge.ts';
import { Reads } from './reads.ts';
import { Slots } from './slots.ts';
import { apiErrorOf, asApiError, PATIENCE_MS, UnexpectedData } from './task.ts';

export interface EtcdStoreOptions {
  readonly etcd: Etcd;
  readonly endpoints: readonly Endpoint[];
  /** The prefix of all keys of the store; empty or ending in `/`. */
  readonly prefix: string;
  /** How long to wait for an endpoint before trying the next. */
  readonly timeoutMs: number;
  /** The slot to count under, without a `~`; undefined for the lowest free one. */
  readonly nodeId: string | undefined;
  /** This server's address, such as HOST:PORT, which `GET /slots` shows. */
  readonly at: string;
  readonly limits: StoreLimits;
  readonly clock: Clock;
  readonly random: Random;
  /** Runs a task after all received requests have been handled. */
  readonly afterThisTurn: (task: () => void) => void;
  readonly info: Log;
  readonly warn: Log;
  /** Called after each commit, with its number of increments and its duration. */
  readonly onCommit: (increments: number, durationMs: number) => void;
  /** Called with an unexpected error. The store then stops committing. */
  readonly onFailure: (error: unknown) => void;
  /** Called after each transaction of reads, with its duration. */
  readonly onRead: (durationMs: number) => void;
}

/** Figures for operators, besides the health. */
export interface EtcdStatistics {
  readonly slot: string | undefined;
  /** The time left on the slot's lease. */
  readonly leaseLeftMs: number;
  readonly claimsLost: number;
  /** How many commits turned out to be done although their answer was lost. */
  readonly answersRecovered: number;
  /** Unanswered writes. */
  readonly waiting: number;
}

export class EtcdStore implements Store {
  readonly largest: Store['largest'];
  readonly #options: EtcdStoreOptions;
  readonly #endpoints: Endpoints;
  readonly #keys: Keyspace;
  readonly #slots: Slots;
  readonly #commits: Commits;
  readonly #merges: MergeQueue;
  readonly #pendingRequests = new PendingRequests();
  readonly #reads: Reads;
  readonly #changes: EtcdChanges;
  readonly #health: EtcdHealth;
  #nodeId: string;
  #claimWarning = '';
  #commitWarning = '';
  #claimsLost = 0;
  #answersRecovered = 0;

  /** Resolves when the server holds a slot. Logs what it is waiting for. */
  static open(options: EtcdStoreOptions): Promise<EtcdStore> {
    return new Promise((resolve) => {
      const store: EtcdStore = new EtcdStore(options, () => resolve(store));
      store.#commits.wake();
    });
  }

  private constructor(options: EtcdStoreOptions, onClaimed: () => void) {
    const { etcd, clock, random, afterThisTurn, info, warn, limits, timeoutMs, nodeId, prefix } = options;
    this.#options = options;
    this.#nodeId = nodeId ?? '';
    const endpoints = new Endpoints({ etcd, endpoints: options.endpoints, timeoutMs, clock, random });
    const keys = new Keyspace(prefix);
    this.#endpoints = endpoints;
    this.#keys = keys;
    this.#slots = new Slots({
      endpoints,
      keys,
      slot: nodeId,
      at: options.at,
      clock,
      random,
      warn,
      onLost: () => this.#commits.wake(),
    });
    this.#commits = new Commits({
      endpoints,
      keys,
      slots: this.#slots,
      limits,
      clock,
      afterThisTurn,
      observer: {
        committed: (increments, durationMs) => {
          this.#commitWarning = '';
          options.onCommit(increments, durationMs);
        },
        commitFailed: (error) => {
          const reason = error instanceof EtcdError ? apiErrorOf(error).message : '';
          if (reason !== '' && reason !== this.#commitWarning) warn(`increments fail: ${reason}`);
          this.#commitWarning = reason;
        },
        failed: options.onFailure,
        claimFailed: (error) => {
          // While etcd does not respond, the message can change with each attempt.
          const reason = isIndefinite(error) ? 'no answer' : error.message;
          const text = isIndefinite(error) ? error.message : apiErrorOf(error).message;
          if (reason !== this.#claimWarning) warn(`no slot can be claimed, trying again: ${text}`);
          this.#claimWarning = reason;
        },
        claimed: (slot) => {
          info(`counting under ${slot}`);
          this.#claimWarning = '';
          this.#nodeId = slot;
          onClaimed();
        },
        lost: (slot) => {
          this.#claimsLost++;
          warn(`the claim of ${slot} is lost: the next claim commits the remaining writes`);
        },
        restored: () =>
          warn(
            'etcd has gone back to an earlier state, as after restoring a snapshot: what was counted since then is lost, and this server goes on from there',
          ),
        recovered: () => this.#answersRecovered++,
      },
    });
    this.#merges = new MergeQueue({
      endpoints,
      keys,
      clock,
      maxNodes: limits.maxNodes,
      room: async () => limits.maxCounters - (await this.#commits.counters()),
    });
    this.#reads = new Reads({ endpoints, keys, clock, afterThisTurn, onRead: options.onRead });
    this.largest = largestAmong((of) => () => this.#reads.all(of));
    this.#changes = new EtcdChanges(endpoints, keys, clock);
    this.#health = new EtcdHealth(endpoints, keys, clock);
  }

  get nodeId(): string {
    return this.#nodeId;
  }

  get memory(): IdempotencyMemory {
    return { scope: 'store', windowMs: this.#options.limits.windowMs };
  }

  get statistics(): EtcdStatistics {
    return {
      slot: this.#slots.holding?.slot,
      leaseLeftMs: this.#slots.leaseLeftMs,
      claimsLost: this.#claimsLost,
      answersRecovered: this.#answersRecovered,
      waiting: this.#commits.unanswered,
    };
  }

  async increment(
    increments: readonly Increment[],
    idempotency?: Idempotency,
    permit?: Permit,
  ): Promise<Counted> {
    if (permit !== undefined) {
      // Without visitors, every increment counts.
      const sums = new Map<string, number>();
      for (const { key, amount } of increments) sums.set(key, (sums.get(key) ?? 0) + amount);
      for (const [key, sum] of sums) permit(key, sum);
    }
    if (idempotency === undefined) return this.#commits.increment(increments, undefined);
    return this.#pendingRequests.share(idempotency, () => this.#incrementOnce(increments, idempotency));
  }

  /** Goes on under the former id if an earlier version has a record of this request there. */
  async #incrementOnce(increments: readonly Increment[], idempotency: Idempotency): Promise<Counted> {
    const { formerId, fingerprint } = idempotency;
    if (formerId === undefined) return this.#commits.increment(increments, idempotency);
    const range = this.#keys.idempotencyRecord(formerId);
    const [record] = await this.#endpoints
      .range({ range }, this.#options.clock.nowMs() + PATIENCE_MS)
      .catch(refused);
    const isFormer = record !== undefined && fingerprintOf(record) === fingerprint;
    return this.#commits.increment(increments, isFormer ? { id: formerId, fingerprint } : idempotency);
  }

  async merge(key: string, parts: GCounter): Promise<NamedCounter> {
    const { limits } = this.#options;
    const before = await this.read(key);
    const larger = [...parts].filter(
      ([name, total]) => name !== LOWER_BOUND && total > (before.nodes.get(name) ?? 0),
    );
    checkMerge(key, before, new Map(larger), limits);
    if (larger.length > 0) await this.#merges.merge(key, new Map(larger));
    const lowerBound = parts.get(LOWER_BOUND) ?? 0;
    if (lowerBound > 0) await this.raiseTo(key, lowerBound);
    return larger.length === 0 && lowerBound <= before.value ? before : this.read(key);
  }

  async raiseTo(key: string, lowerBound: number): Promise<number> {
    const { value } = await this.read(key);
    return lowerBound <= value ? value : this.#commits.raiseTo(key, lowerBound);
  }

  read(key: string): Promise<NamedCounter> {
    return this.#reads.read(key);
  }

  list(prefix: string, after: string | undefined, limit: number): Promise<readonly NamedCounter[]> {
    return this.#reads.list(prefix, after, limit);
  }

  async changesAfter(position: number | undefined, prefix: string, limit: number): Promise<Changes> {
    const revision = Math.max(this.#commits.revision, this.#merges.revision);
    const changed = await this.#changes.after(position, prefix, limit, revision).catch(refused);
    if (changed.keys === undefined) return { counters: undefined, position: changed.position };
    const counters = changed.keys.map(async ([key, changedAt]) => {
      const { value, nodes, lowerBound } = await this.read(key);
      return [{ key, value, nodes, lowerBound, changedAt }];
    });
    // Like a list, this leaves out counters that cannot be read.
    const readable = counters.map((counter) =>
      counter.catch((error: unknown) => {
        if (error instanceof UnexpectedData) return [];
        throw error;
      }),
    );
    return { counters: (await Promise.all(readable)).flat(), position: changed.position };
  }

  async slots(): Promise<readonly Slot[]> {
    return this.#slots.list(this.#options.clock.nowMs() + PATIENCE_MS).catch(refused);
  }

  async health(): Promise<Health> {
    const noSlot: Fault = { code: 'no-slot', message: 'this server holds no slot to count under' };
    const [ofEtcd, counters] = await Promise.all([this.#health.fault(), this.#commits.counters()]);
    const fault = ofEtcd ?? (this.#slots.holding === undefined ? noSlot : undefined);
    return {
      isWritable: fault === undefined,
      fault,
      counters,
      idempotencyRecords: this.#commits.idempotencyRecords,
      logBytes: 0,
      snapshots: 0,
    };
  }

  /** Commits the waiting writes and frees the slot. Do not use the store afterwards. */
  async close(): Promise<void> {
    this.#changes.close();
    await this.#commits.close();
    await this.#slots.release();
  }
}

function refused(error: unknown): never {
  throw asApiError(error);
}
