/**
 * Sets up the two servers that fuzz.soak.test.ts sends its messages to, and measures their state and their use of resources.
 */
import { createSocket } from 'node:dgram';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Beacon, decodeBeacon } from '../../../../src/server/cluster/beacon.ts';
import { decodeRequest } from '../../../../src/server/cluster/messages.ts';
import type { Request } from '../../../../src/server/cluster/messages.ts';
import { Keyring } from '../../../../src/server/cluster/hmac.ts';
import { until } from '../../../support/eventually.ts';
import { listFrom, objectFrom, textFrom } from '../../../support/json.ts';
import { atEnd, temporaryDirectory } from '../../../support/process/program.ts';
import { Proxy } from '../../../support/http/proxy.ts';
import { type ServerProcess, jsonOf, startServer } from '../../../support/process/server-process.ts';
import { freeUdpPort } from '../../../support/process/servers.ts';

export const KEY = 'the-key-of-the-cluster-that-is-attacked';
export const keyring = new Keyring([KEY]);

/** A genuine request that the proxy has recorded. */
export interface Recorded {
  readonly text: string;
  readonly request: Request;
}

/**
 * Two real servers that are peers, with a record of the requests from `peer` to `server` and of the beacons of both.
 */
export interface AttackFixture {
  /** The server that is attacked. Requests from its peer go through a proxy that records them. */
  readonly server: ServerProcess;
  readonly peer: ServerProcess;
  readonly discoveryPort: number;
  readonly requests: readonly Recorded[];
  readonly beacons: readonly string[];
  /** The latest beacon of the attacked server. */
  readonly own: Beacon;
}

export async function setUpAttack(): Promise<AttackFixture> {
  const keyFile = join(temporaryDirectory(), 'key');
  writeFileSync(keyFile, `${KEY}\n`);
  const discoveryPort = await freeUdpPort();
  const requests: Recorded[] = [];
  const proxy = await Proxy.open(undefined, ({ body: text }) => {
    requests.push({ text, request: decodeRequest(keyring.verify('request', '', text) ?? '') });
    return 'whole';
  });
  const ears = createSocket({ type: 'udp4', reuseAddr: true });
  atEnd(() => ears.close());
  const beacons: string[] = [];
  ears.on('message', (message) => beacons.push(message.toString()));
  await new Promise<void>((resolve) => void ears.bind(discoveryPort, resolve));
  const start = (nodeId: string, more: readonly string[]): Promise<ServerProcess> =>
    startServer({
      args: [
        '--node-id',
        nodeId,
        '--cluster-key-file',
        keyFile,
        '--discovery-port',
        String(discoveryPort),
        ...more,
      ],
      env: { DISABLE_DISCOVERY: '0' },
    });
  const peer = await start('node-2', []);
  // Start the attacked server last, because a unicast datagram goes to the socket that was bound to the port last.
  const server = await start('node-1', ['--advertise', proxy.address]);
  proxy.target = server.port;
  await until(async () => (await peersOf(server)).length === 1 && (await peersOf(peer)).length === 1);
  // After its first few beacons, the peer may take up to 5 s to send the next one.
  await until(async () => heardBy(await discoveryOf(server)).length === 1);
  const own = await until(() =>
    beacons.map((text) => decodeBeacon(keyring, text)).findLast((beacon) => beacon?.id === 'node-1'),
  );
  return {
    server,
    peer,
    discoveryPort,
    requests,
    beacons,
    own,
  };
}

export const peersOf = async (server: ServerProcess): Promise<readonly unknown[]> =>
  listFrom(jsonOf(await server.get('/peers')));

const discoveryOf = async (server: ServerProcess): Promise<Readonly<Record<string, unknown>>> =>
  objectFrom(jsonOf(await server.get('/discovery')));

const heardBy = (discovery: Readonly<Record<string, unknown>>): string[] =>
  listFrom(discovery['heard']).map((each) => textFrom(objectFrom(each)['id']));

/** Returns the peers, members and counters of a server, none of which an attack should change. */
export async function stateOf(server: ServerProcess): Promise<unknown> {
  const discovery = await discoveryOf(server);
  const contacts = listFrom(discovery['contacts']).map((contact) => {
    const { id, node_id: nodeId, state } = objectFrom(contact);
    return { id: textFrom(id), nodeId, state };
  });
  return {
    peers: await peersOf(server),
    contacts: contacts.toSorted((a, b) => (a.id < b.id ? -1 : 1)),
    heard: heardBy(discovery).toSorted((a, b) => (a < b ? -1 : 1)),
    counters: jsonOf(await server.get('/counters')),
    nodes: await Promise.all(['model', 'likes', 'views'].map(async (key) => (await server.read(key)).nodes)),
  };
}

/** Returns the log entries of a server that are more severe than warnings. */
export const errorsOf = ({ notes }: ServerProcess): unknown[] =>
  notes.filter(({ level }) => level !== 'info' && level !== 'warning');

/** Returns the peak resident memory of a server in MiB, or 0 on systems other than Linux. */
export const mostMemoryMb = ({ pid }: ServerProcess): number =>
  process.platform === 'linux'
    ? Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024
    : 0;

/** Returns the CPU time that a server has used so far in ms, or 0 on systems other than Linux. */
export function processorMs({ pid }: ServerProcess): number {
  if (process.platform !== 'linux') return 0;
  const [, fields = ''] = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ');
  const [user, system] = fields.split(' ').slice(11, 13).map(Number);
  return ((user ?? 0) + (system ?? 0)) * TICK_MS;
}

/** The length of a clock tick in /proc. It is the same on every Linux machine that runs Node. */
const TICK_MS = 10;

/**
 * Returns how many datagrams to a port the kernel has dropped because they were not read in time, or 0 on systems other
 * than Linux.
 */
export const droppedAt = (port: number): number =>
  udpSockets(port).reduce((sum, fields) => sum + Number(fields[12] ?? 0), 0);

/** Returns how many bytes of datagrams to a port are waiting to be read, or 0 on systems other than Linux. */
export const queuedAt = (port: number): number =>
  udpSockets(port).reduce((sum, fields) => sum + Number.parseInt(fields[4]?.split(':')[1] ?? '0', 16), 0);

/** Returns the fields of each line in /proc/net/udp that describes a socket on this port. */
function udpSockets(port: number): string[][] {
  if (process.platform !== 'linux') return [];
  const hex = port.toString(16).toUpperCase().padStart(4, '0');
  const lines = readFileSync('/proc/net/udp', 'utf8').split('\n');
  return lines.map((line) => line.trim().split(/\s+/)).filter((fields) => fields[1]?.endsWith(`:${hex}`));
}
