/**
 * Keeps a counter's unanswered requests, bounded in number and in time.
 *
 * A request that fails gets the error that is true of it: an add that may yet take effect an indefinite one, all
 * others a definite one.
 */
import type { Clock } from '../common/runtime/clock.ts';
import { TimeoutQueue } from '../common/runtime/timeout-queue.ts';
import { type Client, CounterError } from './interface.ts';

/** How many requests may be open at once; further ones fail. */
export const MAX_OPEN_REQUESTS = 100_000;

export interface OpenRequest {
  /** Its place among the open requests, given by `admit`. */
  ticket: number;
  /** Whether it is an add, and part of something sent that may take effect. */
  sent: boolean;
  readonly client: Client<never>;
}

export class OpenRequests<Request extends OpenRequest> {
  readonly #open: TimeoutQueue<Request>;
  readonly #forget: (request: Request) => void;

  /** Calls `forget` for each request that takes longer than `deadlineMs`, or is still open at `close`. */
  constructor(clock: Clock, deadlineMs: number, forget: (request: Request) => void) {
    this.#forget = forget;
    this.#open = new TimeoutQueue(clock, deadlineMs, (request) =>
      this.#giveUp(request, `no reply within ${deadlineMs} ms`),
    );
  }

  /** Adds a request, or rejects it and returns false. */
  admit(request: Request): boolean {
    if (this.#open.size >= MAX_OPEN_REQUESTS) {
      request.client.reject(
        new CounterError('temporarily-unavailable', `${MAX_OPEN_REQUESTS} requests are waiting`),
      );
      return false;
    }
    request.ticket = this.#open.add(request);
    return true;
  }

  has({ ticket }: Request): boolean {
    return this.#open.has(ticket);
  }

  hasAny(requests: readonly Request[]): boolean {
    return requests.some((request) => this.has(request));
  }

  /** Answers the requests that have not failed before. */
  resolve<Value>(requests: Iterable<Request & { readonly client: Client<Value> }>, value: Value): void {
    for (const request of requests) if (this.#open.delete(request.ticket)) request.client.resolve(value);
  }

  fail(requests: readonly Request[], error: CounterError): void {
    for (const request of requests) {
      if (this.#open.delete(request.ticket))
        request.client.reject(request.sent ? new CounterError('timeout', error.message) : error);
    }
  }

  /** Fails all open requests. */
  close(): void {
    for (const request of this.#open.drain()) this.#giveUp(request, 'the node is stopping');
  }

  #giveUp(request: Request, reason: string): void {
    this.#forget(request);
    request.client.reject(new CounterError(request.sent ? 'timeout' : 'temporarily-unavailable', reason));
  }
}

export { RequestError } from '../common/error-codes.ts';
