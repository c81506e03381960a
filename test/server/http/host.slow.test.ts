/** Tests the checks of the Host and Origin headers, including DNS rebinding and proxies that terminate TLS. */
import { describe, expect, test } from 'vitest';
import { errorOf, lastResponse } from '../../support/http/api-error.ts';
import { exchange, requestText } from '../../support/http/connection.ts';
import { openHttpServer } from '../../support/http/http-server.ts';
import { startServer } from '../../support/process/server-process.ts';

const [alone, named] = await Promise.all([
  startServer(),
  startServer({ args: ['--allow-host', 'count.example, Other.Example.', '--insecure'] }),
]);

describe('a server that listens on a loopback address', () => {
  const rebound = [
    [
      'evil.example:8080',
      'evil.example',
      'localhost.evil.example',
      '127.0.0.1.evil.example',
      'EVIL.example.',
    ],
    ['evil.example%2f.localhost', '2130706433', '0x7f.0.0.1'],
  ].flat();

  test.each(rebound)(
    'a server on a loopback address refuses reads and writes with 421 for the unknown Host %j, which prevents DNS rebinding',
    async (host) => {
      const headers = { host, origin: `http://${host}`, 'sec-fetch-site': 'same-origin' };
      const gets = ['/', '/health', '/count', '/counters', '/counters/watch', '/discovery', '/nothing'];
      for (const path of gets) expect(errorOf(await alone.get(path, headers))).toBe('421 unknown_host');
      expect(errorOf(await alone.post('/counter/incr/k', {}, headers))).toBe('421 unknown_host');
      expect(errorOf(await alone.post('/register', { id: `127.0.0.1:${alone.port}` }, headers))).toBe(
        '421 unknown_host',
      );
      expect(errorOf(await alone.post('/remove-peer', { id: `127.0.0.1:${alone.port}` }, headers))).toBe(
        '421 unknown_host',
      );
      expect(errorOf(await alone.post('/peer', {}, headers))).toBe('421 unknown_host');
      expect((await alone.read('k')).value).toBe(0);
    },
  );

  test('a server on a loopback address refuses a request whose target is an absolute URL with an unknown host, even if the Host header is localhost', async () => {
    const url = `http://evil.example:${alone.port}/count`;
    expect(errorOf(await alone.get(url, { host: 'localhost' }))).toBe('421 unknown_host');
  });

  test.each(['HEAD', 'OPTIONS', 'PUT', 'DELETE', 'TRACE'])(
    'a server on a loopback address refuses a %s request with an unknown Host with 421',
    async (method) => {
      for (const path of ['/', '/count', '/counter/incr/k', '/nothing']) {
        expect((await alone.ask(method, path, { host: 'evil.example' })).status).toBe(421);
      }
    },
  );

  test.each([
    'localhost',
    'LOCALHOST:8080',
    'localhost.',
    'a.localhost:1',
    '127.0.0.1',
    '[::1]:80',
    '[0:0::1]',
    '[::ffff:127.0.0.1]',
    '[fe80::1%25eth0]:80',
    '127.0.0.1.',
    '10.1.2.3:99',
  ])(
    'a server on a loopback address accepts the Host %s, which is a localhost name or an IP address',
    async (host) => {
      expect((await alone.get('/health', { host })).status).toBe(200);
    },
  );

  test.each(['count.example', 'COUNT.example.:443', 'other.example:8080', 'localhost'])(
    'a server on a loopback address accepts the Host %s if --allow-host is set, but still refuses names that are not listed',
    async (host) => {
      expect((await named.get('/health', { host })).status).toBe(200);
      expect(errorOf(await named.get('/health', { host: `x.${host.replace(/^l.*/, 'y')}` }))).toBe(
        '421 unknown_host',
      );
    },
  );
});

test('a server accepts the name from its --host option in the Host header, and refuses other names', async () => {
  const { server, port } = await openHttpServer(
    {},
    {
      access: {
        tokens: undefined,
        isInsecure: false,
        allowedOrigins: [],
        allowedHosts: [],
        host: 'here.test',
      },
    },
  );
  const statusFor = async (host: string): Promise<number> =>
    lastResponse(await exchange(port, requestText('GET', '/', { host, connection: 'close' }))).status;
  expect(await Promise.all([`here.test:${port}`, 'HERE.test.', 'there.test'].map(statusFor))).toEqual([
    200, 200, 421,
  ]);
  await server.close();
});

describe('a server that listens on 0.0.0.0', () => {
  const args = ['--host', '0.0.0.0', '--insecure'];

  test('a server on 0.0.0.0 accepts any Host header by default', async () => {
    const server = await startServer({ args });
    expect((await server.get('/health', { host: 'any.example' })).status).toBe(200);
  });

  test('a server on 0.0.0.0 accepts only the listed names and IP addresses as the Host if ALLOW_HOST is set', async () => {
    const server = await startServer({ args, env: { ALLOW_HOST: 'count.example' } });
    expect((await server.get('/health', { host: 'count.example' })).status).toBe(200);
    expect((await server.get('/health', { host: '127.0.0.1' })).status).toBe(200);
    expect(errorOf(await server.get('/health', { host: 'any.example' }))).toBe('421 unknown_host');
  });
});

describe('behind a proxy that terminates TLS', () => {
  test.each([
    { host: 'count.example:443', origin: 'https://count.example' },
    { host: 'count.example', origin: 'https://count.example' },
    { host: 'Count.Example', origin: 'https://count.example' },
    { host: 'count.example', origin: 'HTTPS://COUNT.EXAMPLE:443' },
    { host: '127.0.0.1:8080', origin: 'https://count.example', 'sec-fetch-site': 'same-origin' },
    { host: 'count.example', origin: 'https://count.example:8443', 'sec-fetch-site': 'same-origin' },
    { host: 'count.example:443', origin: 'https://count.example', 'sec-fetch-site': 'none' },
    { host: 'other.example.:80', origin: 'http://other.example', 'x-forwarded-proto': 'https' },
    { host: '[::1]:443', origin: 'https://[::1]' },
    { host: '[0:0:0::1]:8080', origin: 'http://[::1]:8080' },
  ])(
    "behind a TLS proxy, an increment from the server's own page is accepted, with the headers %j",
    async (headers) => {
      expect((await named.post('/counter/incr/own', {}, headers)).status).toBe(200);
    },
  );

  test.each([
    { host: 'count.example:443', origin: 'http://count.example' },
    { host: 'count.example', origin: 'https://count.example:8443' },
    { host: 'count.example', origin: 'https://other.example' },
    { host: 'count.example', origin: 'https://count.example.evil.example' },
    { host: 'count.example', origin: 'http://count.example', 'sec-fetch-site': 'cross-site' },
    { host: 'count.example', origin: 'https://count.example', 'sec-fetch-site': 'same-site' },
    { host: 'count.example', 'sec-fetch-site': 'cross-site' },
    { host: 'count.example', origin: 'null', 'sec-fetch-site': 'none' },
    { host: 'count.example', origin: 'null' },
    { host: 'count.example', origin: 'https://count.example, https://evil.example' },
    { host: 'count.example', origin: 'https://count.example@evil.example' },
    { host: 'count.example', origin: 'https://evil.example', 'x-forwarded-host': 'evil.example' },
    { host: 'count.example', origin: 'https://evil.example', 'sec-fetch-site': 'same-origin, cross-site' },
    { host: '[::1]:8080', origin: 'http://[::2]:8080' },
    { host: 'localhost:8080', origin: 'http://127.0.0.1:8080' },
  ])(
    'behind a TLS proxy, an increment from a page of another origin is refused with 403, with the headers %j',
    async (headers) => {
      expect(errorOf(await named.post('/counter/incr/k', {}, headers))).toBe('403 foreign_origin');
      expect((await named.read('k')).value).toBe(0);
    },
  );

  test('behind a TLS proxy, an increment from an origin in --allow-origin is accepted, even with Sec-Fetch-Site: cross-site', async () => {
    const friend = 'https://friend.example';
    const server = await startServer({ args: ['--allow-origin', friend] });
    const headers = { origin: friend, 'sec-fetch-site': 'cross-site' };
    expect((await server.post('/counter/incr/k', {}, headers)).status).toBe(200);
  });
});
