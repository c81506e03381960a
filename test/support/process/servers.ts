/** Starts real servers that form a cluster on this machine, reserves their ports, and asks them about each other. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, type Server } from 'node:net';
import { eventually } from '../eventually.ts';
import { listFrom, numberFrom, objectFrom, textFrom } from '../json.ts';
import { type ServerProcess, type Settings, jsonOf, startServer } from './server-process.ts';

/** Starts a server. `args` are added to the arguments that all servers of its network have. */
export type Start = (nodeId: string, ...args: string[]) => Promise<ServerProcess>;

/** Servers only look for each other if they have a cluster name. */
export const CLUSTER: readonly string[] = ['--cluster', 'test'];

/** Returns the settings of a server that discovers others on `discoveryPort`, and keeps its port when it restarts. */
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

/** Returns a function that starts servers which discover each other, but no servers of other tests. */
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

/** Starts a server that does not use discovery. */
export const deaf: Start = async (nodeId, ...args) =>
  startServer({ args: ['--node-id', nodeId, '--port', String(await freePort()), ...args] });

export const addressOf = ({ port }: ServerProcess): string => `127.0.0.1:${port}`;

/** Returns the addresses that `server` should list as its peers: those of all other servers, sorted. */
export const othersOf = (servers: readonly ServerProcess[], server: ServerProcess): string[] =>
  servers
    .filter((other) => other !== server)
    .map(addressOf)
    .toSorted();

export async function countOf(server: ServerProcess): Promise<number> {
  return numberFrom(objectFrom(jsonOf(await server.get('/count', server.authorization)))['count']);
}

export const countsOf = (servers: readonly ServerProcess[]): Promise<number[]> =>
  Promise.all(servers.map(countOf));

/** Resolves when the default counter has the value `count` on all servers. */
export const agree = (servers: readonly ServerProcess[], count: number): Promise<void> =>
  eventually(async () => {
    const counts = await countsOf(servers);
    if (counts.some((each) => each !== count))
      throw new Error(`the counts are ${counts.join()}, not ${count}`);
  });

/** Increments the default counter, and resolves with its new value. */
export async function add(server: ServerProcess, amount?: number): Promise<number> {
  const answer = await server.post('/increment', amount === undefined ? undefined : { amount });
  return numberFrom(objectFrom(jsonOf(answer))['count']);
}

export const peersOf = async (server: ServerProcess): Promise<string[]> =>
  listFrom(jsonOf(await server.get('/peers', server.authorization))).map(textFrom);

/** Resolves with the list of peers of each server. */
export const allPeersOf = (servers: readonly ServerProcess[]): Promise<string[][]> =>
  Promise.all(servers.map(peersOf));

/** Resolves when the peers of each server are exactly the other servers. */
export const together = (servers: readonly ServerProcess[]): Promise<void> =>
  eventually(async () => {
    const known = await allPeersOf(servers);
    for (const [index, server] of servers.entries()) {
      const [listed, wanted] = [known[index]?.toSorted().join(), othersOf(servers, server).join()];
      if (listed !== wanted)
        throw new Error(`the peers of ${addressOf(server)} are ${listed}, not ${wanted}`);
    }
  });

/** Resolves with the number of the latest beacon that `by` has received from `from`, or with -1 if there is none. */
export async function beaconHeard(by: ServerProcess, from: ServerProcess): Promise<number> {
  const { heard } = objectFrom(jsonOf(await by.get('/discovery', by.authorization)));
  const entry = listFrom(heard)
    .map(objectFrom)
    .find(({ id }) => id === addressOf(from));
  return entry === undefined ? -1 : numberFrom(entry['beacon']);
}

/**
 * Tests use ports below the range from which the system assigns ports, so that no other socket gets the port of a server
 * that is down. Tests in other processes could still choose the same port, and their server would then acknowledge
 * increments that were meant for ours. So a process reserves each port until it exits, by listening on a second port that
 * is `PORTS` higher. The system releases these reservations even if the process is killed.
 */
const LOWEST_PORT = 15_000;
const PORTS = 8500;

/** Listens on a port of this machine. Resolves with undefined if the port is in use. */
const listenOn = (port: number): Promise<Server | undefined> =>
  new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy()).unref();
    server.once('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });

/** Whether a port is free. This binds the port instead of connecting to it, because an unrelated server may be there. */
export async function isFree(port: number): Promise<boolean> {
  const server = await listenOn(port);
  if (server !== undefined) await once(server.close(), 'close');
  return server !== undefined;
}

/** Reserves a port for this process. Resolves with false if any process has reserved it already, or if it is in use. */
export const reserve = async (port: number): Promise<boolean> =>
  (await listenOn(port + PORTS)) !== undefined && (await isFree(port));

/** Reserves `count` consecutive ports, and resolves with the first. */
export async function freeBasePort(count: number): Promise<number> {
  for (;;) {
    const port = LOWEST_PORT + Math.floor(Math.random() * (PORTS - count));
    const areReserved = await Promise.all(Array.from({ length: count }, (_, n) => reserve(port + n)));
    if (!areReserved.includes(false)) return port;
  }
}

export const freePort = (): Promise<number> => freeBasePort(1);

/** Reserves a UDP port, so that the servers of no other test send or receive beacons on it. */
export async function freeUdpPort(): Promise<number> {
  for (;;) {
    const port = await freePort();
    const socket = createSocket('udp4').bind(port);
    const isBound = await once(socket, 'listening').then(
      () => true,
      () => false,
    );
    await once(socket.close(), 'close');
    if (isBound) return port;
  }
}

let silent: Promise<string> | undefined;

/** Resolves with the address of a socket in this process that closes each connection without a response. */
export const nobody = (): Promise<string> =>
  (silent ??= new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy()).unref();
    server.once('error', reject);
    server.listen(0, '127.0.0.1', () => {
      const address = server.address();
      resolve(`127.0.0.1:${typeof address === 'object' ? address?.port : address}`);
    });
  }));
