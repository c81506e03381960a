/**
 * Lists etcd's errors, their meanings, and what we do about them.
 *
 * etcd's words are the same in versions 3.4 to 3.6; the gRPC codes and HTTP statuses around them are not.
 */
import { ApiError } from '../api-error.ts';

/**
 * What we do after each error. Having asked another member, we do not know whether the first request has taken effect,
 * or will. After the other errors it has not, except after `no_space`: then it may have, but no longer can.
 */
const REACTIONS = {
  /** No answer in time. */
  timeout: 'ask another member',
  /** The connection failed or broke. */
  unreachable: 'ask another member',
  /** The member has no leader, is too busy, stopping, or a learner. */
  unavailable: 'ask another member',
  /** The member's settings and this server's do not fit. A server that starts stops if all members say so. */
  unusable: 'ask another member',
  /** There was no login yet, it has ended, or etcd's users or roles have changed since. */
  expired: 'log in and repeat',
  /** The user or the password is wrong, or lacks a permission. */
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

/** Whether to ask another member. The request can still take effect, so its outcome is open. */
export const isIndefinite = ({ code }: EtcdError): boolean => REACTIONS[code] === 'ask another member';

const NO_SPACE =
  'etcd has no space left (alarm NOSPACE): compact it, defragment its members, and disarm the alarm';

const CORRUPT =
  "etcd refuses changes, because its members' data differ (alarm CORRUPT): replace the member that is wrong, and disarm the alarm";

export const LATE = 'etcd did not answer in time';

export const unavailable = (message: string): ApiError => new ApiError('unavailable', message);

export const unknownOutcome = (): ApiError =>
  new ApiError(
    'unknown_outcome',
    `${LATE}: this may count or not; with an Idempotency-Key, a retry settles it`,
  );

/** The ApiError for a request that etcd has not executed. */
export function apiErrorOf(error: EtcdError): ApiError {
  if (error.code === 'no_space') return new ApiError('no_space', NO_SPACE);
  if (error.code === 'corrupt') return unavailable(CORRUPT);
  return unavailable(isIndefinite(error) ? LATE : `etcd refuses: ${error.message}`);
}

/** The same for an EtcdError; any other error as it is. */
export const asApiError = (error: unknown): unknown =>
  error instanceof EtcdError ? apiErrorOf(error) : error;

/** Returns an EtcdError as a value, for use with `catch`. Any other error is thrown again. */
export function asEtcdError(error: unknown): EtcdError {
  if (error instanceof EtcdError) return error;
  throw error;
}

interface Saying {
  readonly says: RegExp;
  readonly code: EtcdErrorCode;
  /** What an operator can do. */
  readonly remedy?: string;
}

/** etcd's words. The first that fit count. */
const SAYINGS: readonly Saying[] = [
  { says: /invalid auth token|revision of auth store is old|revision in header is old/, code: 'expired' },
  { says: /user name is empty/, code: 'expired', remedy: 'see --etcd-user-file' },
  { says: /authentication failed/, code: 'unauthenticated', remedy: 'see --etcd-user-file' },
  {
    says: /permission denied/,
    code: 'unauthenticated',
    remedy: 'the user needs to read and write all keys that begin with the prefix; see --etcd-user-file',
  },
  { says: /not supported for learner|not capable|cluster version not found/, code: 'unavailable' },
  { says: /database space exceeded/, code: 'no_space' },
  { says: /corrupt cluster/, code: 'corrupt' },
  { says: /has been compacted/, code: 'compacted' },
  // A retry would be just as large.
  {
    says: /request is too large|message larger than max/,
    code: 'invalid',
    remedy: "start etcd's members with --max-request-bytes of at least 1048576, or without that flag",
  },
  {
    says: /too many operations/,
    code: 'invalid',
    remedy: "start etcd's members with --max-txn-ops of at least 128, or without that flag",
  },
  {
    says: /^404 page not found/,
    code: 'unusable',
    remedy:
      'it is older than 3.4, or its JSON gateway is off: start it with --enable-grpc-gateway, or enable-grpc-gateway: true in its configuration file',
  },
  {
    says: /^CommonName of client/,
    code: 'unusable',
    remedy: 'with users, the certificate of --etcd-cert must have no common name (CN)',
  },
];

/** gRPC codes (https://grpc.io/docs/guides/status-codes) that mean something whatever the words. */
const BY_GRPC_CODE: ReadonlyMap<number, EtcdErrorCode> = new Map([
  [3, 'invalid'],
  [5, 'not_found'],
  [7, 'unauthenticated'],
  [9, 'invalid'],
  [11, 'invalid'],
  [12, 'invalid'],
  [16, 'unauthenticated'],
]);

/** Node.js's codes for connections that fail. */
const CONNECTION_FAULTS: readonly Saying[] = [
  {
    says: /^HPE_/,
    code: 'unusable',
    remedy: 'with --listen-client-http-urls, etcd has its JSON gateway at that address only',
  },
  {
    says: /ALERT.*(?:CERTIFICATE|UNKNOWN_CA)/,
    code: 'unusable',
    remedy: 'it asks for a certificate that it trusts; see --etcd-cert',
  },
  { says: /CERT|UNABLE_TO_VERIFY/, code: 'unusable', remedy: 'see --etcd-ca' },
  {
    says: /^ECONNRESET|WRONG_VERSION_NUMBER/,
    code: 'unreachable',
    remedy: 'a member with TLS is named by etcds://, one without by etcd://',
  },
];

/** The error for what etcd says. */
export function errorOf(text: string, grpcCode = 2): EtcdError {
  const saying = SAYINGS.find(({ says }) => says.test(text));
  return errorFrom(text, saying ?? { code: BY_GRPC_CODE.get(grpcCode) ?? 'unavailable' });
}

/** The error for a connection to etcd that fails. */
export function connectionError(endpoint: string, error: Error): EtcdError {
  const code = 'code' in error ? String(error.code) : '';
  const text = 'reason' in error ? String(error.reason) : error.message;
  return errorFrom(
    `${endpoint}: ${text}`,
    CONNECTION_FAULTS.find(({ says }) => says.test(code)) ?? { code: 'unreachable' },
  );
}

const errorFrom = (text: string, { code, remedy }: Omit<Saying, 'says'>): EtcdError =>
  new EtcdError(code, remedy === undefined ? text.trim() : `${text.trim()}; ${remedy}`);
