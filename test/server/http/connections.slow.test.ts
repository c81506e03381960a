/** Tests how the server handles clients that send invalid HTTP, are slow, disconnect, or pipeline requests. */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import { afterEach, describe, expect, test } from 'vitest';
import { Connection, exchange, requestText } from '../../support/http/connection.ts';
import { eventually, until } from '../../support/eventually.ts';
import {
  NO_TIMEOUTS,
  expectAllFreed,
  metricsAt,
  serveInProcess,
} from '../../support/http/serve-in-process.ts';
import { lastResponse, errorOf } from '../../support/http/api-error.ts';
import {
  type Address,
  type Transport,
  TRANSPORTS,
  connected,
  openSocket,
  reset,
} from '../../support/http/transport.ts';

const sockets: Socket[] = [];
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
});

const asked = async (address: Address, ...pieces: (string | Buffer)[]): Promise<string> =>
  errorOf(lastResponse(await exchange(address, ...pieces)));

const increment = requestText('POST', '/counter/incr/k');
const read = requestText('GET', '/counter/k', { connection: 'close' });
const valueAt = async (address: Address): Promise<string> => lastResponse(await exchange(address, read)).body;

/** Connects and sends a text, as a client that never closes its side of the connection. */
function holdOpen(address: Address, text: string): Socket {
  const socket = openSocket(address, { allowHalfOpen: true });
  socket.on('error', () => {});
  socket.resume();
  if (text !== '') socket.write(text);
  sockets.push(socket);
  return socket;
}

/** Resolves with the first message of a TLS client. */
function clientHello(transport: Transport): Promise<Buffer> {
  const maxVersion = transport === 'TCP' ? undefined : transport;
  return new Promise((resolve) => {
    sockets.push(connectTls({ maxVersion, socket: new Duplex({ read: () => {}, write: resolve }) }));
  });
}

describe.each(TRANSPORTS)('over %s', (transport) => {
  const startServer = serveInProcess.bind(undefined, transport);

  describe('a client that half-closes its connection at once', () => {
    async function responsesTo(text: string): Promise<string> {
      const { address } = await startServer(NO_TIMEOUTS);
      const socket = holdOpen(address, text).end();
      let answer = '';
      socket.on('data', (chunk) => (answer += String(chunk)));
      await once(socket, 'end');
      await expectAllFreed(address);
      return answer;
    }

    test.each([
      ['one increment', ['1']],
      ['three increments', ['1', '2', '3']],
    ])('after %s gets every response', async (_, values) => {
      const answer = await responsesTo(increment.repeat(values.length));
      expect([...answer.matchAll(/"new_value":(\d)/g)].map(([, value]) => value)).toEqual(values);
    });

    test('after a request for a backup gets the response up to its last chunk', async () => {
      expect(await responsesTo(requestText('GET', '/backup'))).toMatch(/^HTTP\/1\.1 200 [^]*\r\n0\r\n\r\n$/);
    });

    test('after an incomplete request gets 400', async () => {
      expect(errorOf(lastResponse(await responsesTo(increment.slice(0, -2))))).toBe('400 bad_request');
    });
  });

  describe('malformed or unusual HTTP', () => {
    test.each([
      ['a single word', 'hello\r\n\r\n'],
      ['a TLS handshake', Buffer.from('16030100a5010000a10303', 'hex')],
      ['a method in lower case', 'get / HTTP/1.1\r\nhost: x\r\n\r\n'],
      ['a header without a colon', 'GET / HTTP/1.1\r\nhost\r\n\r\n'],
      ['a header with a zero byte', 'GET / HTTP/1.1\r\nhost: x\0\r\n\r\n'],
      [
        'a request with two Content-Length headers',
        'POST /counter/incr/k HTTP/1.1\r\nhost: x\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n12',
      ],
      [
        'a request with both Content-Length and chunked encoding',
        'POST /counter/incr/k HTTP/1.1\r\nhost: x\r\ncontent-length: 5\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n',
      ],
      [
        'a chunk with an invalid length',
        `${requestText('POST', '/counter/incr/k', { 'content-type': 'application/json', 'transfer-encoding': 'chunked' })}zz\r\n`,
      ],
      ['a path with non-ASCII bytes', Buffer.from('GET /counter/\u00e9 HTTP/1.1\r\nhost: x\r\n\r\n')],
    ])('%s is refused with 400, and the connection is closed', async (_, bytes) => {
      const { address } = await startServer();
      expect(await asked(address, bytes)).toBe('400 bad_request');
      expect(await valueAt(address)).toContain('"value":0');
    });

    test('a URL or headers longer than 16 KiB are refused with 431', async () => {
      const { address } = await startServer();
      const long = (bytes: number): string =>
        requestText('GET', '/health', { x: 'x'.repeat(bytes), connection: 'close' });
      expect(await asked(address, long(17_000))).toBe('431 head_too_large');
      expect(await asked(address, requestText('GET', `/${'x'.repeat(17_000)}`))).toBe('431 head_too_large');
      expect(lastResponse(await exchange(address, long(15_000))).status).toBe(200);
    });

    test('an HTTP/1.1 request without a Host header gets 400 with the usual JSON error', async () => {
      const { address } = await startServer();
      expect(await asked(address, 'GET /health HTTP/1.1\r\nconnection: close\r\n\r\n')).toMatch(/^400 /);
    });

    test('an HTTP/1.0 request needs no Host header', async () => {
      const { address } = await startServer();
      expect(lastResponse(await exchange(address, 'GET /health HTTP/1.0\r\n\r\n')).status).toBe(200);
    });

    test('an increment with an unknown Expect header gets 417 and is not counted', async () => {
      const { address } = await startServer();
      const request = requestText('POST', '/counter/incr/k', { expect: 'the moon', connection: 'close' });
      expect(await asked(address, request)).toMatch(/^417 /);
      expect(await valueAt(address)).toContain('"value":0');
    });

    test.each([
      ['an increment', ''],
      ['an increment and a read, which could finish before the increment', requestText('GET', '/counter/k')],
    ])(
      'garbage that is pipelined after %s gets its 400 only after the valid requests have been answered',
      async (_, others) => {
        const { address } = await startServer();
        const statuses = (await exchange(address, `${increment}${others}no HTTP\r\n\r\n`)).matchAll(
          /HTTP\/1\.1 (\d+)/g,
        );
        const before = others === '' ? ['200'] : ['200', '200'];
        expect([...statuses].map(([, status]) => status)).toEqual([...before, '400']);
        expect(await valueAt(address)).toContain('"value":1');
      },
    );
  });

  test('pipelined requests are answered in the order in which they were sent', async () => {
    const { address } = await startServer();
    const requests = Array.from({ length: 50 }, (_, n) => requestText('POST', `/counter/incr/k${n}`)).join(
      '',
    );
    const answers = await exchange(address, requests + read);
    const keys = [...answers.matchAll(/"key":"(k\d*)"/g)].map(([, key]) => key);
    expect(keys).toEqual([...Array.from({ length: 50 }, (_, n) => `k${n}`), 'k']);
  });

  test('an increment that is sent one byte at a time is counted', async () => {
    const { address } = await startServer();
    const request = requestText('POST', '/counter/incr/k', { connection: 'close' }, '{"amount":7}');
    const answer = await exchange(address, ...Array.from(request, (byte) => Buffer.from(byte)));
    expect(lastResponse(answer).status).toBe(200);
    expect(await valueAt(address)).toContain('"value":7');
  });

  test('a request for a WebSocket upgrade is answered as an ordinary request', async () => {
    const { address } = await startServer();
    const headers = { connection: 'upgrade, close', upgrade: 'websocket' };
    expect(lastResponse(await exchange(address, requestText('GET', '/health', headers))).status).toBe(200);
  });

  describe('a slow client', () => {
    const half = '{"amount":';

    async function expectTimeout(address: Address, text: string): Promise<void> {
      // `headMs` also limits the TLS handshake. If a busy machine misses that limit, there is no response to check.
      const answer = await until(async () => {
        const received = await exchange(address, text);
        return (transport === 'TCP' || received !== '') && received;
      });
      expect(errorOf(lastResponse(answer))).toBe('408 timeout');
    }

    test.each([
      ['sends nothing', ''],
      ['stops in the middle of the headers', 'POST /counter/incr/k HTTP/1.1\r\nho'],
    ])('that %s gets 408 after the timeout', async (_, text) => {
      const { address } = await startServer({ headMs: 100 });
      await expectTimeout(address, text);
    });

    test('that stops in the middle of a body gets 408, and nothing is counted', async () => {
      const { address, errors } = await startServer({ headMs: 100, requestMs: 200 });
      const request = requestText('POST', '/counter/incr/k', { 'content-length': '100' }, half);
      await expectTimeout(address, request);
      await eventually(async () => expect(await valueAt(address)).toContain('"value":0'));
      expect(errors).toEqual([]);
    });

    test('that stays idle after a request is disconnected without a further response', async () => {
      const { address } = await startServer({ idleMs: 100 });
      const answer = await exchange(address, requestText('GET', '/health'));
      expect(answer.match(/HTTP\/1\.1/g)).toHaveLength(1);
      expect(lastResponse(answer).status).toBe(200);
    });

    test.each([
      ['sends nothing', ''],
      ['stops in the middle of the request line', 'GET / HT'],
      [
        'stops in the middle of a body',
        requestText('POST', '/counter/incr/k', { 'content-length': '9' }, half),
      ],
      ['has sent something other than HTTP', 'hello\r\n\r\n'],
      ['has received a response', requestText('GET', '/health')],
      ['has received a response with Connection: close', read],
      ['has sent a body that is too long', requestText('POST', '/counter/incr/k', {}, ' '.repeat(70_000))],
    ])(
      'that %s and never closes its socket is disconnected, which frees its place for another client',
      async (_, text) => {
        const short = { headMs: 100, requestMs: 200, idleMs: 100 };
        const { address } = await startServer(short, { maxConnections: 1 });
        await new Promise((resolve) => holdOpen(address, text).once('connect', resolve));
        await eventually(async () => expect(await valueAt(address)).toContain('"value":0'));
      },
    );
  });

  test('a client that never reads its response is disconnected, which frees its place for another client', async () => {
    const page = 'x'.repeat(2 ** 25);
    const { address } = await startServer({ stallMs: 200 }, { maxConnections: 1, page });
    const socket = holdOpen(address, '');
    socket.pause();
    await new Promise((resolve) => socket.write(requestText('GET', '/'), resolve));
    await eventually(async () => expect(await valueAt(address)).toContain('"value":0'));
  });

  describe('at the limit on connections', () => {
    test('a further connection is closed without a response, and new connections are accepted again once one has closed', async () => {
      const { address } = await startServer({}, { maxConnections: 2 });
      const [first, second] = await Promise.all([Connection.open(address), Connection.open(address)]);
      const health = requestText('GET', '/health');
      expect(await Promise.all([first.ask(health), second.ask(health)])).toMatchObject([
        { status: 200 },
        { status: 200 },
      ]);
      expect(await exchange(address, health)).toBe('');
      first.close();
      await eventually(async () => expect(await valueAt(address)).toContain('"value":0'));
      expect((await second.ask(health)).status).toBe(200);
      second.close();
    });
  });

  describe('clients that disconnect', () => {
    const watch = requestText('GET', '/counters/watch');

    async function goAway(
      address: Address,
      text: string | Buffer,
      leave: (socket: Socket) => void,
    ): Promise<void> {
      const socket = holdOpen(address, '');
      await connected(socket);
      await new Promise((resolve) => socket.write(text, resolve));
      leave(socket);
    }

    describe.each([
      ['a reset', reset],
      ['a close', (socket: Socket) => void socket.destroy()],
    ])('with %s', (_name, leave) => {
      test.each([
        ['before sending anything', ''],
        ['in the middle of the request line', 'GET'],
        ['in the middle of a body', requestText('POST', '/counter/incr/k', {}, '{}').slice(0, -1)],
        ['without waiting for a response', increment],
        ['without waiting for 100 pipelined responses', increment.repeat(100)],
        // An error that would crash a real server appears here as an unhandled error, which fails the run of Vitest.
        ['after a CONNECT request', requestText('CONNECT', 'localhost:80')],
        ['after a request for a backup', requestText('GET', '/backup')],
        ['during an event stream', watch],
        ['after pipelining 10 requests for event streams', watch.repeat(10)],
        ['after pipelining more requests for event streams than the server reads', watch.repeat(10_000)],
      ])('%s leave no connection or watcher behind, and cause no server error', async (_, text) => {
        const { address, errors } = await startServer(NO_TIMEOUTS);
        await goAway(address, text, leave);
        await expectAllFreed(address);
        expect(errors).toEqual([]);
      });

      test.each([
        ['before a TLS handshake, as a TCP health check does,', 0],
        ['in the middle of the first message of a TLS handshake', 20],
        ['after the first message of a TLS handshake', Infinity],
      ])('%s leave no connection behind', async (_, bytes) => {
        const { address } = await startServer(NO_TIMEOUTS);
        await goAway({ port: address.port }, (await clientHello(transport)).subarray(0, bytes), leave);
        await expectAllFreed(address);
      });
    });

    test('by half-closing during an event stream, with more requests pipelined, leave no connection or watcher behind, and cause no server error', async () => {
      const { address, errors } = await startServer(NO_TIMEOUTS);
      holdOpen(address, watch.repeat(10_000)).end();
      await eventually(async () => expect(await metricsAt(address)).toContain('route="watch"'));
      await expectAllFreed(address);
      expect(errors).toEqual([]);
    });

    test('right after sending an increment still have it counted', async () => {
      const { address } = await startServer();
      await goAway(address, increment, (socket) => void socket.destroy());
      await eventually(async () => expect(await valueAt(address)).toContain('"value":1'));
    });

    test('in the middle of a body are not reported to onRequest as answered', async () => {
      const noted: number[] = [];
      const { address } = await startServer(
        {},
        { onRequest: (_method, _path, status) => noted.push(status) },
      );
      const request = requestText('POST', '/counter/incr/k', { expect: '100-continue' }, '{}');
      const socket = holdOpen(address, request.slice(0, -1));
      // A reset that arrives together with the request can look like a half-close, which gets 400. So this waits for the
      // interim response, which shows that the server has read the headers.
      await once(socket, 'data');
      reset(socket);
      await valueAt(address);
      // Only the read has been answered.
      expect(noted).toEqual([200]);
    });
  });

  describe('pipelined requests', () => {
    /** Writes a request `requests` times at once, and reads no response until `readAll` is called. */
    async function pipeline(address: Address, request: string, requests: number) {
      const socket = openSocket(address);
      socket.on('error', () => {});
      sockets.push(socket);
      socket.pause();
      socket.write(request.repeat(requests));
      const START = 'HTTP/1.1 ';
      let [count, unread] = [0, ''];
      const readAll = (): void => {
        socket.on('data', (bytes) => {
          const text = unread + String(bytes);
          count += text.split(START).length - 1;
          // The start of a response may be split between two chunks.
          unread = text.slice(1 - START.length);
        });
        socket.resume();
      };
      return { socket, readAll, answers: () => count };
    }

    /** Starts a server with a large page, and records the paths of the requests that it has answered. */
    async function startLarge() {
      const answered: string[] = [];
      const page = '<!doctype html>'.padEnd(200_000);
      const { server, address } = await startServer(
        {},
        { page, onRequest: (_, path) => answered.push(path) },
      );
      return { server, address, answered };
    }

    test('are held back while the client reads no responses, and are all answered once it reads', async () => {
      const { address, answered } = await startLarge();
      const { readAll, answers } = await pipeline(address, requestText('GET', '/'), 200);
      await eventually(() => expect(answered.length).toBeGreaterThan(0));
      // Other clients are still served.
      expect(await exchange(address, requestText('GET', '/health', { connection: 'close' }))).toContain(
        ' 200 ',
      );
      // The sockets' buffers hold a few responses. Without backpressure, the server would produce all 200.
      expect(answered.filter((path) => path === '/').length).toBeLessThan(100);
      readAll();
      await eventually(() => expect(answers()).toBe(200));
    });

    test('that are still waiting are dropped when the client disconnects', async () => {
      const { address, answered } = await startLarge();
      const { socket } = await pipeline(address, requestText('GET', '/'), 1000);
      await eventually(() => expect(answered.length).toBeGreaterThan(0));
      reset(socket);
      await exchange(address, requestText('GET', '/health', { connection: 'close' }));
      await eventually(() => expect(answered).toContain('/health'));
      expect(answered.filter((path) => path === '/').length).toBeLessThan(100);
    });

    test('with bodies are all answered and counted', async () => {
      const { address } = await startServer();
      const text = requestText('POST', '/counter/incr/k', {}, '{"amount":2}');
      const { readAll, answers } = await pipeline(address, text, 500);
      readAll();
      await eventually(() => expect(answers()).toBe(500));
      expect(await valueAt(address)).toContain('"value":1000');
    });
  });
});
