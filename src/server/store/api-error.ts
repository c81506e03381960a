/**
 * Defines the error that refuses a request.
 *
 * It has a code for programs and a sentence for people. Nothing has changed, except perhaps after `unknown_outcome`.
 * It knows nothing of HTTP: src/server/http maps codes to statuses.
 */

export class ApiError extends Error {
  readonly code: ErrorCode;
  readonly details: ErrorDetails;

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}) {
    super(message);
    this.code = code;
    this.details = details;
  }
}

export type ErrorCode = StoreErrorCode | ClusterErrorCode | RequestErrorCode;

/** Details that a caller needs to report an error. */
export interface ErrorDetails {
  /** With `method_not_allowed`: the methods that the path supports. */
  readonly allow?: string;
  /** With `no_peer`: whether the peer hung up before this server read its address. */
  readonly hasHungUp?: boolean;
}

/** Errors of the store of named counters. */
export type StoreErrorCode =
  | 'idempotency_key_reused'
  | 'invalid_nodes'
  /** The engine has no space left. Reads still work. */
  | 'no_space'
  /** The engine never supports this. */
  | 'not_supported'
  | 'overflow'
  /** The store has stopped writing. Reads still work. */
  | 'read_only'
  /** The server has been removed from its cluster. */
  | 'removed'
  /** The server has not started, or not joined its cluster. */
  | 'starting'
  /** Of earlier versions on etcd, whose clients know it: the request has too many counters. */
  | 'too_many_at_once'
  | 'too_many_counters'
  | 'too_many_idempotency_keys'
  | 'too_many_nodes'
  /** Too many requests wait for the engine. */
  | 'too_many_requests'
  /** The engine does not respond. */
  | 'unavailable'
  /** The write may or may not take effect. */
  | 'unknown_outcome';

/** Errors of requests about the cluster, and of its peers' requests. */
type ClusterErrorCode = 'no_peer' | 'not_a_peer' | 'too_many_peers' | 'unknown_peer';

/** Errors in a request itself. */
type RequestErrorCode =
  | 'bad_request'
  | 'body_too_large'
  | 'expectation_failed'
  /** The token is valid but does not permit this. */
  | 'forbidden'
  | 'foreign_origin'
  | 'head_too_large'
  | 'internal'
  | 'invalid_amount'
  | 'invalid_body'
  | 'invalid_count'
  | 'invalid_cursor'
  | 'invalid_floor'
  | 'invalid_id'
  | 'invalid_idempotency_key'
  | 'invalid_increments'
  | 'invalid_json'
  | 'invalid_key'
  | 'invalid_label'
  | 'invalid_limit'
  | 'invalid_order'
  | 'invalid_prefix'
  | 'invalid_query'
  | 'method_not_allowed'
  | 'not_found'
  | 'not_json'
  | 'not_local'
  /** The idempotency key names another disk. */
  | 'other_server'
  | 'timeout'
  | 'too_many_watchers'
  | 'unauthorized'
  | 'unknown_host'
  | 'unsupported_encoding'
  | 'unsupported_transfer'
  | 'unsupported_version';

export const overflow = (key: string): ApiError =>
  new ApiError('overflow', `the value of ${JSON.stringify(key)} would pass 2^53 - 1`);
