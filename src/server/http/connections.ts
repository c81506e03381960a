/**
 * Tracks the open connections and their pending responses.
 *
 * Each connection handles one request at a time; later ones wait for the response.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { Intake } from './intake.ts';

export class Connections {
  readonly #intakes = new Map<Duplex, Intake>();
  /** Connections without a completed TLS handshake, by the client's address and port. */
  readonly #handshakes = new Map<string, Socket>();
  readonly #afterThisTurn: (task: () => void) => void;

  constructor(afterThisTurn: (task: () => void) => void) {
    this.#afterThisTurn = afterThisTurn;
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
    this.#handshakes.delete(clientOf(socket));
    this.#intakes.set(socket, new Intake(socket, this.#afterThisTurn));
    socket.on('close', () => this.#intakes.delete(socket));
  }

  addRequest(request: IncomingMessage, response: ServerResponse): void {
    this.#intakes.get(request.socket)?.addRequest(request, response);
  }

  /** Drops all later input of a connection. */
  ignoreRest(socket: Duplex): void {
    this.#intakes.get(socket)?.ignore();
  }

  /** Returns the response that a connection is waiting for, or undefined if it is idle. */
  pending(socket: Duplex): ServerResponse | undefined {
    return this.#intakes.get(socket)?.response;
  }

  /** Closes the connections without a pending response, including those that never carried a request. */
  closeUnused(): void {
    for (const socket of this.#handshakes.values()) socket.destroy();
    for (const [socket, { response }] of this.#intakes) {
      if (response === undefined) socket.end(() => socket.destroy());
    }
  }
}

const clientOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
