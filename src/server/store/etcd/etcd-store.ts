/**
 * Implements the etcd engine: counters in memory, over a log that servers share.
 *
 * Each server appends its requests to a log in etcd, and applies the entries of all in the same order, as in Tango and
 * Delos. An acknowledged increment is on a majority of etcd's members. A read first catches up with the log, so it
 * includes everything that any server acknowledged before it began.
 */
import { isDeepStrictEqual } from 'node:util';
import { LOWER_BOUND, zero } from '../../../common/crdt/counter-state.ts';
import type { GCounter } from '../../../common/crdt/g-counter.ts';
import { type Clock, pause, within } from '../../../common/runtime/clock.ts';
import type { Log } from '../../../common/runtime/log.ts';
import type { Random } from '../../../common/runtime/random.ts';
import { ApiError } from '../api-error.ts';
import type { Counters } from '../counters.ts';
import { keyIn } from '../key-owners.ts';
import { largestAmong, slicesOf } from '../largest.ts';
import { changesAfter, listPage, namedCounter } from '../named-counter.ts';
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
} from '../store.ts';
import { type Connection, Endpoints } from './endpoints.ts';
import { groupsOfParts, type Limits, limitsFrom } from './entry.ts';
import { asApiError, EtcdError } from './errors.ts';
import { EtcdHealth, HEALTH_PATIENCE_MS } from './etcd-health.ts';
import type { Endpoint, Etcd } from './etcd.ts';
import { Keyspace } from './keys.ts';
import { NODE_ID } from './log-state.ts';
import { SharedLog, UPGRADING } from './shared-log.ts';
import { Slots } from './slots.ts';
import { retire, upgrade } from './upgrade.ts';

export interface EtcdStoreOptions {
  readonly etcd: Etcd;
  readonly endpoints: readonly Endpoint[];
  /** The prefix of all keys of the store; empty or ending in `/`. */
  readonly prefix: string;
  /** How long to wait for an endpoint before trying the next. */
  readonly timeoutMs: number;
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
  readonly clock: Clock;
  readonly random: Random;
  /** Runs a task after all received requests have been handled. */
  readonly afterThisTurn: (task: () => void) => void;
  readonly info: Log;
  readonly warn: Log;
  /** Called after each commit, with its number of increments and its duration. */
  readonly onCommit: (increments: number, durationMs: number) => void;
  /** Called with an error that ends the store once it is open. */
  readonly onFailure: (error: unknown) => void;
  /** Called after each transaction that reads have waited for, with its duration. */
  readonly onRead: (durationMs: number) => void;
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
/** How often a server looks whether those of earlier versions have stopped. */
const RETRY_MS = 200;

export class EtcdStore implements Store {
  /** Resolves when the store accepts increments for the first time. */
  readonly served: Promise<void>;
  readonly #options: EtcdStoreOptions;
  readonly #connection: Connection;
  readonly #log: SharedLog;
  readonly #slots: Slots;
  readonly #health: EtcdHealth;
  readonly #largest: Store['largest'];
  /** The unanswered increments whose keys can come with several tokens, by fingerprint and key. */
  readonly #underWay = new Map<string, Idempotency>();
  /** The names that this server has retired. */
  readonly #retired = new Set<string>();
  /** Why the upgrade has to wait. */
  #obstacle: string | undefined;
  #needsLimits = true;
  #isPreparing = true;
  #isClosed = false;
  #onServed: () => void = () => {};
  #onObstacle: () => void = () => {};
  #onFailure: (error: unknown) => void = () => {};

  /**
   * Resolves when the server holds a slot and has read the log, or knows that servers of an earlier version are in the way.
   * Logs what it is waiting for. Rejects if the log cannot be read.
   */
  static async open(options: EtcdStoreOptions): Promise<EtcdStore> {
    const store = new EtcdStore(options);
    await store.#slots.claim();
    try {
      await new Promise<void>((resolve, reject) => {
        [store.#onObstacle, store.#onFailure] = [resolve, reject];
        store.#prepare().then(resolve, (error: unknown) => store.#fail(error));
      });
    } catch (error) {
      await store.close();
      throw error;
    }
    store.#onFailure = options.onFailure;
    return store;
  }

  private constructor(options: EtcdStoreOptions) {
    const { clock, afterThisTurn, patienceMs = PATIENCE_MS } = options;
    this.#options = options;
    const [endpoints, keys] = [new Endpoints(options), new Keyspace(options.prefix)];
    this.#connection = { endpoints, keys, untilMs: () => clock.nowMs() + patienceMs };
    const shared = { ...options, ...this.#connection, onFailure: (error: unknown) => this.#fail(error) };
    this.#slots = new Slots(shared);
    this.#log = new SharedLog({
      ...shared,
      patienceMs,
      slot: () => this.#slots.name,
      onNeed: (need) => {
        this.#needsLimits ||= need === 'limits';
        if (!this.#isPreparing) this.#prepare().catch(shared.onFailure);
      },
    });
    this.#health = new EtcdHealth(endpoints, keys, clock);
    const turn = (): Promise<void> => new Promise(afterThisTurn);
    this.#largest = largestAmong((prefix) => slicesOf(NODE_ID, this.#log.state.counters, prefix, turn));
    this.served = new Promise((resolve) => (this.#onServed = resolve));
  }

  get nodeId(): string {
    return this.#slots.name;
  }

  get replicaId(): string {
    return this.#log.state.replicaId;
  }

  get memory(): IdempotencyMemory {
    const { windowMs, onceWindowMs } = this.#needsLimits
      ? limitsFrom(this.#options.limits)
      : this.#log.state.limits;
    return { scope: 'store', windowMs, onceWindowMs };
  }

  get statistics(): EtcdStatistics {
    const { isHeld, name, leaseLeftMs, claimsLost } = this.#slots;
    const { answersRecovered, waiting } = this.#log;
    return { slot: isHeld ? name : undefined, leaseLeftMs, claimsLost, answersRecovered, waiting };
  }

  async increment(increments: readonly Increment[], idempotency?: Idempotency): Promise<Counted> {
    this.#checkUpgraded();
    const request = { type: 'increment', increments: withHashes(increments) } as const;
    if (idempotency === undefined) return this.#log.append({ ...request, idempotency });
    if (idempotency.isRival === undefined)
      return this.#log.append({ ...request, idempotency: this.#log.state.asFirstSent(idempotency) });
    // The log knows a retry only under the id of its first attempt, which another server can have just appended.
    await this.#log.catchUp();
    const content = idempotency.fingerprint + keyIn(idempotency.id);
    const first = this.#underWay.get(content) ?? this.#log.state.asFirstSent(idempotency);
    this.#underWay.set(content, first);
    try {
      return await this.#log.append({ ...request, idempotency: first });
    } finally {
      this.#underWay.delete(content);
    }
  }

  async merge(key: string, parts: GCounter): Promise<NamedCounter> {
    this.#checkUpgraded();
    // A server of an earlier version can claim any name without a `~`.
    const names = [...parts.keys()].filter(
      (name) => name !== LOWER_BOUND && !name.includes('~') && !this.#retired.has(name),
    );
    await retire(this.#connection, names).catch(refused);
    for (const name of names) this.#retired.add(name);
    const [first = [], ...rest] = groupsOfParts(parts);
    let counter = await this.#log.append({ type: 'merge', key, parts: first });
    for (const some of rest) counter = await this.#log.append({ type: 'merge', key, parts: some });
    return counter;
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
    const upgrading: Fault = { code: 'no-slot', message: this.#obstacle ?? UPGRADING };
    const fault = ofEtcd ?? (this.#log.needsUpgrade ? upgrading : undefined);
    const { counters, records, visitors } = this.#log.state;
    return {
      isWritable: fault === undefined,
      fault,
      counters: counters.size,
      idempotencyRecords: records.size,
      visitors: visitors.size,
      logBytes: this.#log.bytes,
      snapshots: this.#log.snapshots,
    };
  }

  /** Commits the waiting writes and frees the slot. Do not use the store afterwards. */
  async close(): Promise<void> {
    this.#isClosed = true;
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
    if (this.#log.needsUpgrade) throw new ApiError('unavailable', this.#obstacle ?? UPGRADING);
  }

  #fail(error: unknown): void {
    this.#isClosed = true;
    this.#onFailure(error);
  }

  /** Reads the log, takes over what earlier versions have stored, and sets the limits. Tries until all that is done. */
  async #prepare(): Promise<void> {
    const { clock, warn } = this.#options;
    const info = (progress: string): void => {
      this.#obstacle = undefined;
      this.#options.info(progress);
    };
    this.#isPreparing = true;
    for (let said = ''; !this.#isClosed; await pause(clock, RETRY_MS)) {
      let why: string | undefined;
      try {
        why = this.#obstacle = await upgrade(this.#connection, this.#log, { info, warn });
        if (why === undefined) await this.#setLimits();
      } catch (error) {
        if (!(error instanceof ApiError || error instanceof EtcdError)) throw error;
        why = `the log in etcd is not ready, trying again: ${error.message}`;
      }
      if (why === undefined) break;
      if (why !== said && !this.#isClosed) warn(why);
      said = why;
      if (this.#obstacle !== undefined) this.#onObstacle();
    }
    this.#isPreparing = false;
    if (!this.#isClosed) this.#onServed();
  }

  async #setLimits(): Promise<void> {
    const limits = limitsFrom(this.#options.limits);
    const before = this.#log.state.limits;
    if (this.#needsLimits && !isDeepStrictEqual(limits, before)) {
      await this.#log.append({ type: 'limits', limits });
      const changed = FLAGS.filter(([name]) => !isDeepStrictEqual(limits[name], before[name])).map(
        ([, flag]) => flag,
      );
      const isFirst = isDeepStrictEqual(before, limitsFrom({}));
      if (!isFirst)
        this.#options.warn(`this server's ${changed.join(', ')} now holds for all servers on this etcd`);
    }
    this.#needsLimits = false;
  }
}

const FLAGS: readonly (readonly [keyof Limits, string])[] = [
  ['maxCounters', '--max-counters'],
  ['maxNodes', '--max-nodes'],
  ['windowMs', '--idempotency-window-s'],
  ['maxIdempotencyRecords', '--max-idempotency-keys'],
  ['onceWindowMs', '--once-days'],
  ['maxVisitors', '--max-visitors'],
  ['viewsPrefixes', '--count-views'],
];

function refused(error: unknown): never {
  throw asApiError(error);
}
