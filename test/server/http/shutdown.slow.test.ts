/** Tests how a server shuts down after a signal. */
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { Connection, ConnectionClosed, exchange, requestText } from '../../support/http/connection.ts';
import { Load } from '../../support/http/load.ts';
import { type Address, TRANSPORTS, connected, flagsFor, openSocket } from '../../support/http/transport.ts';
import { startServer } from '../../support/process/server-process.ts';
import { freePort } from '../../support/process/servers.ts';

const sockets: Socket[] = [];
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
});

/** Opens a connection and sends a text. `heard` returns everything that has been received so far. */
async function say(address: Address, text: string): Promise<{ socket: Socket; heard: () => string }> {
  const socket = openSocket(address);
  sockets.push(socket);
  let answer = '';
  socket.on('error', () => {});
  socket.on('data', (chunk) => (answer += String(chunk)));
  await connected(socket);
  if (text !== '') await new Promise((resolve) => socket.write(text, resolve));
  return { socket, heard: () => answer };
}

const refuses = async ({ port }: Address): Promise<boolean> =>
  Connection.open(port).then(
    (connection) => (connection.close(), false),
    (error: unknown) => error instanceof ConnectionClosed,
  );

test('on SIGTERM or SIGINT under load, the server exits cleanly, and counters.json has exactly the acknowledged increments', async () => {
  const counters = new Map<string, ReadonlyMap<string, number>>();
  let server = await startServer({ args: ['--port', `${await freePort()}`] });
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    // The increments of these keys have no idempotency keys, so the clients never retry them.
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

describe.each(TRANSPORTS)('over %s', (transport) => {
  const CLOSE = { connection: 'close' };

  async function start() {
    const server = await startServer({ args: flagsFor(transport) });
    return { server, address: { port: server.port, transport } };
  }

  test.each([
    ['keeps its connection open', 'write'],
    ['half-closes its connection', 'end'],
  ] as const)(
    'on SIGTERM, the server refuses new connections, but finishes a request whose body is still arriving, if the client then %s',
    async (_, send) => {
      const { server, address } = await start();
      const body = '{"amount":5}';
      const request = requestText('POST', '/counter/incr/k', {}, body);
      const kept = await Connection.open(address);
      expect((await kept.ask(requestText('GET', '/health'))).status).toBe(200);
      const { socket, heard } = await say(address, request.slice(0, -body.length));
      // Once the server has answered this request, it has also read the headers of the increment.
      expect((await kept.ask(requestText('GET', '/health'))).status).toBe(200);
      const exit = server.kill('SIGTERM');
      await eventually(async () => expect(await refuses(address)).toBe(true));
      socket[send](body);
      expect(await exit).toMatchObject({ status: 0 });
      expect(heard()).toMatch(/^HTTP\/1\.1 200 OK\r\n[^]*connection: close\r\n[^]*"new_value":5\}$/i);
      expect(server.snapshot().get('k')).toEqual(new Map([['node-1', 5]]));
    },
  );

  test('on SIGTERM, the server closes idle connections and event streams without waiting for a request that is still arriving', async () => {
    const { server, address } = await start();
    const texts = ['', requestText('GET', '/health'), requestText('GET', '/counters/watch')];
    const closed = texts.map(async (text) => {
      const { socket } = await say(address, text);
      const isClosed = new Promise((resolve) => socket.once('close', resolve));
      if (text !== '') await new Promise((resolve) => socket.once('data', resolve));
      return { isClosed };
    });
    const idle = await Promise.all(closed);
    const body = '{"amount":5}';
    const request = requestText('POST', '/counter/incr/k', {}, body);
    const waited = await say(address, request.slice(0, -body.length));
    await exchange(address, requestText('GET', '/health', CLOSE));
    const exit = server.kill('SIGTERM');
    await Promise.all(idle.map(({ isClosed }) => isClosed));
    waited.socket.write(body);
    expect(await exit).toMatchObject({ status: 0 });
    expect(waited.heard()).toMatch(/^HTTP\/1\.1 200 OK\r\n/);
  });

  test('on a second SIGTERM, the server exits with status 1 without waiting for a pending request, and keeps acknowledged increments', async () => {
    const { server, address } = await start();
    expect(await exchange(address, requestText('POST', '/counter/incr/k?amount=5', CLOSE))).toContain(
      '"new_value":5',
    );
    await say(address, requestText('POST', '/counter/incr/k', {}, '{}').slice(0, -1));
    await exchange(address, requestText('GET', '/health', CLOSE));
    const exit = server.kill('SIGTERM');
    await eventually(async () => expect(await refuses(address)).toBe(true));
    // A repeat within 200 ms would count as the same signal. The server has handled the first signal by now.
    await sleep(250);
    void server.kill('SIGTERM');
    expect(await exit).toMatchObject({ status: 1 });
    expect((await (await server.restart({})).read('k')).value).toBe(5);
  });
});
