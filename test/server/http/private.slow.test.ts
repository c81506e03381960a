/** Tests a private server: a client without a token for a counter can learn neither its key nor its value. */
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { routes } from '../../../src/server/http/routes.ts';
import { errorOf } from '../../support/http/api-error.ts';
import { run, temporaryDirectory } from '../../support/process/program.ts';
import { type HttpResponse, startServer, unserved } from '../../support/process/server-process.ts';

const FULL = 'the-token-of-the-server';
const SCRAPER = 'the-token-of-a-scraper';
const bearing = (token: string): Record<string, string> => ({ authorization: `Bearer ${token}` });

const tokensFile = join(temporaryDirectory(), 'tokens');
writeFileSync(
  tokensFile,
  [
    'page increment:1 likes/',
    'page read likes/',
    'one read-key signups',
    `${SCRAPER} read`,
    'everywhere increment readme/',
    'counts increment ',
  ].join('\n') + 'signups',
);
const server = await startServer({
  args: ['--tokens-file', tokensFile, '--count-views', 'readme/'],
  env: { TOKEN: FULL },
});

/** `SECRET` matches the private keys and this value, which nothing else in a response resembles. */
const SIGNUPS = 7_654_321;
const SECRET = /signups|orders|7654321|7,654,321|7\.7M/;

beforeAll(async () => {
  await server.increment('signups', SIGNUPS, bearing(FULL));
  await server.increment('orders/secret', SIGNUPS, bearing(FULL));
  await server.increment('default', SIGNUPS, bearing(FULL));
  await server.increment('likes/a', 3, bearing(FULL));
  await server.increment('readme/a', 2, bearing(FULL));
});

/** Returns the headers and body of a response, without the text `asked`, which the request itself contained. */
const said = ({ headers, body }: HttpResponse, asked = ''): string =>
  `${JSON.stringify(headers)} ${body}`.replaceAll(asked, '');

describe('on a private server, without a token', () => {
  const queries = [
    '',
    '?counters=',
    '?prefix=',
    '?prefix=signups',
    '?key=signups',
    '?order=value',
    '?minus=signups',
  ];
  const requests = routes.flatMap(({ method, path }) =>
    ['GET', 'HEAD', 'POST', 'OPTIONS'].flatMap((each) =>
      each === method || each !== 'POST'
        ? queries.map((query) => [each, path.replace('{key}', 'signups') + query] as const)
        : [],
    ),
  );
  // The OpenAPI document is the same on every server, and its examples can match by chance.
  test.each(requests.filter(([, path]) => !path.startsWith('/openapi.json')))(
    'for a caller without a token on a private server, the response to %s %s reveals no key or value of a private counter',
    async (method, path) => {
      expect(said(await server.ask(method, path), 'signups')).not.toMatch(SECRET);
    },
  );

  test.each([
    '/counter/signups',
    '/counters/values?key=readme%2Fa&key=signups',
    '/badge/readme%2Fa.svg?minus=signups',
    '/badge/signups.svg',
    '/count',
    '/counters',
    '/counters?prefix=signups',
    '/counters/watch',
    '/metrics',
  ])(
    'for a caller without a token on a private server, GET %s gets the same 401, whether or not the counter exists',
    async (path) => {
      const answer = await server.get(path);
      expect(errorOf(answer)).toBe('401 unauthorized');
      const other = await server.get(path.replace('signups', 'nothing'));
      expect([other.status, other.body]).toEqual([answer.status, answer.body]);
      expect(errorOf(await server.get(path, { 'if-none-match': '*', 'last-event-id': 'x-1' }))).toBe(
        '401 unauthorized',
      );
    },
  );

  test('for a caller without a token on a private server, counters with a --count-views prefix can still be viewed and read', async () => {
    expect((await server.get('/views/readme%2Fa.svg')).body).toContain('3<');
    expect((await server.get('/badge/readme%2Fa.svg')).status).toBe(200);
    expect((await server.get('/counter/readme%2Fa')).status).toBe(200);
  });

  test('export without a token gives one remedy if the server requires a token', async () => {
    const args = ['export', '--url', `http://127.0.0.1:${server.port}`, '--format', 'csv'];
    expect(await run(resolve('bin/g-counter-server'), args)).toMatchObject({
      status: 1,
      stderr: `g-counter-server: 127.0.0.1:${server.port} answers 401 because it requires a token: pass its main token with --token-file; the output is incomplete\n`,
    });
  });

  test.each(['', 'Bearer', 'Basic dTpw'])(
    'a private server treats a read with the Authorization header %j like a read without a token',
    async (authorization) => {
      expect((await server.get('/counter/readme%2Fa', { authorization })).status).toBe(200);
      const answer = await server.get('/counter/signups', { authorization });
      expect([answer.status, answer.body]).toEqual([401, expect.stringContaining('--public')]);
    },
  );

  test('for a caller without a token on a private server, /health and the HTML page are still served', async () => {
    expect([(await server.get('/health')).status, (await server.get('/')).status]).toEqual([200, 200]);
  });
});

test.each([
  ['page', '/counter/likes%2Fa', 200],
  ['page', '/counter/likes%2Fnew', 200],
  ['page', '/counters?prefix=likes/', 200],
  ['page', '/counters?prefix=likes/a&order=value', 200],
  ['page', '/counters', 403],
  ['page', '/counters?prefix=likes', 403],
  ['page', '/counters/watch?prefix=l', 403],
  ['page', '/counter/signups', 403],
  ['page', '/counters/values?key=likes/a&key=signups', 403],
  ['page', '/badge/likes%2Fa.svg?minus=signups', 403],
  ['page', '/metrics?counters=likes/', 403],
  ['one', '/counter/signups', 200],
  ['one', '/counters?prefix=signups', 403],
  [SCRAPER, '/metrics?counters=', 200],
  [SCRAPER, '/counters', 200],
  ['counts', '/counter/signups', 403],
  ['wrong', '/counter/likes%2Fa', 401],
  [FULL, '/counters', 200],
])('on a private server, a read with the token %s of %s gets the status %i', async (token, path, status) => {
  expect((await server.get(path, bearing(token))).status).toBe(status);
  // The main token is refused in a query, because URLs end up in logs.
  const inQuery = `${path}${path.includes('?') ? '&' : '?'}token=${token}`;
  expect((await server.get(inQuery)).status).toBe(token === FULL ? 401 : status);
});

test('a token that may only read gets 403 for an increment', async () => {
  expect(errorOf(await server.post('/counter/incr/signups', {}, bearing('one')))).toBe('403 forbidden');
  expect(errorOf(await server.post('/counter/incr/signups', {}, bearing(SCRAPER)))).toBe('403 forbidden');
});

test('a token that may increment but not read still gets the new value in the response to its increment', async () => {
  expect((await server.post('/counter/incr/signups', {}, bearing('counts'))).body).toContain(
    `${SIGNUPS + 1}`,
  );
});

describe('a browser that submits a form to a private server', () => {
  const shown = { accept: 'text/html', 'sec-fetch-mode': 'navigate', 'sec-fetch-site': 'same-origin' };
  const submit = (path: string): Promise<HttpResponse> => server.ask('POST', path, shown);

  test.each([
    '/counter/incr/likes%2Fform?token=page',
    `/counter/incr/likes%2Fform?once=v1&token=page`,
    '/counter/incr/readme%2Fa?token=everywhere',
  ])(
    'a browser that submits a form to a private server at %s is redirected to a badge URL that it may read',
    async (path) => {
      const { status, headers } = await submit(path);
      expect(status).toBe(303);
      const badge = new URL(headers.location ?? '', `http://server.example${path}`);
      expect((await server.get(badge.pathname + badge.search)).body).toContain('</svg>');
    },
  );

  test('a browser that submits a form to a private server gets 204 instead of a redirect if its token may not read the badge', async () => {
    const { status, headers, body } = await submit('/counter/incr/signups?token=counts');
    expect([status, headers.location, body]).toEqual([204, undefined, '']);
  });
});

test('--private without a token is a usage error', async () => {
  expect(await unserved(['--private'])).toMatchObject({
    status: 2,
    stderr: expect.stringContaining('--private requires --token-file'),
  });
});
