/**
 * Upgrades a cluster one server at a time, under load: `npm run prove -- upgrade CHECKOUT`, where CHECKOUT has a build
 * of the previous version. Clients retry unanswered requests with idempotency keys. In the end, each counter must equal
 * the sum of the requested increments on all servers.
 */
import { setTimeout as pass } from 'node:timers/promises';
import { eventually } from '../../../support/eventually.ts';
import { Load } from '../../../support/http/load.ts';
import { finish } from '../../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../../support/process/server-process.ts';
import { freePort } from '../../../support/process/servers.ts';

const CLIENTS = 32;
/** How long the cluster runs with all its servers between two upgrades. */
const MIXED_MS = 5000;

async function main(checkout: string | undefined): Promise<void> {
  if (checkout === undefined) throw new Error('name a checkout of the version before, in which it is built');
  const ports = [await freePort(), await freePort(), await freePort()];
  const peers = ports.map((port) => `127.0.0.1:${port}`).join();
  const settings = ports.map((port, n) => ({
    args: ['--node-id', `node-${n + 1}`, '--peers', peers, '--port', String(port)],
    env: { CLUSTER_KEY: 'the-key-of-the-upgraded-cluster\n' },
  }));
  const launcher = `${checkout}/bin/g-counter-server`;
  const servers = await Promise.all(settings.map((each) => startServer({ ...each, launcher })));
  const load = new Load({ clients: CLIENTS, targets: () => servers, arePeers: true });
  const restart = async (server: ServerProcess, index: number): Promise<void> => {
    await server.kill('SIGTERM');
    servers[index] = await server.restart(settings[index]);
  };
  await pass(MIXED_MS);
  for (const [index, server] of servers.entries()) {
    await restart(server, index);
    console.log(`port ${server.port} is upgraded, after ${load.acknowledgements} requests`);
    await pass(MIXED_MS);
  }
  for (const [index, server] of servers.entries()) await restart(server, index);
  await load.end();
  await eventually(() => Promise.all(servers.map((server) => load.check(server))));
  console.log(`${load.acknowledgements} requests while three servers were upgraded: exact`);
}

void finish(main(process.argv[2]));
