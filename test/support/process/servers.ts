/** Real servers that form a cluster on this machine, and what they say of each other. */
import { createSocket } from 'node:dgram';
import { createServer } from 'node:net';
import { eventually } from '../eventually.ts';
import { listFrom, numberFrom, objectFrom, textFrom } from '../json.ts';
import { type ServerProcess, type Settings, jsonOf, startServer } from './server-process.ts';

/** Starts a server, with more arguments than those that all of its network have. */
export type Start = (nodeId: string, ...args: string[]) => Promise<ServerProcess>;

/** Servers join others only when they are told to. */
export const CLUSTER: readonly string[] = ['--cluster', 'test'];

/** How a server is started that hears those on the same UDP port, and comes back to the port it has had. */
export async function memberSettings(
  discoveryPort: number,
  nodeId: string,
  args: readonly string[],
): Promise<Settings & { readonly args: readonly string[] }> {
  const port = String(await freePort());
  return {
    env: { DISABLE_DISCOVERY: '0' },
    args: [
      ...CLUSTER,
      '--discovery-port',
      String(discoveryPort),
      '--node-id',
      nodeId,
      '--port',
      port,
      ...args,
    ],
  };
}

/** A way to start servers that hear each other, and nobody else. */
export async function network(): Promise<Start> {
  const discoveryPort = await freeUdpPort();
  return async (nodeId, ...args) => startServer(await memberSettings(discoveryPort, nodeId, args));
}

/** Starts three servers, a to c, that know each other. */
export async function trio(): Promise<[ServerProcess, ServerProcess, ServerProcess]> {
  const start = await network();
  const servers = await Promise.all([start('a'), start('b'), start('c')]);
  await together(servers);
  return servers;
}

/** A way to start servers by themselves. */
export const deaf: Start = async (nodeId, ...args) =>
  startServer({ args: ['--node-id', nodeId, '--port', String(await freePort()), ...args] });

export const addressOf = ({ port }: ServerProcess): string => `127.0.0.1:${port}`;

/** The addresses of all servers but one, as it should tell them. */
export const othersOf = (servers: readonly ServerProcess[], server: ServerProcess): string[] =>
  servers
    .filter((other) => other !== server)
    .map(addressOf)
    .toSorted();

export async function countOf(server: ServerProcess): Promise<number> {
  return numberFrom(objectFrom(jsonOf(await server.get('/count')))['count']);
}

export const countsOf = (servers: readonly ServerProcess[]): Promise<number[]> =>
  Promise.all(servers.map(countOf));

/** Resolves when all servers tell the same count. */
export const agree = (servers: readonly ServerProcess[], count: number): Promise<void> =>
  eventually(async () => {
    const counts = await countsOf(servers);
    if (counts.some((each) => each !== count))
      throw new Error(`the counts are ${counts.join()}, not ${count}`);
  });

/** Adds to the shared counter and answers what it then is. */
export async function add(server: ServerProcess, amount?: number): Promise<number> {
  const answer = await server.post('/increment', amount === undefined ? undefined : { amount });
  return numberFrom(objectFrom(jsonOf(answer))['count']);
}

export const peersOf = async (server: ServerProcess): Promise<string[]> =>
  listFrom(jsonOf(await server.get('/peers'))).map(textFrom);

/** Who each server says its peers are. */
export const allPeersOf = (servers: readonly ServerProcess[]): Promise<string[][]> =>
  Promise.all(servers.map(peersOf));

/** Resolves when each server has all the others for peers, and nobody else. */
export const together = (servers: readonly ServerProcess[]): Promise<void> =>
  eventually(async () => {
    const known = await allPeersOf(servers);
    for (const [index, server] of servers.entries()) {
      const [told, wanted] = [known[index]?.toSorted().join(), othersOf(servers, server).join()];
      if (told !== wanted) throw new Error(`the peers of ${addressOf(server)} are ${told}, not ${wanted}`);
    }
  });

/** The number of the last beacon that a server has heard from another; -1 where it has heard none. */
export async function beaconHeard(by: ServerProcess, from: ServerProcess): Promise<number> {
  const { heard } = objectFrom(jsonOf(await by.get('/discovery')));
  const entry = listFrom(heard)
    .map(objectFrom)
    .find(({ id }) => id === addressOf(from));
  return entry === undefined ? -1 : numberFrom(entry['beacon']);
}

/** Below the ports that the system gives to whoever asks for any: nobody takes one while its server is down. */
const LOWEST_PORT = 15_000;
const PORTS = 17_000;

/** Whether a port of this machine is free. It is bound, not connected to: somebody else's server may be there. */
export const isFree = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });

/** The first of so many consecutive free ports. */
export async function freeBasePort(count: number): Promise<number> {
  for (;;) {
    const port = LOWEST_PORT + Math.floor(Math.random() * PORTS);
    const are = await Promise.all(Array.from({ length: count }, (_, n) => isFree(port + n)));
    if (!are.includes(false)) return port;
  }
}

export const freePort = (): Promise<number> => freeBasePort(1);

/** A UDP port on which nobody else calls out. */
export async function freeUdpPort(): Promise<number> {
  const socket = createSocket('udp4');
  await new Promise<void>((resolve) => void socket.bind(0, resolve));
  const { port } = socket.address();
  await new Promise<void>((resolve) => void socket.close(resolve));
  return port;
}

let silent: Promise<string> | undefined;

/** The address of a socket of ours that ends each connection without an answer. */
export const nobody = (): Promise<string> =>
  (silent ??= new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy()).unref();
    server.once('error', reject);
    server.listen(0, '127.0.0.1', () => {
      const address = server.address();
      resolve(`127.0.0.1:${typeof address === 'object' ? address?.port : address}`);
    });
  }));
