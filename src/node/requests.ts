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

/** A client's request, with the functions that settle its promise. Only the first `resolve` or `reject` has an effect. */
export interface OpenRequest<Result> {
  readonly promise: Promise<Result>;
  /** Set by the counter while this add is part of a message that has been sent, and that the store may still apply. */
  mayTakeEffect: boolean;
  resolve(result: Result): void;
  /** Fails the request. If `mayTakeEffect` is set, a RequestError is replaced by the indefinite error `timeout`. */
  reject(error: unknown): void;
}

export class OpenRequests {
  readonly #clock: Clock;
  readonly #deadlineMs: number;
  readonly #open = new Set<OpenRequest<unknown>>();

  constructor(clock: Clock, deadlineMs: number) {
    this.#clock = clock;
    this.#deadlineMs = deadlineMs;
  }

  /**
   * Opens a request, which fails by itself unless it is answered within the deadline. `onSettled` runs as soon as the
   * request succeeds or fails. Throws a RequestError if too many requests are open.
   */
  open<Result>(onSettled: () => void): OpenRequest<Result> {
    if (this.#open.size >= MAX_OPEN_REQUESTS) {
      throw new RequestError('temporarily-unavailable', `${MAX_OPEN_REQUESTS} requests are waiting`);
    }
    const timer = this.#clock.after(this.#deadlineMs, () =>
      request.reject(new RequestError('temporarily-unavailable', `no reply within ${this.#deadlineMs} ms`)),
    );
    const settle = (): void => {
      timer.cancel();
      if (this.#open.delete(request)) onSettled();
    };
    const { promise, resolve, reject } = withResolvers<Result>();
    const request: OpenRequest<Result> = {
      promise,
      mayTakeEffect: false,
      resolve(result) {
        settle();
        resolve(result);
      },
      reject(error) {
        settle();
        const isUncertain = request.mayTakeEffect && error instanceof RequestError;
        reject(isUncertain ? new RequestError('timeout', error.message) : error);
      },
    };
    this.#open.add(request);
    return request;
  }

  /** Fails all open requests. */
  close(): void {
    const error = new RequestError('temporarily-unavailable', 'the node is stopping');
    for (const request of this.#open) request.reject(error);
  }
}

/** The same as `Promise.withResolvers`, which Node.js 20 lacks. */
function withResolvers<T>(): {
  promise: Promise<T>;
  resolve: (value: T) => void;
  reject: (error: unknown) => void;
} {
  let resolve!: (value: T) => void;
  let reject!: (error: unknown) => void;
  const promise = new Promise<T>((onResult, onError) => {
    resolve = onResult;
    reject = onError;
  });
  return { promise, resolve, reject };
}
