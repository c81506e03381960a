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

export const KEY = 'the key of the cluster that is attacked';
export const keyring = new Keyring([KEY]);

/** A request that has really been sent. */
export interface Recorded {
  readonly text: string;
  readonly request: Request;
}

/** Two real servers that are peers, all that one says to the other, and all that both call out. */
export interface AttackFixture {
  /** Is attacked. What its peer asks it goes through a proxy that listens. */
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
  // A datagram to one address is heard by who came last to its port.
  const server = await start('node-1', ['--advertise', proxy.address]);
  proxy.target = server.port;
  await until(async () => (await peersOf(server)).length === 1 && (await peersOf(peer)).length === 1);
  // The peer sends its next beacon up to 5 s after its first ones.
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

/** All that should be the same after an attack. */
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

/** What a server has said that it should not have had to say. */
export const errorsOf = ({ notes }: ServerProcess): unknown[] =>
  notes.filter(({ level }) => level !== 'info' && level !== 'warning');

/** The most memory that a server has ever had, in MiB; 0 where nobody knows. */
export const mostMemoryMb = ({ pid }: ServerProcess): number =>
  process.platform === 'linux'
    ? Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024
    : 0;

/** The processor time that a server has taken so far, in ms; 0 where nobody knows. */
export function processorMs({ pid }: ServerProcess): number {
  if (process.platform !== 'linux') return 0;
  const [, fields = ''] = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ');
  const [user, system] = fields.split(' ').slice(11, 13).map(Number);
  return ((user ?? 0) + (system ?? 0)) * TICK_MS;
}

/** As Linux has it on every machine that runs Node. */
const TICK_MS = 10;

/** How many datagrams to a port nobody had time for; 0 where nobody knows. */
export const droppedAt = (port: number): number =>
  udpSockets(port).reduce((sum, fields) => sum + Number(fields[12] ?? 0), 0);

/** How many bytes of datagrams to a port nobody has taken yet; 0 where nobody knows. */
export const queuedAt = (port: number): number =>
  udpSockets(port).reduce((sum, fields) => sum + Number.parseInt(fields[4]?.split(':')[1] ?? '0', 16), 0);

/** The fields of /proc/net/udp about the sockets at a port. */
function udpSockets(port: number): string[][] {
  if (process.platform !== 'linux') return [];
  const hex = port.toString(16).toUpperCase().padStart(4, '0');
  const lines = readFileSync('/proc/net/udp', 'utf8').split('\n');
  return lines.map((line) => line.trim().split(/\s+/)).filter((fields) => fields[1]?.endsWith(`:${hex}`));
}
