/**
 * Defines the port to etcd: requests to one of its endpoints.
 *
 * The gateway sends them over HTTP; the simulator answers from a model. Both pass one conformance suite
 * (test/server/store/etcd/conformance.ts).
 *
 * Keys are strings sorted by their UTF-16 code units, as everywhere in this project. On the wire they are CESU-8 (see
 * cesu8.ts), whose bytes have the same order. Revisions are numbers: etcd would have to write for a century to pass
 * 2^53.
 */

export { EtcdError, type EtcdErrorCode, isIndefinite } from './errors.ts';

/** An endpoint's host and port. */
export type Endpoint = string;

/** The most comparisons and the most operations of a transaction: the default of etcd's `--max-txn-ops`. */
export const MAX_OPERATIONS = 128;

/** No transaction is larger. The default of etcd's `--max-request-bytes` is half as much again. */
export const MAX_TXN_BYTES = 1000 * 1024;

export interface Etcd {
  /**
   * Executes `success` if all comparisons hold, and otherwise `failure`, at one revision. Linearizable. At most 128
   * comparisons and 128 operations, no key put twice, 1.5 MiB.
   */
  txn(endpoint: Endpoint, txn: Txn, timeoutMs: number): Promise<TxnResult>;
  /** Grants a lease. Its keys are deleted when it ends. */
  grantLease(endpoint: Endpoint, ttlSeconds: number, timeoutMs: number): Promise<Lease>;
  /** Renews a lease. `ttlSeconds` is 0 if it has ended. */
  keepLeaseAlive(endpoint: Endpoint, id: string, timeoutMs: number): Promise<Lease>;
  /** Ends a lease. One that has already ended is `not_found`. */
  revokeLease(endpoint: Endpoint, id: string, timeoutMs: number): Promise<void>;
  /** Logs in at an endpoint. Requests keep using the previous token until the new one has arrived. */
  logIn(endpoint: Endpoint, timeoutMs: number): Promise<void>;
  /** Returns whether requests to this endpoint carry a token from a login. */
  hasToken(endpoint: Endpoint): boolean;
  /** Closes the connections that are not in use, so that the next request opens a new one. */
  closeIdleConnections(): void;
  /** Returns a member's status, without asking the others. Some versions permit it to administrators only. */
  status(endpoint: Endpoint, timeoutMs: number): Promise<Status>;
}

export interface Txn {
  readonly compare: readonly Compare[];
  readonly success: readonly Operation[];
  readonly failure: readonly Operation[];
}

/** A comparison. A key that does not exist has the modification revision 0. */
export type Compare =
  | { readonly key: string; readonly isAbsent: true }
  | { readonly key: string; readonly value: string }
  /** Holds if the value begins with this text, and is longer. It counts as two comparisons. */
  | { readonly key: string; readonly startsWith: string }
  | { readonly key: string; readonly modRevision: number }
  /** Holds if no key from `key` to `rangeEnd` was put after that revision. Does not notice deletions. */
  | { readonly key: string; readonly rangeEnd: string; readonly notPutAfter: number };

export type Operation =
  | { readonly put: string; readonly value: string; readonly lease?: string }
  /** With `rangeEnd`, all keys up to that one. */
  | { readonly delete: string; readonly rangeEnd?: string }
  | Range;

export interface Range {
  readonly range: string;
  /** The first key after the range; undefined for the key `range` alone. */
  readonly rangeEnd?: string;
  /** The most keys to return, from the first on. */
  readonly limit?: number;
  /** Reads the state at this revision. `compacted` if etcd no longer has it. */
  readonly revision?: number;
  /** Returns empty values. */
  readonly keysOnly?: boolean;
}

export interface TxnResult {
  readonly succeeded: boolean;
  /** Of the member that has answered. */
  readonly clusterId: string;
  /** The store's revision after the transaction. */
  readonly revision: number;
  /** One for each operation of the executed branch. */
  readonly results: readonly OperationResult[];
}

export interface OperationResult {
  /** The entries of a range; empty for other operations. */
  readonly found: readonly KeyValue[];
  /** Whether a range with a limit left keys out. */
  readonly more: boolean;
}

export interface KeyValue {
  readonly key: string;
  readonly value: string;
  readonly modRevision: number;
  /** The id of its lease; undefined without one. */
  readonly lease: string | undefined;
}

export interface Lease {
  readonly id: string;
  readonly ttlSeconds: number;
}

export interface Status {
  readonly version: string;
  /** The store's revision, as known to the member. */
  readonly revision: number;
  readonly dbBytes: number;
  readonly clusterId: string;
  /** The member's id and its leader's; the leader's is `0` if it knows none. */
  readonly memberId: string;
  readonly leaderId: string;
}
