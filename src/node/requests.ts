/**
 * Tracks the client requests that a counter has not answered yet, and limits their number and their duration.
 *
 * Maelstrom distinguishes two kinds of error. A definite error promises that the request has had no effect and never
 * will. An indefinite error, such as `timeout`, promises nothing. This file makes sure that an add which may still
 * reach the store never fails with a definite error.
 */
import type { ErrorName } from '../common/error-codes.ts';
import type { Clock } from '../common/runtime/clock.ts';
import { TimeoutQueue } from '../common/runtime/timeout-queue.ts';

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
  readonly #requests: TimeoutQueue<OpenRequest<unknown>>;

  constructor(clock: Clock, deadlineMs: number) {
    this.#requests = new TimeoutQueue(clock, deadlineMs, (request) =>
      request.reject(new RequestError('temporarily-unavailable', `no reply within ${deadlineMs} ms`)),
    );
  }

  /**
   * Opens a request for the promise that `resolve` and `reject` belong to. The request fails by itself unless it is
   * answered within the deadline. `onSettled` runs at each `resolve` or `reject`, but never before this method has
   * returned. Throws a RequestError if too many requests are open.
   */
  open<Result>(
    resolve: (result: Result) => void,
    reject: (error: unknown) => void,
    onSettled: () => void,
  ): OpenRequest<Result> {
    if (this.#requests.size >= MAX_OPEN_REQUESTS) {
      throw new RequestError('temporarily-unavailable', `${MAX_OPEN_REQUESTS} requests are waiting`);
    }
    const settle = (): void => {
      this.#requests.delete(ticket);
      onSettled();
    };
    const request: OpenRequest<Result> = {
      mayTakeEffect: false,
      resolve: (result) => {
        settle();
        resolve(result);
      },
      reject: (error) => {
        settle();
        const isUncertain = request.mayTakeEffect && error instanceof RequestError;
        reject(isUncertain ? new RequestError('timeout', error.message) : error);
      },
    };
    const ticket = this.#requests.add(request);
    return request;
  }

  /** Fails all open requests. */
  close(): void {
    const error = stoppingError();
    for (const request of this.#requests.drain()) request.reject(error);
  }
}

export const stoppingError = (): RequestError =>
  new RequestError('temporarily-unavailable', 'the node is stopping');
