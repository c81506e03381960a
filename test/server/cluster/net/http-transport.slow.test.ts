/** Tests the HTTP transport between peers: which addresses it connects to, and which responses it rejects. */
import { type Server, createServer } from 'node:http';
import { type AddressInfo, BlockList } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import { HttpTransport, MAX_MESSAGE_BYTES } from '../../../../src/server/cluster/net/http-transport.ts';

const servers: Server[] = [];
afterEach(() => {
  for (const server of servers.splice(0)) server.close().closeAllConnections();
});

interface Place {
  readonly address: string;
  /** The method, path and body of each request that has arrived. */
  readonly asked: string[];
}

/** Starts an HTTP server that records its requests and sends a fixed response. If `status` is 0, it never responds. */
async function place(
  status: number,
  answer: string,
  headers: Readonly<Record<string, string>> = {},
): Promise<Place> {
  const asked: string[] = [];
  const server = createServer((request, response) => {
    const chunks: Buffer[] = [];
    request.on('data', (chunk: Buffer) => chunks.push(chunk));
    request.on('end', () => {
      asked.push(`${request.method} ${request.url} ${Buffer.concat(chunks).toString()}`);
      if (status > 0) response.writeHead(status, headers).end(answer);
    });
  });
  servers.push(server);
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  return { address: `127.0.0.1:${portOf(server.address())}`, asked };
}

const portOf = (address: AddressInfo | string | null): number =>
  typeof address === 'object' && address !== null ? address.port : 0;

function only(...ranges: readonly [network: string, prefix: number][]): BlockList {
  const list = new BlockList();
  for (const [network, prefix] of ranges) list.addSubnet(network, prefix, 'ipv4');
  return list;
}

const send = (address: string, ranges?: BlockList, timeoutMs = 120_000): Promise<string> =>
  new HttpTransport(ranges).send(address, 'a message', timeoutMs);

test('sends a message with POST /peer, and resolves with the body of the response', async () => {
  const peer = await place(200, 'an answer');
  expect(await send(peer.address)).toBe('an answer');
  expect(peer.asked).toEqual(['POST /peer a message']);
});

test('a redirect is not followed', async () => {
  const secret = await place(200, 'a secret');
  const peer = await place(307, '', { location: `http://${secret.address}/peer` });
  await expect(send(peer.address)).rejects.toThrow('it responds with status 307');
  expect(secret.asked).toEqual([]);
});

test('does not connect to a host outside --peer-ranges, whether it is given as an IP address or as a name', async () => {
  const peer = await place(200, 'an answer');
  const port = peer.address.slice('127.0.0.1:'.length);
  const ranges = only(['10.0.0.0', 8], ['192.168.1.7', 32]);
  await expect(send(peer.address, ranges)).rejects.toThrow('outside --peer-ranges');
  await expect(send(`localhost:${port}`, ranges)).rejects.toThrow('outside --peer-ranges');
  expect(peer.asked).toEqual([]);
  expect(await send(peer.address, only(['127.0.0.0', 8]))).toBe('an answer');
  expect(await send(`localhost:${port}`, only(['127.0.0.0', 8]))).toBe('an answer');
});

test('a response that is too long is rejected', async () => {
  const peer = await place(200, 'x'.repeat(MAX_MESSAGE_BYTES + 1));
  await expect(send(peer.address)).rejects.toThrow('its response is too long');
});

test('a request fails if the peer does not respond within the timeout', async () => {
  const peer = await place(0, '');
  await expect(send(peer.address, undefined, 50)).rejects.toThrow('no response within 50 ms');
});

test('refuses to send to an address that has a path after the port', async () => {
  const peer = await place(200, '');
  await expect(send(`${peer.address}/admin?x=`)).rejects.toThrow('is not an address');
  expect(peer.asked).toEqual([]);
});

test('the error for status 421 names --allow-host', async () => {
  const peer = await place(421, '');
  await expect(send(peer.address)).rejects.toThrow(/status 421.*--allow-host/);
});
