/** Tests that the server interprets requests as RFC 9110 and RFC 9112 specify, even where Node's parser does not. */
import { describe, expect, test } from 'vitest';
import { gzipSync } from 'node:zlib';
import { errorOf, lastResponse } from '../../support/http/api-error.ts';
import { exchange } from '../../support/http/connection.ts';
import { startServer } from '../../support/process/server-process.ts';

const server = await startServer();

/** Sends the lines of a request's head unchanged, followed by a body. Returns the status of the response. */
async function statusOf(head: readonly string[], body = ''): Promise<number> {
  const answer = await exchange(server.port, [...head, 'Connection: close', '', body].join('\r\n'));
  return lastResponse(answer).status;
}

describe('a request whose target is an absolute URL or an authority', () => {
  test.each([
    ['GET http://127.0.0.1:8080/health HTTP/1.1', 'Host: 127.0.0.1:8080'],
    ['GET HTTP://LOCALHOST/health HTTP/1.1', 'Host: localhost'],
    ['GET http://localhost:8080/counters?limit=5 HTTP/1.1', 'Host: evil.example'],
    ['GET https://[::1]/counter/k HTTP/1.1', 'Host: localhost'],
    ['GET http://localhost HTTP/1.1', 'Host: localhost'],
    ['GET http://localhost?x HTTP/1.1', 'Host: localhost'],
    ['GET http://localhost:8080/health HTTP/1.0'],
  ])('is handled like a request for the path of the URL: %s', async (...head) => {
    expect(await statusOf(head)).toBe(200);
  });

  test.each(['POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS', 'TRACE'])(
    'is routed by its path with the method %s too',
    async (method) => {
      expect(await statusOf([`${method} http://localhost/health HTTP/1.1`, 'Host: localhost'])).toBe(405);
      const line = `${method} http://localhost/counter/incr/absolute HTTP/1.1`;
      expect(await statusOf([line, 'Host: localhost'])).toBe(method === 'POST' ? 200 : 405);
    },
  );

  test.each(['localhost:80', 'evil.example:443', '[::1]:1'])(
    'is refused with 405 if it is a CONNECT to %s',
    async (authority) => {
      const head = `CONNECT ${authority} HTTP/1.1\r\nHost: ${authority}\r\n\r\n`;
      const answer = lastResponse(await exchange(server.port, head));
      expect(errorOf(answer)).toBe('405 method_not_allowed');
      expect(answer.headers['allow']).toBe('GET, HEAD, POST');
    },
  );

  test.each([
    ['GET http://me@localhost/health HTTP/1.1', 'Host: localhost'],
    ['GET http://localhost@evil.example/health HTTP/1.1', 'Host: localhost'],
    ['GET http:///health HTTP/1.1', 'Host: localhost'],
    ['GET http://localhost/health HTTP/1.1'],
  ])(
    'is refused with 400 if the URL has user information or no host, or the Host header is missing: %s',
    async (...head) => {
      expect(await statusOf(head)).toBe(400);
    },
  );

  test('gets 404 if the scheme is ftp', async () => {
    expect(await statusOf(['GET ftp://localhost/health HTTP/1.1', 'Host: localhost'])).toBe(404);
  });
});

describe('a Host header', () => {
  test('that is empty is refused with 421 as an unknown host', async () => {
    expect(await statusOf(['GET /health HTTP/1.1', 'Host:'])).toBe(421);
  });

  test.each(['a b', 'http://localhost', 'me@localhost', 'localhost:x', 'localhost, evil.example', '[::1'])(
    'with the malformed value %j is refused with 400',
    async (host) => {
      expect(await statusOf(['GET /health HTTP/1.1', `Host: ${host}`])).toBe(400);
    },
  );

  test.each(['localhost', 'evil.example'])(
    'followed by a second Host header with %j is refused with 400',
    async (host) => {
      expect(await statusOf(['GET /health HTTP/1.1', 'Host: localhost', `hOST: ${host}`])).toBe(400);
    },
  );
});

test.each(['2.0', '3.0', '0.9', '1.2', '9.9'])(
  'a request with the version HTTP/%s is refused with 505',
  async (version) => {
    const answer = await exchange(server.port, `GET /health HTTP/${version}\r\nHost: localhost\r\n\r\n`);
    expect(errorOf(lastResponse(answer))).toBe('505 unsupported_version');
  },
);

test('the connection preface of HTTP/2 is refused with 505', async () => {
  const answer = await exchange(server.port, 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
  expect(errorOf(lastResponse(answer))).toBe('505 unsupported_version');
});

describe('an increment with an empty body', () => {
  test.each([
    ['Transfer-Encoding: chunked'],
    ['Transfer-Encoding: Chunked', 'Content-Type: text/plain'],
    ['Transfer-Encoding: chunked', 'Content-Encoding: gzip'],
    ['Content-Length: 0', 'Content-Type: text/plain'],
    ['Content-Length: 000'],
    ['Content-Type: text/plain'],
    ['Transfer-Encoding: chunked', 'Expect: 100-continue'],
    ['Content-Length: 0', 'Expect: 100-Continue'],
    ['Transfer-Encoding: chunked', 'Content-Type: application/json'],
    [],
  ])('adds 1 with the headers %s %s', async (...head) => {
    const before = (await server.read('empty')).value;
    const body = head.some((line) => line.startsWith('Transfer')) ? '0\r\n\r\n' : '';
    const line = 'POST /counter/incr/empty HTTP/1.1';
    expect(await statusOf([line, 'Host: localhost', ...head], body)).toBe(200);
    expect((await server.read('empty')).value).toBe(before + 1);
  });
});

describe('an encoded request body', () => {
  const json = Buffer.from('{"amount":7}');
  const type = { 'content-type': 'application/json' };

  test.each([
    ['gzip', gzipSync(json)],
    ['gzip', json],
    ['GZIP', json],
    ['br', json],
    ['identity, gzip', json],
    ['gzip, identity', json],
    ['x-gzip', gzipSync(json)],
    ['identity;q=1', json],
    ['aes128gcm', json],
  ])('with the Content-Encoding %s is refused with 415', async (encoding, body) => {
    const headers = { ...type, 'content-encoding': encoding };
    for (const path of ['/counter/incr/coded', '/counters/incr', '/counter/merge/coded', '/peer']) {
      const answer = await server.ask('POST', path, headers, body);
      expect(errorOf(answer)).toBe('415 unsupported_encoding');
      expect(answer.headers['accept-encoding']).toBe('identity');
    }
    expect((await server.read('coded')).value).toBe(0);
  });

  test.each(['identity', 'Identity', ''])(
    'with the Content-Encoding %j is accepted as not encoded',
    async (encoding) => {
      const headers = { ...type, 'content-encoding': encoding };
      expect((await server.ask('POST', '/counter/incr/plain', headers, json)).status).toBe(200);
    },
  );

  test('with a Transfer-Encoding other than chunked is refused with 501', async () => {
    const head = ['Host: localhost', 'Transfer-Encoding: gzip, chunked', 'Content-Type: application/json'];
    expect(await statusOf(['POST /counter/incr/k HTTP/1.1', ...head], '2\r\n{}\r\n0\r\n\r\n')).toBe(501);
  });
});

describe('two idempotency keys', () => {
  test.each([
    ['Idempotency-Key: k1', 'Idempotency-Key: k1'],
    ['Idempotency-Key: k1', 'idempotency-key: k2'],
    ['Idempotency-Key: k1', 'Idempotency-Key:'],
  ])('in separate headers are refused with 400: %s, %s', async (...keys) => {
    const line = 'POST /counter/incr/twice HTTP/1.1';
    expect(await statusOf([line, 'Host: localhost', ...keys])).toBe(400);
    expect((await server.read('twice')).value).toBe(0);
  });

  test('in one header, separated by a comma, are treated as a single key', async () => {
    expect(await server.increment('comma', 3, { 'idempotency-key': 'k1, k1' })).toBe(3);
    expect(await server.increment('comma', 3, { 'idempotency-key': 'k1, k1' })).toBe(3);
  });
});

describe('a JSON number with a fraction or an exponent', () => {
  const rounded = [
    '4.9999999999999999999',
    '5.00000000000000000001',
    '9007199254740990.9',
    '50000000000000000001e-19',
  ];

  test.each(rounded)(
    '%s, which only becomes an integer by rounding, is refused as an amount, a total, a floor and a count',
    async (number) => {
      const path = '/counter/incr/r';
      expect(errorOf(await server.post(path, `{"amount":${number}}`))).toBe('400 invalid_amount');
      const batch = `{"increments":[{"key":"r","amount":${number}}]}`;
      expect(errorOf(await server.post('/counters/incr', batch))).toBe('400 invalid_amount');
      const merge = `{"nodes":{"n":${number}}}`;
      expect(errorOf(await server.post('/counter/merge/r', merge))).toBe('400 invalid_nodes');
      const floor = `{"nodes":{},"floor":${number}}`;
      expect(errorOf(await server.post('/counter/merge/r', floor))).toBe('400 invalid_floor');
      expect(errorOf(await server.post('/sync', `{"count":${number}}`))).toBe('400 invalid_count');
    },
  );

  test('1e-400, which rounds to 0, is refused as the count of /sync', async () => {
    expect(errorOf(await server.post('/sync', '{"count":1e-400}'))).toBe('400 invalid_count');
  });

  test.each(['5.0', '5.00000000000000000000', '5e0', '50e-1', '0.5e1'])(
    '%s, which is exactly 5, is accepted as an amount',
    async (number) => {
      const key = `whole ${number}`;
      await server.post(`/counter/incr/${encodeURIComponent(key)}`, `{"amount":${number}}`);
      expect((await server.read(key)).value).toBe(5);
    },
  );
});
