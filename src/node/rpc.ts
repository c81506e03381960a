/**
 * Matches the node's own requests with their replies, by message id.
 *
 * It ignores a reply without a waiting request: it is late, repeated or forged.
 */
import type { Clock } from '../common/runtime/clock.ts';
import { TimeoutQueue } from '../common/runtime/timeout-queue.ts';
import type { Body, Message, OutgoingBody } from '../common/message.ts';

interface PendingCall {
  readonly dest: string;
  readonly resolve: (reply: Body) => void;
  readonly reject: (error: Error) => void;
}

export class Rpc {
  readonly #send: (dest: string, body: OutgoingBody) => void;
  /** The message id of the call with ticket 0. */
  readonly #firstId: number;
  readonly #pending: TimeoutQueue<PendingCall>;

  /**
   * Message ids count up from `firstId`. No id may ever be used twice, not even after a restart: an old reply would pass for a
   * new one.
   */
  constructor(
    send: (dest: string, body: OutgoingBody) => void,
    firstId: number,
    clock: Clock,
    timeoutMs: number,
  ) {
    this.#send = send;
    this.#firstId = firstId;
    this.#pending = new TimeoutQueue(clock, timeoutMs, ({ dest, reject }, ticket) =>
      reject(new Error(`no reply from ${dest} to request ${firstId + ticket} within ${timeoutMs} ms`)),
    );
  }

  /** Sends a request and resolves with the body of its reply, an error reply included. Rejects on timeout. */
  call(dest: string, body: OutgoingBody): Promise<Body> {
    return new Promise((resolve, reject) => {
      body.msg_id = this.#firstId + this.#pending.add({ dest, resolve, reject });
      this.#send(dest, body);
    });
  }

  /** Handles the reply to the request `messageId`. */
  receive(messageId: number, { src, body }: Pick<Message, 'src' | 'body'>): void {
    const ticket = messageId - this.#firstId;
    const call = this.#pending.get(ticket);
    if (call === undefined || call.dest !== src) return;
    this.#pending.delete(ticket);
    call.resolve(body);
  }
}
