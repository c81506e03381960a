/**
 * Invokes operations on nodes, and judges replies, as Maelstrom's clients do.
 *
 * A client has a name on the network and at most one request outstanding. An error with a definite code means that
 * the add did not and will not happen; silence means that it may have.
 */
import type { Workload } from '../../node/maelstrom/counter-node.ts';
import { isDefinite } from '../../node/maelstrom/errors.ts';
import type { Body, Message, OutgoingBody } from '../../common/message.ts';
import { Rpc } from '../../node/maelstrom/rpc.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Random } from '../../common/runtime/random.ts';
import type { Network } from '../../common/sim/network.ts';
import { below } from '../../common/sim/random.ts';
import type { Outcome } from './history.ts';
import { isInteger, toJson } from './node-lines.ts';

/** How long a client waits for the reply to an operation, as in Maelstrom. */
export const CLIENT_TIMEOUT_MS = 5000;

/** How an invocation ended for its client. */
export interface Completion<Value = number> {
  readonly outcome: Outcome;
  /** What the node returned. */
  readonly value?: Value;
  /** Why the outcome is not `ok`. */
  readonly error?: string;
  /** Whether there was no reply. */
  readonly gaveUp?: boolean;
  /** Whether the reply was an error of Maelstrom's protocol. */
  readonly isError?: boolean;
}

/** The field of a reply with the result. */
export interface Field<Value = unknown> {
  readonly name: string;
  /** Returns undefined for anything that Maelstrom refuses. */
  readonly valueOf: (json: unknown) => Value | undefined;
  /** Completes "its value must be". */
  readonly text: string;
}

/** What a client expects of the reply to a request. */
export interface Expected<Value = unknown> {
  readonly type: string;
  /** Without it, the reply only acknowledges. */
  readonly returns?: Field<Value> | undefined;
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

  /** Invokes an operation on `node`. */
  invoke(node: string, invocation: Invocation): Promise<Completion> {
    return invocation.f === 'add'
      ? this.ask(node, { type: 'add', delta: invocation.delta }, ADDED)
      : this.ask(node, { type: 'read' }, READ);
  }

  /** Sends a request. A read without a result has failed; what may have changed something is unknown. */
  ask<Value>(node: string, request: OutgoingBody, expected: Expected<Value>): Promise<Completion<Value>> {
    this.#asked = node;
    return this.#rpc.call(node, request).then(
      (reply) => completionOf(reply, expected),
      (error: unknown) => ({
        outcome: expected.isRead ? 'fail' : 'info',
        error: String(error),
        gaveUp: true,
      }),
    );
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

function completionOf<Value>(reply: Body, expected: Expected<Value>): Completion<Value> {
  const { returns, isRead } = expected;
  if (reply['type'] === 'error') {
    const failed = isRead || isDefinite(reply['code']);
    return { outcome: failed ? 'fail' : 'info', error: JSON.stringify(reply), isError: true };
  }
  const value = returns?.valueOf(reply[returns.name]);
  const flaw = flawOf(reply, expected, value);
  if (flaw !== undefined)
    return { outcome: isRead ? 'fail' : 'info', error: `replied with ${toJson(reply)}; ${flaw}` };
  return value === undefined ? { outcome: 'ok' } : { outcome: 'ok', value };
}

/** Maelstrom reads values into 64 bits. */
const MAX_VALUE = 2 ** 63;

export const wholeNumber = (name: string): Field<number> => ({
  name,
  valueOf: (json) => (isInteger(json) && Math.abs(Number(json)) < MAX_VALUE ? Number(json) : undefined),
  text: 'a whole number, written without quotes or a point',
});
const ADDED: Expected<number> = { type: 'add_ok' };
const READ: Expected<number> = { type: 'read_ok', returns: wholeNumber('value'), isRead: true };

/** The fields that every reply can have. */
const COMMON: ReadonlySet<string> = new Set(['type', 'in_reply_to', 'msg_id']);

/** Maelstrom checks replies against a schema. One that does not fit leaves the outcome unknown. */
function flawOf(reply: Body, { type, returns }: Expected, value: unknown): string | undefined {
  if (reply['type'] !== type) return `its type must be ${type}`;
  if (returns !== undefined && value === undefined) return `its ${returns.name} must be ${returns.text}`;
  if (reply['msg_id'] !== undefined && !isInteger(reply['msg_id']))
    return 'its msg_id must be a whole number';
  for (const key in reply)
    if (!COMMON.has(key) && key !== returns?.name) return `${type} has no field ${key}`;
  return undefined;
}

/** An operation that a client is about to invoke. */
export type Invocation = { readonly f: 'add'; readonly delta: number } | { readonly f: 'read' };

/**
 * Returns a function that draws the next operation: reads and adds of −5 to 4 in equal shares. For g-counter, negative
 * adds are skipped, so there are two reads for each add, and a fifth of the adds add 0.
 */
export function invocations(workload: Workload, random: Random): () => Invocation {
  return () => {
    for (;;) {
      if (random.next() < 0.5) return { f: 'read' };
      const delta = below(random, 10) - 5;
      if (delta >= 0 || workload === 'pn-counter') return { f: 'add', delta };
    }
  };
}
