/** Declares the options of single calls, which the client and its balances share. */

export interface CallOptions {
  readonly signal?: AbortSignal;
  /** Replaces the client's `timeoutMs`. */
  readonly timeoutMs?: number;
}

export interface IncrementOptions extends CallOptions {
  /**
   * A text for a visitor, of 1 to 256 bytes. The increment counts unless an earlier one of the counter had the same text
   * within the last days; either way the call resolves with the counter's value. Rejects with `not_supported` if the
   * server cannot do this.
   */
  readonly once?: string;
  /**
   * A text that no other increment has, of 1 to 255 printable ASCII characters. Calls with the same key count once while the
   * server remembers it, also from other processes. The client needs none for its own retries.
   */
  readonly idempotencyKey?: string;
}
