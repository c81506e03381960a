/**
 * Keeps the replica id under which a store on a disk counts, and changes it. new-replica-id.ts says when a change is
 * needed.
 *
 * A new id takes effect at once, and reaches the disk in the same batch as the first increments under it. If the disk
 * fails to store that batch, the store returns to the id in its log. The reason for the change still holds, so that id
 * stays *abandoned*: the change is repeated before anything is counted.
 */
import { carriedOverAs } from '../../../common/crdt/carried-over.ts';
import type { CounterState } from '../../../common/crdt/counter-state.ts';
import {
  copyOf,
  type Identity,
  randomSuffix,
  replicaIdOf,
  withSuffix,
} from '../../../common/crdt/replica-id.ts';
import type { Log } from '../../../common/runtime/log.ts';
import type { Random } from '../../../common/runtime/random.ts';
import type { Counters } from '../counters.ts';
import { decideReplicaId } from '../new-replica-id.ts';
import type { GroupCommit } from './group-commit.ts';
import type { WriteAheadLog } from './write-ahead-log.ts';

interface OwnIdentityOptions {
  readonly log: WriteAheadLog;
  readonly groupCommit: GroupCommit;
  /** The counters as they are on the disk. */
  readonly counters: Counters;
  /** Whether the directory is a copy, and has therefore got a new replica id at the start. */
  readonly isCopy: boolean;
  readonly random: Random;
  readonly warn: Log;
}

export class OwnIdentity {
  readonly #options: OwnIdentityOptions;
  #current: Identity;
  /** The suffix of the replica id that was found on the disk. Undefined for a copy, which gets a new id at once. */
  readonly #inheritedSuffix: number | undefined;
  /** The suffixes of the replica ids that the store has tried to leave. No increment may count under them again. */
  readonly #abandonedSuffixes = new Set<number>();
  #committed: Promise<void> = Promise.resolve();
  /** Set once a counter has been found with a total under the plain node id, because the search can read all counters. */
  #hasCountedPlain = false;

  constructor(options: OwnIdentityOptions) {
    const { log, isCopy } = options;
    this.#options = options;
    this.#current = copyOf(log.identity);
    this.#inheritedSuffix = isCopy ? undefined : log.identity.suffix;
  }

  /** The present replica id, which may not be on the disk yet, and earlier ones. */
  get current(): Identity {
    return this.#current;
  }

  get replicaId(): string {
    return replicaIdOf(this.#current.nodeId, this.#current.suffix);
  }

  /** Whether `identity` has the replica id that was found on the disk at the start. */
  isInherited(identity: Identity): boolean {
    return identity.suffix === this.#inheritedSuffix;
  }

  /** Whether the replica id is the plain node id, and nothing has been counted under it. */
  isPlainAndUnused(): boolean {
    return this.#current.suffix === 1 && !(this.#hasCountedPlain ||= this.#hasCounted());
  }

  /** Like `renew`, but keeps a replica id that is random already. */
  async useRandom(): Promise<void> {
    const decision = decideReplicaId({ kind: 'share', identity: this.#current });
    await (decision === 'renew' ? this.renew() : this.#committed);
  }

  /** Switches to a new random replica id. Resolves when the id is on the disk, and rejects with an ApiError otherwise. */
  async renew(): Promise<void> {
    this.changeTo(this.next());
    await this.#committed;
  }

  /**
   * Returns the identity with a new random replica id. The present id is listed as an earlier one only if it was used.
   */
  next(): Identity {
    const suffix = randomSuffix(this.#options.random.next());
    // Always keep the first random id: an import into etcd may have stored totals under it, and a second import must
    // use the same name.
    const isKept = carriedOverAs(this.#current) === this.replicaId || this.#hasCounted();
    return isKept ? withSuffix(this.#current, suffix) : { ...this.#current, suffix };
  }

  /** Adds a new identity to the open batch. Throws an ApiError if the disk has failed. */
  changeTo(identity: Identity): void {
    // A change that `openBatch` refuses must be repeated too, so the present id is abandoned first.
    this.#abandonedSuffixes.add(this.#current.suffix);
    const batch = this.#options.groupCommit.openBatch();
    this.#current = identity;
    batch.identity = copyOf(identity);
    this.#committed = batch.committed;
  }

  /** Undoes a change of replica id that has not reached the disk. Call this when the disk works again after a failure. */
  returnToStored(): void {
    this.#current = copyOf(this.#options.log.identity);
    this.#committed = Promise.resolve();
  }

  /** Repeats a change of replica id that the disk did not store, because the reason for the change still holds. */
  leaveAbandonedId(): void {
    const { groupCommit, warn } = this.#options;
    if (!this.#abandonedSuffixes.has(this.#current.suffix) || groupCommit.failure !== undefined) return;
    const past = this.replicaId;
    this.changeTo(this.next());
    warn(`the disk did not store a new replica id for ${past}: trying again with ${this.replicaId}`);
  }

  /** Whether this disk has incremented any counter under its present replica id. */
  #hasCounted(): boolean {
    const { counters, groupCommit } = this.#options;
    const { suffix } = this.#current;
    const isOwn = (state?: CounterState): boolean => state?.suffix === suffix && state.own > 0;
    for (const counter of counters.list('')) if (isOwn(counter)) return true;
    return groupCommit.pendingKeys().some((key) => isOwn(groupCommit.stateOf(key)));
  }
}
