/** Tests a real server over TLS: with clients, with peers, and with certificates that are replaced while it runs. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { UsageError } from '../../../src/common/cli/arguments.ts';
import { serverOptionsFrom } from '../../../src/server/commands/server-options.ts';
import { tlsFrom } from '../../../src/server/commands/tls-files.ts';
import { eventually, until } from '../../support/eventually.ts';
import { type ServerProcess, startServer, unserved } from '../../support/process/server-process.ts';
import { freePort } from '../../support/process/servers.ts';
import { Certificate, TlsClient, tlsFixture } from '../../support/process/tls.ts';

const messages = ({ notes }: ServerProcess): string[] => notes.map(({ message }) => String(message));

async function reload(server: ServerProcess): Promise<void> {
  const before = messages(server).length;
  process.kill(server.pid, 'SIGHUP');
  await until(() => messages(server).length > before);
}

describe('a server with a certificate', () => {
  test('logs an https URL, and serves clients that trust its CA, while other clients reject its certificate', async () => {
    const server = await startServer({ args: new Certificate('first').args });
    expect(messages(server)).toContain(`serving https://127.0.0.1:${server.port}`);
    const client = new TlsClient();
    expect(await client.ask(server, 'POST', '/counter/incr/likes')).toMatchObject({
      status: 200,
      subject: 'first',
    });
    await expect(new TlsClient('other-ca.pem').ask(server, 'GET', '/health')).rejects.toThrow('certificate');
    client.close();
  });

  test('closes connections that do not speak TLS, without logging them', async () => {
    const server = await startServer({ args: new Certificate('first').args });
    const said = server.stderr.length;
    for (const text of ['GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n', '\0\0\0\0', 'x'.repeat(10_000)]) {
      const socket = connect(server.port, '127.0.0.1');
      socket.on('error', () => {});
      socket.write(text);
      socket.resume();
      await once(socket, 'close');
    }
    expect((await new TlsClient().ask(server, 'GET', '/health')).status).toBe(200);
    expect(server.stderr.slice(said)).toBe('');
  });

  test('stops on SIGTERM without waiting for connections that have not completed the TLS handshake', async () => {
    const server = await startServer({ args: new Certificate('first').args });
    const sockets = [1, 2, 3].map(() => connect(server.port, '127.0.0.1'));
    await Promise.all(sockets.map((socket) => once(socket, 'connect')));
    for (const socket of sockets) socket.on('error', () => {});
    const closed = sockets.map((socket) => once(socket.resume(), 'close'));
    // Once this request is answered, the server must have accepted the earlier connections.
    await new TlsClient('ca.pem', false).ask(server, 'GET', '/health');
    expect(await server.kill('SIGTERM')).toMatchObject({ status: 0 });
    await Promise.all(closed);
  });

  test('answers pipelined requests in order', async () => {
    const server = await startServer({ args: new Certificate('first').args });
    const socket = connectTls({
      port: server.port,
      host: '127.0.0.1',
      ca: readFileSync(tlsFixture('ca.pem')),
    });
    socket.write(
      'POST /counter/incr/likes HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n'.repeat(50),
    );
    let text = '';
    socket.setEncoding('utf8').on('data', (more: string) => (text += more));
    await until(() => text.split('"new_value"').length === 51);
    const values = [...text.matchAll(/"new_value":(\d+)/g)].map(([, value]) => Number(value));
    expect(values).toEqual(Array.from({ length: 50 }, (_, index) => index + 1));
    socket.destroy();
  });

  test('presents a new certificate after SIGHUP, and no request fails during the change', async () => {
    const certificate = new Certificate('first');
    const server = await startServer({ args: certificate.args });
    const over = new AbortController();
    let increments = 0;
    const seen = new Set<string>();
    const clients = [true, true, true, false, false].map(async (keepAlive) => {
      const client = new TlsClient('ca.pem', keepAlive);
      while (!over.signal.aborted) {
        const { status, subject } = await client.ask(server, 'POST', '/counter/incr/likes');
        if (status !== 200) throw new Error(`an increment got ${status}`);
        increments++;
        if (!keepAlive) seen.add(subject);
      }
      client.close();
    });
    for (const name of ['second', 'first', 'second']) {
      certificate.use(name);
      await reload(server);
      seen.clear();
      await until(() => seen.has(name));
    }
    over.abort();
    await Promise.all(clients);
    const client = new TlsClient();
    expect((await client.ask(server, 'GET', '/counter/likes')).body).toContain(`"value":${increments},`);
    client.close();
  });

  test.each([
    [
      'the certificate does not match the key',
      'second.pem',
      'first.key',
      'is not the private key for the certificate',
    ],
    ['the certificate file holds no certificate', 'make.sh', 'first.key', 'is not a certificate in PEM'],
    ['the key file holds no private key', 'first.pem', 'ca.pem', 'is not a private key in PEM'],
    ['the key has a passphrase', 'first.pem', 'with-passphrase.key', 'has a passphrase'],
  ])(
    'keeps its previous certificate after SIGHUP, and logs the reason, if %s',
    async (_name, cert, key, why) => {
      const certificate = new Certificate('first');
      const server = await startServer({ args: certificate.args });
      certificate.useFiles(cert, key);
      await reload(server);
      expect(messages(server).at(-1)).toMatch(
        new RegExp(`^the TLS certificate was not reloaded, so the previous one stays in use: .* ${why}`),
      );
      expect((await new TlsClient('ca.pem', false).ask(server, 'GET', '/health')).subject).toBe('first');
      expect(server.isRunning).toBe(true);
    },
  );

  test('warns at its start if the certificate has expired', async () => {
    const server = await startServer({ args: new Certificate('expired').args });
    expect(messages(server)[0]).toMatch(/^the certificate expired on /);
  });
});

describe('invalid TLS options', () => {
  const [cert, key] = [tlsFixture('first.pem'), tlsFixture('first.key')];
  test.each([
    [['--tls-cert', cert], '--tls-cert requires --tls-key'],
    [['--tls-key', key], '--tls-key requires --tls-cert'],
    [['--tls-ca', tlsFixture('ca.pem')], '--tls-ca requires --tls-cert and --tls-key'],
    [
      ['--tls-cert', cert, '--tls-key', tlsFixture('second.key')],
      'is not the private key for the certificate',
    ],
    [['--tls-cert', key, '--tls-key', key], 'is not a certificate in PEM'],
    [['--tls-cert', cert, '--tls-key', tlsFixture('with-passphrase.key')], 'has a passphrase'],
    [['--tls-cert', 'nowhere.pem', '--tls-key', key], 'cannot be read: ENOENT'],
    [['--tls-cert', cert, '--tls-key', key, '--tls-ca', key], `--tls-ca ${key} is not a certificate in PEM`],
  ])('the flags %j cause a usage error that says what is wrong', (args, why) => {
    const options = serverOptionsFrom(args, {});
    expect(() => tlsFrom(options)).toThrow(why);
    expect(() => tlsFrom(options)).toThrow(UsageError);
  });

  test('the error names the environment variable if the value came from one', () => {
    expect(() => tlsFrom(serverOptionsFrom([], { TLS_CA: cert }))).toThrow('TLS_CA requires --tls-cert');
  });

  test('the server exits with status 2 and a one-line error if TLS_CERT names a missing file', async () => {
    const { status, stderr } = await unserved([], { TLS_CERT: 'nowhere.pem', TLS_KEY: key });
    expect([status, stderr.trim().split('\n').length]).toEqual([2, 1]);
    expect(stderr).toContain('TLS_CERT nowhere.pem cannot be read');
  });
});

describe('peers over TLS', () => {
  const start = async (nodeId: string, certificate: Certificate, peers = ''): Promise<ServerProcess> => {
    const port = String(await freePort());
    const args = ['--node-id', nodeId, '--port', port, '--peers', peers, ...certificate.args];
    return startServer({ args: peers === '' ? args.filter((arg) => arg !== '--peers' && arg !== '') : args });
  };
  const refusals = (server: ServerProcess): string[] =>
    messages(server).filter((text) => text.includes('is refused'));
  const peersOf = async (server: ServerProcess): Promise<string> =>
    (await new TlsClient('ca.pem', false).ask(server, 'GET', '/peers')).body;
  const addressOf = ({ port }: ServerProcess): string => `127.0.0.1:${port}`;

  test('replicate increments if their certificates are from the same CA', async () => {
    const one = await start('a', new Certificate('first'));
    const two = await start('b', new Certificate('second'), addressOf(one));
    await new TlsClient().ask(one, 'POST', '/counter/incr/likes');
    await eventually(async () => {
      expect((await new TlsClient().ask(two, 'GET', '/counter/likes')).body).toContain('"value":1,');
    });
  });

  test('refuse a server with a certificate from another CA, log that once, and accept it when it has loaded a trusted certificate', async () => {
    const one = await start('a', new Certificate('first'));
    const certificate = new Certificate('other', 'ca.pem');
    const two = await start('b', certificate, addressOf(one));
    await until(() => refusals(one).length > 0);
    expect(await peersOf(one)).toBe('[]');
    certificate.use('second');
    await reload(two);
    await eventually(async () => expect(await peersOf(one)).toContain(addressOf(two)));
    expect(refusals(one)).toEqual([
      expect.stringMatching(new RegExp(`^${addressOf(two)} is refused: its certificate is not trusted: .*`)),
    ]);
  });

  test.each(['a server without TLS', 'a server with TLS'])(
    'do not mix with plain HTTP: %s gets no peer when a TLS server contacts a plain server, and the refusal is logged',
    async (which) => {
      const plain = await startServer({ args: ['--node-id', 'a', '--port', String(await freePort())] });
      const secure = await start('b', new Certificate('first'), addressOf(plain));
      await until(() => refusals(secure).length > 0);
      expect(refusals(secure)).toEqual([
        `${addressOf(plain)} is refused: it does not speak TLS as this server does`,
      ]);
      const peers = which === 'a server with TLS' ? await peersOf(secure) : (await plain.get('/peers')).body;
      expect(peers).toBe('[]');
    },
  );
});
