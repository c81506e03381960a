/**
 * Sends signed requests to peers, and verifies incoming ones.
 *
 * Replayed messages are rejected without relying on clocks. A request carries the boot id of its receiver and a
 * sequence number, so only that process accepts it, and only once. The signature of a response covers the same values,
 * so it is not valid for any other request. `identify` requests are exempt from these checks, because they change
 * nothing.
 */
import { DecodeError, NewerVersionError } from '../../common/runtime/decode.ts';
import type { Address } from './address.ts';
import type { Keyring } from './hmac.ts';
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
  type Request,
  type RequestBody,
  type Response,
  type ResponseBody,
  type Sender,
} from './messages.ts';

export interface Transport {
  /** Sends a request, and resolves with the text of the response. Rejects if none arrives within `timeoutMs`. */
  send(address: Address, text: string, timeoutMs: number): Promise<string>;
  /**
   * Closes the idle connections to a host name that have fallen back to its second IP address. They may lead to the wrong
   * program, and would stay in use after the peer has started at the first address. Simulations have no host names.
   */
  dropFallback?(address: Address): void;
}

interface PeerRpcOptions {
  readonly self: () => Sender;
  readonly keyring: Keyring;
  readonly transport: Transport;
}

/** A request to a peer has failed: there was no response, or the response was invalid. */
export class RpcError extends Error {}

/** The server at an address answers, but its key, certificate or protocol version prevents it from being a peer. */
export class UntrustedPeerError extends RpcError {}

/**
 * Part of the error message for a request that is signed with an unknown key. Peers look for these words in a
 * 403 response, so a change would break a rolling upgrade.
 */
export const UNKNOWN_KEY = 'with a key of this cluster';

/** The server at an address and this one have no cluster key in common. */
export class KeyError extends UntrustedPeerError {
  constructor() {
    super('its cluster key differs from the key of this server: give both servers the same key');
  }
}

/** The server at an address does not accept the host name in that address. */
export class UnknownHostError extends RpcError {
  constructor(host: string) {
    super(`it responds with status 421: start it with --allow-host ${host}`);
  }
}

/** The maximum number of other processes for which sequence numbers are tracked. */
const MAX_BOOTS = 4096;
/** How far out of order requests may arrive. A request this many numbers behind the latest is refused as a repeat. */
const WINDOW = 1024;

interface Opened {
  readonly request: Request;
  readonly refusal: ResponseBody | undefined;
  /** The key that the request is signed with. */
  readonly key: string | undefined;
}

export class PeerRpc {
  sentBytes = 0;
  receivedBytes = 0;
  readonly #options: PeerRpcOptions;
  readonly #windows = new Map<string, Window>();
  /** The sequence number of the latest request to each boot id, with the least recently used boot id first. */
  readonly #sent = new Map<string, number>();

  constructor(options: PeerRpcOptions) {
    this.#options = options;
  }

  /**
   * Sends a request to the process with the boot id `to`, or to any process at the address if `to` is empty. If the
   * receiver does not know our first key, the other keys are tried in turn, which keeps a cluster working while its key
   * is being changed. Rejects if there is no valid response.
   */
  async ask(address: Address, to: string, body: RequestBody, timeoutMs: number): Promise<Response> {
    const { keys } = this.#options.keyring;
    for (let index = 0; ; index++) {
      try {
        return await this.#ask(address, to, body, timeoutMs, keys[index]);
      } catch (error) {
        if (!(error instanceof KeyError) || index + 1 >= keys.length) throw error;
      }
    }
  }

  async #ask(
    address: Address,
    to: string,
    body: RequestBody,
    timeoutMs: number,
    key: string | undefined,
  ): Promise<Response> {
    const { self, keyring, transport } = this.#options;
    const from = self();
    const seq = this.#next(to);
    const signed = keyring.sign('request', '', encodeRequest({ from, to, seq, body }), key);
    this.sentBytes += Buffer.byteLength(signed);
    const reply = await transport.send(address, signed, timeoutMs);
    this.receivedBytes += Buffer.byteLength(reply);
    const text = keyring.verify('reply', `${from.bootId} ${to} ${seq}`, reply);
    if (text === undefined) throw new RpcError(`its response is not signed ${UNKNOWN_KEY}`);
    try {
      return decodeResponse(text);
    } catch (error) {
      if (error instanceof NewerVersionError) throw new UntrustedPeerError(error.message);
      if (error instanceof DecodeError) throw new RpcError(`its response is malformed: ${error.message}`);
      throw error;
    }
  }

  /**
   * Verifies and decodes a request. The result includes a refusal to send back if the request is meant for another
   * process or has been received before. Throws a DecodeError if it is malformed or not signed with a key of this
   * cluster.
   */
  open(signed: string): Opened {
    this.receivedBytes += Buffer.byteLength(signed);
    const opened = this.#options.keyring.open('request', '', signed);
    if (opened === undefined) throw new DecodeError(`this is not signed ${UNKNOWN_KEY}`);
    const request = decodeRequest(opened.text);
    return { request, refusal: this.#refusalOf(request), key: opened.key };
  }

  /** Signs the response to a request with the key of the request, which may be the only one that its sender knows. */
  seal({ request, key }: Opened, body: ResponseBody): string {
    const { from, to, seq } = request;
    const { self, keyring } = this.#options;
    const signed = keyring.sign(
      'reply',
      `${from.bootId} ${to} ${seq}`,
      encodeResponse({ from: self(), body }),
      key,
    );
    this.sentBytes += Buffer.byteLength(signed);
    return signed;
  }

  #next(to: string): number {
    const seq = (this.#sent.get(to) ?? 0) + 1;
    this.#sent.delete(to);
    this.#sent.set(to, seq);
    const [oldest] = this.#sent.keys();
    if (this.#sent.size > MAX_BOOTS && oldest !== undefined) this.#sent.delete(oldest);
    return seq;
  }

  #refusalOf({ from, to, seq, body }: Request): ResponseBody | undefined {
    if (body.type === 'identify') return undefined;
    if (to !== this.#options.self().bootId) {
      return { type: 'refused', why: 'other-boot', message: 'this is for another process' };
    }
    let window = this.#windows.get(from.bootId);
    if (window === undefined) {
      // Forgetting a process lets its old requests be replayed. That does no harm, because merging is idempotent.
      const [oldest] = this.#windows.keys();
      if (this.#windows.size >= MAX_BOOTS && oldest !== undefined) this.#windows.delete(oldest);
      window = new Window();
      this.#windows.set(from.bootId, window);
    }
    if (window.accept(seq)) return undefined;
    return { type: 'refused', why: 'repeated', message: 'this request has been received before' };
  }
}

/** Detects repeated sequence numbers from one process. Numbers at least `WINDOW` below the latest count as repeated. */
class Window {
  #latest = 0;
  readonly #seen = new Set<number>();

  accept(seq: number): boolean {
    if (seq <= this.#latest - WINDOW || this.#seen.has(seq)) return false;
    this.#seen.add(seq);
    if (seq > this.#latest) {
      this.#latest = seq;
      if (this.#seen.size > 2 * WINDOW) {
        for (const old of this.#seen) if (old <= this.#latest - WINDOW) this.#seen.delete(old);
      }
    }
    return true;
  }
}
