/**
 * Invokes operations on nodes, and reads replies, as Maelstrom's clients do.
 *
 * A client has a name on the network and at most one request outstanding. An error with a definite code means that
 * the request did not and will not happen; silence means that it may have.
 */
import type { Body, Message, OutgoingBody } from '../../common/message.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Network } from '../../common/sim/network.ts';
import { isDefinite } from '../../common/error-codes.ts';
import { Rpc } from '../../node/rpc.ts';
import { isInteger, toJson } from '../hosts/node-lines.ts';
import type { Completion, Stop } from './trace.ts';

/** How long a client waits for the reply to an operation, as in Maelstrom. */
export const CLIENT_TIMEOUT_MS = 5000;

/** The field of a reply with the result. */
export interface Field<Value = unknown> {
  readonly name: string;
  /** Returns undefined for anything that Maelstrom refuses. */
  readonly valueOf: (json: unknown) => Value | undefined;
  /** Completes "its value must be". */
  readonly text: string;
}

/** What a client expects of the reply to a request. */
export interface Expected {
  /** Without it, the reply only acknowledges. */
  readonly returns?: Field | undefined;
  /** Whether the request changes nothing, so that without a result it has failed. */
  readonly isRead?: boolean | undefined;
}

export class Client {
  readonly name: string;
  readonly #network: Network;
  readonly #rpc: Rpc;
  /** The node that was asked last. */
  #asked = '';

  constructor(network: Network, clock: Clock, timeoutMs = CLIENT_TIMEOUT_MS) {
    const name = network.nextClientName();
    this.name = name;
    this.#network = network;
    this.#rpc = new Rpc((dest, body) => network.send({ src: name, dest, body }), 1, clock, timeoutMs);
    network.attach(name, (message) => this.#receive(message));
  }

  /** Sends a request. A read without a result has failed; the outcome of any other request is then unknown. */
  ask(node: string, request: OutgoingBody, expected: Expected = {}): Promise<Completion> {
    this.#asked = node;
    const outcome = expected.isRead ? 'fail' : 'info';
    return this.#rpc.call(node, request).then(
      (reply) => completionOf(reply, `${request.type}_ok`, expected),
      (error: unknown) => ({ outcome, error: String(error), failure: { kind: 'timeout' } }),
    );
  }

  /** Sends the request that sets a node up. Resolves with the reason to stop the run if the node does not accept it. */
  async setUp(node: string, request: OutgoingBody): Promise<Stop | undefined> {
    const { failure, error = '' } = await this.ask(node, request);
    const text = `${node} did not answer ${request.type} with ${request.type}_ok: ${error}`;
    const reply = failure?.kind === 'error' ? failure.reply : undefined;
    return failure && { kind: 'refusal', node, reply, text };
  }

  /** Leaves the network. */
  close(): void {
    this.#network.detach(this.name);
  }

  #receive(message: Message): void {
    const inReplyTo = message.body['in_reply_to'];
    // Any node may reply: Maelstrom's clients look at nothing but the id.
    if (typeof inReplyTo === 'number') this.#rpc.receive(inReplyTo, { src: this.#asked, body: message.body });
  }
}

function completionOf(reply: Body, type: string, { returns, isRead }: Expected): Completion {
  if (reply['type'] === 'error') {
    const outcome = isRead || isDefinite(reply['code']) ? 'fail' : 'info';
    return { outcome, error: JSON.stringify(reply), failure: { kind: 'error', reply } };
  }
  const value = returns?.valueOf(reply[returns.name]);
  const flaw = flawOf(reply, type, returns, value);
  if (flaw === undefined) return { outcome: 'ok', value };
  const error = `replied with ${toJson(reply)}; ${flaw}`;
  return { outcome: isRead ? 'fail' : 'info', error, failure: { kind: 'malformed' } };
}

/** Maelstrom reads values into 64 bits. */
const MAX_VALUE = 2 ** 63;

export const wholeNumber = (name: string): Field<number> => ({
  name,
  valueOf: (json) => (isInteger(json) && Math.abs(Number(json)) < MAX_VALUE ? Number(json) : undefined),
  text: 'an integer, without quotes or a decimal point',
});

/** The fields that every reply can have. */
const COMMON: ReadonlySet<string> = new Set(['type', 'in_reply_to', 'msg_id']);

/** Maelstrom checks replies against a schema. One that does not fit leaves the outcome unknown. */
function flawOf(reply: Body, type: string, returns: Field | undefined, value: unknown): string | undefined {
  if (reply['type'] !== type) return `its type must be ${type}`;
  if (returns !== undefined && value === undefined) return `its ${returns.name} must be ${returns.text}`;
  if (reply['msg_id'] !== undefined && !isInteger(reply['msg_id']))
    return 'its msg_id must be a whole number';
  for (const key in reply)
    if (!COMMON.has(key) && key !== returns?.name) return `${type} has no field ${key}`;
  return undefined;
}
