/**
 * Tracks the open connections and their pending responses.
 *
 * Each connection handles one request at a time; later ones wait for the response.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Boundary } from './boundary.ts';
import { Intake } from './intake.ts';
import type { Transfers } from './transfers.ts';

export class Connections {
  readonly #intakes = new Map<Duplex, Intake>();
  /** Connections without a completed TLS handshake, by the client's address and port. */
  readonly #handshakes = new Map<string, Socket>();
  readonly #boundary: Boundary;
  readonly #transfers: Transfers;

  constructor(boundary: Boundary, transfers: Transfers) {
    this.#transfers = transfers;
    this.#boundary = boundary;
  }

  /** Records a connection whose TLS handshake has begun, so that a stopping server can close it. */
  addHandshake(socket: Socket): void {
    const client = clientOf(socket);
    this.#handshakes.set(client, socket);
    socket.on('close', () => this.#handshakes.delete(client));
  }

  /** Whether the HTTP server has accepted this connection. */
  has(socket: Duplex): boolean {
    return this.#intakes.has(socket);
  }

  add(socket: Socket): void {
    // An error of the socket itself, such as a reset or a TLS alert, closes the connection at once. Node leaves the
    // socket open after a TLS error, although no write would ever finish. This listener runs before Node's own, so that
    // `clientError` finds the socket closed. It also stays after CONNECT, when Node removes its own.
    socket.prependListener('error', () => socket.destroy());
    this.#handshakes.delete(clientOf(socket));
    this.#intakes.set(socket, new Intake(socket, this.#boundary));
    socket.on('close', () => {
      this.#intakes.delete(socket);
      this.#transfers.forget(socket);
    });
  }

  addRequest(request: IncomingMessage, response: ServerResponse): void {
    this.#intakes.get(request.socket)?.addRequest(request, response);
  }

  /** Drops all later input of a connection. When that input ends, `onEnd` runs, which by default ends the output too. */
  ignoreRest(socket: Duplex, onEnd: () => void = () => socket.end()): void {
    this.#intakes.get(socket)?.ignore(onEnd);
  }

  /** Returns the response that a connection is waiting for, or undefined if it is idle. */
  pending(socket: Duplex): ServerResponse | undefined {
    return this.#intakes.get(socket)?.response;
  }

  /** Closes each connection as soon as it has no pending response, including those that never carried a request. */
  closeUnused(): void {
    for (const socket of this.#handshakes.values()) socket.destroy();
    for (const [socket, { response }] of this.#intakes) {
      const close = (): void => void socket.end(() => socket.destroy());
      // A response that has not begun needs neither branch, because a stopping server gives it `Connection: close`.
      if (response === undefined) close();
      else if (response.headersSent) response.once('close', close);
    }
  }

  /** Closes every connection at once. Node's `closeAllConnections` would miss those that have sent CONNECT. */
  closeAll(): void {
    for (const socket of this.#intakes.keys()) socket.destroy();
  }
}

const clientOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
