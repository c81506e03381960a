/** Tests how the server handles clients that send invalid HTTP, are slow, disconnect, or pipeline requests. */
import { type Socket, connect } from 'node:net';
import { afterEach, describe, expect, test } from 'vitest';
import { Connection, exchange, requestText } from '../../support/http/connection.ts';
import { eventually } from '../../support/eventually.ts';
import { type HttpServerFixture, openHttpServer, openStore } from '../../support/http/http-server.ts';
import { lastResponse, errorOf } from '../../support/http/api-error.ts';

const sockets: Socket[] = [];
const closing: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  for (const close of closing.splice(0)) await close();
});

/** Starts an HTTP server with a store, in this process. */
async function startServer(...options: Parameters<typeof openHttpServer>): Promise<HttpServerFixture> {
  const [opened, store] = await Promise.all([openHttpServer(...options), openStore()]);
  opened.server.serve({ store, cluster: undefined, state: 'serving' });
  closing.push(
    () => opened.server.close(),
    () => store.close(),
  );
  return opened;
}

const asked = async (port: number, ...pieces: (string | Buffer)[]): Promise<string> =>
  errorOf(lastResponse(await exchange(port, ...pieces)));

const increment = requestText('POST', '/counter/incr/k');
const read = requestText('GET', '/counter/k', { connection: 'close' });
const valueAt = async (port: number): Promise<string> => lastResponse(await exchange(port, read)).body;

/** Connects and sends a text, as a client that never closes its side of the connection. */
function holdOpen(port: number, text: string): Socket {
  const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
  socket.on('error', () => {});
  socket.resume();
  socket.write(text);
  sockets.push(socket);
  return socket;
}

test('a client that sends three requests and half-closes its connection at once still gets all responses', async () => {
  const { port } = await startServer();
  const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
  sockets.push(socket);
  let answer = '';
  socket.on('data', (chunk) => (answer += String(chunk)));
  socket.end(increment.repeat(3));
  await new Promise((resolve) => socket.once('end', resolve));
  expect([...answer.matchAll(/"new_value":(\d)/g)].map(([, value]) => value)).toEqual(['1', '2', '3']);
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
    const { port } = await startServer();
    expect(await asked(port, bytes)).toBe('400 bad_request');
    expect(await valueAt(port)).toContain('"value":0');
  });

  test('a URL or headers longer than 16 KiB are refused with 431', async () => {
    const { port } = await startServer();
    const long = (bytes: number): string =>
      requestText('GET', '/health', { x: 'x'.repeat(bytes), connection: 'close' });
    expect(await asked(port, long(17_000))).toBe('431 head_too_large');
    expect(await asked(port, requestText('GET', `/${'x'.repeat(17_000)}`))).toBe('431 head_too_large');
    expect(lastResponse(await exchange(port, long(15_000))).status).toBe(200);
  });

  test('an HTTP/1.1 request without a Host header gets 400 with the usual JSON error', async () => {
    const { port } = await startServer();
    expect(await asked(port, 'GET /health HTTP/1.1\r\nconnection: close\r\n\r\n')).toMatch(/^400 /);
  });

  test('an HTTP/1.0 request needs no Host header', async () => {
    const { port } = await startServer();
    expect(lastResponse(await exchange(port, 'GET /health HTTP/1.0\r\n\r\n')).status).toBe(200);
  });

  test('an increment with an unknown Expect header gets 417 and is not counted', async () => {
    const { port } = await startServer();
    const request = requestText('POST', '/counter/incr/k', { expect: 'the moon', connection: 'close' });
    expect(await asked(port, request)).toMatch(/^417 /);
    expect(await valueAt(port)).toContain('"value":0');
  });

  test.each([
    ['an increment', ''],
    ['an increment and a read, which could finish before the increment', requestText('GET', '/counter/k')],
  ])(
    'garbage that is pipelined after %s gets its 400 only after the valid requests have been answered',
    async (_, others) => {
      const { port } = await startServer();
      const statuses = (await exchange(port, `${increment}${others}no HTTP\r\n\r\n`)).matchAll(
        /HTTP\/1\.1 (\d+)/g,
      );
      const before = others === '' ? ['200'] : ['200', '200'];
      expect([...statuses].map(([, status]) => status)).toEqual([...before, '400']);
      expect(await valueAt(port)).toContain('"value":1');
    },
  );
});

test('pipelined requests are answered in the order in which they were sent', async () => {
  const { port } = await startServer();
  const requests = Array.from({ length: 50 }, (_, n) => requestText('POST', `/counter/incr/k${n}`)).join('');
  const answers = await exchange(port, requests + read);
  const keys = [...answers.matchAll(/"key":"(k\d*)"/g)].map(([, key]) => key);
  expect(keys).toEqual([...Array.from({ length: 50 }, (_, n) => `k${n}`), 'k']);
});

test('an increment that is sent one byte at a time is counted', async () => {
  const { port } = await startServer();
  const request = requestText('POST', '/counter/incr/k', { connection: 'close' }, '{"amount":7}');
  const answer = await exchange(port, ...Array.from(request, (byte) => Buffer.from(byte)));
  expect(lastResponse(answer).status).toBe(200);
  expect(await valueAt(port)).toContain('"value":7');
});

test('a request for a WebSocket upgrade is answered as an ordinary request', async () => {
  const { port } = await startServer();
  const headers = { connection: 'upgrade, close', upgrade: 'websocket' };
  expect(lastResponse(await exchange(port, requestText('GET', '/health', headers))).status).toBe(200);
});

describe('a slow client', () => {
  const half = '{"amount":';

  test.each([
    ['sends nothing', ''],
    ['stops in the middle of the headers', 'POST /counter/incr/k HTTP/1.1\r\nho'],
  ])('that %s gets 408 after the timeout', async (_, text) => {
    const { port } = await startServer({ headMs: 100 });
    expect(await asked(port, text)).toBe('408 timeout');
  });

  test('that stops in the middle of a body gets 408, and nothing is counted', async () => {
    const { port, errors } = await startServer({ headMs: 100, requestMs: 200 });
    const request = requestText('POST', '/counter/incr/k', { 'content-length': '100' }, half);
    expect(await asked(port, request)).toBe('408 timeout');
    await eventually(async () => expect(await valueAt(port)).toContain('"value":0'));
    expect(errors).toEqual([]);
  });

  test('that stays idle after a request is disconnected without a further response', async () => {
    const { port } = await startServer({ idleMs: 100 });
    const answer = await exchange(port, requestText('GET', '/health'));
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
      const { port } = await startServer(short, { maxConnections: 1 });
      await new Promise((resolve) => holdOpen(port, text).once('connect', resolve));
      await eventually(async () => expect(await valueAt(port)).toContain('"value":0'));
    },
  );
});

test('a client that never reads its response is disconnected, which frees its place for another client', async () => {
  const page = 'x'.repeat(2 ** 25);
  const { port } = await startServer({ stallMs: 200 }, { maxConnections: 1, page });
  const socket = holdOpen(port, '');
  socket.pause();
  await new Promise((resolve) => socket.write(requestText('GET', '/'), resolve));
  await eventually(async () => expect(await valueAt(port)).toContain('"value":0'));
});

describe('at the limit on connections', () => {
  test('a further connection is closed without a response, and new connections are accepted again once one has closed', async () => {
    const { port } = await startServer({}, { maxConnections: 2 });
    const [first, second] = await Promise.all([Connection.open(port), Connection.open(port)]);
    const health = requestText('GET', '/health');
    expect(await Promise.all([first.ask(health), second.ask(health)])).toMatchObject([
      { status: 200 },
      { status: 200 },
    ]);
    expect(await exchange(port, health)).toBe('');
    first.close();
    await eventually(async () => expect(await valueAt(port)).toContain('"value":0'));
    expect((await second.ask(health)).status).toBe(200);
    second.close();
  });
});

describe('clients that disconnect', () => {
  const metrics = requestText('GET', '/metrics', { connection: 'close' });
  const watch = requestText('GET', '/counters/watch');

  async function goAway(port: number, text: string): Promise<void> {
    const socket = holdOpen(port, '');
    await new Promise((resolve) => socket.write(text, resolve));
    socket.resetAndDestroy();
  }

  test.each([
    ['before sending anything', ''],
    ['in the middle of the request line', 'GET'],
    ['in the middle of a body', requestText('POST', '/counter/incr/k', {}, '{}').slice(0, -1)],
    ['without waiting for a response', increment],
    ['without waiting for 100 pipelined responses', increment.repeat(100)],
    ['during an event stream', watch],
    ['after pipelining 10 requests for event streams', watch.repeat(10)],
    ['after pipelining more requests for event streams than the server reads', watch.repeat(10_000)],
  ])('%s leave no watcher registered and cause no server error', async (_, text) => {
    const { port, errors } = await startServer();
    await goAway(port, text);
    const noted = async (): Promise<string> => lastResponse(await exchange(port, metrics)).body;
    await eventually(async () => expect(await noted()).toContain('g_counter_watchers 0'));
    expect(errors).toEqual([]);
  });

  test('by half-closing during an event stream, with more requests pipelined, leave no watcher registered and cause no server error', async () => {
    const { port, errors } = await startServer();
    holdOpen(port, watch.repeat(10_000)).end();
    const noted = async (): Promise<string> => lastResponse(await exchange(port, metrics)).body;
    await eventually(async () => expect(await noted()).toContain('route="watch"'));
    await eventually(async () => expect(await noted()).toContain('g_counter_watchers 0'));
    expect(errors).toEqual([]);
  });

  test('in the middle of a body are not reported to onRequest as answered', async () => {
    const noted: number[] = [];
    const { port } = await startServer({}, { onRequest: (_method, _path, status) => noted.push(status) });
    await goAway(port, requestText('POST', '/counter/incr/k', {}, '{}').slice(0, -1));
    await valueAt(port);
    // Only the read has been answered.
    expect(noted).toEqual([200]);
  });
});

describe('pipelined requests', () => {
  /** Writes a request `requests` times at once, and reads no response until `readAll` is called. */
  async function pipeline(port: number, request: string, requests: number) {
    const socket = connect({ port, host: '127.0.0.1' });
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
    const { server, port } = await startServer({}, { page, onRequest: (_, path) => answered.push(path) });
    return { server, port, answered };
  }

  test('are held back while the client reads no responses, and are all answered once it reads', async () => {
    const { port, answered } = await startLarge();
    const { readAll, answers } = await pipeline(port, requestText('GET', '/'), 200);
    await eventually(() => expect(answered.length).toBeGreaterThan(0));
    // Other clients are still served.
    expect(await exchange(port, requestText('GET', '/health', { connection: 'close' }))).toContain(' 200 ');
    // The sockets' buffers hold a few responses. Without backpressure, the server would produce all 200.
    expect(answered.filter((path) => path === '/').length).toBeLessThan(100);
    readAll();
    await eventually(() => expect(answers()).toBe(200));
  });

  test('that are still waiting are dropped when the client disconnects', async () => {
    const { port, answered } = await startLarge();
    const { socket } = await pipeline(port, requestText('GET', '/'), 1000);
    await eventually(() => expect(answered.length).toBeGreaterThan(0));
    socket.resetAndDestroy();
    await exchange(port, requestText('GET', '/health', { connection: 'close' }));
    await eventually(() => expect(answered).toContain('/health'));
    expect(answered.filter((path) => path === '/').length).toBeLessThan(100);
  });

  test('with bodies are all answered and counted', async () => {
    const { port } = await startServer();
    const text = requestText('POST', '/counter/incr/k', {}, '{"amount":2}');
    const { readAll, answers } = await pipeline(port, text, 500);
    readAll();
    await eventually(() => expect(answers()).toBe(500));
    expect(await valueAt(port)).toContain('"value":1000');
  });
});
