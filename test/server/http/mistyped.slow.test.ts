/**
 * Tests typical mistakes in requests. A request that is almost right must count nothing, and its error must say what to
 * send instead.
 */
import { expect, test } from 'vitest';
import { errorOf } from '../../support/http/api-error.ts';
import { exchangeBytes } from '../../support/http/connection.ts';
import { startServer } from '../../support/process/server-process.ts';

const server = await startServer({ env: { TOKEN: 'the-token-of-the-server' } });

const ask = (method: string, path: string, headers: Record<string, string> = {}, body?: string) =>
  server.ask(method, path, { authorization: 'Bearer the-token-of-the-server', ...headers }, body);

test('an increment with an unknown query parameter gets an error that lists the parameters which it takes', async () => {
  expect((await ask('POST', '/counter/incr/q?qty=5')).body).toContain(
    "'qty'; this request only takes amount, once, idempotency_key, token, and ignores names that begin with _",
  );
});

test.each([
  ['prefx=likes', 'invalid_prefix', 'prefix'],
  ['Prefix=likes', 'invalid_prefix', 'prefix'],
  ['prefix=a&prefix=b', 'invalid_prefix', 'prefix'],
  ['ordr=value', 'invalid_order', 'order'],
  ['cursr=x', 'invalid_cursor', 'cursor'],
  ['limits=2', 'invalid_limit', 'limit'],
])(
  'a list with the misspelled or repeated parameter ?%s is refused with %s, and the error names the intended parameter',
  async (query, code, meant) => {
    const answer = await ask('GET', `/counters?${query}`);
    expect(errorOf(answer)).toBe(`400 ${code}`);
    expect(answer.body).toMatch(new RegExp(`(?:did you mean|more than one) ${meant}`));
  },
);

test.each([
  ['GET', '/counters?_=1700000000&utm_source=x&t=5&v=2&cb=1'],
  // Admin consoles add these parameters to every request for a list.
  ['GET', '/counters?page=2&per_page=20&sort=name&offset=0&size=5'],
  ['GET', '/metrics?target=localhost:8080&module=http'],
  ['GET', '/counter/some?nocache=1'],
])('unrelated query parameters are ignored in %s %s', async (method, path) => {
  expect((await ask(method, path)).status).toBe(200);
});

test.each(['{"amount": 5}', ' {"amount":5}', '[1]'])(
  'the JSON body %j with the Content-Type of a form, as curl -d sends it, gets an error that names the right Content-Type',
  async (body) => {
    const headers = { 'content-type': 'application/x-www-form-urlencoded' };
    const answer = await ask('POST', '/increment', headers, body);
    expect(errorOf(answer)).toBe('400 invalid_body');
    expect(answer.body).toContain('Content-Type: application/json');
  },
);

test.each(['/counter/likes/', '/counter//likes', '/counter/https://x', '/badge/a//b.svg'])(
  'GET %s gets 404, with a hint that a slash in a key must be percent-encoded',
  async (path) => {
    const answer = await ask('GET', path);
    expect(errorOf(answer)).toBe('404 not_found');
    expect(answer.body).toContain('%2F');
  },
);

test('a wrong token gets a different error message than a missing or malformed Authorization header', async () => {
  const messages = await Promise.all(
    [
      {},
      { authorization: 'Bearer wrong' },
      { authorization: 'the-token-of-the-server' },
      { authorization: 'Basic c2VjcmV0' },
    ].map(async (headers) => (await server.ask('POST', '/increment', headers)).body),
  );
  expect(messages[0]).toContain('this request requires the header Authorization: Bearer TOKEN');
  expect(messages[1]).toContain('the token is wrong');
  expect(messages[2]).toBe(messages[0]);
  expect(messages[3]).toBe(messages[0]);
});

const raw = (text: string): Promise<string> =>
  exchangeBytes(
    { port: server.port },
    Buffer.from(`${text}\r\nHost: localhost\r\nConnection: close\r\n\r\n`),
  );

test.each([
  'GET /counters?prefix=é HTTP/1.1',
  'GET /badge/w.svg?label=é HTTP/1.1',
  'GET /counter/é HTTP/1.1',
])(
  'a URL with unencoded non-ASCII characters is either accepted, or refused with advice to percent-encode them: %s',
  async (line) => {
    const answer = await raw(line);
    expect(answer).toMatch(/^HTTP\/1\.1 200 |percent-encode/);
  },
);

test.each(['nonsense', 'GET / HTTP/3.0', `GET / HTTP/1.1\r\nlong: ${'x'.repeat(20_000)}`])(
  'the error response to a request that the HTTP parser rejects has a Date header (%#)',
  async (text) => {
    expect(await raw(text)).toMatch(
      /^HTTP\/1\.1 [45]\d\d [^]*\r\ndate: \w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT\r\n/i,
    );
  },
);

test('the response of /increment has the header Idempotency-Scope, like the responses of other increments', async () => {
  expect((await ask('POST', '/increment')).headers['idempotency-scope']).toBeDefined();
});
