/** Follows the manual's steps for an upgrade from earlier releases, while clients keep incrementing. */
import { describe, expect, test } from 'vitest';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { eventually } from '../../../support/eventually.ts';
import { Load } from '../../../support/http/load.ts';
import { temporaryDirectory } from '../../../support/process/program.ts';
import { hasReleases, launcherOf, oraclesSince, releasesSuffix } from '../../../support/process/releases.ts';
import { type ServerProcess, startServer } from '../../../support/process/server-process.ts';
import { freePort } from '../../../support/process/servers.ts';
import { scaled, scaledReleases } from '../../../support/suite.ts';

const CLIENTS = scaled(16, 4);
/** The number of requests that are acknowledged between two steps. */
const MORE = scaled(200, 40);

/** The format on disk has not changed since 0.3.0, so the servers can also go back to these releases. */
const RECENT = scaledReleases(oraclesSince('4d7a9ba5'));

test
  .runIf(hasReleases)
  .each([
    ['7c94479', 'is upgraded'],
    ['0d50b57', 'is upgraded'],
    ['d001218', 'is upgraded'],
    ...RECENT.map((release) => [release, 'is upgraded and downgraded'] as const),
  ] as const)(
  `a cluster of release %s %s one server at a time under load, and counts each increment exactly once${releasesSuffix}`,
  async (release, steps) => {
    const ports = [await freePort(), await freePort(), await freePort()];
    const peers = ports.map((port) => `127.0.0.1:${port}`).join();
    const settings = ports.map((port, n) => ({
      args: ['--port', String(port), '--node-id', `node-${n + 1}`, '--peers', peers],
      env: { CLUSTER_KEY: 'the key of the upgraded cluster' },
    }));
    const launcher = launcherOf(release);
    const servers = await Promise.all(settings.map((each) => startServer({ ...each, launcher })));
    const load = new Load({ clients: CLIENTS, targets: () => servers, arePeers: true });
    await load.more(MORE);
    for (const version of steps === 'is upgraded' ? [{}] : [{}, { launcher }]) {
      for (const [index, server] of servers.entries()) {
        await server.kill('SIGTERM');
        const restarted: ServerProcess = await server.restart({ ...settings[index], ...version });
        servers[index] = restarted;
        await eventually(async () => expect((await restarted.get('/health')).status).toBe(200));
        await load.more(MORE);
      }
    }
    await load.end();
    await eventually(() => Promise.all(servers.map((server) => load.check(server))));
  },
);

describe.skipIf(!hasReleases).each(RECENT)(
  `data that release %s wrote while it was repeatedly killed under load${releasesSuffix}`,
  (release) => {
    /** Kills the release three times while clients increment, and then lets the current server answer their retries. */
    async function upgradeAfterKills(
      store: readonly string[],
    ): Promise<{ values: number[]; acknowledged: number[] }> {
      const keys = ['a', 'b', 'c', 'd'];
      const target = { port: await freePort() };
      const settings = { isBare: true, args: ['--port', String(target.port), ...store] };
      const load = new Load({ clients: CLIENTS, keys, targets: () => [target] });
      for (let kills = 0; kills < 3; kills++) {
        const earlier = await startServer({ ...settings, launcher: launcherOf(release) });
        await load.more(MORE);
        await earlier.kill('SIGKILL');
      }
      const server = await startServer(settings);
      await load.more(MORE);
      await load.end();
      const values = await Promise.all(keys.map(async (key) => (await server.read(key)).value));
      return { values, acknowledged: keys.map(load.acknowledged) };
    }

    test('is opened by the current server with each acknowledged increment counted once, on the disk engine', async () => {
      const { values, acknowledged } = await upgradeAfterKills(['--data-dir', temporaryDirectory()]);
      expect(values).toEqual(acknowledged);
    });

    test.skipIf(!hasEtcd)(
      `is opened by the current server with each acknowledged increment counted once, on etcd${etcdSuffix}`,
      async () => {
        const { endpoint } = await EtcdCluster.start(1);
        const { values, acknowledged } = await upgradeAfterKills(['--store', `etcd://${endpoint}/killed`]);
        expect(values).toEqual(acknowledged);
      },
    );
  },
);
