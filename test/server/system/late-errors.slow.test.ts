/** Tests that an error on a connection that we have opened ends no process, even if it follows the response. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { until } from '../../support/eventually.ts';
import { CORRUPT_RECORD, flagsFor, tlsFor } from '../../support/http/transport.ts';
import { Program, minimalEnv, run, temporaryDirectory } from '../../support/process/program.ts';
import { freePort } from '../../support/process/servers.ts';
import { tlsFixture } from '../../support/process/tls.ts';

const env = { ...minimalEnv(), NODE_EXTRA_CA_CERTS: tlsFixture('ca.pem') };

/** Starts a server that sends each response in one packet with a fatal TLS alert. */
async function alertingServer(status: number): Promise<{ address: string; answers: number }> {
  const port = await freePort();
  const state = { address: `127.0.0.1:${port}`, answers: 0 };
  const server = createServer((tcp) => {
    const write = (bytes: Buffer, _: string, done: () => void): void => {
      tcp.write(bytes);
      done();
    };
    const wire = new Duplex({ read: () => {}, write });
    tcp.on('data', (bytes) => wire.push(bytes)).on('error', () => {});
    const socket = new TLSSocket(wire, { isServer: true, ...tlsFor('TLSv1.3') }).on('error', () => {});
    socket.once('data', () => {
      state.answers++;
      tcp.cork();
      // With so short a timeout, Node.js does not return the socket to its pool, which has a listener for errors.
      socket.write(`HTTP/1.1 ${status} X\r\nKeep-Alive: timeout=1\r\nContent-Length: 0\r\n\r\n`, () => {
        wire.push(CORRUPT_RECORD);
        setTimeout(() => tcp.end(), 20);
      });
    });
  });
  onTestFinished(() => void server.close());
  await once(server.listen(port, '127.0.0.1'), 'listening');
  return state;
}

test.each([
  [
    'a peer',
    (address: string) => ['--peers', address, '--data-dir', temporaryDirectory(), '--disable-discovery'],
  ],
  ['etcd', (address: string) => ['--store', `etcds://${address}/likes`]],
])('a server keeps running if %s sends an alert after each response', async (_, flagsOf) => {
  const other = await alertingServer(503);
  const flags = ['--port', '0', ...flagsFor('TLSv1.3'), ...flagsOf(other.address)];
  const server = new Program('bin/g-counter-server', flags, { env });
  await until(() => other.answers >= 3 || server.child.exitCode !== null);
  server.signal('SIGTERM');
  expect(await server.exit).toMatchObject({ status: 0 });
});

test('a command reports a response that is followed by an alert', async () => {
  const { address } = await alertingServer(404);
  const { stderr } = await run('bin/g-counter-server', ['export', '--url', `https://${address}`], { env });
  expect(stderr).toMatch(/^g-counter-server: .*check --url.*\n$/);
});

test('a program that uses nodeFetch keeps running after such an alert', async () => {
  const { address } = await alertingServer(503);
  const program = `
    import { nodeFetch } from './dist/package/node.js';
    for (let n = 0; n < 3; n++) await nodeFetch('https://${address}/', {}).then((response) => response.text()).catch(() => {});`;
  expect(await run(process.execPath, ['--input-type=module', '-e', program], { env })).toMatchObject({
    status: 0,
    stderr: '',
  });
});

test('merge prints one line despite such an alert', async () => {
  const { address } = await alertingServer(200);
  const file = join(temporaryDirectory(), 'counters.json');
  writeFileSync(file, '{"a":{"n":1},"b":{"n":2}}');
  const { stdout, stderr } = await run(
    'bin/g-counter-server',
    ['merge', '--from', file, '--url', `https://${address}`],
    { env },
  );
  expect(stdout + stderr).toMatch(/^g-counter-server: .*check --url.*safe to repeat the merge.*\n$/);
});
