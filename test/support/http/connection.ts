import type { Socket } from 'node:net';
import { documentedAs } from './api-document.ts';
import { firstResponse } from './api-error.ts';
import { type Address, connected, openSocket } from './transport.ts';

/** Returns the text of an HTTP/1.1 request. */
export function requestText(
  method: string,
  path: string,
  headers: Readonly<Record<string, string>> = {},
  body?: string,
): string {
  const all = {
    host: 'localhost',
    ...(body === undefined
      ? {}
      : { 'content-type': 'application/json', 'content-length': `${Buffer.byteLength(body)}` }),
    ...headers,
  };
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`);
  return `${method} ${path} HTTP/1.1\r\n${lines.join('')}\r\n${body ?? ''}`;
}

/**
 * Sends bytes to a counter server, and resolves with all received text once the server closes the connection. If the
 * bytes begin with a request for a path, this rejects unless the first response matches the OpenAPI document.
 */
export async function exchange(
  to: Address | number,
  ...pieces: readonly (string | Buffer)[]
): Promise<string> {
  const answer = await exchangeBytes(to, ...pieces);
  const [, method, path] =
    /^([A-Z]+) (\/\S*) HTTP\/1\.[01]\r\n/.exec(pieces[0]?.toString('latin1') ?? '') ?? [];
  const first = firstResponse(answer, method === 'HEAD');
  if (method !== undefined && path !== undefined && first !== undefined) documentedAs(method, path, first);
  return answer;
}

/** Sends bytes, and resolves with all received text once the server closes the connection. */
export function exchangeBytes(
  to: Address | number,
  ...pieces: readonly (string | Buffer)[]
): Promise<string> {
  return new Promise((resolve) => {
    const socket = openSocket(to);
    let answer = '';
    socket.on('data', (chunk) => (answer += chunk.toString('latin1')));
    // After its last response, a server may reset the connection while the client is still sending.
    socket.on('error', () => {});
    socket.on('close', () => resolve(answer));
    for (const piece of pieces) socket.write(piece);
  });
}

export interface Reply {
  readonly status: number;
  readonly body: string;
}

interface HeadAndBody {
  readonly head: string;
  readonly body: string;
}

/**
 * A keep-alive connection that sends one request at a time. It is much faster than node:http, but can only read
 * responses that have a Content-Length header.
 */
export class Connection {
  readonly #socket: Socket;
  #received = '';
  #resolve: (answer: HeadAndBody) => void = () => {};
  #reject: (reason: Error) => void = () => {};

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('data', (chunk) => {
      this.#received += chunk.toString('latin1');
      this.#read();
    });
    socket.on('close', () => this.#reject(new ConnectionClosed('the connection was closed')));
  }

  static open(to: Address | number): Promise<Connection> {
    return new Promise((resolve, reject) => {
      const socket = openSocket(to);
      socket.on('error', (error) => reject(new ConnectionClosed(error.message)));
      void connected(socket).then(() => resolve(new Connection(socket)));
    });
  }

  /**
   * Sends a request. Rejects with ConnectionClosed if the connection closes without a response. Wait for the response
   * before sending the next request.
   */
  async ask(text: string): Promise<Reply> {
    const { head, body } = await this.#send(text);
    return { status: Number(head.slice(9, 12)), body };
  }

  /** Sends a request like `ask`, but resolves with the status line and headers of the response. */
  async askForHead(text: string): Promise<string> {
    return (await this.#send(text)).head;
  }

  close(): void {
    this.#socket.destroy();
  }

  #read(): void {
    const head = this.#received.indexOf('\r\n\r\n');
    const length = Number(/content-length: (\d+)/i.exec(this.#received)?.[1] ?? Infinity);
    if (head === -1 || this.#received.length < head + 4 + length) return;
    const answer = { head: this.#received.slice(0, head), body: this.#received.slice(head + 4) };
    this.#received = '';
    this.#resolve(answer);
  }

  #send(text: string): Promise<HeadAndBody> {
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
      if (this.#socket.destroyed) reject(new ConnectionClosed('the connection is closed'));
      else this.#socket.write(text);
    });
  }
}

export class ConnectionClosed extends Error {}
