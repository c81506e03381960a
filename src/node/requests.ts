/**
 * Tracks the client requests that a counter has not answered yet, and limits their number and their duration.
 *
 * Maelstrom distinguishes two kinds of error. A definite error promises that the request has had no effect and never
 * will. An indefinite error, such as `timeout`, promises nothing. This file makes sure that an add which may still
 * reach the store never fails with a definite error.
 */
import type { ErrorName } from '../common/error-codes.ts';
import type { Clock } from '../common/runtime/clock.ts';

/** The maximum number of unanswered requests. Further requests fail at once with `temporarily-unavailable`. */
export const MAX_OPEN_REQUESTS = 100_000;

/** The reason why a request failed. The client receives the message, and the error code that belongs to `kind`. */
export class RequestError extends Error {
  readonly kind: ErrorName;

  constructor(kind: ErrorName, message: string) {
    super(message);
    this.kind = kind;
  }
}

/**
 * A client's request, with the functions that settle its promise. Only the first `resolve` or `reject` has an effect.
 */
export interface OpenRequest<Result> {
  /** Set by the counter while this add is part of a message that has been sent, and that the store may still apply. */
  mayTakeEffect: boolean;
  resolve(result: Result): void;
  /** Fails the request. If `mayTakeEffect` is set, a RequestError is replaced by the indefinite error `timeout`. */
  reject(error: unknown): void;
}

export class OpenRequests {
  readonly #clock: Clock;
  readonly #deadlineMs: number;
  /**
   * The time at which each open request expires. A Map keeps the order of insertion, so the first entry expires first.
   */
  #expiries = new Map<OpenRequest<unknown>, number>();
  /** Whether `#expire` is scheduled. One timer serves all requests, because a timer for each is much slower. */
  #hasTimer = false;

  constructor(clock: Clock, deadlineMs: number) {
    this.#clock = clock;
    this.#deadlineMs = deadlineMs;
  }

  /**
   * Opens a request for the promise that `resolve` and `reject` belong to. The request fails by itself unless it is
   * answered within the deadline. `onSettled` runs as soon as it succeeds or fails. Throws a RequestError if too many
   * requests are open.
   */
  open<Result>(
    resolve: (result: Result) => void,
    reject: (error: unknown) => void,
    onSettled: () => void,
  ): OpenRequest<Result> {
    if (this.#expiries.size >= MAX_OPEN_REQUESTS) {
      throw new RequestError('temporarily-unavailable', `${MAX_OPEN_REQUESTS} requests are waiting`);
    }
    const request: OpenRequest<Result> = {
      mayTakeEffect: false,
      resolve: (result) => {
        if (this.#remove(request)) onSettled();
        resolve(result);
      },
      reject: (error) => {
        if (this.#remove(request)) onSettled();
        const isUncertain = request.mayTakeEffect && error instanceof RequestError;
        reject(isUncertain ? new RequestError('timeout', error.message) : error);
      },
    };
    this.#expiries.set(request, this.#clock.nowMs() + this.#deadlineMs);
    if (!this.#hasTimer) this.#expire();
    return request;
  }

  /** Fails all open requests. */
  close(): void {
    const error = new RequestError('temporarily-unavailable', 'the node is stopping');
    for (const request of this.#expiries.keys()) request.reject(error);
  }

  /** Forgets a request, and returns whether it was still open. */
  #remove(request: OpenRequest<unknown>): boolean {
    const wasOpen = this.#expiries.delete(request);
    // Start afresh when possible. In V8, a long-lived Map whose entries keep changing slows down garbage collection.
    if (this.#expiries.size === 0) this.#expiries = new Map();
    return wasOpen;
  }

  /** Fails the requests whose deadline has passed, and schedules itself for the next deadline. */
  #expire(): void {
    this.#hasTimer = false;
    for (const [request, expiryMs] of this.#expiries) {
      const leftMs = expiryMs - this.#clock.nowMs();
      if (leftMs > 0) {
        this.#hasTimer = true;
        this.#clock.after(leftMs, () => this.#expire());
        return;
      }
      request.reject(new RequestError('temporarily-unavailable', `no reply within ${this.#deadlineMs} ms`));
    }
  }
}
