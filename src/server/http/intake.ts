/**
 * Feeds Node's HTTP parser one request at a time.
 *
 * A client can pipeline many requests without reading any response. Node's parser would start each of them as soon as
 * it has the headers, and buffer all responses. This class therefore leaves further input in the socket until the
 * system has accepted the current response. A client that reads nothing costs the memory of one response, and the
 * waiting requests of a client that disconnects are never started.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { ByteCollector } from '../../common/runtime/byte-collector.ts';
import type { Boundary } from './boundary.ts';

export class Intake {
  readonly #socket: Duplex;
  readonly #boundary: Boundary;
  readonly #parse: (bytes: Buffer) => void;
  /** Handles the end of the input. Node's HTTP server does that, unless the input is ignored. */
  #end: () => void;
  readonly #emptyLine = new EmptyLine();
  /** The current request, until it has fully arrived and its response has been sent. */
  #request: IncomingMessage | undefined;
  #response: ServerResponse | undefined;
  /** How many bytes of the request's body are still missing; undefined if it has no Content-Length. */
  #bodyBytes: number | undefined;
  /** Ends `joinInput`. Undefined unless input waits in the socket. */
  #stopJoining: (() => void) | undefined;
  /**
   * Whether the client has closed its sending side and Node's HTTP server has not been told yet. The server is only
   * told after the response, because it would close the connection at once.
   */
  #hasEnded = false;
  #isIgnored = false;

  /** Takes over the input of a connection that an HTTP server has just accepted. */
  constructor(socket: Duplex, boundary: Boundary) {
    this.#socket = socket;
    this.#boundary = boundary;
    this.#parse = takeOver(socket, 'data');
    this.#end = takeOver(socket, 'end');
    socket.on('data', (bytes: Buffer) => boundary.run(socket, () => this.#feed(bytes)));
    socket.on('end', () => boundary.run(socket, () => this.#inputEnded()));
  }

  /** The pending response, if any. */
  get response(): ServerResponse | undefined {
    return this.#response;
  }

  /** Records a request whose headers the parser has read. */
  addRequest(request: IncomingMessage, response: ServerResponse): void {
    // The parser of Node 20.15 accepts malformed line ends that `EmptyLine` does not, and can so start a second request
    // too early. We could not tell any more which response belongs to which request.
    if (this.#response !== undefined) this.#socket.destroy();
    const { 'content-length': length } = request.headers;
    this.#request = request;
    this.#response = response;
    this.#bodyBytes = length === undefined ? undefined : Number(length);
    response.on('close', () => this.#boundary.run(this.#socket, this.#answered));
  }

  /**
   * Drops all later input, and calls `onEnd` when the input ends. The parser does not see that end, because it would
   * report an unfinished request as an error, and because after CONNECT it may already serve another connection. Only
   * the first call has an effect.
   */
  ignore(onEnd: () => void): void {
    if (this.#isIgnored) return;
    this.#isIgnored = true;
    this.#end = onEnd;
    this.#resume();
    this.#passEnd();
  }

  get #isOver(): boolean {
    return this.#isIgnored || this.#socket.destroyed || this.#socket.writableEnded;
  }

  /** Whether a request has fully arrived but its response is pending. */
  get #isAnswering(): boolean {
    return this.#response !== undefined && this.#request?.complete === true;
  }

  #feed(bytes: Buffer): void {
    const socket = this.#socket;
    let rest = bytes;
    while (!this.#isOver) {
      if (this.#isAnswering) {
        this.#stopJoining ??= joinInput(socket);
        socket.pause();
        socket.unshift(rest);
        return;
      }
      const end = this.#endOfPiece(rest);
      if (end === rest.length) return this.#parse(rest);
      this.#parse(rest.subarray(0, end));
      rest = rest.subarray(end);
    }
  }

  /** Returns how many of these bytes the parser may get next, so that it cannot start a second request. */
  #endOfPiece(bytes: Buffer): number {
    if (this.#request?.complete === true) this.#request = undefined;
    if (this.#request === undefined || this.#bodyBytes === undefined) {
      return this.#emptyLine.endIn(bytes) ?? bytes.length;
    }
    const end = Math.min(bytes.length, this.#bodyBytes);
    this.#bodyBytes -= end;
    return end;
  }

  readonly #answered = (): void => {
    this.#response = undefined;
    if (this.#request?.complete === true) this.#request = undefined;
    this.#passEnd();
    if (this.#stopJoining === undefined) return;
    // Resuming in the next turn lets other connections go first.
    this.#boundary.runAfterThisTurn(this.#socket, () => this.#resume());
  };

  #resume(): void {
    const stopJoining = this.#stopJoining;
    this.#stopJoining = undefined;
    this.#socket.resume();
    stopJoining?.();
  }

  #inputEnded(): void {
    this.#hasEnded = true;
    if (!this.#isAnswering || this.#isOver) this.#passEnd();
  }

  #passEnd(): void {
    if (!this.#hasEnded) return;
    this.#hasEnded = false;
    this.#end();
  }
}

/**
 * Joins the further input of a paused socket. Returns a function that ends this, and passes that input to the socket.
 *
 * A paused socket goes on reading until it has up to 64 KiB, and keeps each piece in a Buffer of its own. Packets or TLS
 * records of one byte would thus take many megabytes. Node.js has no event for those pieces, so this intercepts `push`,
 * whose result tells Node.js whether to read more.
 */
function joinInput(socket: Duplex): () => void {
  const input = new ByteCollector();
  const push = Reflect.get(socket, 'push');
  const stop = (): void => {
    socket.push = push;
    if (input.length > 0) socket.push(input.take());
  };
  socket.push = (piece: Buffer | null): boolean => {
    if (piece === null) {
      stop();
      return socket.push(null);
    }
    input.add(piece);
    return socket.readableLength + input.length < socket.readableHighWaterMark;
  };
  return stop;
}

/** Removes the HTTP server's listeners for an event, and returns a function that calls them. */
function takeOver(socket: Duplex, event: string): (...args: unknown[]) => void {
  const listeners = socket.listeners(event);
  if (listeners.length === 0) throw new Error(`the HTTP server does not listen for '${event}'`);
  socket.removeAllListeners(event);
  return (...args) => {
    for (const listener of listeners) listener.apply(socket, args);
  };
}

const LINE_FEED = 10;
const CARRIAGE_RETURN = 13;

/**
 * Finds empty lines in a stream of bytes, across chunks. The head of an HTTP message ends with one, and so does a chunked
 * body, with or without trailers.
 */
export class EmptyLine {
  /** Whether the bytes so far end with a line feed, or with a line feed and a carriage return. */
  #ending: 'text' | 'line' | 'return' = 'text';

  /**
   * Returns the position after the first empty line, or undefined if there is none. Pass the bytes after that position
   * to the next call.
   */
  endIn(bytes: Uint8Array): number | undefined {
    let ending = this.#ending;
    this.#ending = 'text';
    for (
      let at = ending === 'text' ? bytes.indexOf(LINE_FEED) : -1;
      ;
      at = bytes.indexOf(LINE_FEED, at + 1)
    ) {
      if (ending === 'text') {
        if (at === -1) return undefined;
        ending = 'line';
      }
      let next = at + 1;
      if (ending === 'line' && bytes[next] === CARRIAGE_RETURN) {
        ending = 'return';
        next++;
      }
      if (bytes[next] === LINE_FEED) return next + 1;
      if (next === bytes.length) {
        this.#ending = ending;
        return undefined;
      }
      ending = 'text';
    }
  }
}
