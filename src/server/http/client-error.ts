/**
 * Answers requests that reach no route: those that Node's HTTP parser rejects, those that arrive too slowly or have too
 * many headers, and CONNECT.
 *
 * The response has the same form as any other error, and the connection is closed afterwards. Node can report several
 * errors for one connection, such as a timeout after a malformed request, and only the first of them is answered.
 */
import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { ApiError } from '../store/api-error.ts';
import type { Boundary } from './boundary.ts';
import type { Connections } from './connections.ts';
import { errorReply } from './reply.ts';

export class ClientErrors {
  readonly #connections: Connections;
  readonly #boundary: Boundary;
  /** The connections that have got their error response, or will get it after their pending response. */
  readonly #answered = new WeakSet<Socket>();

  constructor(connections: Connections, boundary: Boundary) {
    this.#connections = connections;
    this.#boundary = boundary;
  }

  /**
   * Sends an error response on a connection, after any response that is already being written, and closes the
   * connection. An ApiError is sent unchanged, and an error from Node's parser is converted to an ApiError.
   */
  answer(error: Error, socket: Duplex): void {
    // If the TLS handshake did not complete, we cannot send a response.
    if (!(socket instanceof Socket && this.#connections.has(socket))) {
      socket.destroy();
      return;
    }
    if (this.#answered.has(socket)) return;
    this.#answered.add(socket);
    // A client that has closed its sending side still gets the response.
    this.#connections.ignoreRest(socket, () => {});
    this.#send(error instanceof ApiError ? error : errorOf('code' in error ? error.code : undefined), socket);
  }

  #send(error: ApiError, socket: Socket): void {
    const { status, type, body, headers } = errorReply(error);
    const all = {
      'content-type': type,
      'content-length': Buffer.byteLength(body),
      ...headers,
      connection: 'close',
    };
    const pending = this.#connections.pending(socket);
    if (!socket.writable) {
      socket.destroy();
    } else if (pending === undefined) {
      const response = new ServerResponse(new IncomingMessage(socket));
      response.assignSocket(socket);
      response.writeHead(status, all).end(body, () => this.#boundary.run(socket, () => socket.destroySoon()));
    } else if (pending.headersSent) {
      pending.once('close', () => this.#boundary.run(socket, () => this.#send(error, socket)));
    } else {
      // The parser failed in the body of the pending request, so the error becomes that request's response.
      pending.writeHead(status, all);
      pending.end(body);
    }
  }
}

function errorOf(code: unknown): ApiError {
  switch (code) {
    case 'HPE_HEADER_OVERFLOW':
      return new ApiError('head_too_large', 'the URL and headers of the request are too large');
    case 'ERR_HTTP_REQUEST_TIMEOUT':
      return new ApiError('timeout', 'the request took too long to arrive');
    case 'HPE_INVALID_VERSION':
    case 'HPE_PAUSED_H2_UPGRADE':
      return new ApiError('unsupported_version', 'the HTTP version must be 1.1 or 1.0');
    case 'HPE_INVALID_URL':
      return new ApiError(
        'bad_request',
        'the URL has characters that must be percent-encoded, such as %C3%A9',
      );
    default:
      return new ApiError('bad_request', 'the request is not valid HTTP');
  }
}
