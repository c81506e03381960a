/**
 * Sends requests to nodes and interprets their replies in the same way as Maelstrom's clients.
 *
 * A client has its own name on the network, and at most one request in progress. If a node replies with a definite
 * error code, the request has not taken effect and never will. After a timeout or any other error, it may have.
 */
import type { Body, Message, OutgoingBody } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Network } from '../../common/sim/network.ts';
import { isDefinite } from '../../common/error-codes.ts';
import { Rpc } from '../../node/rpc.ts';
import { isInteger } from '../hosts/node-lines.ts';
import type { Completion, Stop } from './trace.ts';
import { shown, shownInFull } from './words.ts';

/** How long a client waits for the reply to an operation, as in Maelstrom. */
export const CLIENT_TIMEOUT_MS = 5000;

/** Describes the field of a reply that carries the result, such as `value` in `read_ok`. */
export interface Field<Value = unknown> {
  readonly name: string;
  /** Parses the field's value. Returns undefined if Maelstrom would reject the value. */
  readonly valueOf: (json: unknown) => Value | undefined;
  /** Describes a valid value for error messages. It completes the sentence "its value must be …". */
  readonly text: string;
}

/** What a client expects of the reply to a request. */
export interface ExpectedReply {
  /** The field of the reply that carries the result. Undefined if the reply is only an acknowledgement. */
  readonly returns?: Field | undefined;
  /** Whether the request is read-only. After a timeout or any error, its outcome is then `fail` instead of `info`. */
  readonly isRead?: boolean | undefined;
  /**
   * Whether Maelstrom records every failure of the request as `info`, as it does for a counter. The workbench still
   * records `fail` if it knows that the request had no effect, because the strict check uses that knowledge.
   */
  readonly crashesOnFailure?: boolean | undefined;
}

/**
 * Whether Jepsen regards a client as crashed after a request, and gives it a new process number. That happens exactly
 * if Maelstrom records the outcome `info`.
 */
export const isCrash = ({ outcome }: Completion, { crashesOnFailure = false }: ExpectedReply = {}): boolean =>
  outcome === 'info' || (outcome === 'fail' && crashesOnFailure);

export class Client {
  readonly name: string;
  readonly #network: Network;
  readonly #rpc: Rpc;
  /** The node to which this client sent its latest request. */
  #lastNode = '';

  constructor(network: Network, clock: Clock, timeoutMs = CLIENT_TIMEOUT_MS) {
    const name = network.nextClientName();
    this.name = name;
    this.#network = network;
    this.#rpc = new Rpc((dest, body) => network.send({ src: name, dest, body }), 1, clock, timeoutMs);
    network.attach(name, (message) => this.#receive(message));
  }

  /**
   * Sends a request and resolves with its outcome. It never rejects. After a timeout, a read counts as failed, and the
   * outcome of any other request is unknown.
   */
  ask(node: string, request: OutgoingBody, expected: ExpectedReply = {}): Promise<Completion> {
    this.#lastNode = node;
    const outcome = expected.isRead ? 'fail' : 'info';
    return this.#rpc.call(node, request).then(
      (reply) => completionOf(reply, `${request.type}_ok`, expected),
      (error: unknown) => ({ outcome, error: String(error), failure: { kind: 'timeout' } }),
    );
  }

  /**
   * Sends a setup request, such as `topology`, to a node. Resolves with undefined if the node accepts it, and otherwise
   * with the reason to stop the run.
   */
  async setUp(node: string, request: OutgoingBody): Promise<Stop | undefined> {
    const { failure, error = '' } = await this.ask(node, request);
    const text = `${node} did not answer ${request.type} with ${request.type}_ok: ${error}`;
    const reply = failure?.kind === 'error' ? failure.reply : undefined;
    return failure && { kind: 'refusal', node, reply, text };
  }

  /** Detaches the client from the network, so that it receives no more replies. */
  close(): void {
    this.#network.detach(this.name);
  }

  #receive(message: Message): void {
    const inReplyTo = message.body['in_reply_to'];
    // Accept the reply from any node, because Maelstrom's clients only check `in_reply_to`.
    if (typeof inReplyTo === 'number')
      this.#rpc.receive(inReplyTo, { src: this.#lastNode, body: message.body });
  }
}

function completionOf(reply: Body, type: string, expected: ExpectedReply): Completion {
  const { returns, isRead, crashesOnFailure } = expected;
  if (reply['type'] === 'error') {
    const outcome = isRead || isDefinite(reply['code']) ? 'fail' : 'info';
    return { outcome, error: shownInFull(reply), failure: { kind: 'error', reply } };
  }
  const value = returns?.valueOf(reply[returns.name]);
  const flaw = flawOf(reply, type, returns, value);
  if (flaw === undefined) return { outcome: 'ok', value };
  const error = `replied with ${shownInFull(reply)}; ${flaw}`;
  // Maelstrom records a malformed reply as `info`. A counter's read stays `fail`, like all its other failures.
  return { outcome: isRead && crashesOnFailure ? 'fail' : 'info', error, failure: { kind: 'malformed' } };
}

/** The limit for the absolute value of an integer in a reply. Maelstrom parses integers as signed 64-bit numbers. */
const MAX_VALUE = 2 ** 63;

export const wholeNumber = (name: string): Field<number> => ({
  name,
  valueOf: (json) => (isInteger(json) && Math.abs(Number(json)) < MAX_VALUE ? Number(json) : undefined),
  text: 'an integer, without quotes or a decimal point',
});

/** The fields that are allowed in the body of every reply. */
const COMMON: ReadonlySet<string> = new Set(['type', 'in_reply_to', 'msg_id']);

/** Checks a reply against the same schema as Maelstrom. Returns what is wrong with it, or undefined if it is valid. */
function flawOf(reply: Body, type: string, returns: Field | undefined, value: unknown): string | undefined {
  if (reply['type'] !== type) return `its type must be ${type}`;
  if (returns !== undefined && value === undefined) return `its ${returns.name} must be ${returns.text}`;
  if (reply['msg_id'] !== undefined && !isInteger(reply['msg_id']))
    return 'its msg_id must be a whole number';
  for (const key in reply)
    if (!COMMON.has(key) && key !== returns?.name) return `${type} has no field ${shown(key)}`;
  return undefined;
}
