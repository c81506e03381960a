/**
 * Runs a Maelstrom node, without its stdin and stdout.
 *
 * Lines come in through `receive`, messages go out through `send`. The node replies to `init`, passes every other
 * request to its service, and matches replies with its own requests. It never throws, whatever comes in.
 */
import { CounterError } from './interface.ts';
import type { Clock } from '../common/runtime/clock.ts';
import type { Log } from '../common/runtime/log.ts';
import { type Random, uniqueIntegers } from '../common/runtime/random.ts';
import { RequestError, errorCodes } from '../common/error-codes.ts';
import { type Body, type Message, type OutgoingBody, decodeMessage, isMessageId } from '../common/message.ts';
import { Rpc } from './rpc.ts';

/** Handles one type of request: calls `reply` or `fail` of the node, now or later, or throws. */
export type Callback = (request: Message, node: MaelstromNode) => void;
export type Handler = (body: Body) => Promise<OutgoingBody>;

/** Returns a handler that replies with the result of `answer`, or with its error. */
export const replyWith =
  (answer: Handler): Callback =>
  (request, node) =>
    void answer(request.body).then(
      (reply) => node.reply(request, reply),
      (error) => node.fail(request, error),
    );

/** Handles a node's requests, once init has named the node and the others. */
export interface Service {
  readonly handlers: ReadonlyMap<string, Callback>;
  /** Fails all open requests. */
  close(): void;
}

export interface Cluster {
  readonly nodeId: string;
  readonly nodeIds: readonly string[];
  /** Sends a request to another node or a service of the network; see Rpc.call. */
  readonly call: (dest: string, body: OutgoingBody) => Promise<Body>;
}

export interface NodeOptions {
  readonly start: (cluster: Cluster) => Service;
  readonly send: (message: Message) => void;
  readonly rpcTimeoutMs: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

export class MaelstromNode {
  readonly #options: NodeOptions;
  /** Undefined until init. */
  #self: { readonly nodeId: string; readonly rpc: Rpc; readonly service: Service } | undefined;

  constructor(options: NodeOptions) {
    this.#options = options;
  }

  /** Handles one line. Never throws: a line that is not a message is dropped. */
  receive(line: string): void {
    const message = decodeMessage(line);
    if (message !== undefined) this.deliver(message);
    else if (line.trim() !== '') {
      this.#options.log(`dropped a line that is not a message: ${line.slice(0, 200)}`);
    }
  }

  /** Handles one message. Never throws: a request that cannot be handled gets an error as its reply. */
  deliver(message: Message): void {
    const inReplyTo = message.body['in_reply_to'];
    if (isMessageId(inReplyTo)) this.#self?.rpc.receive(inReplyTo, message);
    else this.#handle(message);
  }

  /** Before init, a node does not know its id, and replies under the one that it was addressed by. */
  reply({ src, dest, body }: Message, reply: OutgoingBody): void {
    const id = body['msg_id'];
    if (!isMessageId(id)) return;
    reply.in_reply_to = id;
    this.#options.send({ src: this.#self?.nodeId ?? dest, dest: src, body: reply });
  }

  /** Replies with an error. */
  fail(request: Message, error: unknown): void {
    this.reply(request, this.#errorBody(error));
  }

  /** Fails all open requests. */
  close(): void {
    this.#self?.service.close();
  }

  #handle(request: Message): void {
    try {
      this.#handlerOf(request.body)(request, this);
    } catch (error) {
      this.fail(request, error);
    }
  }

  #handlerOf({ type }: Body): Callback {
    if (typeof type !== 'string') throw new RequestError('malformed-request', 'a request needs a type');
    if (type === 'init') return this.#init;
    if (this.#self === undefined) {
      throw new RequestError('temporarily-unavailable', `${type} before init`);
    }
    const handler = this.#self.service.handlers.get(type);
    if (handler === undefined) throw new RequestError('not-supported', `unknown request type ${type}`);
    return handler;
  }

  readonly #init: Callback = (request) => {
    const { node_id: nodeId, node_ids: nodeIds } = request.body;
    if (typeof nodeId !== 'string' || !isStringArray(nodeIds) || !nodeIds.includes(nodeId)) {
      throw new RequestError('malformed-request', 'init needs a node_id, and node_ids that include it');
    }
    if (this.#self !== undefined && this.#self.nodeId !== nodeId) {
      throw new RequestError('malformed-request', `this node is ${this.#self.nodeId} already`);
    }
    this.#self ??= this.#join(nodeId, [...new Set(nodeIds)]);
    this.reply(request, { type: 'init_ok' });
  };

  #join(nodeId: string, nodeIds: readonly string[]) {
    const { start, send, random, clock, rpcTimeoutMs } = this.#options;
    const rpc = new Rpc(
      (dest, body) => send({ src: nodeId, dest, body }),
      uniqueIntegers(random)(),
      clock,
      rpcTimeoutMs,
    );
    const call = (dest: string, body: OutgoingBody): Promise<Body> => rpc.call(dest, body);
    return { nodeId, rpc, service: start({ nodeId, nodeIds, call }) };
  }

  #errorBody(error: unknown): OutgoingBody {
    if (error instanceof RequestError) return { type: 'error', code: error.code, text: error.message };
    if (error instanceof CounterError) return this.#errorBody(new RequestError(error.kind, error.message));
    this.#options.log(error instanceof Error ? String(error.stack) : String(error));
    return { type: 'error', code: errorCodes.crash.code, text: String(error) };
  }
}

function isStringArray(json: unknown): json is string[] {
  return Array.isArray(json) && json.every((element) => typeof element === 'string');
}
