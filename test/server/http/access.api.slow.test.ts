/** Tests access control: requests require the token, and web pages of other origins are refused unless allowed. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { errorOf } from '../../support/http/api-error.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { type HttpResponse, type ServerProcess, startServer } from '../../support/process/server-process.ts';

type Headers = Readonly<Record<string, string>>;

const writes: readonly (readonly [
  name: string,
  ask: (server: ServerProcess, headers: Headers) => Promise<HttpResponse>,
])[] = [
  ['an increment', (server, headers) => server.post('/counter/incr/k', { amount: 1 }, headers)],
  ['a batch', (server, headers) => server.post('/counters/incr', { increments: [{ key: 'k' }] }, headers)],
  ['a merge', (server, headers) => server.post('/counter/merge/k', { nodes: { other: 1 } }, headers)],
];

const token = 'a-token/with+every_thing.~7=';

const authorized = { authorization: `Bearer ${token}` };

describe('a server with a token', () => {
  let server: ServerProcess;
  beforeAll(async () => {
    const file = join(temporaryDirectory(), 'token');
    writeFileSync(file, `${token}\n`);
    server = await startServer({ args: ['--token-file', file] });
  });

  const guarded = [
    ...writes,
    ['a sync', (to: ServerProcess, headers: Headers) => to.get('/counter/sync/k', headers)] as const,
  ];

  test.each(guarded)('a server with a token refuses %s without the token with 401', async (_, ask) => {
    const answer = await ask(server, {});
    expect(errorOf(answer)).toBe('401 unauthorized');
    expect(answer.headers['www-authenticate']).toBe('Bearer realm="g-counter"');
    expect((await server.read('k', authorized)).value).toBe(0);
  });

  test.each(
    [
      [token, `Basic ${token}`, 'Bearer', 'Bearer ', `Bearer ${token}x`, `Bearer ${token.slice(0, -1)}`],
      [`Bearer ${token.toUpperCase()}`, `Bearer x ${token}`, `Bearer Bearer ${token}`, `Bearer: ${token}`],
    ]
      .flat()
      .flatMap((header) => guarded.map(([name, ask]) => [header, name, ask] as const)),
  )(
    'a server with a token responds with 401 to the incorrect Authorization header %j on %s',
    async (authorization, _, ask) => {
      expect(errorOf(await ask(server, { authorization }))).toBe('401 unauthorized');
      expect((await server.read('k', authorized)).value).toBe(0);
    },
  );

  test.each(['Bearer', 'bearer', 'BEARER '])(
    'a server with a token accepts increments, batches, merges and syncs with the token after the authorization scheme %j',
    async (scheme) => {
      const open = await startServer({ env: { TOKEN: token } });
      for (const [, ask] of guarded) {
        expect((await ask(open, { authorization: `${scheme} ${token}` })).status).toBe(200);
      }
      expect(await open.read('k')).toMatchObject({ value: 3 });
      expect(errorOf(await open.post('/counter/incr/k'))).toBe('401 unauthorized');
    },
  );

  test('a server with a token checks the token first, so a request without it gets 401 even if its key and body are invalid', async () => {
    expect(errorOf(await server.post('/counter/incr/', '{'))).toBe('401 unauthorized');
  });
});

test('the token in the file takes precedence over the one in the environment', async () => {
  const file = join(temporaryDirectory(), 'token');
  writeFileSync(file, 'the-token-of-the-file');
  const server = await startServer({
    args: ['--token-file', file],
    env: { TOKEN: 'the-token-of-the-environment' },
  });
  expect(await server.increment('k', 1, { authorization: 'Bearer the-token-of-the-file' })).toBe(1);
  const other = { authorization: 'Bearer the-token-of-the-environment' };
  expect(errorOf(await server.post('/counter/incr/k', {}, other))).toBe('401 unauthorized');
});

describe('a web page (a request with an Origin header)', () => {
  const friend = 'https://friend.example';
  const foreign = [
    'https://other.example',
    'http://friend.example',
    `${friend}:444`,
    `${friend}.evil`,
    'null',
  ];
  let alone: ServerProcess;
  let open: ServerProcess;
  let wide: ServerProcess;
  beforeAll(async () => {
    [alone, open, wide] = await Promise.all([
      startServer(),
      startServer({ args: ['--allow-origin', `https://first.example, ${friend}`] }),
      startServer({ env: { ALLOW_ORIGIN: '*' } }),
    ]);
  });

  test.each(
    [...foreign, friend].flatMap((origin) => writes.map(([name, ask]) => [origin, name, ask] as const)),
  )('a web page from %s gets 403 for %s if the server has no --allow-origin', async (origin, _, ask) => {
    expect(errorOf(await ask(alone, { origin }))).toBe('403 foreign_origin');
    expect((await alone.read('k')).value).toBe(0);
  });

  test("a web page from the server's own origin may increment without --allow-origin", async () => {
    for (const name of ['127.0.0.1', 'localhost']) {
      const host = `${name}:${alone.port}`;
      expect(await alone.increment(`own ${name}`, 1, { host, origin: `http://${host}` })).toBe(1);
    }
  });

  test.each(foreign)(
    'a web page from %s gets 403 for an increment if --allow-origin lists only other origins',
    async (origin) => {
      const answer = await open.post('/counter/incr/foreign', {}, { origin });
      expect(errorOf(answer)).toBe('403 foreign_origin');
      expect(answer.headers['access-control-allow-origin']).toBeUndefined();
      expect((await open.read('foreign')).value).toBe(0);
    },
  );

  test.each(['/counter/k', '/counters', '/health', '/nothing'])(
    'a web page gets Access-Control-Allow-Origin for GET %s only if its origin is allowed',
    async (path) => {
      const allowed = async (server: ServerProcess, origin: string): Promise<unknown> =>
        (await server.get(path, { origin })).headers['access-control-allow-origin'];
      expect(await allowed(open, friend)).toBe(friend);
      expect(await allowed(wide, friend)).toBe(friend);
      expect(await allowed(open, 'https://other.example')).toBeUndefined();
      expect(await allowed(alone, friend)).toBeUndefined();
    },
  );

  test('a web page from an allowed origin may write, and gets CORS headers on both successes and errors', async () => {
    for (const [server, origin] of [
      [open, friend],
      [wide, 'https://other.example'],
      [wide, 'null'],
    ] as const) {
      for (const [, ask] of writes) {
        const { status, headers } = await ask(server, { origin });
        expect([status, headers['access-control-allow-origin'], headers.vary]).toEqual([
          200,
          origin,
          'origin',
        ]);
      }
      const refused = await server.post('/counter/incr/k', { amount: 0 }, { origin });
      expect(errorOf(refused)).toBe('400 invalid_amount');
      expect(refused.headers['access-control-allow-origin']).toBe(origin);
    }
  });

  test('a web page from an allowed origin may send a CORS preflight request without a token', async () => {
    const guarded = await startServer({ args: ['--allow-origin', friend], env: { TOKEN: token } });
    const preflight = {
      origin: friend,
      'access-control-request-method': 'POST',
      'access-control-request-headers': 'authorization,content-type,idempotency-key',
    };
    const { status, headers, body } = await guarded.ask('OPTIONS', '/counter/incr/k', preflight);
    expect([status, body]).toEqual([204, '']);
    expect(headers).toMatchObject({
      'access-control-allow-origin': friend,
      'access-control-allow-methods': 'POST',
      'access-control-allow-headers': expect.stringMatching(/authorization.*content-type.*idempotency-key/),
    });
    expect(headers['access-control-allow-credentials']).toBeUndefined();
  });

  test('a web page from an origin that is not allowed has its CORS preflight request refused', async () => {
    const preflight = { origin: 'https://other.example', 'access-control-request-method': 'POST' };
    expect(errorOf(await open.ask('OPTIONS', '/counter/incr/k', preflight))).toBe('403 foreign_origin');
    expect(errorOf(await alone.ask('OPTIONS', '/counter/incr/k', preflight))).toBe('405 method_not_allowed');
  });

  test('a web page gets no Content-Length header in the 204 response to a preflight request, as RFC 9110 requires', async () => {
    // RFC 9110, 8.6: "A server MUST NOT send a Content-Length header field in any response with a status code of 204."
    const { headers } = await open.ask('OPTIONS', '/counter/incr/k', { origin: friend });
    expect(headers['content-length']).toBeUndefined();
  });
});
