/**
 * Declares the counter that nodes share, and its errors.
 */

export interface Counter {
  /**
   * Adds `delta`, a safe integer; whether it may be negative depends on the type of counter. Resolves once the add is
   * certain to be part of every read that begins afterwards, on any node.
   */
  add(delta: number, client: Client<void>): void;
  /**
   * Resolves with the value. It includes every add acknowledged before the call and none that was never invoked; if
   * the counter only grows, it is never less than what a read that ended before the call returned.
   */
  read(client: Client<number>): void;
  /** Rejects all open requests at once. No call may follow. */
  close(): void;
}

/** Waits for an answer. A promise for each request would cost a node an eighth of its time. */
export interface Client<Value> {
  resolve(value: Value): void;
  reject(error: CounterError): void;
}

/** Passes the outcome of a promise to a client. */
export function answer<Value>(client: Client<Value>, promise: Promise<Value>): void {
  promise.then(
    (value) => client.resolve(value),
    (error) => client.reject(error),
  );
}

/**
 * Why a request failed, in the terms of Maelstrom's error table:
 * - `temporarily-unavailable` (definite): it was given up before anything was sent that could make it happen;
 * - `abort` (definite): it is impossible, now and later;
 * - `timeout` (indefinite): it may have happened, or may yet happen.
 */
type CounterErrorKind = 'temporarily-unavailable' | 'abort' | 'timeout';

export class CounterError extends Error {
  readonly kind: CounterErrorKind;

  constructor(kind: CounterErrorKind, message: string) {
    super(message);
    this.kind = kind;
  }
}
