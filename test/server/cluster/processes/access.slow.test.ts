/** Tests who may change a cluster, depending on the token, the cluster key and the origin of the request. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { encodeRequest } from '../../../../src/server/cluster/messages.ts';
import { Keyring } from '../../../../src/server/cluster/hmac.ts';
import { errorOf } from '../../../support/http/api-error.ts';
import { eventually } from '../../../support/eventually.ts';
import { temporaryDirectory } from '../../../support/process/program.ts';
import { jsonOf, startServer } from '../../../support/process/server-process.ts';
import { addressOf, deaf, nobody } from '../../../support/process/servers.ts';

const TOKEN = 'a-token-of-some-length';

const server = await startServer({ env: { TOKEN } });

const hello = encodeRequest({
  from: { cluster: 'g-counter', id: 'node-9', bootId: 'x', at: await nobody(), upMs: 1 },
  to: '',
  seq: 1,
  body: { type: 'identify' },
});
const signedWith = (key: string): string => new Keyring([key]).sign('request', '', hello);

test('a server with a token uses it as its cluster key: POST /peer refuses an unsigned message and accepts a signed one', async () => {
  expect((await server.ask('POST', '/peer', {}, hello)).status).toBe(403);
  expect((await server.ask('POST', '/peer', {}, signedWith(TOKEN))).status).toBe(200);
});

test.each(['--cluster-key-file', '--token-file'])(
  'a server whose only key in %s is commented out refuses every message after SIGHUP, and loses no count',
  async (flag) => {
    const KEY = '81bf'.repeat(16);
    const [file, main] = [join(temporaryDirectory(), 'key'), join(temporaryDirectory(), 'token')];
    writeFileSync(file, KEY);
    writeFileSync(main, TOKEN);
    // The last flag wins, so the cluster key is either the only key, or there is none and the token stands in for it.
    const args = ['--token-file', main, flag, file];
    const headers = { authorization: `Bearer ${flag === '--token-file' ? KEY : TOKEN}` };
    const a = await deaf('a', ...args);
    const b = await deaf('b', ...args, '--peers', addressOf(a));
    await eventually(async () => {
      const peers = await Promise.all([a, b].map((each) => each.get('/peers', headers).then(jsonOf)));
      expect(peers).toEqual([[addressOf(b)], [addressOf(a)]]);
    });

    writeFileSync(file, `#${KEY}\n`);
    a.signal('SIGHUP');
    await a.until(() => /are revoked, .* peers/.test(a.stderr));
    for (const message of [hello, ...[KEY, `#${KEY}`, TOKEN, ''].map(signedWith)])
      expect((await a.ask('POST', '/peer', {}, message)).status).toBe(403);
    await b.increment('likes', 3, headers);

    writeFileSync(file, KEY);
    a.signal('SIGHUP');
    await eventually(async () => expect((await a.read('likes', headers)).value).toBe(3));
  },
);

test.each(['/increment', '/sync', '/register', '/remove-peer'])(
  'POST %s responds with 401 if the token is missing',
  async (path) => {
    expect((await server.post(path, {})).status).toBe(401);
  },
);

test.each([{ forwarded: 'for=192.0.2.7' }, { 'x-forwarded-for': '127.0.0.1' }, { 'x-forwarded-for': '' }])(
  'a server without a token refuses to be changed or copied by a request with %j, unless it runs with --insecure',
  async (headers) => {
    const [open, insecure] = await Promise.all([startServer(), startServer({ args: ['--insecure'] })]);
    for (const path of ['/register', '/remove-peer'])
      expect(errorOf(await open.post(path, { id: await nobody() }, headers))).toBe('403 not_local');
    expect(errorOf(await open.get('/backup', headers))).toBe('403 not_local');
    expect((await open.get('/backup')).status).toBe(200);
    expect((await insecure.get('/backup', headers)).status).toBe(200);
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
