/** Runs `npm run etcd`: three etcd members and two servers on them. */
import { join } from 'node:path';
import type { ValuesOf } from '../../common/cli/settings.ts';
import { etcdMembers, hasEtcd } from './etcd-members.ts';
import { launch, say, serverProcess } from './launcher.ts';
import { etcdFlags, etcdHelp } from './options.ts';
import { HOST, portsFault } from './ports.ts';
import { supervise } from './supervisor.ts';

const SERVERS = 2;
const MEMBERS = 3;
/** The number of ports needed: one for each server, and two for each etcd member (for clients and for its peers). */
const PORTS = SERVERS + 2 * MEMBERS;

async function main({ portsFor, dataDir }: ValuesOf<typeof etcdFlags>): Promise<number | string> {
  const ports = portsFor(PORTS);
  const fault = hasEtcd()
    ? await portsFault(ports)
    : 'there is no etcd on the PATH: apt-get install etcd-server (Debian, Ubuntu), brew install etcd (macOS), ' +
      'or see https://github.com/etcd-io/etcd/releases';
  if (fault !== undefined) return fault;
  const [serverPorts, clientPorts] = [ports.slice(0, SERVERS), ports.slice(SERVERS, SERVERS + MEMBERS)];
  const members = etcdMembers({
    clientPorts,
    peerPorts: ports.slice(SERVERS + MEMBERS),
    // Members store each other's ports, so their data works only with the same base port.
    dataDir: join(dataDir, `${ports[0]}`),
  });
  const store = `etcd://${clientPorts.map((port) => `${HOST}:${port}`).join(',')}`;
  introduce(serverPorts, store);
  const servers = serverPorts.map((port, i) => serverProcess(`server-${i + 1}`, port, ['--store', store]));
  // Each member is a group of its own, so they stop one at a time. A leader that is stopping waits for several seconds
  // if its successor stops at the same moment.
  return supervise([...members.map((member) => [member]), servers], say);
}

function introduce(ports: readonly number[], store: string): void {
  const urls = ports.map((port) => `http://${HOST}:${port}/`);
  say(`Starting two servers on etcd (press Ctrl-C to stop): ${urls.join(' ')}`);
  say(`The store is ${store}. To add a server, run: bin/g-counter-server --store ${store}`);
  say('Increment at one server, and read from the other:');
  say(`  curl -X POST http://${HOST}:${ports[0]}/increment; curl http://${HOST}:${ports.at(-1)}/count`);
  say('Then stop one etcd member or one server with kill -9 PID, and keep counting.');
}

launch('g-counter-etcd', etcdHelp, etcdFlags, main);
