/** Implements `npm run cluster`, which starts a cluster of servers on this machine. */
import { join } from 'node:path';
import type { ValuesOf } from '../../common/cli/settings.ts';
import { launch, say, serverProcess } from './launcher.ts';
import { clusterFlags, clusterHelp } from './options.ts';
import { HOST, portsFault } from './ports.ts';
import { supervise } from './supervisor.ts';

async function main({ nodes, portsFor, dataDir }: ValuesOf<typeof clusterFlags>): Promise<number | string> {
  const ports = portsFor(nodes);
  const fault = await portsFault(ports);
  if (fault !== undefined) return fault;
  // Include the first port in the cluster's name, so that several clusters on one machine do not join each other.
  const cluster = `local-${ports[0]}`;
  introduce(ports, cluster);
  const servers = ports.map((port, i) => {
    const id = `node-${i + 1}`;
    const args = ['--node-id', id, '--data-dir', join(dataDir, id), '--cluster', cluster];
    const peers = ports.filter((other) => other !== port).map((other) => `${HOST}:${other}`);
    if (peers.length > 0) args.push('--peers', peers.join(','));
    return serverProcess(id, port, args);
  });
  return supervise([servers], say);
}

function introduce(ports: readonly number[], cluster: string): void {
  const urls = ports.map((port) => `http://${HOST}:${port}/`);
  say(`Starting the cluster ${cluster} (Ctrl-C stops it): ${urls.join(' ')}`);
  say('Increment on one server, and read from another:');
  say(`  curl -X POST http://${HOST}:${ports[0]}/increment; curl http://${HOST}:${ports.at(-1)}/count`);
}

launch('g-counter-cluster', clusterHelp, clusterFlags, main);
