/** Servers that are asked to stop. */
import { type Socket, connect } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { Connection, ConnectionClosed, requestText } from '../../support/http/connection.ts';
import { Load } from '../../support/http/load.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { freePort } from '../../support/process/servers.ts';

const sockets: Socket[] = [];
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
});

/** A connection on which a text has been sent, and what comes back. */
async function say(port: number, text: string): Promise<{ socket: Socket; heard: () => string }> {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  sockets.push(socket);
  let answer = '';
  socket.on('error', () => {});
  socket.on('data', (chunk) => (answer += String(chunk)));
  await new Promise((resolve) => socket.once('connect', resolve));
  if (text !== '') await new Promise((resolve) => socket.write(text, resolve));
  return { socket, heard: () => answer };
}

const refuses = async (server: ServerProcess): Promise<boolean> =>
  Connection.open(server.port).then(
    (connection) => (connection.close(), false),
    (error: unknown) => error instanceof ConnectionClosed,
  );

test('at a SIGTERM or SIGINT under load all requests under way are answered, and counters.json has exactly what was acknowledged', async () => {
  const counters = new Map<string, ReadonlyMap<string, number>>();
  let server = await startServer({ args: ['--port', `${await freePort()}`] });
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    // Without idempotency keys, so that none is sent again.
    const keys = ['a', 'b', 'c'].map((key) => `plain-${key}-${signal}`);
    const load = new Load({ clients: 64, targets: () => [server], keys });
    await load.more(100 + Math.floor(Math.random() * 400));
    expect(await server.kill(signal)).toMatchObject({ status: 0 });
    await load.end();
    for (const key of keys) counters.set(key, new Map([['node-1', load.acknowledged(key)]]));
    expect(server.snapshot()).toEqual(counters);
    expect(server.notes.at(-1)).toMatchObject({ level: 'info', message: 'stopped', reason: signal });
    expect(server.files().filter((name) => name.startsWith('lock-'))).toEqual([]);
    server = await server.restart();
  }
});

test('at a SIGTERM the server waits for a request that is still arriving, and accepts no other', async () => {
  const server = await startServer();
  const body = '{"amount":5}';
  const request = requestText('POST', '/counter/incr/k', {}, body);
  const kept = await Connection.open(server.port);
  expect((await kept.ask(requestText('GET', '/health'))).status).toBe(200);
  const { socket, heard } = await say(server.port, request.slice(0, -body.length));
  // It has taken in the first of the two when it answers the second.
  expect((await kept.ask(requestText('GET', '/health'))).status).toBe(200);
  const exit = server.kill('SIGTERM');
  await eventually(async () => expect(await refuses(server)).toBe(true));
  socket.write(body);
  expect(await exit).toMatchObject({ status: 0 });
  expect(heard()).toMatch(/^HTTP\/1\.1 200 OK\r\n[^]*connection: close\r\n[^]*"new_value":5\}$/i);
  expect(server.snapshot().get('k')).toEqual(new Map([['node-1', 5]]));
});

test('at a SIGTERM idle connections and watchers are closed while another request is still arriving', async () => {
  const server = await startServer();
  const texts = ['', requestText('GET', '/health'), requestText('GET', '/counters/watch')];
  const closed = texts.map(async (text) => {
    const { socket } = await say(server.port, text);
    const isClosed = new Promise((resolve) => socket.once('close', resolve));
    if (text !== '') await new Promise((resolve) => socket.once('data', resolve));
    return { isClosed };
  });
  const idle = await Promise.all(closed);
  const body = '{"amount":5}';
  const request = requestText('POST', '/counter/incr/k', {}, body);
  const waited = await say(server.port, request.slice(0, -body.length));
  await server.get('/health');
  const exit = server.kill('SIGTERM');
  await Promise.all(idle.map(({ isClosed }) => isClosed));
  waited.socket.write(body);
  expect(await exit).toMatchObject({ status: 0 });
  expect(waited.heard()).toMatch(/^HTTP\/1\.1 200 OK\r\n/);
});

test('at a second SIGTERM the server ends at once, and nothing acknowledged is lost', async () => {
  const server = await startServer();
  await server.increment('k', 5);
  await say(server.port, requestText('POST', '/counter/incr/k', {}, '{}').slice(0, -1));
  await server.get('/health');
  const exit = server.kill('SIGTERM');
  await eventually(async () => expect(await refuses(server)).toBe(true));
  void server.kill('SIGTERM');
  expect(await exit).toMatchObject({ status: 1 });
  expect((await (await server.restart()).read('k')).value).toBe(5);
});
