/** Ways to a server that fail: a proxy loses requests, a link loses connections. */
import { type IncomingMessage, type ServerResponse, createServer, request } from 'node:http';
import { type Server, type Socket, connect, createServer as createTcpServer } from 'node:net';
import { atEnd } from '../process/program.ts';

const HOST = '127.0.0.1';

/** Has a server listen until the test file ends. Resolves with its address. */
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
 * What becomes of a request: it is done and answered, it never arrives, its answer is lost, or it arrives twice and is answered
 * once. Or the proxy answers in place of the server, with a status and a body.
 */
export type Fate = 'whole' | 'no request' | 'no answer' | 'twice' | readonly [status: number, body: string];

/** For clients that speak plain HTTP. */
export class Proxy {
  /** Of clients: host and port. */
  address = '';
  /** The port of the server; undefined for none. */
  target: number | undefined;
  readonly #server = createServer((asked, response) => void this.#take(asked, response));
  readonly #fate: (asked: Asked) => Fate;

  /** `fate` decides about each request. */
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
        // At once, since an event stream may have no events for long.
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
 * What a link does. Whoever uses one that is cut is told so at once; one that is mute takes what it is sent and keeps
 * it, as a network does that has come apart in the middle; and one that is late does so until it is whole, and then passes
 * on what it has kept.
 */
export type LinkState = 'whole' | 'cut' | 'mute' | 'late';

/** Passes bytes, whatever they mean: it can stand still in the middle of a message, and works for TLS. */
export class Link {
  /** Stays the same when the server comes and goes. */
  address = '';
  /** The port of the server; undefined for none. */
  target: number | undefined;
  /** What is open, each with its other end, which whoever came while nothing passed does not have yet. */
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
    // A connection that ends in the middle is what this is about.
    socket.on('error', () => {});
    socket.on('close', () => this.#sockets.delete(socket));
  }
}
