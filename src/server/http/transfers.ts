/**
 * Limits the memory that all connections together hold in transfers. A transfer is a large request body that has not
 * fully arrived, or a large response that the system has not fully accepted because the caller has not read it yet.
 *
 * Bodies, responses to reads and responses to writes each have a limit of their own, so that unread lists block no
 * batch, and no unread response blocks replication. Below a limit, nothing is refused. At a limit, the server first
 * gives up transfers that have stalled. If that is not enough, the newest request gets a 429. Giving up the oldest would
 * let no slow caller ever finish.
 *
 * A 429 promises that its request has counted nothing. A body is refused before it is decoded, and the response to a
 * read can simply be replaced. The response to a write cannot, so it is always sent, even above the limit. Instead, the
 * server refuses further large bodies before it counts them, because the response to a batch grows with its body.
 *
 * Small bodies and responses are neither counted nor refused, so single increments, health checks and heartbeats always
 * work. A connection has only one request at a time, so `--max-connections` bounds them.
 *
 * A response that counts towards a limit is written in pieces. Node.js reports no progress within a single write, and a
 * TLS connection keeps a buffer of the size of its largest write for as long as it is open. But over TLS, each piece
 * takes a turn of the event loop, which is slow on a busy server. So there is a reserve, a quarter of the size of a
 * limit, for responses that are written at once and never given up. A connection keeps its share of the reserve until
 * it closes.
 */
import type { ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import type { ByteCollector } from '../../common/runtime/byte-collector.ts';
import type { Clock } from '../../common/runtime/clock.ts';
import type { Boundary } from './boundary.ts';

/** The default for each of the three limits. */
const MAX_TRANSFER_BYTES = 128 * 2 ** 20;
/** This is lower than the size of a small response, because the response to a batch is several times as long as its body. */
const SMALL_BODY_BYTES = 4096;
/** The page at `/` has to be small, because liveness checks request it. */
export const SMALL_RESPONSE_BYTES = 40_960;
/** Node.js writes a short string faster than a Buffer, but keeps two copies of it while the write waits. */
const MAX_STRING_BYTES = 4096;
/** A body has stalled if no byte of it has arrived for this long. */
const BODY_STALL_MS = 5000;
/**
 * A response has stalled if the system has accepted no piece of it for this long. The system only asks for more when a
 * good part of its own buffer is free, which takes many seconds if hundreds of readers share a slow link.
 */
const RESPONSE_STALL_MS = 30_000;

/** A `read` has changed nothing, whereas a `write` may have counted. */
export type RequestKind = 'read' | 'write';

export class Transfers {
  readonly #boundary: Boundary;
  readonly #bodies: Budget;
  readonly #responses: Readonly<Record<RequestKind, Budget>>;
  /** Each connection's share of the reserve, which is the size of its largest response that was written at once. */
  readonly #shares = new Map<Duplex, number>();
  #freeReserveBytes: number;

  constructor(clock: Clock, boundary: Boundary, maxBytes = MAX_TRANSFER_BYTES) {
    this.#boundary = boundary;
    this.#freeReserveBytes = maxBytes / 4;
    this.#bodies = new Budget(clock, maxBytes, BODY_STALL_MS);
    this.#responses = {
      read: new Budget(clock, maxBytes, RESPONSE_STALL_MS),
      write: new Budget(clock, maxBytes, RESPONSE_STALL_MS),
    };
  }

  get heldBytes(): number {
    return this.#bodies.bytes + this.#responses.read.bytes + this.#responses.write.bytes;
  }

  /**
   * Notes that a piece of an unfinished body has arrived. The body's length decides whether it is small, because its
   * capacity depends on how the pieces arrived. `giveUp` must discard the body. It can be called at once, or at any time
   * until `releaseBody`.
   */
  holdBody(socket: Duplex, body: ByteCollector, giveUp: () => void): void {
    if (body.length <= SMALL_BODY_BYTES) return;
    this.#bodies.hold(socket, body.capacity, giveUp);
    this.#bodies.trim();
  }

  releaseBody(socket: Duplex): void {
    this.#bodies.release(socket);
  }

  /** Whether a write with a complete body of this size may count. */
  admitWrite(bodyBytes: number): boolean {
    return bodyBytes <= SMALL_BODY_BYTES || this.#responses.write.makeRoom();
  }

  /** Whether a response of this size may be sent. */
  admitResponse(kind: RequestKind, bytes: number): boolean {
    return bytes <= SMALL_RESPONSE_BYTES || this.#responses[kind].makeRoom() || kind === 'write';
  }

  /** Writes the body of a response, which counts as `bytes`, and ends the response. */
  send(kind: RequestKind, response: ServerResponse, body: string, bytes: number): void {
    if (bytes <= MAX_STRING_BYTES) response.end(body);
    else if (bytes <= SMALL_RESPONSE_BYTES || this.#reserve(response.req.socket, bytes))
      response.end(Buffer.from(body));
    else this.#sendInPieces(this.#responses[kind], response, Buffer.from(body), bytes);
  }

  /** Raises a connection's share of the reserve to at least `bytes`. Returns false if that is not possible. */
  #reserve(socket: Duplex, bytes: number): boolean {
    const missingBytes = bytes - (this.#shares.get(socket) ?? 0);
    if (missingBytes <= 0) return true;
    if (missingBytes > this.#freeReserveBytes || socket.destroyed) return false;
    this.#freeReserveBytes -= missingBytes;
    this.#shares.set(socket, bytes);
    return true;
  }

  /** Writes each piece when the system has accepted the piece before. */
  #sendInPieces(budget: Budget, response: ServerResponse, body: Buffer, bytes: number): void {
    const { socket } = response.req;
    const writeFrom = (start: number): void => {
      if (socket.destroyed) return;
      budget.hold(socket, bytes, () => socket.destroy());
      const end = start + SMALL_RESPONSE_BYTES;
      const piece = body.subarray(start, end);
      if (end >= body.length) response.end(piece, () => budget.release(socket));
      else response.write(piece, () => this.#boundary.run(socket, () => writeFrom(end)));
    };
    writeFrom(0);
  }

  /** Forgets a closed connection. Its request may have ended without any event, as it does after a timeout. */
  forget(socket: Duplex): void {
    for (const budget of [this.#bodies, this.#responses.read, this.#responses.write]) budget.release(socket);
    this.#freeReserveBytes += this.#shares.get(socket) ?? 0;
    this.#shares.delete(socket);
  }
}

interface Transfer {
  readonly socket: Duplex;
  readonly bytes: number;
  readonly progressMs: number;
  readonly giveUp: () => void;
}

/** The transfers that share one limit. A single transfer may pass the limit, so that no size is always refused. */
class Budget {
  readonly #clock: Clock;
  readonly #maxBytes: number;
  readonly #stallMs: number;
  /** In the order in which they began. */
  readonly #transfers = new Map<Duplex, Transfer>();
  #bytes = 0;

  constructor(clock: Clock, maxBytes: number, stallMs: number) {
    this.#clock = clock;
    this.#maxBytes = maxBytes;
    this.#stallMs = stallMs;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Adds or updates the transfer of a connection, which has just made progress. */
  hold(socket: Duplex, bytes: number, giveUp: () => void): void {
    // A closed connection may have been forgotten already, so nothing would release its transfer.
    if (socket.destroyed) return;
    this.#bytes += bytes - (this.#transfers.get(socket)?.bytes ?? 0);
    this.#transfers.set(socket, { socket, bytes, giveUp, progressMs: this.#clock.nowMs() });
  }

  release(socket: Duplex): void {
    this.#bytes -= this.#transfers.get(socket)?.bytes ?? 0;
    this.#transfers.delete(socket);
  }

  /** Gives up stalled transfers until the rest is below the limit, and returns whether it is. */
  makeRoom(): boolean {
    if (this.#hasRoom) return true;
    const stalledMs = this.#clock.nowMs() - this.#stallMs;
    for (const transfer of this.#transfers.values()) {
      if (transfer.progressMs <= stalledMs) this.#giveUp(transfer);
      if (this.#hasRoom) return true;
    }
    return false;
  }

  /** Gives up stalled transfers, and then the newest, until the rest is below the limit or only one is left. */
  trim(): void {
    if (this.makeRoom()) return;
    for (const transfer of [...this.#transfers.values()].slice(1).toReversed()) {
      this.#giveUp(transfer);
      if (this.#hasRoom) return;
    }
  }

  get #hasRoom(): boolean {
    return this.#bytes < this.#maxBytes;
  }

  #giveUp({ socket, giveUp }: Transfer): void {
    this.release(socket);
    giveUp();
  }
}
