/**
 * Implements the store that keeps counters in a data directory.
 *
 * Each operation is computed from the newest state, including changes that are still being written. Operations are
 * appended to the write-ahead log in batches (see group-commit.ts), and only become visible once their batch is synced.
 * Readers, peers and snapshots therefore never see anything that a crash could undo.
 *
 * HTTP handlers use the `Store` interface. The cluster uses `counters`, `identity`, `mergeAll` and
 * `useRandomReplicaId`.
 */
import {
  type CounterState,
  differenceUpTo,
  isBounded,
  LOWER_BOUND,
  nodesOf,
  type Totals,
  zero,
} from '../../../common/crdt/counter-state.ts';
import { type GCounter, merge as mergeParts } from '../../../common/crdt/g-counter.ts';
import {
  type Identity,
  noteOutgrown,
  outgrow,
  type PlainOwner,
  randomSuffix,
} from '../../../common/crdt/replica-id.ts';
import { type Clock, pause, type Timer, within } from '../../../common/runtime/clock.ts';
import { type Files, isFull } from '../../../common/runtime/files.ts';
import type { Log } from '../../../common/runtime/log.ts';
import type { Random } from '../../../common/runtime/random.ts';
import { ApiError } from '../api-error.ts';
import type { Counters } from '../counters.ts';
import { type IdempotencyRecords, valuesToKeep } from '../idempotency.ts';
import { largestAmong, slicesOf } from '../largest.ts';
import { changesAfter, listPage, namedCounter } from '../named-counter.ts';
import type { Pauses } from '../pauses.ts';
import { type OwnerView, retryOf, withFirstId } from '../retries.ts';
import { increment, merge, type StoreView, withHashes } from '../state-machine.ts';
import type {
  Changes,
  Counted,
  Health,
  Idempotency,
  Increment,
  NamedCounter,
  Store,
  StoreLimits,
} from '../store.ts';
import { roomWarning, usedRoom, type Visitors } from '../visitors.ts';
import { backupOf } from './backup.ts';
import { DirectoryError } from './directory-check.ts';
import { GroupCommit, DISK_TIMEOUT_MS } from './group-commit.ts';
import { OwnIdentity } from './own-identity.ts';
import {
  checkSources,
  isSourceOf,
  outgrowsCopy,
  plainOwnerOf,
  sourceOf,
  shortHash,
  withOwnName,
} from './plain-totals.ts';
import { type NodeIdOptions, recover, type Recovered } from './recovery.ts';
import { Rescue } from './rescue.ts';
import { SNAPSHOT_TEMPORARY } from './snapshot.ts';
import { Snapshotter } from './snapshotter.ts';
import { MIN_LOG_BYTES } from './truncation.ts';
import { WriteAheadLog } from './write-ahead-log.ts';

interface DiskStoreOptions extends NodeIdOptions {
  readonly files: Files;
  /** The path of the data directory, for the log. Simulated files have none. */
  readonly path?: string;
  readonly limits: StoreLimits;
  /** The size that the write-ahead log must reach before its size triggers a truncation (see truncation.ts). */
  readonly minLogBytes?: number;
  readonly clock: Clock;
  readonly pauses: Pauses;
  readonly random: Random;
  /**
   * Runs a task after the event loop has handled the requests that have already arrived, so that they share a batch.
   */
  readonly afterThisTurn: (task: () => void) => void;
  /** Logs an event that is unusual but not an error. */
  readonly warn: Log;
  /**
   * Called when the store becomes read-only, and when it cannot save its counts at a stop. `error` is the cause, and
   * `why` is an explanation for the operator.
   */
  readonly onFailure: (error: unknown, why: string) => void;
  /** Called after each commit, with its number of increments and its duration. */
  readonly onCommit: (increments: number, durationMs: number) => void;
}

/** What a store needs from the other members of its cluster, where a lower bound would hide increments. */
export interface OtherMembers {
  /** Whether the server has any other members, whether or not they answer. */
  readonly exist: boolean;
  /**
   * Merges what the members have of a counter into the store. Resolves with undefined if that includes every increment
   * that they acknowledged before the call, and otherwise with the reason. Rejects if the disk has failed.
   */
  collect(key: string): Promise<ApiError | undefined>;
  /** Returns the error for increments of counters whose lower bounds have not been converted into totals yet. */
  refusalOfIncrement(keys: readonly string[]): ApiError;
}

/** The delay between attempts to write to a disk that has failed or is full. */
const RETRY_MS = 2000;
/**
 * A low estimate of how many counters, visitors and idempotency records a disk writes per millisecond. `close` uses it
 * to extend its timeout for the final snapshot or the rescue.
 */
const CLOSED_PER_MS = 50;

export class DiskStore implements Store {
  readonly memory: Store['memory'];
  /**
   * While this is set, clients' increments and merges fail with this error. Retries of requests that have already been
   * counted are still answered, and totals from peers are still merged. life.ts sets it whenever the server is not
   * serving.
   */
  refusal: ApiError | undefined;
  /** life.ts sets this. A store without it is alone. */
  otherMembers: OtherMembers | undefined;
  readonly largest: Store['largest'];
  readonly #options: DiskStoreOptions;
  readonly #counters: Counters;
  readonly #idempotencyRecords: IdempotencyRecords;
  readonly #visitors: Visitors;
  readonly #warnOfRoom: (used: number) => void;
  /** The offset to add to `pauses.runningMs()` to get the time on the log's clock (see `#nowMs`). */
  readonly #logAheadMs: number;
  readonly #log: WriteAheadLog;
  readonly #snapshotter: Snapshotter;
  readonly #rescue: Rescue;
  readonly #groupCommit: GroupCommit;
  readonly #view: StoreView & OwnerView;
  readonly #ownIdentity: OwnIdentity;
  #disk: string | undefined;
  /**
   * The timer for the next attempt to repair the write-ahead log. It is set from a failure until the repair succeeds.
   */
  #retry: Timer | undefined;
  #repair: Promise<void> | undefined;
  /** Set while the store refuses increments because its directory is missing or replaced. */
  #directoryError: DirectoryError | undefined;
  #isClosing = false;

  /**
   * Opens the store by recovering its files. If the disk is full, this waits until there is room. Rejects if the files
   * are corrupt or belong to another node.
   */
  static async open(options: DiskStoreOptions): Promise<DiskStore> {
    const { files, nodeId, isTriedOut, limits, random, warn, afterThisTurn, clock } = options;
    const found = await recover(files, {
      nodeId,
      isTriedOut,
      limits,
      newSuffix: () => randomSuffix(random.next()),
      warn,
      pause: () => new Promise(afterThisTurn),
    });
    if ((await files.list()).includes(SNAPSHOT_TEMPORARY)) await files.remove(SNAPSHOT_TEMPORARY);
    const minLogBytes = options.minLogBytes ?? MIN_LOG_BYTES;
    const log = new WriteAheadLog(files, found.log, 2 * minLogBytes);
    for (let isFirst = true; !(await hasRoom(log.renew())); isFirst = false) {
      if (isFirst) warn('the disk is full: the server starts when it has room');
      await pause(clock, RETRY_MS);
    }
    return new DiskStore({ ...options, minLogBytes }, found, log);
  }

  private constructor(
    options: DiskStoreOptions & { readonly minLogBytes: number },
    found: Recovered,
    log: WriteAheadLog,
  ) {
    const { files, path = '.', limits, clock, random, afterThisTurn, minLogBytes, warn, onCommit } = options;
    const { windowMs, onceWindowMs = Infinity } = limits;
    this.#options = options;
    this.memory = { scope: 'server', windowMs, onceWindowMs };
    this.#counters = found.counters;
    const turn = (): Promise<void> => new Promise(afterThisTurn);
    this.largest = largestAmong((prefix) => slicesOf(this.nodeId, this.#counters, prefix, turn));
    this.#idempotencyRecords = found.idempotencyRecords;
    this.#visitors = found.visitors;
    // The log's clock starts only now, because no retry could be answered while `open` waited for the disk.
    this.#logAheadMs = found.nowMs - Math.floor(options.pauses.runningMs());
    this.#log = log;
    const { counters, idempotencyRecords, visitors } = found;
    const shared = { counters, idempotencyRecords, visitors, log, clock, nowMs: () => this.#nowMs() };
    this.#rescue = new Rescue({ files, path, counters, backup: () => this.#backup(), clock, random, warn });
    this.#snapshotter = new Snapshotter({
      ...shared,
      files,
      snapshotBytes: found.snapshotBytes,
      minLogBytes,
      warn,
      onFailure: (error) => this.#fail(error),
      onWritten: () => this.#rescue.discard(),
    });
    this.#warnOfRoom = roomWarning(clock, warn);
    this.#warnOfRoom(this.#usedRoom());
    this.#groupCommit = new GroupCommit({
      ...shared,
      afterThisTurn,
      onCommit: ({ increments }, durationMs) => {
        this.#snapshotter.changed();
        this.#warnOfRoom(this.#usedRoom());
        onCommit(increments, durationMs);
      },
      onFailure: (error) => this.#fail(error),
      onStall: () => this.#stop(new Error(`no response for ${DISK_TIMEOUT_MS / 1000} s`), 'does not respond'),
      onResponse: () => this.#resume('the disk responds again'),
    });
    const pending = this.#groupCommit;
    const { isCopy } = found;
    this.#ownIdentity = new OwnIdentity({ log, groupCommit: pending, counters, isCopy, random, warn });
    this.#view = {
      identity: () => this.identity,
      counters: () => pending.counters,
      stateOf: (key) => pending.stateOf(key),
      hasVisitor: (hash) => pending.hasVisitor(hash),
      keptVisitors: () => pending.keptVisitors,
      visitOf: (hash, isView) => visitors.entryOf(hash, isView, this.#nowMs()),
      recordOf: (id) => pending.idempotencyRecordOf(id)?.record,
      fingerprintOf: (id) => pending.idempotencyRecordOf(id)?.record.fingerprint,
      removedOwners: (valid) => idempotencyRecords.removedOwners(valid, this.#nowMs()),
      hasClientOf: (id) => idempotencyRecords.hasClientOf(id),
      isDone: (id) => idempotencyRecords.isDone(id),
      hasRoomForRecord: () => pending.hasRoomForIdempotencyRecord(),
    };
    if (found.isSnapshotBehind) this.#snapshotter.changed();
  }

  get nodeId(): string {
    return this.identity.nodeId;
  }

  get replicaId(): string {
    return this.#ownIdentity.replicaId;
  }

  /**
   * The name by which clients address retries to this server. It is a hash of the replica id at the time of first use,
   * and stays the same for the rest of this run even if the replica id changes.
   */
  get disk(): string {
    return (this.#disk ??= shortHash(this.replicaId));
  }

  isFor(disk: string, id: string): boolean {
    return (
      disk === this.disk ||
      [...this.identity.earlier.keys()].some((earlier) => disk === shortHash(earlier)) ||
      // `earlier` omits ids that nothing was counted under, and ids from before the directory was copied. A stored
      // record of the request also proves that it was meant for this disk.
      this.#idempotencyRecords.get(id, this.#nowMs()) !== undefined
    );
  }

  /** The present replica id, and earlier ones. */
  get identity(): Identity {
    return this.#ownIdentity.current;
  }

  /** The counters as they are on the disk. */
  get counters(): Counters {
    return this.#counters;
  }

  /** Set when the disk has failed, or the directory is missing or replaced. The store then serves only reads. */
  get failure(): ApiError | undefined {
    return this.#groupCommit.failure;
  }

  /** Whether the disk has not responded to a write in time. That write may still take effect. */
  get isStalled(): boolean {
    return this.#groupCommit.isStalled;
  }

  get statistics(): Health {
    const { failure } = this;
    return {
      isWritable: failure === undefined,
      fault: failure && { code: 'read-only', message: failure.message },
      counters: this.#counters.size,
      idempotencyRecords: this.#idempotencyRecords.size,
      roomUsedByVisitors: this.#usedRoom(),
      visitors: this.#visitors.size,
      logBytes: this.#log.bytes,
      snapshots: this.#snapshotter.written,
    };
  }

  async increment(increments: readonly Increment[], sent?: Idempotency): Promise<Counted> {
    const { nodeId } = this;
    const idempotency = sent && withFirstId(this.#view, sent);
    const retry = idempotency && retryOf(this.#view, increments, idempotency);
    if (idempotency !== undefined && retry !== undefined) {
      await this.#groupCommit.idempotencyRecordOf(idempotency.id)?.batch?.committed;
      return { nodeId, values: retry.values, hasCounted: retry.hasCounted };
    }
    if (this.refusal !== undefined) throw this.refusal;
    this.#ownIdentity.leaveAbandonedId();
    // A full server may commit nothing for hours, so a request that will be refused has to cause the warning too.
    this.#warnOfRoom(this.#usedRoom());
    const decided = increment(this.#view, withHashes(increments), this.#options.limits);
    const { states, values, hasCounted } = decided;
    const bounded: string[] = [];
    for (const [key, state] of states) if (isBounded(state)) bounded.push(key);
    if (bounded.length > 0 && this.otherMembers?.exist) throw this.otherMembers.refusalOfIncrement(bounded);
    const counted = hasCounted.filter(Boolean).length;
    if (counted === 0 && idempotency === undefined) {
      await this.#groupCommit.newestBatch?.committed;
      return { nodeId, values, hasCounted };
    }
    const batch = this.#groupCommit.openBatch();
    batch.add(decided, counted);
    if (idempotency !== undefined) {
      const { id, fingerprint } = idempotency;
      const kept = valuesToKeep(increments, values, hasCounted);
      batch.remember(id, { fingerprint, values: kept, timeMs: this.#nowMs() });
      this.#idempotencyRecords.expect(id, this.#nowMs());
    }
    await batch.committed;
    return { nodeId, values, hasCounted };
  }

  async merge(key: string, shown: GCounter, source?: string): Promise<NamedCounter> {
    if (this.refusal !== undefined) throw this.refusal;
    const { nodeId, otherMembers } = this;
    const owner = this.#plainOwner;
    const held = nodesOf(this, this.#groupCommit.stateOf(key) ?? zero);
    const theirs = { nodes: shown, source };
    checkSources(nodeId, key, { nodes: held, source: sourceOf(nodeId, owner, key, held) }, theirs);
    const isOutgrown = outgrowsCopy(this.identity, held, theirs);
    const parts = withOwnName(this.identity, owner, key, shown);
    if (parts.has(LOWER_BOUND) && otherMembers?.exist) return this.#mergeInCluster(key, parts, otherMembers);
    const isTakingOver = isSourceOf(nodeId, source) && this.#ownIdentity.isPlainAndUnused();
    const state = this.#merge(key, parts, this.#options.limits.maxNodes, isTakingOver ? source : undefined);
    if (isOutgrown) {
      noteOutgrown(this.identity, [[nodeId, key]]);
      this.#groupCommit.batchOf(key)?.outgrown.push([nodeId, key]);
    }
    return this.#whenStored(key, state);
  }

  /** Merges parts with a lower bound, and stores a total in place of that bound (see cluster/lower-bounds.ts). */
  async #mergeInCluster(key: string, parts: GCounter, members: OtherMembers): Promise<NamedCounter> {
    const incomplete = this.#differenceFor(key, parts).size > 0 ? await members.collect(key) : undefined;
    if (this.refusal !== undefined) throw this.refusal;
    const difference = this.#differenceFor(key, parts);
    if (difference.size > 0 && incomplete !== undefined) throw incomplete;
    const totals = new Map([...parts].filter(([name]) => name !== LOWER_BOUND));
    // The total `DIFFERENCE` may exceed `--max-nodes`, because that limit does not count the bound that it replaces.
    return this.#whenStored(key, this.#merge(key, mergeParts(totals, difference), Infinity));
  }

  /**
   * Returns the total that has the effect of the lower bound in `parts`, or none if that bound would not raise the value.
   * Throws an ApiError if the merge exceeds a limit. Changes nothing.
   */
  #differenceFor(key: string, parts: GCounter): GCounter {
    const before = this.#groupCommit.stateOf(key) ?? zero;
    const { state } = merge(this.#view, key, parts, this.#options.limits, () => this.#ownIdentity.next());
    return differenceUpTo(state, state.lowerBound > before.lowerBound ? state.lowerBound : 0);
  }

  async #whenStored(key: string, state: CounterState): Promise<NamedCounter> {
    await this.#groupCommit.batchOf(key)?.committed;
    return namedCounter(this.nodeId, key, state);
  }

  sourceOf({ key, nodes }: NamedCounter): string | undefined {
    return sourceOf(this.nodeId, this.#plainOwner, key, nodes);
  }

  /**
   * Merges totals from a peer, skipping the counters that cannot be merged. Resolves when the rest is on the disk, with
   * the first error if there was one. `--max-nodes` does not apply, because the peer has already acknowledged these
   * totals.
   */
  async mergeAll(totals: Totals): Promise<ApiError | undefined> {
    let first: ApiError | undefined;
    for (const [key, parts] of totals) {
      try {
        this.#merge(key, parts, Infinity);
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        first ??= error;
      }
    }
    await this.#groupCommit.newestBatch?.committed;
    return first;
  }

  async raiseTo(key: string, lowerBound: number): Promise<number> {
    const value = this.#groupCommit.stateOf(key)?.value ?? 0;
    if (lowerBound > value) return (await this.merge(key, new Map([[LOWER_BOUND, lowerBound]]))).value;
    await this.#groupCommit.batchOf(key)?.committed;
    return value;
  }

  read(key: string): Promise<NamedCounter> {
    return Promise.resolve(namedCounter(this.nodeId, key, this.#counters.get(key) ?? zero));
  }

  list(prefix: string, after: string | undefined, limit: number): Promise<readonly NamedCounter[]> {
    return Promise.resolve(listPage(this.nodeId, this.#counters, prefix, after, limit));
  }

  changesAfter(position: number | undefined, prefix: string, limit: number): Promise<Changes> {
    return Promise.resolve(changesAfter(this.nodeId, this.#counters, position, prefix, limit));
  }

  backup(): AsyncGenerator<Buffer, void, void> {
    return this.#backup(this.#options.clock);
  }

  #backup(clock?: Clock): AsyncGenerator<Buffer, void, void> {
    const { counters } = this;
    const identity = { ...this.identity, plainOwner: this.#plainOwner };
    const [idempotencyRecords, visitors] = [this.#idempotencyRecords, this.#visitors];
    const original = { identity, counters, idempotencyRecords, visitors, nowMs: () => this.#nowMs() };
    return backupOf(original, clock);
  }

  health(): Promise<Health> {
    return Promise.resolve(this.statistics);
  }

  /**
   * Switches to a random replica id, unless this disk already has one. Resolves when the id is on the disk, and rejects
   * with an ApiError if the disk fails.
   */
  useRandomReplicaId(): Promise<void> {
    return this.#ownIdentity.useRandom();
  }

  /**
   * Whether the replica id is still the one that was found on the disk at the start. If so, and the disk was rolled
   * back, peers may hold larger totals for it.
   */
  get hasInheritedReplicaId(): boolean {
    return this.#ownIdentity.isInherited(this.identity);
  }

  /** Whether a replica id that this run has chosen is on the disk, so that a later run cannot return to the inherited id. */
  get hasStoredNewReplicaId(): boolean {
    return !this.#ownIdentity.isInherited(this.#log.identity);
  }

  /**
   * Switches to a new random replica id. Resolves when the id is on the disk, and rejects with an ApiError if that
   * fails.
   */
  renewReplicaId(): Promise<void> {
    return this.#ownIdentity.renew();
  }

  /**
   * Commits all pending operations and writes the snapshot, unless the disk does not respond. Do not use the store
   * afterwards.
   */
  async close(): Promise<void> {
    this.#isClosing = true;
    await this.#groupCommit.idle();
    const entries = this.#counters.size + this.#visitors.size + this.#idempotencyRecords.size;
    const timeoutMs = DISK_TIMEOUT_MS + (this.isStalled ? 0 : entries / CLOSED_PER_MS);
    await within(this.#options.clock, timeoutMs, this.#end(), () => {
      const error = new Error(`no response for ${Math.round(timeoutMs / 1000)} s`);
      if (this.#directoryError !== undefined) this.#reportUnsaved(error);
      else if (this.failure === undefined) this.#stop(error, 'does not respond');
    });
    this.#retry?.cancel();
  }

  async #end(): Promise<void> {
    await this.#repair;
    const isSnapshotDue = await this.#snapshotter.stop();
    // An idle server leaves a missing or replaced directory alone, because that can be a deliberate reset.
    const isDamaged = this.#snapshotter.damage() !== undefined && (await this.#log.isInPlace());
    // The operator may have freed space since the last attempt, and the snapshot needs a log that can be written.
    if (isDamaged && this.#log.failure !== undefined) await this.#repairLog();
    if (isSnapshotDue || isDamaged || this.#directoryError !== undefined) await this.#saveAtStop();
    if (this.failure !== undefined || this.#log.failure !== undefined) return;
    try {
      // Record the time, so that idempotency records and visitors continue to age from this point at the next start.
      if (this.#idempotencyRecords.size + this.#visitors.size > 0)
        await this.#log.append({ timeMs: this.#nowMs() });
      await this.#log.close();
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Writes the last snapshot. If the log may not have all counts, as in a missing directory, logs whether they are saved. */
  async #saveAtStop(): Promise<void> {
    const { path = '.', warn } = this.#options;
    const found = await this.#log.prepareLastSnapshot();
    const problem = found ?? this.#directoryError;
    try {
      await this.#snapshotter.writeNow();
      if (problem !== undefined)
        warn(
          `stopping with all counts saved in the data directory ${path}, which was found ${problem.kind} during this run`,
        );
    } catch (error) {
      const loss = error instanceof DirectoryError ? error : problem;
      if (loss !== undefined) return this.#rescueAtStop(loss);
      const damage = this.#snapshotter.damage();
      if (this.#log.failure !== undefined || damage !== undefined) this.#fail(this.#log.failure ?? error);
      if (damage === undefined) this.#snapshotter.warnOf(error);
      else this.#reportUnsaved(new Error(damage));
    }
  }

  async #rescueAtStop(loss: DirectoryError): Promise<void> {
    const { warn } = this.#options;
    if (this.#counters.size === 0)
      return warn(
        `stopping with no counts to save: the data directory was found ${loss.kind}, and keeps any counts that it has`,
      );
    this.#fail(loss);
    // A deleted segment takes up space for as long as it is open, and the rescue may need that space.
    await this.#log.close().catch(() => {});
    await this.#rescue.save().then(
      ({ path }) =>
        warn(`stopping with all counts saved in ${path}, because the data directory was found ${loss.kind}`),
      (error: unknown) => this.#reportUnsaved(error),
    );
  }

  #reportUnsaved(error: unknown): void {
    this.#options.onFailure(
      error,
      'stopping, and the counts were not saved at this stop: keep what is left of the data directory, and any backup or rescued file',
    );
  }

  /**
   * Adds the merged counter to the open batch if it changes. If the merge has a total under this directory's unused plain
   * node id, the directory takes over `source` (see plain-totals.ts). Throws an ApiError.
   */
  #merge(key: string, parts: GCounter, maxNodes: number, source?: string): CounterState {
    // A merge can move this server's increments from an earlier replica id to the present one. If the present id is
    // abandoned, a larger total for that id would hide them.
    this.#ownIdentity.leaveAbandonedId();
    const limits = { maxCounters: this.#options.limits.maxCounters, maxNodes };
    const { state, changes, isNew, identity } = merge(this.#view, key, parts, limits, () =>
      this.#ownIdentity.next(),
    );
    if (changes.size === 0) return state;
    if (identity !== undefined) {
      const past = this.replicaId;
      const plainOwner = source === undefined ? identity.plainOwner : { source, outgrown: new Set<string>() };
      this.#ownIdentity.changeTo({ ...identity, plainOwner });
      this.#options.warn(
        `received a larger total for this server's replica id ${past} than its disk holds, as happens after a rollback: continuing as ${this.replicaId}`,
      );
    }
    const batch = this.#groupCommit.openBatch();
    batch.set(key, state, changes);
    if (isNew) batch.newCounters++;
    batch.outgrown.push(...outgrow(this.identity, key, changes.keys()));
    return state;
  }

  get #plainOwner(): PlainOwner | undefined {
    return plainOwnerOf(this.identity, this.#log.directory);
  }

  #usedRoom(): number {
    this.#visitors.trim(this.#nowMs());
    return usedRoom(this.#visitors, this.#options.limits);
  }

  /**
   * Returns the time on the log's clock, by which idempotency records and visitors age. This clock advances only while
   * the store is open and the process is not paused. It has no relation to the system clock.
   */
  #nowMs(): number {
    return this.#logAheadMs + Math.floor(this.#options.pauses.runningMs());
  }

  /**
   * Makes the store read-only, and schedules a repair. Until the repair succeeds, a further error is only reported if the
   * operator has to do something else: the directory has become missing or replaced, or is back but on a full disk.
   */
  #fail(error: unknown): void {
    const isFirst = this.#retry === undefined;
    if (error instanceof DirectoryError) {
      this.#loseDirectory(error);
    } else if (isFirst || (this.#directoryError !== undefined && isFull(error))) {
      this.#directoryError = undefined;
      this.#stop(error, isFull(error) ? 'is full' : 'has failed');
    }
    // If the directory is missing or replaced, memory may hold the only copy of the counts. A repair is tried at once,
    // because it succeeds if a complete copy has taken the log's place. Any further failure rescues the counts.
    if (isFirst) this.#repairLater(error instanceof DirectoryError ? 0 : RETRY_MS);
    else if (this.#directoryError !== undefined && !this.#isClosing) this.#rescue.keepSaved();
  }

  /** Makes the store read-only because its directory is missing or replaced. */
  #loseDirectory(error: DirectoryError): void {
    const isNew = error.kind !== this.#directoryError?.kind;
    this.#directoryError = error;
    if (isNew) this.#groupCommit.fail(new ApiError('read_only', error.message));
    // The advice would come too late for a server that is stopping, which saves its counts and logs the result instead.
    if (isNew && !this.#isClosing) this.#options.onFailure(error, error.message);
  }

  /** Makes the store read-only. `why` completes the sentence "the disk …" in the error that clients get. */
  #stop(error: unknown, why: 'is full' | 'has failed' | 'does not respond'): void {
    const code = why === 'is full' ? 'no_space' : 'read_only';
    const failure = new ApiError(code, `the disk ${why}: nothing is stored until it works again`);
    this.#groupCommit.fail(failure);
    this.#options.onFailure(error, failure.message);
  }

  #repairLater(delayMs = RETRY_MS): void {
    this.#retry = this.#options.clock.after(delayMs, () => {
      if (!this.#isClosing) this.#repair = this.#repairLog();
    });
  }

  /**
   * Tries to make the write-ahead log usable again, and resumes if that works. The counters need no repair, because
   * memory holds only changes that were committed.
   */
  async #repairLog(): Promise<void> {
    try {
      await this.#log.renew();
    } catch (error) {
      this.#fail(error);
      // A stop reports the damage itself, because the advice to take a backup would come too late. In a missing or
      // replaced directory, every file seems damaged, and `#fail` has already reported the real cause.
      const mayAdvise = !this.#isClosing && this.#directoryError === undefined;
      const damage = mayAdvise ? this.#snapshotter.damage() : undefined;
      if (damage !== undefined) this.#snapshotter.warnOfDamage(damage, 'a repair of the log', error);
      this.#repairLater();
      return;
    }
    this.#retry = undefined;
    this.#resume(this.#directoryError === undefined ? 'the disk works again' : 'the data directory is back');
    this.#directoryError = undefined;
    void this.#snapshotter.replaceDamagedFiles();
  }

  /**
   * Accepts increments again after a failure. A change of replica id that did not reach the disk is undone, and then
   * repeated with another id.
   */
  #resume(why: string): void {
    this.#ownIdentity.returnToStored();
    this.#groupCommit.resume();
    this.#options.warn(`${why}: increments are stored again`);
    // An increment would repeat the change too, but a restart before then would forget it. The change waits for this
    // turn to end, because the group commit may still be finishing a stalled write.
    this.#options.afterThisTurn(() => {
      if (!this.#isClosing) this.#ownIdentity.leaveAbandonedId();
    });
  }
}

/** Resolves with true if the write succeeds, and with false if the disk is full. Rejects for any other error. */
async function hasRoom(write: Promise<void>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (isFull(error)) return false;
    throw error;
  }
}
