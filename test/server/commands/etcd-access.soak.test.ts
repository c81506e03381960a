/**
 * Tests the server on a real etcd that is set up as in production: with users, tokens, certificates, learners and
 * alarms.
 */
import { execFileSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterEach, describe, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { Gateway } from '../../../src/server/store/etcd/gateway.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { maintain } from '../../support/etcd/etcd-under-test.ts';
import { EventStream } from '../../support/http/event-stream.ts';
import { eventually } from '../../support/eventually.ts';
import { objectFrom } from '../../support/json.ts';
import { atEnd, endAll, run, temporaryDirectory } from '../../support/process/program.ts';
import { Proxy, portOf } from '../../support/http/proxy.ts';
import { ServerProcess } from '../../support/process/server-process.ts';
import { tlsFixture } from '../../support/process/tls.ts';

afterEach(endAll);

/** Opens a proxy to etcd that refuses the requests for `paths`, as etcd 3.6 does. Resolves with the proxy's address. */
async function refusing(endpoint: string, paths: readonly string[], status: number, refusal: object) {
  const answer = [status, JSON.stringify({ ...refusal, details: [] })] as const;
  const proxy = await Proxy.open(portOf(endpoint), ({ path }) =>
    paths.includes(path.replace('/v3/', '')) ? answer : 'whole',
  );
  return proxy.address;
}

const serverOn = (endpoints: readonly string[], ...args: readonly string[]): ServerProcess =>
  new ServerProcess({
    isBare: true,
    args: ['--port', '0', '--store', `etcd://${endpoints.join()}/counters`, ...args],
  });

const messagesOf = ({ notes }: ServerProcess, level: string): string[] =>
  notes.filter((note) => note['level'] === level).map(({ message }) => String(message));

/** Resolves with the HTTP status of `/health`, and with the fields `status` and `reason` of its body. */
const healthOf = async (server: ServerProcess): Promise<unknown[]> => {
  const { status, body } = await server.get('/health');
  const health = objectFrom(parseJson(body));
  return [status, health['status'], health['reason']];
};

const isWell = (server: ServerProcess): Promise<void> =>
  eventually(async () => expect(await healthOf(server)).toEqual([200, 'ok', undefined]));

/** A file for `--etcd-user-file`, whose password a test can change. */
class UserFile {
  readonly path = join(temporaryDirectory(), 'user');

  constructor(password: string) {
    this.write(password);
  }

  write(password: string): void {
    writeFileSync(this.path, `app:${password}\n`);
  }
}

const base64 = (text: string): string => Buffer.from(text).toString('base64');

/** Adds the user `app`, who may only read and write the keys below `counters/`, and enables authentication. */
async function restrict(endpoint: string): Promise<void> {
  for (const name of ['root', 'app']) {
    await maintain(endpoint, 'auth/user/add', { name, password: 'first' });
    await maintain(endpoint, 'auth/role/add', { name });
    await maintain(endpoint, 'auth/user/grant', { user: name, role: name });
  }
  const perm = { permType: 'READWRITE', key: base64('counters/'), range_end: base64('counters0') };
  await maintain(endpoint, 'auth/role/grant', { name: 'app', perm });
  await maintain(endpoint, 'auth/enable', {});
}

/** Sends a request to etcd as the user `root`. Rejects if etcd refuses the request. */
async function asRoot(endpoint: string, path: string, body: object): Promise<void> {
  const answer = await fetch(`http://${endpoint}/v3/auth/authenticate`, {
    method: 'POST',
    body: JSON.stringify({ name: 'root', password: 'first' }),
  });
  const authorization = String(objectFrom(parseJson(await answer.text()))['token']);
  const options = { method: 'POST', body: JSON.stringify(body), headers: { authorization } };
  const response = await fetch(`http://${endpoint}/v3/${path}`, options);
  if (!response.ok) throw new Error(await response.text());
}

describe.skipIf(!hasEtcd)(`a server on etcd${etcdSuffix}`, () => {
  test('counts and is healthy with permissions for its own keys only, even if etcd denies it status and alarm requests', async () => {
    const etcd = await EtcdCluster.start(1);
    await restrict(etcd.endpoint);
    const paths = ['maintenance/status', 'maintenance/alarm'];
    const denied = { code: 7, message: 'etcdserver: permission denied' };
    const endpoint = await refusing(etcd.endpoint, paths, 403, denied);
    const server = await serverOn([endpoint], '--etcd-user-file', new UserFile('first').path).serving();
    expect(await server.increment('likes')).toBe(1);
    await isWell(server);
    expect(messagesOf(server, 'warning')).toEqual([]);
  });

  test('logs in with a password from a named pipe that is written once, also after etcd has forgotten the login', async () => {
    const etcd = await EtcdCluster.start(1);
    await restrict(etcd.endpoint);
    const pipe = join(temporaryDirectory(), 'pipe');
    execFileSync('mkfifo', [pipe]);
    const server = serverOn([etcd.endpoint], '--etcd-user-file', pipe);
    await run('sh', ['-c', 'echo app:first > "$0"', pipe]);
    await server.serving();
    expect(await server.increment('likes')).toBe(1);
    for (const member of etcd.members) {
      await member.kill();
      await member.start();
    }
    await eventually(() => server.increment('likes', 1, { 'idempotency-key': 'after' }));
    expect((await server.read('likes')).value).toBe(2);
  });

  test('logs in again when users are added, and after a password change refuses increments until its user file has the new password', async () => {
    const { privateKey, publicKey } = generateKeyPairSync('rsa', {
      modulusLength: 2048,
      privateKeyEncoding: { type: 'pkcs1', format: 'pem' },
      publicKeyEncoding: { type: 'spki', format: 'pem' },
    });
    const directory = temporaryDirectory();
    writeFileSync(join(directory, 'private'), privateKey);
    writeFileSync(join(directory, 'public'), publicKey);
    const jwt = `jwt,pub-key=${directory}/public,priv-key=${directory}/private,sign-method=RS256,ttl=10m`;
    const { endpoint } = await EtcdCluster.start(1, '--auth-token', jwt);
    await restrict(endpoint);
    const user = new UserFile('first');
    const server = await serverOn([endpoint], '--etcd-user-file', user.path).serving();
    for (let value = 1; value <= 5; value++) {
      expect(await server.increment('likes')).toBe(value);
      await asRoot(endpoint, 'auth/user/add', { name: `user-${value}`, password: 'x' });
    }
    await isWell(server);

    await asRoot(endpoint, 'auth/user/changepw', { name: 'app', password: 'second' });
    // On a busy machine, the request may time out before etcd refuses it, so the test retries. No attempt can count,
    // because the server has no valid login.
    await eventually(async () => {
      const { status, body } = await server.post('/counter/incr/likes', { amount: 1 });
      expect([status, body]).toEqual([503, expect.stringContaining('--etcd-user-file')]);
    });
    const fault = [503, 'etcd-unavailable', expect.stringContaining('authentication failed')];
    await eventually(async () => expect(await healthOf(server)).toEqual(fault));
    expect(messagesOf(server, 'warning')).toEqual([
      expect.stringMatching(/^increments fail: .*authentication failed.*--etcd-user-file$/),
    ]);
    user.write('second');
    expect(await server.increment('likes')).toBe(6);
  });

  test('keeps sending changes to its watchers after etcd has restarted and forgotten all logins', async () => {
    const etcd = await EtcdCluster.start(1);
    const { endpoint } = etcd;
    await restrict(endpoint);
    const { path } = new UserFile('first');
    const [server, other] = await Promise.all(
      [1, 2].map(() => serverOn([endpoint], '--etcd-user-file', path).serving()),
    );
    if (server === undefined || other === undefined) throw new Error('two servers serve');
    await other.increment('likes');
    const watcher = await EventStream.open(server.port);
    atEnd(() => watcher.close());
    for (const member of etcd.members) {
      await member.kill();
      await member.start();
    }
    await eventually(() => other.increment('likes', 1, { 'idempotency-key': 'after' }));
    let last = 0;
    while (last < 2) last = Number(objectFrom(parseJson((await watcher.next())?.data ?? ''))['value'] ?? 0);
    expect(last).toBe(2);
  });

  test('uses the next member if a member refuses requests because it is a learner', async () => {
    const { endpoint: member } = await EtcdCluster.start(1);
    const paths = ['maintenance/alarm', 'kv/txn', 'lease/grant', 'lease/keepalive', 'watch'];
    const learner = { code: 9, message: 'etcdserver: rpc not supported for learner' };
    const endpoint = await refusing(member, paths, 400, learner);
    const servers = Array.from({ length: 3 }, () => serverOn([endpoint, member]));
    for (const server of servers) {
      await server.serving();
      expect(await server.increment('likes')).toBeGreaterThan(0);
      await isWell(server);
    }
  });

  test('refuses increments and reports the cause during a CORRUPT alarm, still serves reads, and recovers when the alarm ends', async () => {
    const etcd = await EtcdCluster.start(1);
    const { endpoint } = etcd;
    const gateway = new Gateway({});
    atEnd(() => gateway.close());
    const { memberId: memberID } = await gateway.status(endpoint, 5000);
    const server = await serverOn([endpoint]).serving();
    await server.increment('likes');
    await maintain(endpoint, 'maintenance/alarm', { action: 'ACTIVATE', alarm: 'CORRUPT', memberID });
    const refused = await server.post('/counter/incr/likes', { amount: 1 });
    expect([refused.status, refused.body]).toEqual([503, expect.stringContaining('alarm CORRUPT')]);
    const fault = [503, 'etcd-unavailable', expect.stringContaining('CORRUPT')];
    await eventually(async () => expect(await healthOf(server)).toEqual(fault));
    expect((await server.read('likes')).value).toBe(1);
    const late = serverOn([endpoint]);
    await eventually(() => expect(messagesOf(late, 'warning').join()).toContain('CORRUPT'));
    await maintain(endpoint, 'maintenance/alarm', { action: 'DEACTIVATE', alarm: 'CORRUPT', memberID });
    expect(await server.increment('likes')).toBe(2);
    await late.serving();
    expect(await late.increment('likes')).toBe(3);
  });

  test('presents its client certificate to etcd, and exits with the flag to check if the certificate is missing or the CA is wrong', async () => {
    const [ca, cert, key] = ['ca.pem', 'first.pem', 'first.key'].map(tlsFixture);
    const args = ['--client-cert-auth', '--trusted-ca-file', ca, '--cert-file', cert, '--key-file', key];
    const [caPem, certPem, keyPem] = [ca, cert, key].map((path) => readFileSync(path ?? '', 'utf8'));
    const etcd = await EtcdCluster.startWith(1, args.map(String), {
      tls: { ca: caPem, cert: certPem, key: keyPem },
    });
    const serverWith = (...more: readonly (string | undefined)[]): ServerProcess => {
      const store = `etcds://${etcd.endpoints.join()}/counters`;
      return new ServerProcess({
        isBare: true,
        args: ['--port', '0', '--store', store, ...more.map(String)],
      });
    };
    const server = await serverWith('--etcd-ca', ca, '--etcd-cert', cert, '--etcd-key', key).serving();
    expect(await server.increment('likes')).toBe(1);
    process.kill(server.pid, 'SIGHUP');
    await eventually(() =>
      expect(messagesOf(server, 'info')).toContain('the login for etcd has been read again'),
    );
    expect(await server.increment('likes')).toBe(2);
    for (const [more, flag] of [
      [['--etcd-ca', ca], '--etcd-cert'],
      [['--etcd-ca', tlsFixture('other-ca.pem')], '--etcd-ca'],
    ] as const) {
      const refused = serverWith(...more);
      expect((await refused.exit).status).toBe(1);
      expect(messagesOf(refused, 'error')).toEqual([
        expect.stringMatching(new RegExp(`^etcd at [\\d.:]+ cannot be used: .*; see ${flag}$`)),
      ]);
    }
  });
});

test.each([
  [
    'has no JSON gateway',
    'HTTP/1.1 404 Not Found\r\ncontent-length: 19\r\n\r\n404 page not found\n',
    '--enable-grpc-gateway',
  ],
  ['only speaks gRPC', '\0\0\x06\x04\0\0\0\0\0\0\x05\0\0\x40\0', '--listen-client-http-urls'],
])('a server exits with status 1 and names the etcd flag to set if etcd %s', async (_, answer, flag) => {
  const etcd = createServer((socket) => {
    socket.on('error', () => {}).on('data', () => void socket.end(answer, 'latin1'));
  });
  await new Promise<void>((resolve) => void etcd.listen(0, '127.0.0.1', resolve));
  atEnd(() => void etcd.close());
  const { port } = Object(etcd.address());
  const server = serverOn([`127.0.0.1:${port}`]);
  expect((await server.exit).status).toBe(1);
  expect(messagesOf(server, 'error')).toEqual([expect.stringContaining(flag)]);
});
