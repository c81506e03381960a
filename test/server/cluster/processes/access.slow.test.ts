/** Tests who may change a cluster, depending on the token, the cluster key and the origin of the request. */
import { expect, test } from 'vitest';
import { encodeRequest } from '../../../../src/server/cluster/messages.ts';
import { Keyring } from '../../../../src/server/cluster/hmac.ts';
import { networkInterfaces } from 'node:os';
import { startServer } from '../../../support/process/server-process.ts';
import { nobody } from '../../../support/process/servers.ts';

const TOKEN = 'a token of some length';

const server = await startServer({ env: { TOKEN: TOKEN.replaceAll(' ', '-') } });

test('a server with a token uses it as its cluster key: POST /peer refuses an unsigned message and accepts a signed one', async () => {
  const hello = encodeRequest({
    from: { cluster: 'g-counter', id: 'node-9', bootId: 'x', at: await nobody(), upMs: 1 },
    to: '',
    seq: 1,
    body: { type: 'identify' },
  });
  expect((await server.ask('POST', '/peer', {}, hello)).status).toBe(403);
  const sealed = new Keyring([TOKEN.replaceAll(' ', '-')]).sign('request', '', hello);
  expect((await server.ask('POST', '/peer', {}, sealed)).status).toBe(200);
});

test.each(['/increment', '/sync', '/register', '/remove-peer'])(
  'POST %s responds with 401 if the token is missing',
  async (path) => {
    expect((await server.post(path, {})).status).toBe(401);
  },
);

const [elsewhere] = Object.values(networkInterfaces())
  .flatMap((addresses) => addresses ?? [])
  .filter(({ family, internal }) => family === 'IPv4' && !internal)
  .map(({ address }) => address);

test.skipIf(elsewhere === undefined)(
  'a server without a token accepts POST /remove-peer only from its own machine, unless it runs with --insecure',
  async () => {
    const CLUSTER_KEY = 'a key of some length';
    const ask = async (args: readonly string[], env: Readonly<Record<string, string>>, host: string) => {
      const other = await startServer({ args: ['--host', '0.0.0.0', ...args], env });
      const asked = await fetch(`http://${host}:${other.port}/remove-peer`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ id: await nobody() }),
      });
      return asked.status;
    };
    const outside = elsewhere ?? '';
    const statuses = await Promise.all([
      ask([], { CLUSTER_KEY }, outside),
      ask([], { CLUSTER_KEY }, '127.0.0.1'),
      ask(['--insecure'], {}, outside),
    ]);
    expect(statuses).toEqual([403, 404, 404]);
  },
);

test('POST /remove-peer forgets a registered address at which no server has answered, so a second removal gets 404', async () => {
  const open = await startServer();
  const id = await nobody();
  const registered = await open.post('/register', { id });
  expect(registered.status).toBe(202);
  expect((await open.post('/remove-peer', { id })).status).toBe(200);
  expect((await open.post('/remove-peer', { id })).status).toBe(404);
});
