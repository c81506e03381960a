/**
 * Decides whether the server has refused a request, and explains a failed request to the person at the page. The
 * server's own messages are written for programmers.
 *
 * Only a response in `REFUSALS` proves that an increment has not counted, because a proxy can put anything in place of a
 * lost response. That includes the server's own 404 or 405, if the proxy requests its error page from the server.
 *
 * The reasons are in the past tense, so that a message about an attempt stays true when the server has recovered.
 */
import { ApiError } from './api-error.ts';

const BUSY = 'the server was busy';
const INVALID_NAME = 'keys are limited to 256 bytes, without control characters';

/** The reason for each refusal that the page's requests can get, by status and error code. */
const REFUSALS: Readonly<Record<string, string>> = {
  '400 invalid_key': INVALID_NAME,
  '400 invalid_prefix': INVALID_NAME,
  '401 unauthorized': 'the server required a valid token',
  '403 forbidden': 'the token did not permit it',
  '403 foreign_origin': "the page's address was not in --allow-origin",
  '403 not_local': 'the server had no token, and only served its own machine',
  '409 overflow': 'the value would be too large',
  '409 too_many_counters': 'the server had reached --max-counters',
  '409 too_many_visitors': 'the server had reached --max-visitors',
  '413 body_too_large': INVALID_NAME,
  '421 unknown_host': "the page's host was not in --allow-host",
  '429 too_many_idempotency_keys': BUSY,
  '429 too_many_requests': BUSY,
  '503 no_space': "the server's storage was full",
  '503 read_only': "the server's disk had failed",
  '503 removed': 'the server had left its cluster',
  '503 starting': 'the server was starting',
  '503 unavailable': 'the server, a peer or etcd was unavailable',
};

const refusalOf = ({ status, code }: ApiError): string | undefined => REFUSALS[`${status} ${code}`];

/** Whether the request has certainly changed nothing. */
export const provesRefusal = (error: unknown): boolean =>
  error instanceof ApiError && refusalOf(error) !== undefined;

/** Returns a clause that can follow "because". `amount` is that of the refused increment, if the request was one. */
export function reasonOf(error: unknown, amount = 1): string {
  if (!(error instanceof ApiError)) return 'the server did not answer';
  // A token can limit amounts, and the error code does not say whether that limit was the cause.
  if (error.code === 'forbidden' && amount > 1)
    return 'the token did not permit this key, or an amount this large';
  return refusalOf(error) ?? `the server answered with error ${error.status}`;
}
