/** Sends requests, and matches each reply to its request by message id. */
import type { Body, Message, OutgoingBody } from '../common/message.ts';
import type { Clock, Timer } from '../common/runtime/clock.ts';

/**
 * Sends one request to a service or another node. Resolves with the body of the reply, even if that is an error reply.
 * Rejects if no reply arrives in time.
 */
export type Call = (dest: string, body: OutgoingBody) => Promise<Body>;

interface PendingCall {
  readonly dest: string;
  readonly resolve: (reply: Body) => void;
  readonly timer: Timer;
}

export class Rpc {
  readonly #send: (dest: string, body: OutgoingBody) => void;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  /** The calls that are waiting for a reply, by message id. */
  readonly #pending = new Map<number, PendingCall>();
  #nextId: number;
  #hasCalled = false;
  #hasReply = false;

  /** Message ids count up from `firstId`. */
  constructor(
    send: (dest: string, body: OutgoingBody) => void,
    firstId: number,
    clock: Clock,
    timeoutMs: number,
  ) {
    this.#send = send;
    this.#nextId = firstId;
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
  }

  /** Whether calls have been made, and none of them has ever received a reply. */
  get isUnanswered(): boolean {
    return this.#hasCalled && !this.#hasReply;
  }

  /** Whether any call has ever received a reply. */
  get hasReply(): boolean {
    return this.#hasReply;
  }

  /** Sends a request. Resolves with the body of the reply, even if that is an error reply, and rejects on timeout. */
  call(dest: string, body: OutgoingBody): Promise<Body> {
    const id = this.#nextId++;
    this.#hasCalled = true;
    return new Promise((resolve, reject) => {
      const timer = this.#clock.after(this.#timeoutMs, () => {
        this.#pending.delete(id);
        reject(new Error(`no reply from ${dest} to request ${id} within ${this.#timeoutMs} ms`));
      });
      this.#pending.set(id, { dest, resolve, timer });
      this.#send(dest, { ...body, msg_id: id });
    });
  }

  /**
   * Resolves the call with message id `id`. A reply that is too late, duplicated or from the wrong sender is ignored.
   */
  receive(id: number, { src, body }: Pick<Message, 'src' | 'body'>): void {
    const call = this.#pending.get(id);
    if (call?.dest !== src) return;
    this.#hasReply = true;
    this.#pending.delete(id);
    call.timer.cancel();
    call.resolve(body);
  }
}
