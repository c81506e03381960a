/**
 * Defines the port between the HTTP handlers and the engines.
 *
 * An engine is a folder beside this file that implements `Store` and passes the conformance suite
 * (test/server/store/conformance.ts). Every engine guarantees: acknowledged or visible increments are never lost; retries
 * with the same idempotency key count once; a read includes all writes that were acknowledged before it began; values
 * never fall. Every method can reject with an ApiError; unless that is `unknown_outcome`, nothing has changed.
 */
import type { GCounter } from '../../common/crdt/g-counter.ts';
import type { VisitorLimits } from './visitors.ts';

export interface Store {
  /** The node id of this server; on etcd, the slot that it holds or held last. */
  readonly nodeId: string;
  /** A short name of its disk, which no other disk has. Undefined for engines whose servers share everything. */
  readonly disk?: string;
  /**
   * Whether a request whose idempotency key names a disk is for this server. That is so if its disk has or had the name,
   * or knows the request. Undefined where `disk` is.
   */
  readonly isFor?: (disk: string, id: string) => boolean;
  /** How long, and by which servers, retries are recognized. */
  readonly memory: IdempotencyMemory;
  /**
   * Adds to all of the counters or to none. A retry (same idempotency key and fingerprint) at any server in the scope
   * of `memory` resolves with the same result and adds nothing. Rejects with `overflow`, `too_many_counters`,
   * `too_many_idempotency_keys`, `idempotency_key_reused`, `read_only` or `unknown_outcome`. Rejects with `forbidden`
   * past a `maxAmount`.
   */
  increment(increments: readonly Increment[], idempotency?: Idempotency): Promise<Counted>;
  /**
   * Merges totals by replica id into a counter by taking the larger of each; LOWER_BOUND names a lower bound.
   * Resolves with the merged counter. Rejects with `invalid_nodes`, `overflow`, `too_many_counters`,
   * `too_many_nodes`, `read_only` or `unknown_outcome`.
   */
  merge(key: string, parts: GCounter): Promise<NamedCounter>;
  /** Raises the value of a counter to a lower bound if it is smaller. Resolves with the value. Rejects like `merge`. */
  raiseTo(key: string, lowerBound: number): Promise<number>;
  /** Resolves with a counter. One that was never incremented is 0 and has no totals. */
  read(key: string): Promise<NamedCounter>;
  /**
   * Resolves with the first `limit` counters whose keys begin with `prefix`, after the key `after` if it is given,
   * sorted by the UTF-16 code units of their keys.
   */
  list(prefix: string, after: string | undefined, limit: number): Promise<readonly NamedCounter[]>;
  /**
   * Resolves with the `limit` largest counters whose keys begin with `prefix`, largest first; equal ones in the order
   * of their keys. All values are from one moment after the call, however long the scan takes. Waiting calls with the
   * same arguments share a scan. Rejects with `too_many_requests` if too many others wait; on etcd also with
   * `unavailable`.
   */
  largest(prefix: string, limit: number): Promise<readonly NamedCounter[]>;
  /**
   * Resolves with the first `limit` counters that have changed since a position, or with only the latest position if
   * the given one is undefined or too old. Watchers call this again and again; those with the same position and
   * prefix share a call.
   */
  changesAfter(position: number | undefined, prefix: string, limit: number): Promise<Changes>;
  /**
   * Yields a copy of everything at one moment, for `restoreBackup`, while the store continues. Undefined for engines
   * with backups of their own.
   */
  readonly backup?: () => AsyncGenerator<Buffer, void, void>;
  /** Resolves with the slots of all servers on the same counters. Undefined for engines without slots. */
  readonly slots?: () => Promise<readonly Slot[]>;
  health(): Promise<Health>;
}

/** A counter with everything that merges. */
export interface NamedCounter {
  readonly key: string;
  readonly value: number;
  /** The totals by replica id, in the order of the ids. Each access can build a new map. */
  readonly nodes: GCounter;
  /** 0 if no client has set one. */
  readonly lowerBound: number;
}

export interface Increment {
  readonly key: string;
  /** A positive safe integer. */
  readonly amount: number;
  /** A text for a visitor: further increments of the counter with the same text do not count for some days. */
  readonly once?: string;
  /**
   * The most that the request's token may add to this counter in all. The store checks it, because only the store knows
   * which increments count.
   */
  readonly maxAmount?: number;
}

/** The result of increments. */
export interface Counted {
  /** The node id of the server that first received them. */
  readonly nodeId: string;
  /** The value of each counter after its increment, in the order of the increments. */
  readonly values: readonly number[];
  /** Whether each has counted, in the same order. Undefined if all have. */
  readonly hasCounted?: readonly boolean[] | undefined;
}

/** What a store needs to distinguish a retry from a new request. retries.ts has the rule. */
export interface Idempotency {
  /** The id of the request's record: the idempotency key with its owner. */
  readonly id: string;
  /** A hash of the request's content. A retry has the same fingerprint. */
  readonly fingerprint: string;
  /** Set if the first attempt can have come with another token. Without it, only the record with `id` is looked up. */
  readonly validOwners?: ValidOwners;
}

/** The restricted tokens that a server accepts, as the owners of idempotency keys. */
export interface ValidOwners {
  /** The set never changes. A server that reloads its tokens creates a new set. */
  readonly owners: ReadonlySet<string>;
  /** When a reload last removed a token, on the server's clock; -Infinity if none has since the server started. */
  readonly lastRemovalMs: number;
}

/** Which servers remember idempotency keys, and for how long. */
export interface IdempotencyMemory {
  /** This server only, or every server on the same counters. */
  readonly scope: 'server' | 'store';
  /** At least this long after the first request with a key. */
  readonly windowMs: number;
  /** How long visitors are remembered for `Increment.once`. */
  readonly onceWindowMs: number;
}

/** Positions number the changes of all counters during one run of the process. */
export interface Changes {
  /**
   * Each changed counter with the prefix, once, with its present value, in the order of the latest changes. Undefined
   * if the changes are no longer known: the reader must list the counters.
   */
  readonly counters: readonly ChangedCounter[] | undefined;
  /** After reading `counters`, a reader knows everything up to this position. */
  readonly position: number;
}

export interface ChangedCounter extends NamedCounter {
  /** The position of its latest change. */
  readonly changedAt: number;
}

export interface IdempotencyLimits {
  /** How long a record is kept. */
  readonly windowMs: number;
  /** How many records are kept. Their bytes are bounded in proportion. */
  readonly maxIdempotencyRecords: number;
}

/** The limits that every engine enforces. */
export interface StoreLimits extends IdempotencyLimits, VisitorLimits {
  readonly maxCounters: number;
  /** How many totals a counter can have. */
  readonly maxNodes: number;
}

/** A name that servers on etcd have, one after the other. */
export interface Slot {
  readonly slot: string;
  /** The address of the server that holds it, if any. */
  readonly heldBy: string | undefined;
  /** Whether only earlier versions had the name, and can no longer count under it. */
  readonly isRetired: boolean;
}

export interface Health {
  /** Whether the store accepts increments. */
  readonly isWritable: boolean;
  /** What is wrong, if the store knows. */
  readonly fault?: Fault | undefined;
  readonly counters: number;
  readonly idempotencyRecords: number;
  /** The visitors that are remembered. */
  readonly visitors: number;
  /** The length of the log in bytes. */
  readonly logBytes: number;
  /** Snapshots written since the start. */
  readonly snapshots: number;
}

export interface Fault {
  /**
   * In this order: the disk does not store anything; etcd does not respond; etcd is full, so only reads work; etcd is
   * healthy, but the server waits for its slot, or what earlier versions have stored there is not taken over.
   */
  readonly code: 'read-only' | 'etcd-unavailable' | 'etcd-full' | 'no-slot';
  readonly message: string;
}
