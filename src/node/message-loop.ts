/**
 * The message loop: reads Maelstrom's messages, one JSON object per line, and answers `init`, `add` and `read`.
 *
 * This is the first of the solution's three parts. It passes adds and reads to the counter (counter.ts), which keeps
 * its totals in Maelstrom's key-value store (seq-kv-client.ts). The store's replies arrive on the same input as the
 * clients' requests, so the loop never waits for one request to finish before it reads the next line. With
 * `--store memory`, it reads on as well, but queues each request until the previous request has been answered.
 */
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { errorCodes } from '../common/error-codes.ts';
import {
  type Body,
  decodeMessage,
  isBlankOrComment,
  isMessageId,
  type Message,
  type OutgoingBody,
} from '../common/message.ts';
import type { Clock } from '../common/runtime/clock.ts';
import { guardLines, type LineWriter } from '../common/runtime/lines.ts';
import type { Log } from '../common/runtime/log.ts';
import { excerpt } from '../common/runtime/quoting.ts';
import { type Random, uniqueIntegers } from '../common/runtime/random.ts';
import { RequestError, stoppingError } from './requests.ts';
import { type Call, Rpc } from './rpc.ts';

/**
 * Delivers each message in `input` to `node`, and resolves when the input ends. Lines that are not messages are
 * skipped. `checkLine` gets each message, or the reason why a line is not one, so that it can warn about mistakes.
 * Reading pauses while too much of the node's `output` is waiting to be written.
 */
export async function runMessageLoop(
  node: MaelstromNode,
  input: Readable,
  output: LineWriter,
  checkLine: (line: string, lineNumber: number, message: Message | string) => void,
): Promise<void> {
  const text = guardLines(input);
  const lines = createInterface({ input: text, crlfDelay: Infinity });
  let lineNumber = 0;
  lines.on('line', (line) => {
    lineNumber++;
    if (isBlankOrComment(line)) return;
    const message = decodeMessage(line);
    checkLine(line, lineNumber, message);
    if (typeof message !== 'string') node.deliver(message);
    // Pause the stream and not `lines`, because newer versions of Node.js throw if `lines` is resumed after its end.
    output.throttle(text);
  });
  await once(lines, 'close');
}

/** What the message loop needs from a counter. A request that fails is rejected with a RequestError. */
export interface Counter {
  /** Resolves once the add is certain to be included in every read that starts afterwards, on any node. */
  add(delta: number): Promise<void>;
  /** Resolves with a value that includes every add that was acknowledged, on any node, before this call. */
  read(): Promise<number>;
  /** Rejects all open requests, because the node is stopping. */
  close(): void;
  /** Handlers for further types of request, if the counter's nodes talk to each other. The default counter has none. */
  readonly handlers?: ReadonlyMap<string, Handler>;
}

/** Resolves with the body of the reply to a request. */
export type Handler = (request: Body) => Promise<OutgoingBody>;

/** What a node knows about its cluster once it has received `init`. */
export interface Cluster {
  readonly nodeId: string;
  /** The ids of all nodes, including this one. */
  readonly nodeIds: readonly string[];
  readonly call: Call;
}

export interface NodeOptions {
  /** Called once, when `init` arrives. */
  readonly createCounter: (cluster: Cluster) => Counter;
  /** Whether the `delta` field of an add is valid for the workload. */
  readonly isDelta: (json: unknown) => json is number;
  readonly send: (message: Message) => void;
  /** How long the node accepts a reply to a request of its own. */
  readonly replyTimeoutMs: number;
  /**
   * Whether the node answers each request before it begins the next, as a replayed file needs. `#enqueue` describes
   * the one exception. Replies to the node's own requests are never held back, because the current request may need them.
   */
  readonly isSequential?: boolean;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/** Dispatches messages. It does no I/O itself, so simulations run the same code in virtual time. */
export class MaelstromNode {
  readonly #options: NodeOptions;
  /** Undefined until `init` arrives. */
  #state: { readonly nodeId: string; readonly rpc: Rpc; readonly counter: Counter } | undefined;
  /** Resolves when the next request may begin. Only a sequential node has a queue. */
  #queue = Promise.resolve();
  #isClosed = false;

  constructor(options: NodeOptions) {
    this.#options = options;
  }

  /** Whether this node has sent requests of its own, and has never received a reply to any of them. */
  get isUnanswered(): boolean {
    return this.#state?.rpc.isUnanswered ?? false;
  }

  /** Handles a request, or a reply to one of this node's own requests. It never throws. */
  deliver(message: Message): void {
    const inReplyTo = message.body['in_reply_to'];
    if (isMessageId(inReplyTo)) this.#state?.rpc.receive(inReplyTo, message);
    else if (this.#options.isSequential === true) this.#enqueue(message);
    else void this.#answer(message);
  }

  /** Resolves when no request is left in the queue of a sequential node. Other nodes resolve at once. */
  drained(): Promise<void> {
    return this.#queue;
  }

  /** Answers all open requests, and all later ones, with an error. */
  close(): void {
    this.#isClosed = true;
    this.#state?.counter.close();
  }

  /**
   * Begins a request when the previous one has been answered. Only a node that asks a combiner can wait for long here. If
   * the combiner replies, the node is in a running cluster and not replaying a file. The node then begins requests
   * without waiting, because one round trip for each request would make its clients time out.
   */
  #enqueue(request: Message): void {
    this.#queue = this.#queue.then(() => {
      const answered = this.#answer(request);
      return this.#state?.rpc.hasReply === true ? undefined : answered;
    });
  }

  async #answer(request: Message): Promise<void> {
    const { type, msg_id: id, delta } = request.body;
    try {
      if (this.#isClosed) throw stoppingError();
      if (typeof type !== 'string') throw new RequestError('malformed-request', 'a request needs a type');
      if (type === 'init') {
        this.#init(request.body);
        return this.#reply(request, { type: 'init_ok', in_reply_to: id });
      }
      const counter = this.#state?.counter;
      if (counter === undefined)
        throw new RequestError('temporarily-unavailable', `${excerpt(type)} before init`);
      if (type === 'add') {
        if (delta === undefined) throw new RequestError('malformed-request', 'an add needs a delta');
        if (!this.#options.isDelta(delta)) {
          throw new RequestError(
            'malformed-request',
            `${excerpt(JSON.stringify(delta))} is not a valid delta`,
          );
        }
        await counter.add(delta);
        return this.#reply(request, { type: 'add_ok', in_reply_to: id });
      }
      if (type === 'read') {
        const value = await counter.read();
        return this.#reply(request, { type: 'read_ok', value, in_reply_to: id });
      }
      const handler = counter.handlers?.get(type);
      if (handler === undefined)
        throw new RequestError('not-supported', `unknown request type ${excerpt(type)}`);
      return this.#reply(request, { ...(await handler(request.body)), in_reply_to: id });
    } catch (error) {
      return this.#reply(request, { ...this.#errorBody(error), in_reply_to: id });
    }
  }

  /** Creates the counter. A repeated `init` with the same node id changes nothing. */
  #init({ node_id: nodeId, node_ids: nodeIds }: Body): void {
    if (typeof nodeId !== 'string' || !isStringArray(nodeIds) || !nodeIds.includes(nodeId)) {
      throw new RequestError('malformed-request', 'init needs a node_id, and node_ids that include it');
    }
    if (this.#state !== undefined) {
      if (this.#state.nodeId === nodeId) return;
      throw new RequestError('malformed-request', `this node is ${excerpt(this.#state.nodeId)} already`);
    }
    const { createCounter, send, random, clock, replyTimeoutMs } = this.#options;
    // Message ids start at a random number, so that a late reply to an earlier process with this node id is not
    // mistaken for a reply to this process.
    const firstId = uniqueIntegers(random)();
    const rpc = new Rpc((dest, body) => send({ src: nodeId, dest, body }), firstId, clock, replyTimeoutMs);
    const call: Call = (dest, body) => rpc.call(dest, body);
    this.#state = { nodeId, rpc, counter: createCounter({ nodeId, nodeIds: [...new Set(nodeIds)], call }) };
  }

  /** Sends the reply to a request, unless the request has no `msg_id` and therefore does not expect one. */
  #reply(request: Message, body: OutgoingBody): void {
    if (!isMessageId(body.in_reply_to)) return;
    // Before `init`, the node does not know its id, so it uses the id that the request was addressed to.
    const src = this.#state?.nodeId ?? request.dest;
    this.#options.send({ src, dest: request.src, body });
  }

  /**
   * Converts an error into the body of an error reply. Anything but a RequestError is a bug, and is reported as
   * `crash`.
   */
  #errorBody(error: unknown): OutgoingBody {
    if (error instanceof RequestError)
      return { type: 'error', code: errorCodes[error.kind].code, text: error.message };
    this.#options.log(error instanceof Error ? String(error.stack) : String(error));
    return { type: 'error', code: errorCodes.crash.code, text: String(error) };
  }
}

function isStringArray(json: unknown): json is string[] {
  return Array.isArray(json) && json.every((element) => typeof element === 'string');
}
