/** Plants an exception in each piece of code that runs for a connection, and tests that only this connection ends. */
import { EventEmitter } from 'node:events';
import type { ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { ClientErrors } from '../../../src/server/http/client-error.ts';
import { Connections } from '../../../src/server/http/connections.ts';
import { EmptyLine } from '../../../src/server/http/intake.ts';
import { Turns } from '../../../src/server/http/turns.ts';
import { Watchers } from '../../../src/server/http/watchers.ts';
import { eventually } from '../../support/eventually.ts';
import { Connection, requestText } from '../../support/http/connection.ts';
import { NO_TIMEOUTS, serveInProcess } from '../../support/http/serve-in-process.ts';
import { type Address, TRANSPORTS, openSocket } from '../../support/http/transport.ts';

afterEach(() => void vi.restoreAllMocks());

const BUG = new Error('a planted bug');
function throwBug(): never {
  throw BUG;
}

const increment = requestText('POST', '/counter/incr/k');
const health = requestText('GET', '/health');

/** Runs `plant` with the server's socket for the next connection, when that connection sends its first request. */
function onNextRequest(plant: (socket: Socket, response: ServerResponse) => void): void {
  const spy = vi.spyOn(Connections.prototype, 'addRequest');
  spy.mockImplementationOnce(function (this: Connections, request, response) {
    this.addRequest(request, response);
    plant(request.socket, response);
  });
}

function serverOf(socket: Socket): EventEmitter {
  const server: unknown = Reflect.get(socket, 'server');
  return server instanceof EventEmitter ? server : expect.unreachable();
}

/** Makes the next read of a property of the socket throw. */
const breakOnce = (socket: Socket, property: 'readableEnded' | 'writable'): unknown =>
  vi.spyOn(socket, property, 'get').mockImplementationOnce(throwBug);

interface Case {
  readonly plant: () => unknown;
  /** What the caller sends. */
  readonly text: string;
  /** What the caller does when it has received its first response. */
  readonly next?: (socket: Socket) => unknown;
  readonly needsTls?: boolean;
}

const CASES: Readonly<Record<string, Case>> = {
  'the listener for `connection`': {
    plant: () => vi.spyOn(Turns.prototype, 'accepted').mockImplementationOnce(throwBug),
    text: health,
  },
  'the listener for `secureConnection`': {
    plant: () => vi.spyOn(TLSSocket.prototype, 'disableRenegotiation').mockImplementationOnce(throwBug),
    text: health,
    needsTls: true,
  },
  'the listener for `clientError`, at a timeout': {
    plant() {
      vi.spyOn(ClientErrors.prototype, 'answer').mockImplementationOnce(throwBug);
      // Node reports a timeout from a timer, where no other listener of ours is on the stack.
      onNextRequest((socket) =>
        setImmediate(() => serverOf(socket).emit('clientError', new Error('a timeout'), socket)),
      );
    },
    text: health,
  },
  'the listener for `connect`': {
    plant: () => vi.spyOn(ClientErrors.prototype, 'answer').mockImplementationOnce(throwBug),
    text: requestText('CONNECT', 'localhost:80'),
  },
  'the listener for `checkExpectation`': {
    plant: () => onNextRequest(throwBug),
    text: requestText('GET', '/health', { expect: 'the moon' }),
  },
  'the listener for `request`': { plant: () => onNextRequest(throwBug), text: health },
  'the listener for input': {
    plant: () => vi.spyOn(EmptyLine.prototype, 'endIn').mockImplementationOnce(throwBug),
    text: health,
  },
  'the listener for the end of the input': {
    plant: () => onNextRequest((socket) => vi.spyOn(socket, 'end').mockImplementationOnce(throwBug)),
    text: health,
    next: (socket) => socket.end(),
  },
  'the listener for the end of a response': {
    plant: () =>
      onNextRequest((_, response) =>
        response.prependListener('close', () =>
          Object.defineProperty(response.req, 'complete', {
            get: vi.fn<() => boolean>(() => true).mockImplementationOnce(throwBug),
          }),
        ),
      ),
    text: health,
  },
  'the task that resumes pipelined requests': {
    plant: () =>
      onNextRequest((socket, response) =>
        response.on('close', () => vi.spyOn(socket, 'resume').mockImplementationOnce(throwBug)),
      ),
    text: health + health,
  },
  'the task that looks for a reset of a TLS connection': {
    plant: () => onNextRequest((socket) => breakOnce(socket, 'readableEnded')),
    text: increment.replace('/k', '/other') + health,
    needsTls: true,
  },
  'the task that sends an error after a pending response': {
    plant: () =>
      onNextRequest((socket, response) => response.on('close', () => breakOnce(socket, 'writable'))),
    text: `${requestText('POST', '/nothing', { expect: 'the moon', 'transfer-encoding': 'chunked' })}wrong\r\n`,
  },
  'the task that closes a connection after an error': {
    plant: () => vi.spyOn(Socket.prototype, 'destroySoon').mockImplementationOnce(throwBug),
    text: 'hello\r\n\r\n',
  },
  'the response of a stream': {
    plant: () =>
      vi.spyOn(Watchers.prototype, 'add').mockImplementationOnce(async (_, { begin }) => {
        const response = begin();
        setImmediate(() => response?.emit('error', BUG));
      }),
    text: requestText('GET', '/counters/watch'),
  },
};

/** Resolves when the server has closed the caller's connection. */
async function call(address: Address, { text, next }: Case): Promise<void> {
  const socket = openSocket(address).on('error', () => {});
  onTestFinished(() => void socket.destroy());
  socket.once('data', () => next?.(socket)).resume();
  socket.write(text);
  await new Promise((resolve) => socket.once('close', resolve));
}

describe.each(TRANSPORTS)(
  'over %s, the server logs an exception, closes only its connection, and keeps counting',
  (transport) => {
    const cases = Object.entries(CASES).filter(
      ([, { needsTls = false }]) => !needsTls || transport !== 'TCP',
    );
    test.each(cases)('if it comes from %s', async (_, each) => {
      const { address, errors } = await serveInProcess(transport, NO_TIMEOUTS);
      const other = await Connection.open(address);
      expect((await other.ask(increment)).body).toContain('"new_value":1');
      each.plant();
      await call(address, each);
      await eventually(() => expect(errors).toEqual([BUG]));
      expect((await other.ask(increment)).body).toContain('"new_value":2');
      expect((await (await Connection.open(address)).ask(increment)).body).toContain('"new_value":3');
    });
  },
);
