/** Tests callers that cause several errors on one connection, or an error while a route is at work. */
import { EventEmitter } from 'node:events';
import { Server } from 'node:http';
import { Server as TlsServer } from 'node:https';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Connections } from '../../../src/server/http/connections.ts';
import { eventually, until } from '../../support/eventually.ts';
import { errorOf, lastResponse } from '../../support/http/api-error.ts';
import { exchange, requestText } from '../../support/http/connection.ts';
import { NO_TIMEOUTS, expectAllFreed, serveInProcess } from '../../support/http/serve-in-process.ts';
import {
  type Address,
  TRANSPORTS,
  closeTcp,
  connected,
  openSocket,
  sendAlert,
  sendCorruptRecord,
} from '../../support/http/transport.ts';

/** The exceptions that would have ended a real server. */
let uncaught: unknown[];
const onUncaught = (error: unknown): void => void uncaught.push(error);
beforeEach(() => {
  uncaught = [];
  process.on('uncaughtExceptionMonitor', onUncaught);
});
afterEach(() => {
  process.off('uncaughtExceptionMonitor', onUncaught);
  vi.restoreAllMocks();
});

const HALF_A_HEAD = 'GET /health HT';
const TIMEOUT = Object.assign(new Error('Request timeout'), { code: 'ERR_HTTP_REQUEST_TIMEOUT' });
const increment = requestText('POST', '/counter/incr/k');
const statusesIn = (text: string): string[] =>
  [...text.matchAll(/HTTP\/1\.1 (\d+) /g)].map(([, status = '']) => status);

/** Connects as a caller that never closes by itself, and resolves once the server has read `text`. */
async function caller(address: Address, text: string, canAlert = false): Promise<Socket> {
  const socket = openSocket(address, { allowHalfOpen: true, canAlert }).on('error', () => {});
  onTestFinished(() => closeTcp(socket));
  socket.resume();
  await Promise.race([connected(socket), new Promise((resolve) => socket.once('close', resolve))]);
  await new Promise((resolve) => socket.write(text, resolve));
  // By the time that the server has answered another connection, it has read this one too.
  await exchange(address, requestText('GET', '/health', { connection: 'close' }));
  return socket;
}

async function expectUnharmed(address: Address, errors: readonly unknown[]): Promise<void> {
  await expectAllFreed(address);
  expect({ uncaught, errors }).toEqual({ uncaught: [], errors: [] });
}

describe.each(TRANSPORTS)('over %s', (transport) => {
  test("slow callers that close just as the head's timeout fires do no harm", async () => {
    const headMs = 1000;
    const { address, errors } = await serveInProcess(transport, { headMs });
    // On a busy machine, the callers can time out before they are all connected, so this then starts again.
    const callers = await until(async () => {
      const startMs = performance.now();
      const sockets = await Promise.all(Array.from({ length: 5 }, () => caller(address, HALF_A_HEAD)));
      return performance.now() - startMs < headMs && sockets;
    });
    // Timers run before input is read. So after this pause of the whole process, the server first answers the timeouts,
    // and then finds the connections closed in the middle of a request, which is a second error.
    await new Promise((resolve) => setImmediate(resolve));
    for (const socket of callers) closeTcp(socket);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, headMs + 100);
    await expectUnharmed(address, errors);
  });

  test.each([
    ['a malformed request', 'no HTTP\r\n\r\n', '400 bad_request'],
    ['an oversized request', requestText('GET', `/${'x'.repeat(17_000)}`), '431 head_too_large'],
    ['CONNECT', `${requestText('CONNECT', 'localhost:80')}more`, '405 method_not_allowed'],
  ])(
    'a caller that half-closes after two increments and %s gets exactly three whole responses',
    async (_, text, error) => {
      const { address, errors } = await serveInProcess(transport, NO_TIMEOUTS);
      const socket = openSocket(address, { allowHalfOpen: true }).end(increment + increment + text);
      const received = (await socket.toArray()).join('');
      expect(statusesIn(received)).toEqual(['200', '200', error.slice(0, 3)]);
      expect(errorOf(lastResponse(received))).toBe(error);
      await expectUnharmed(address, errors);
    },
  );

  test('a second error gets no response, even if the first response is still being sent', async () => {
    const { address, errors } = await serveInProcess(transport, NO_TIMEOUTS);
    // Node reports a timeout after a malformed request only if the caller reads very slowly, so this adds that event.
    const emit = vi.spyOn(transport === 'TCP' ? Server.prototype : TlsServer.prototype, 'emit');
    emit.mockImplementation(function (this: Server, event: string | symbol, ...args: unknown[]) {
      const result = EventEmitter.prototype.emit.call(this, event, ...args);
      if (event === 'clientError') EventEmitter.prototype.emit.call(this, event, TIMEOUT, args[1]);
      return result;
    });
    expect(statusesIn(await exchange(address, 'no HTTP\r\n\r\n'))).toEqual(['400']);
    await expectUnharmed(address, errors);
  });

  test.each([
    'GET /counters/watch',
    'HEAD /counters/watch',
    'GET /backup',
    'HEAD /backup',
    'GET /counters',
    'GET /metrics',
    'POST /counter/incr/k',
  ])('%s with a malformed body gets only 400, and causes no internal error', async (line) => {
    const { address, errors } = await serveInProcess(transport, NO_TIMEOUTS);
    const text = `${line} HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\nwrong\r\n`;
    expect(statusesIn(await exchange(address, text))).toEqual(['400']);
    await expectUnharmed(address, errors);
  });

  test.each([
    [1000, ['200', '200', '200', '400'], 3],
    [1001, ['200', '431'], 1],
    [1100, ['200', '431'], 1],
  ])(
    'an increment with %d headers between two others gets %j, and counts only with 200',
    async (count, statuses, value) => {
      const { address, errors } = await serveInProcess(transport, NO_TIMEOUTS);
      // The request has three headers of its own, and the last is the length of its body.
      const filler = 'a:\r\n'.repeat(count - 3);
      const long = requestText('POST', '/counter/incr/k', {}, '{}').replace('\r\n', `\r\n${filler}`);
      expect(statusesIn(await exchange(address, `${increment}${long}${increment}no HTTP\r\n\r\n`))).toEqual(
        statuses,
      );
      expect(await exchange(address, requestText('GET', '/counter/k', { connection: 'close' }))).toContain(
        `"value":${value},`,
      );
      await expectUnharmed(address, errors);
    },
  );

  test('a head that ends in a stray carriage return does no harm, even if the parser accepts it', async () => {
    const { address, errors } = await serveInProcess(transport, NO_TIMEOUTS);
    await exchange(address, `${increment.slice(0, -1)}X${increment}no HTTP\r\n\r\n`);
    await expectUnharmed(address, errors);
  });

  describe('a connection whose response to CONNECT can never be sent', () => {
    /** Blocks the writes to the next connection, as a full buffer or half a TLS message does. */
    async function connectStuck(address: Address): Promise<void> {
      const blocked = vi.fn<() => void>();
      // On a busy machine, a short timeout can close the connection before its request has been read.
      await eventually(async () => {
        vi.spyOn(Connections.prototype, 'add').mockImplementationOnce(function (this: Connections, socket) {
          this.add(Object.assign(socket, { _write: blocked, _writev: blocked }));
        });
        await caller(address, requestText('CONNECT', 'localhost:80'));
        expect(blocked).toHaveBeenCalled();
      });
    }

    test('is closed after the timeout', async () => {
      const { address, errors } = await serveInProcess(transport, { ...NO_TIMEOUTS, stallMs: 1000 });
      await connectStuck(address);
      await expectUnharmed(address, errors);
    });

    test('does not keep the server from stopping', async () => {
      const { server, address } = await serveInProcess(transport, { ...NO_TIMEOUTS, stopMs: 100 });
      await connectStuck(address);
      await expect(server.close()).resolves.toBeUndefined();
    });
  });

  test('an event stream ends when its caller half-closes, even if the body of its request is still missing', async () => {
    const { address, errors } = await serveInProcess(transport, NO_TIMEOUTS);
    const socket = await caller(address, requestText('GET', '/counters/watch', { 'content-length': '9' }));
    socket.end();
    await expectUnharmed(address, errors);
  });
});

const STATES = [
  ['half a head', HALF_A_HEAD],
  ['a response', requestText('GET', '/health')],
  ['the start of an event stream', requestText('GET', '/counters/watch')],
];

describe.each(['TLSv1.2', 'TLSv1.3'] as const)(
  'over %s, the server closes a connection at once',
  (transport) => {
    describe.each([
      ['a fatal alert', sendAlert],
      ['a corrupt record', sendCorruptRecord],
    ])('at %s', (_name, disturb) => {
      test.each(STATES)('after %s', async (_, text) => {
        const { address, errors } = await serveInProcess(transport, NO_TIMEOUTS);
        disturb(await caller(address, text, true));
        await expectUnharmed(address, errors);
      });

      test('after half a head, if the caller then closes', async () => {
        const { address, errors } = await serveInProcess(transport, NO_TIMEOUTS);
        const socket = await caller(address, HALF_A_HEAD, true);
        disturb(socket);
        setImmediate(closeTcp, socket);
        await expectUnharmed(address, errors);
      });
    });
  },
);

describe('the server refuses renegotiation, and closes the connection', () => {
  async function renegotiates(address: Address, text: string): Promise<boolean> {
    const socket = await caller(address, text);
    return new Promise((resolve) => {
      for (const event of ['end', 'close']) socket.once(event, () => resolve(false));
      if (socket instanceof TLSSocket) socket.renegotiate({}, (error) => resolve(!error));
    });
  }

  test.each(STATES)('after %s', async (_, text) => {
    const { address, errors } = await serveInProcess('TLSv1.2', NO_TIMEOUTS);
    expect(await renegotiates(address, text)).toBe(false);
    await expectUnharmed(address, errors);
  });
});
