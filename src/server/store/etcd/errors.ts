/**
 * Classifies the errors of etcd, and converts them into errors for clients.
 *
 * Errors are recognized mainly by their message text, which is the same in etcd 3.4 to 3.6, while the gRPC codes and
 * HTTP statuses differ between versions. appender.ts explains when a write fails with `unknown_outcome`.
 */
import { ApiError } from '../api-error.ts';

/**
 * How the server reacts to each kind of error. After an error marked 'ask another member', the request may have taken
 * effect, or may still do so. After any other error it has not taken effect, with one exception: after `no_space`, it
 * may already have taken effect, but cannot do so later.
 */
const REACTIONS = {
  /** The member did not respond before the timeout. */
  timeout: 'ask another member',
  /** The connection failed or broke. */
  unreachable: 'ask another member',
  /** The member has no leader, is too busy, stopping, or a learner. */
  unavailable: 'ask another member',
  /**
   * This server cannot use the endpoint: their TLS or gateway settings do not match, or the endpoint leads to the wrong
   * cluster. A starting server exits if all endpoints have mismatched settings.
   */
  unusable: 'ask another member',
  /**
   * The request had no valid token: the server has not logged in, the token has expired, or etcd's users have changed.
   */
  expired: 'log in and repeat',
  /** The user name or password is wrong, or the user lacks a permission. */
  unauthenticated: 'refuse',
  /** The lease does not exist. */
  not_found: 'refuse',
  compacted: 'refuse',
  /**
   * The quota is used up: etcd refuses puts until it is compacted, defragmented and disarmed. If space runs out while
   * a transaction is queued, etcd reports this error but executes the transaction.
   */
  no_space: 'refuse',
  /** The members' data differ: etcd refuses changes until the alarm is disarmed. */
  corrupt: 'refuse',
  /** etcd considers the request wrong or too large. */
  invalid: 'refuse',
} as const;

export type EtcdErrorCode = keyof typeof REACTIONS;

export class EtcdError extends Error {
  readonly code: EtcdErrorCode;

  constructor(code: EtcdErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

/** Returns whether the failed request may still take effect. Such a request should be retried at another member. */
export const isIndefinite = ({ code }: EtcdError): boolean => REACTIONS[code] === 'ask another member';

const NO_SPACE =
  'etcd has no space left (alarm NOSPACE): compact it, defragment its members, and disarm the alarm';

const CORRUPT =
  "etcd refuses changes, because its members' data differ (alarm CORRUPT): replace the corrupt member, and disarm the alarm";

const TIMED_OUT = 'etcd did not answer in time';

const UNUSABLE = "this server cannot use the etcd that it reaches (see the server's log)";

/** Returns the reason for a client whose request etcd has not served. `error` is the error that has prevented that, if one is known. */
export const whyUnserved = (error: EtcdError | undefined): string =>
  error?.code === 'unusable' ? UNUSABLE : TIMED_OUT;

export const unavailable = (message: string): ApiError => new ApiError('unavailable', message);

export const unknownOutcome = (why: string): ApiError =>
  new ApiError(
    'unknown_outcome',
    `${why}, so this request may or may not have counted; if it has an Idempotency-Key, it is safe to retry`,
  );

/** Returns the error to send to a client whose request definitely did not take effect because of `error`. */
export function apiErrorOf(error: EtcdError): ApiError {
  if (error.code === 'no_space') return new ApiError('no_space', NO_SPACE);
  if (error.code === 'corrupt') return unavailable(CORRUPT);
  return unavailable(
    isIndefinite(error) ? whyUnserved(error) : `etcd rejected the request: ${error.message}`,
  );
}

/** Converts an EtcdError into an ApiError for a client. Any other error is returned unchanged. */
export const asApiError = (error: unknown): unknown =>
  error instanceof EtcdError ? apiErrorOf(error) : error;

/** Returns an EtcdError as a value, for use with `catch`. Any other error is thrown again. */
export function asEtcdError(error: unknown): EtcdError {
  if (error instanceof EtcdError) return error;
  throw error;
}

interface ErrorPattern {
  readonly pattern: RegExp;
  readonly code: EtcdErrorCode;
  /** Advice for the operator, which is appended to the error message. */
  readonly remedy?: string;
}

/** Patterns for the error messages of etcd. The first pattern that matches determines the error code. */
const MESSAGE_PATTERNS: readonly ErrorPattern[] = [
  { pattern: /invalid auth token|revision of auth store is old|revision in header is old/, code: 'expired' },
  { pattern: /user name is empty/, code: 'expired', remedy: 'see --etcd-user-file' },
  {
    pattern: /authentication failed, invalid user/,
    code: 'unauthenticated',
    remedy: 'changing a password from a pipe or ETCD_USER needs a restart; see --etcd-user-file',
  },
  { pattern: /authentication failed/, code: 'unauthenticated', remedy: 'see --etcd-user-file' },
  {
    pattern: /permission denied/,
    code: 'unauthenticated',
    remedy:
      'the etcd user needs permission to read and write all keys below the prefix in --store; see --etcd-user-file',
  },
  { pattern: /not supported for learner|not capable|cluster version not found/, code: 'unavailable' },
  { pattern: /database space exceeded/, code: 'no_space' },
  { pattern: /corrupt cluster/, code: 'corrupt' },
  { pattern: /has been compacted/, code: 'compacted' },
  // These errors are not retried, because the retry would be just as large.
  {
    pattern: /request is too large|message larger than max/,
    code: 'invalid',
    remedy: "start etcd's members with --max-request-bytes of at least 1048576, or without that flag",
  },
  {
    pattern: /too many operations/,
    code: 'invalid',
    remedy: "start etcd's members with --max-txn-ops of at least 128, or without that flag",
  },
  {
    pattern: /^404 page not found/,
    code: 'unusable',
    remedy:
      'etcd is older than 3.4, or its JSON gateway is off: start it with --enable-grpc-gateway, or enable-grpc-gateway: true in its configuration file',
  },
  {
    pattern: /^CommonName of client/,
    code: 'unusable',
    remedy: 'if etcd has users, the certificate in --etcd-cert must not have a common name (CN)',
  },
];

/**
 * The error codes for messages that match no pattern, by gRPC status code (https://grpc.io/docs/guides/status-codes).
 */
const BY_GRPC_CODE: ReadonlyMap<number, EtcdErrorCode> = new Map([
  [3, 'invalid'],
  [5, 'not_found'],
  [7, 'unauthenticated'],
  [9, 'invalid'],
  [11, 'invalid'],
  [12, 'invalid'],
  [16, 'unauthenticated'],
]);

/** Patterns for the `code` of the errors that Node.js reports when a connection to etcd fails. */
const CONNECTION_FAULTS: readonly ErrorPattern[] = [
  {
    pattern: /^HPE_/,
    code: 'unusable',
    remedy: 'if etcd runs with --listen-client-http-urls, use that address in --store',
  },
  {
    pattern: /ALERT.*(?:CERTIFICATE|UNKNOWN_CA)/,
    code: 'unusable',
    remedy: 'etcd requires a client certificate that it trusts; see --etcd-cert',
  },
  { pattern: /CERT|UNABLE_TO_VERIFY/, code: 'unusable', remedy: 'see --etcd-ca' },
  {
    pattern: /^ECONNRESET|WRONG_VERSION_NUMBER/,
    code: 'unreachable',
    remedy: 'check that --store begins with etcds:// if etcd uses TLS, and with etcd:// if it does not',
  },
];

/** Converts an error message from etcd, and its gRPC status code if there is one, into an EtcdError. */
export function errorOf(text: string, grpcCode = 2): EtcdError {
  const known = MESSAGE_PATTERNS.find(({ pattern }) => pattern.test(text));
  return errorFrom(text, known ?? { code: BY_GRPC_CODE.get(grpcCode) ?? 'unavailable' });
}

/**
 * Converts the error of a failed connection into an EtcdError, with advice if the cause is probably a wrong setting.
 */
export function connectionError(endpoint: string, error: Error): EtcdError {
  const code = 'code' in error ? String(error.code) : '';
  const text = 'reason' in error ? String(error.reason) : error.message;
  return errorFrom(
    `${endpoint}: ${text}`,
    CONNECTION_FAULTS.find(({ pattern }) => pattern.test(code)) ?? { code: 'unreachable' },
  );
}

const errorFrom = (text: string, { code, remedy }: Omit<ErrorPattern, 'pattern'>): EtcdError =>
  new EtcdError(code, remedy === undefined ? text.trim() : `${text.trim()}; ${remedy}`);
