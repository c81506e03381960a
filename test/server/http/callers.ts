/** Provides a server with a small limit for transfers, and callers whose progress a test controls. */
import type { Socket } from 'node:net';
import { onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/common/runtime/system.ts';
import { Connections } from '../../../src/server/http/connections.ts';
import type { ServerOptions } from '../../../src/server/http/server.ts';
import { until } from '../../support/eventually.ts';
import { firstResponse, lastResponse } from '../../support/http/api-error.ts';
import { exchange, requestText } from '../../support/http/connection.ts';
import { NO_TIMEOUTS, serveInProcess } from '../../support/http/serve-in-process.ts';
import { type Transport, openSocket } from '../../support/http/transport.ts';

export const nextTurn = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

export class Caller {
  readonly socket: Socket;
  /** The server's end of the connection. */
  readonly remote: Socket;
  received = '';
  #sentBytes = 0;
  #isReading = true;
  #waitingWrite: (() => void) | undefined;

  constructor(socket: Socket, remote: Socket) {
    this.socket = socket;
    this.remote = remote;
    socket.on('data', (bytes) => (this.received += bytes.toString('latin1')));
  }

  /** Resolves when the server has taken the text from the system. */
  async send(text: string): Promise<this> {
    this.#sentBytes += Buffer.byteLength(text);
    this.socket.write(text);
    do await nextTurn();
    while (this.remote.bytesRead < this.#sentBytes && !this.remote.destroyed);
    return this;
  }

  /** Makes the server's writes wait, as they do once the system's buffers are full, whose sizes vary by megabytes. */
  stopReading(): this {
    this.#isReading = false;
    for (const name of ['_write', '_writev']) {
      const write = Reflect.get(this.remote, name);
      Reflect.set(this.remote, name, (...args: unknown[]) => {
        this.#waitingWrite = () => void Reflect.apply(write, this.remote, args);
        if (this.#isReading) this.readPiece();
      });
    }
    return this;
  }

  /** Resolves when a write of the server waits for this caller. */
  async blocked(): Promise<this> {
    await until(() => this.#waitingWrite !== undefined);
    return this;
  }

  readPiece(): this {
    const write = this.#waitingWrite;
    this.#waitingWrite = undefined;
    write?.();
    return this;
  }

  readAll(): this {
    this.#isReading = true;
    return this.readPiece();
  }

  /** Reads from now on, and resolves with the first response when it is complete. */
  response() {
    this.readAll();
    return until(() => {
      const first = firstResponse(this.received, false);
      return Buffer.byteLength(first?.body ?? '') === Number(first?.headers['content-length']) && first;
    });
  }
}

/** Starts a server whose time only passes when the test calls `pass`. Open one caller at a time. */
export async function serveCallers(transport: Transport, options: Partial<ServerOptions> = {}) {
  let nowMs = 0;
  const clock = { ...systemClock, nowMs: () => nowMs };
  const added = vi.spyOn(Connections.prototype, 'add');
  const served = await serveInProcess(
    transport,
    { ...NO_TIMEOUTS, stopMs: 600_000 },
    { clock, maxConnections: 1000, ...options },
  );
  onTestFinished(() => added.mockRestore());
  const open = async (): Promise<Caller> => {
    added.mockClear();
    const socket = openSocket(served.address).on('error', () => {});
    while (added.mock.lastCall === undefined) await nextTurn();
    const [remote] = added.mock.lastCall;
    onTestFinished(() => [socket, remote].forEach((each) => each.destroy()));
    return new Caller(socket, remote);
  };
  const ask = async (method: string, path: string, body?: string) =>
    lastResponse(await exchange(served.address, requestText(method, path, { connection: 'close' }, body)));
  return {
    ...served,
    open,
    ask,
    pass: (durationMs: number): void => void (nowMs += durationMs),
    send: async (text: string): Promise<Caller> => (await open()).send(text),
    /** Sends a request, and resolves when its response waits to be read. */
    leaveUnread: async (text: string): Promise<Caller> =>
      (await (await open()).stopReading().send(text)).blocked(),
    valueOf: async (key: string): Promise<unknown> =>
      JSON.parse((await ask('GET', `/counter/${key}`)).body).value,
  };
}

/** Makes all calls of a method of the store wait together, as a slow etcd does, until the result is called. */
export function holdBack(store: object, method: string): () => void {
  const original = Reflect.get(store, method);
  let release = (): void => {};
  const released = new Promise<void>((resolve) => (release = resolve));
  Reflect.set(store, method, (...args: unknown[]) =>
    released.then(() => Reflect.apply(original, store, args)),
  );
  return release;
}
