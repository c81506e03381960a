/** Tests that a proxy cannot open a server without a token to others. */
import { networkInterfaces } from 'node:os';
import { expect, test } from 'vitest';
import { Keyring } from '../../../src/server/cluster/hmac.ts';
import { encodeRequest } from '../../../src/server/cluster/messages.ts';
import { routes } from '../../../src/server/http/routes.ts';
import { errorOf, lastResponse } from '../../support/http/api-error.ts';
import { exchange, requestText } from '../../support/http/connection.ts';
import { openHttpServer } from '../../support/http/http-server.ts';
import { isOnEtcd, startServer } from '../../support/process/server-process.ts';
import { nobody } from '../../support/process/servers.ts';

const SECRET = 'a-secret-of-some-length';
const FORWARDED = { 'x-forwarded-for': '192.0.2.7' };

const server = await startServer({ args: ['--count-views', 'k', '--allow-origin', '*'] });

test.each([FORWARDED, { 'x-forwarded-for': '127.0.0.1' }, { forwarded: 'for=192.0.2.7' }])(
  'a server without a token refuses a request with %j on every route but /health, and counts nothing',
  async (headers) => {
    for (const { method, path } of routes.filter((each) => each.path !== '/health')) {
      const response = await server.ask(method, path.replace('{key}', 'k'), headers);
      expect([path, errorOf(response)]).toEqual([path, '403 not_local']);
    }
    expect((await server.get('/health', headers)).status).toBe(200);
    expect((await server.read('k')).value).toBe(0);
  },
);

test('a server without a token accepts the other headers that the proxies of development servers add', async () => {
  const headers = {
    'x-forwarded-host': 'localhost:3000',
    'x-forwarded-proto': 'http',
    'x-forwarded-port': '3000',
    'x-real-ip': '127.0.0.1',
    via: '1.1 proxy',
  };
  expect(await server.increment('developed', 1, headers)).toBe(1);
});

test.each([{ args: ['--insecure'] }, { env: { TOKEN: SECRET } }])(
  'a server with %j accepts forwarded requests',
  async (settings) => {
    const open = await startServer(settings);
    expect(await open.increment('k', 1, { ...FORWARDED, ...open.authorization })).toBe(1);
  },
);

test.skipIf(isOnEtcd)(
  'a server with only a cluster key judges a forwarded message of a peer by its signature',
  async () => {
    const member = await startServer({ env: { CLUSTER_KEY: SECRET } });
    const hello = encodeRequest({
      from: { cluster: 'g-counter', id: 'node-9', bootId: 'x', at: await nobody(), upMs: 1 },
      to: '',
      seq: 1,
      body: { type: 'identify' },
    });
    const signed = new Keyring([SECRET]).sign('request', '', hello);
    expect((await member.ask('POST', '/peer', FORWARDED, hello)).status).toBe(403);
    expect((await member.ask('POST', '/peer', FORWARDED, signed)).status).toBe(200);
    expect(errorOf(await member.get('/counters', FORWARDED))).toBe('403 not_local');
  },
);

const elsewhere = Object.values(networkInterfaces())
  .flat()
  .find((each) => each?.family === 'IPv4' && !each.internal)?.address;

test.skipIf(elsewhere === undefined).each(['GET /backup', 'POST /register', 'POST /remove-peer'])(
  'a server without a token refuses %s from an address other than loopback, if this machine has one',
  async (target) => {
    const [method = '', path = ''] = target.split(' ');
    const { server: reachable, port } = await openHttpServer({}, {}, elsewhere);
    const text = requestText(method, path, { connection: 'close' });
    const response = await exchange({ port, host: elsewhere ?? '' }, text);
    await reachable.close();
    expect(errorOf(lastResponse(response))).toBe('403 not_local');
  },
);
