/** Unreliable connections to a server: a `Proxy` loses HTTP requests, and a `Link` breaks TCP connections. */
import { type IncomingMessage, type ServerResponse, createServer, request } from 'node:http';
import { type Server, type Socket, connect, createServer as createTcpServer } from 'node:net';
import { atEnd } from '../process/program.ts';

const HOST = '127.0.0.1';

/** Makes a server listen until the test file ends. Resolves with its address. */
export async function listen(server: Server): Promise<string> {
  await new Promise<void>((resolve) => void server.listen(0, HOST, resolve));
  atEnd(() => server.close());
  return `${HOST}:${Object(server.address()).port}`;
}

export const portOf = (address: string): number => Number(address.split(':').at(-1));

export interface Asked {
  readonly path: string;
  readonly body: string;
}

/**
 * What the proxy does with a request. `whole` forwards the request and its response. `no request` drops the request,
 * and `no answer` drops the response. `twice` forwards the request twice and returns one response. With a status and a
 * body, the proxy responds in place of the server.
 */
export type Fate = 'whole' | 'no request' | 'no answer' | 'twice' | readonly [status: number, body: string];

/** A proxy for clients that use HTTP without TLS. */
export class Proxy {
  /** The host and port to which clients connect. */
  address = '';
  /** The port of the server, or undefined if there is no server. */
  target: number | undefined;
  readonly #server = createServer((asked, response) => void this.#take(asked, response));
  readonly #fate: (asked: Asked) => Fate;

  /** Starts a proxy, which calls `fate` to decide what happens to each request. */
  static async open(target: number | undefined, fate: (asked: Asked) => Fate): Promise<Proxy> {
    const proxy = new Proxy(target, fate);
    proxy.address = await listen(proxy.#server);
    atEnd(() => proxy.cut());
    return proxy;
  }

  private constructor(target: number | undefined, fate: (asked: Asked) => Fate) {
    this.target = target;
    this.#fate = fate;
  }

  /** Breaks all connections. */
  cut(): void {
    this.#server.closeAllConnections();
  }

  async #take(asked: IncomingMessage, response: ServerResponse): Promise<void> {
    const chunks: Buffer[] = [];
    try {
      for await (const chunk of asked) chunks.push(Buffer.from(chunk));
    } catch {
      return;
    }
    const body = Buffer.concat(chunks);
    const fate = this.#fate({ path: asked.url ?? '', body: body.toString() });
    if (typeof fate !== 'string') return void response.writeHead(fate[0]).end(fate[1]);
    const end = (): void => void asked.socket.destroy();
    if (fate === 'no request') return end();
    if (fate === 'twice') this.#send(asked, body, (answer) => answer.resume());
    this.#send(
      asked,
      body,
      (answer) => {
        if (fate === 'no answer') return end();
        response.writeHead(answer.statusCode ?? 0, answer.headers);
        // Send the headers at once, because an event stream may have no events for a long time.
        response.flushHeaders();
        answer.pipe(response);
        answer.on('error', end).on('close', () => answer.complete || end());
        response.on('close', () => answer.destroy());
      },
      end,
    );
  }

  #send(
    { method, url, headers }: IncomingMessage,
    body: Buffer,
    onAnswer: (answer: IncomingMessage) => void,
    onError: () => void = () => {},
  ): void {
    if (this.target === undefined) return onError();
    const options = { host: HOST, port: this.target, method, path: url, headers, agent: false };
    request(options, onAnswer).on('error', onError).end(body);
  }
}

/**
 * The state of a link. A `whole` link forwards everything. A `cut` link closes connections at once. A `mute` link
 * accepts connections but never forwards their data, like a network partition. A `late` link holds data back too, but
 * delivers the data when the link becomes `whole` again.
 */
export type LinkState = 'whole' | 'cut' | 'mute' | 'late';

/** A TCP proxy. It does not parse the bytes, so it can stall in the middle of a message, and it works with TLS. */
export class Link {
  /** The host and port to which clients connect. The address stays the same when the server restarts. */
  address = '';
  /** The port of the server, or undefined if there is no server. */
  target: number | undefined;
  /**
   * Maps each open socket to the socket on the other side of the link. A client that connected while the link was
   * `mute` or `late` has no other side yet.
   */
  readonly #sockets = new Map<Socket, Socket | undefined>();
  #state: LinkState = 'whole';

  static async open(target?: number): Promise<Link> {
    const link = new Link();
    link.target = target;
    link.address = await listen(createTcpServer((socket) => link.#take(socket)));
    atEnd(() => link.become('cut'));
    return link;
  }

  become(state: LinkState): void {
    const wasLate = this.#state === 'late';
    this.#state = state;
    if (state === 'mute' || state === 'late') {
      for (const socket of this.#sockets.keys()) socket.unpipe().pause();
    } else if (state === 'whole' && wasLate) {
      for (const [socket, other] of this.#sockets) {
        if (other === undefined) this.#join(socket);
        else socket.pipe(other);
      }
    } else for (const socket of this.#sockets.keys()) socket.destroy();
  }

  #take(socket: Socket): void {
    this.#keep(socket);
    if (this.#state === 'mute' || this.#state === 'late') socket.pause();
    else if (this.#state === 'cut') socket.destroy();
    else this.#join(socket);
  }

  #join(socket: Socket): void {
    if (this.target === undefined) return void socket.destroy();
    const onward = connect(this.target, HOST);
    this.#keep(onward);
    this.#sockets.set(socket, onward).set(onward, socket);
    socket.on('close', () => onward.destroy());
    onward.on('close', () => socket.destroy());
    socket.pipe(onward).pipe(socket);
  }

  #keep(socket: Socket): void {
    this.#sockets.set(socket, undefined);
    // Ignore errors, because breaking connections is the purpose of a link.
    socket.on('error', () => {});
    socket.on('close', () => this.#sockets.delete(socket));
  }
}
