/** Tests `nodeFetch` against a server that answers with something other than a complete response. */
import { once } from 'node:events';
import { type Socket, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { nodeFetch } from '../../src/client/node.ts';
import { liveBytes } from '../support/memory.ts';
import { freePort } from '../support/process/servers.ts';

/** Starts a server that sends `answer` after each request and then calls `onSent`. Resolves with its URL. */
async function serverThat(send: 'write' | 'end', answer: string, onSent = (): void => {}): Promise<string> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket);
    socket.on('error', () => {}).once('data', () => socket[send](answer, onSent));
  });
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const port = await freePort();
  await once(server.listen(port, '127.0.0.1'), 'listening');
  return `http://127.0.0.1:${port}/counter/k`;
}

const textFrom = async (url: string, signal?: AbortSignal): Promise<string> =>
  (await nodeFetch(url, { method: 'GET', headers: {}, ...(signal && { signal }) })).text();

const UPGRADE = 'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n';
const INTERIM = 'HTTP/1.1 100 Continue\r\n\r\n';
const INCOMPLETE = [
  ['nothing', ''],
  ['only an interim response', INTERIM],
  ['half of the headers', 'HTTP/1.1 200 OK\r\nContent-'],
  ['half of the body', 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{'],
];

test.each([
  ['101', UPGRADE],
  ['100 and 101', INTERIM + UPGRADE],
  ['another protocol', 'SSH-2.0-test\r\n'],
])('a call that is answered with %s fails with a TypeError, without a timeout', async (_, answer) => {
  await expect(textFrom(await serverThat('write', answer))).rejects.toThrow(TypeError);
});

test.each(INCOMPLETE)('a call fails if it gets %s before the connection closes', async (_, answer) => {
  await expect(textFrom(await serverThat('end', answer))).rejects.toThrow(/failed|aborted/);
});

test.each(INCOMPLETE)('a call that gets %s fails when its signal is aborted', async (_, answer) => {
  const controller = new AbortController();
  const url = await serverThat('write', answer, () => void setTimeout(() => controller.abort(), 50));
  await expect(textFrom(url, controller.signal)).rejects.toThrow(/failed|aborted/);
});

test('a response that arrives byte by byte takes little memory, and keeps characters that are split', async () => {
  const text = 'tea for 2 €'.repeat(10_000);
  const bytes = Buffer.from(text);
  const port = await freePort();
  const server = createServer({ noDelay: true });
  onTestFinished(() => void server.close());
  await once(server.listen(port, '127.0.0.1'), 'listening');
  const received = textFrom(`http://127.0.0.1:${port}/`);
  const socket = await new Promise<Socket>((resolve) => server.once('connection', resolve));
  socket.resume().write('HTTP/1.1 200 OK\r\n\r\n');
  const before = liveBytes();
  for (const byte of bytes)
    await new Promise((resolve) => socket.write(Buffer.of(byte), () => setImmediate(resolve)));
  expect(liveBytes() - before).toBeLessThan(16 * bytes.length);
  socket.end();
  expect(await received).toBe(text);
});
