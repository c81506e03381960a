/** The options that can be passed to individual calls of `CounterClient` and `Balance`. */

export interface CallOptions {
  readonly signal?: AbortSignal;
  /** The timeout for this call in milliseconds. It overrides the client's `timeoutMs`. */
  readonly timeoutMs?: number;
}

export interface IncrementOptions extends CallOptions {
  /**
   * Identifies a visitor who should be counted only once, in 1 to 256 bytes. If the server remembers an earlier
   * increment of this counter with the same `once`, the new one is not counted. Either way, the call resolves with the
   * counter's value. All senders share a counter's visitors, so the id of a job must also name its sender and its queue.
   * In a cluster, the call only goes to the first endpoint, and waits while that server is down.
   */
  readonly once?: string;
  /**
   * A unique id for this increment, of 1 to 255 printable ASCII characters. Calls with the same key count once, even
   * from different processes, under the conditions in docs/exact-counts.md. In a cluster, the call only goes to the
   * first endpoint, and waits while that server is down. Use a key if your program can repeat a call within the
   * server's idempotency window, which is ten minutes by default, and `once` for later repeats. The client's own retries
   * are safe without either.
   */
  readonly idempotencyKey?: string;
}
