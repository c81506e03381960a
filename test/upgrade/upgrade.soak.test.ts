/** The steps of the manual for an upgrade, from each earlier release that has clusters, while clients count. */
import { expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { Load } from '../support/http/load.ts';
import { hasReleases, launcherOf, releasesSuffix } from '../support/process/releases.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { freePort } from '../support/process/servers.ts';

const MORE = 200;

test.runIf(hasReleases).each(['7c94479', '0d50b57', 'd001218'] as const)(
  `a cluster of %s is upgraded one server after the other, and keeps each increment exactly once${releasesSuffix}`,
  async (release) => {
    const ports = [await freePort(), await freePort(), await freePort()];
    const peers = ports.map((port) => `127.0.0.1:${port}`).join();
    const settings = ports.map((port, n) => ({
      args: ['--port', String(port), '--node-id', `node-${n + 1}`, '--peers', peers],
      env: { CLUSTER_KEY: 'the key of the upgraded cluster' },
    }));
    const launcher = launcherOf(release);
    const servers = await Promise.all(settings.map((each) => startServer({ ...each, launcher })));
    const load = new Load({ clients: 16, targets: () => servers, arePeers: true });
    await load.more(MORE);
    for (const [index, server] of servers.entries()) {
      await server.kill('SIGTERM');
      const upgraded: ServerProcess = await server.restart(settings[index]);
      servers[index] = upgraded;
      await eventually(async () => expect((await upgraded.get('/health')).status).toBe(200));
      await load.more(MORE);
    }
    await load.end();
    await eventually(() => Promise.all(servers.map((server) => load.check(server))));
  },
);
