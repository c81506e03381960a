/**
 * Maps each error code to its HTTP status, its description and its response headers.
 *
 * The descriptions are Markdown for the OpenAPI document. A test checks that docs/http-api.md has the same ones.
 */
import type { ApiError, ErrorCode, StoreErrorCode } from '../store/api-error.ts';

type Headers = Readonly<Record<string, string>>;

export const errors: Readonly<Record<ErrorCode, readonly [status: number, when: string, headers?: Headers]>> =
  {
    // Close the connection, because whatever follows an invalid request is probably not valid HTTP either.
    bad_request: [
      400,
      'the request is not valid HTTP, or does not have exactly one `Host`',
      { connection: 'close' },
    ],
    body_too_large: [413, 'the body is longer than 64 KiB, or than a merge can be'],
    expectation_failed: [417, 'the request expects something other than 100-continue'],
    forbidden: [403, 'the token is restricted, and does not permit this'],
    foreign_origin: [403, 'a page of another origin may not do this'],
    head_too_large: [431, 'the request line and headers are longer than 16 KiB'],
    idempotency_key_reused: [422, 'this key came with another request, or its client knows the outcome'],
    internal: [500, 'a bug in the server; the log has the stack'],
    invalid_amount: [
      400,
      'an amount is not a whole number from 1 to 2^53 − 1, or the query and the body differ',
    ],
    invalid_body: [400, 'the body is not an object, or has an unknown field'],
    invalid_count: [400, '`count` is not a whole number from 0 to 2^53 − 1'],
    invalid_cursor: [400, '`cursor` is not that of a page, or comes with another `order`'],
    invalid_floor: [400, '`floor` is not a whole number from 0 to 2^53 − 1'],
    invalid_id: [400, '`id` is not an address'],
    invalid_idempotency_key: [400, 'the idempotency key is empty, too long, not ASCII, or doubled'],
    invalid_increments: [400, '`increments` is not a list with at least one element'],
    invalid_json: [400, 'the body is not JSON in UTF-8'],
    invalid_key: [400, 'a key is empty, too long, has control characters, or differs from the path'],
    invalid_label: [400, 'a label is empty, too long, or has control characters'],
    invalid_limit: [400, '`limit` is not a whole number from 1 to 1000'],
    invalid_nodes: [400, '`nodes` is not an object of totals, or has an impossible name'],
    invalid_order: [400, '`order` is not `key`, `value` or `balance`'],
    invalid_prefix: [400, 'a prefix is too long, or has control characters'],
    invalid_query: [400, 'the query asks for a reset or a period, which a counter does not have'],
    method_not_allowed: [405, 'the path takes another method; see `Allow`'],
    no_peer: [403, 'a message to `/peer` is not from a peer'],
    no_space: [503, 'the disk or etcd is full: reads work, nothing is stored', { 'retry-after': '10' }],
    not_a_peer: [409, 'the server at this address cannot be a peer; the message says why'],
    not_found: [404, 'there is no such path'],
    not_json: [415, 'the content type is not `application/json`, nor a form where forms are accepted'],
    not_local: [403, 'without a token, this is accepted from the same machine only'],
    not_supported: [501, 'the store of this server cannot do this'],
    // Close the connection, because a load balancer may send the client's next connection to the right server.
    other_server: [
      421,
      'the idempotency key names another server behind this address',
      { connection: 'close' },
    ],
    overflow: [409, 'a value would pass 2^53 − 1'],
    read_only: [503, 'the disk has failed or hangs: reads work, nothing is stored until it works again'],
    removed: [503, 'the server is out of its cluster: count at another one'],
    starting: [
      503,
      'the server is starting, or joining its cluster; see `Retry-After`',
      { 'retry-after': '1' },
    ],
    timeout: [408, 'the request took too long to arrive'],
    too_many_at_once: [413, 'only from earlier versions on etcd: the request is for more than 60 counters'],
    too_many_counters: [409, 'see `--max-counters`'],
    too_many_idempotency_keys: [
      429,
      'see `--max-idempotency-keys`; new keys are refused rather than old ones forgotten early',
      { 'retry-after': '10' },
    ],
    too_many_nodes: [409, 'see `--max-nodes`'],
    too_many_peers: [409, 'see `--max-peers`'],
    too_many_requests: [
      429,
      'too many requests wait for the store; see `Retry-After`',
      { 'retry-after': '1' },
    ],
    too_many_watchers: [503, 'see `--max-watchers`', { 'retry-after': '10' }],
    unauthorized: [401, 'the token is missing or wrong', { 'www-authenticate': 'Bearer' }],
    unavailable: [503, 'etcd does not answer, or the server is stopping', { 'retry-after': '1' }],
    unknown_host: [421, "the request is for a name that is not known to be the server's; see `--allow-host`"],
    unknown_outcome: [
      503,
      'this may or may not count: the disk failed meanwhile, or etcd did not answer in time',
    ],
    unknown_peer: [404, 'no server is known by this address'],
    unsupported_encoding: [415, 'the body has a `Content-Encoding`', { 'accept-encoding': 'identity' }],
    unsupported_transfer: [501, 'the body has a `Transfer-Encoding` other than `chunked`'],
    unsupported_version: [505, 'the version of HTTP is neither 1.1 nor 1.0'],
  };

/** Returns the HTTP status and headers of the response for an error. */
export function errorStatusOf({ code, details }: ApiError): { status: number; headers: Headers } {
  const [status, , headers = {}] = errors[code];
  const { allow, hasHungUp = false } = details;
  return {
    status: hasHungUp ? 400 : status,
    headers: allow === undefined ? headers : { ...headers, allow },
  };
}

/** The error codes for a store that is overloaded or temporarily unavailable. */
const busy = ['too_many_requests', 'unavailable'] as const;
const write = ['too_many_counters', 'removed', 'read_only', 'unknown_outcome', 'no_space', ...busy] as const;

/**
 * The error codes that each `Store` method can reject with, for the OpenAPI document. Codes for invalid input are
 * declared with the route's parameters instead.
 */
export const storeErrors = {
  increment: ['overflow', 'too_many_at_once', ...write],
  merge: ['overflow', 'too_many_nodes', ...write],
  raiseTo: write,
  read: busy,
  list: ['unavailable'],
  largest: busy,
  changesAfter: busy,
  slots: ['unavailable'],
} as const satisfies Readonly<Record<string, readonly StoreErrorCode[]>>;
