/**
 * The error that the client rejects with.
 *
 * `code` is for programs, and `message` for people. An increment may have counted once if the code is `unknown`, or if
 * the error comes from a proxy, as `http_403` does. Otherwise, it has not counted; docs/client.md#errors has the details.
 */

export class CounterError extends Error {
  override readonly name = 'CounterError';
  /**
   * The kind of error. It is one of:
   *
   * - an error code from the server, such as `overflow` or `unauthorized`;
   * - `http_` followed by the status, if the response did not come from a g-counter server;
   * - a code from the client: `unknown`, `unavailable`, `too_many_waiting`, `closed`, `invalid_amount`,
   *   `invalid_key` or `invalid_idempotency_key`.
   */
  readonly code: string;

  constructor(code: string, message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}
