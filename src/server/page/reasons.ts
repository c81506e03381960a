/**
 * Explains a failed request to the person at the page. The server's own messages are written for programmers.
 *
 * The reasons are in the past tense, so that a message about an attempt stays true when the server has recovered.
 */
import { ApiError } from './api.ts';

const BUSY = 'the server was busy';
const INVALID_NAME = 'keys are limited to 256 bytes, without control characters';

const REASONS: Readonly<Record<string, string>> = {
  forbidden: 'the token did not permit it',
  foreign_origin: "the page's address was not in --allow-origin",
  invalid_key: INVALID_NAME,
  invalid_prefix: INVALID_NAME,
  no_space: "the server's storage was full",
  overflow: 'the value would be too large',
  read_only: "the server's disk had failed",
  removed: 'the server had left its cluster',
  starting: 'the server was starting',
  too_many_counters: 'the server had reached --max-counters',
  too_many_idempotency_keys: BUSY,
  too_many_requests: BUSY,
  unauthorized: 'the server required a valid token',
  unavailable: 'the server, a peer or etcd was unavailable',
  unknown_outcome: "the server's storage failed",
};

/** Returns a clause that can follow "because". `amount` is that of the refused increment, if the request was one. */
export function reasonOf(error: unknown, amount = 1): string {
  if (!(error instanceof ApiError)) return 'the server did not answer';
  // A token can limit amounts, and the error code does not say whether that limit was the cause.
  if (error.code === 'forbidden' && amount > 1)
    return 'the token did not permit this key, or an amount this large';
  return REASONS[error.code ?? ''] ?? `the server answered with error ${error.status}`;
}
