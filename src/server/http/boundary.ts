/**
 * Confines an exception in the code for one connection to that connection.
 *
 * An exception in an event listener or in a scheduled task would end the process, and a caller needs no token to reach
 * that code. So every listener and task of a connection runs inside this boundary, which closes the connection and
 * reports the exception as an internal error. No increment is lost, because the store finishes a write whether or not
 * the caller is still there, and the caller sees an ordinary broken connection.
 *
 * A listener needs no boundary if it only closes or forgets its connection, or only settles a promise. An exception in a
 * route rejects such a promise, and the caller then gets the status 500.
 *
 * The boundary is deliberately not a handler for the whole process. After an exception in the store, nobody knows what
 * state the store is in, so such an exception must still stop the server.
 */
import type { Duplex } from 'node:stream';

export interface BoundaryOptions {
  readonly afterThisTurn: (task: () => void) => void;
  readonly onError: (error: unknown) => void;
}

export class Boundary {
  readonly #options: BoundaryOptions;

  constructor(options: BoundaryOptions) {
    this.#options = options;
  }

  /** Runs `work` for a connection at once. If `work` throws, the connection fails, and this returns normally. */
  run(socket: Duplex, work: () => void): void {
    try {
      work();
    } catch (error) {
      this.fail(socket, error);
    }
  }

  /** Like `run`, but waits until all received input has been handled. */
  runAfterThisTurn(socket: Duplex, work: () => void): void {
    this.#options.afterThisTurn(() => this.run(socket, work));
  }

  /** Closes a connection because of an internal error, and reports the error. */
  fail(socket: Duplex, error: unknown): void {
    socket.destroy();
    this.#options.onError(error);
  }
}
