/** Follows the manual's steps for an upgrade from the last release, while clients keep incrementing. */
import { describe, expect, test } from 'vitest';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { eventually } from '../../../support/eventually.ts';
import { Load } from '../../../support/http/load.ts';
import { hasLastRelease, lastReleaseSuffix, serverOf } from '../../../support/process/last-release.ts';
import { temporaryDirectory } from '../../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../../support/process/server-process.ts';
import { freePort } from '../../../support/process/servers.ts';
import { scaled } from '../../../support/suite.ts';

const CLIENTS = scaled(16, 4);
/** The number of requests that are acknowledged between two steps. */
const MORE = scaled(200, 40);

test.skipIf(!hasLastRelease)(
  `a cluster of the last release, in which one member has no --node-id, is upgraded one server at a time under load, and counts each increment exactly once${lastReleaseSuffix}`,
  async () => {
    const ports = [await freePort(), await freePort(), await freePort()];
    const peers = ports.map((port) => `127.0.0.1:${port}`).join();
    const settings = ports.map((port, n) => ({
      args: ['--port', String(port), '--peers', peers],
      env: { CLUSTER_KEY: 'the-key-of-the-upgraded-cluster', NODE_ID: n === 0 ? '' : `node-${n + 1}` },
    }));
    const servers = await Promise.all(settings.map((each) => startServer({ ...each, ...serverOf('last') })));
    const load = new Load({ clients: CLIENTS, targets: () => servers, arePeers: true });
    await load.more(MORE);
    const firstNodeId = async () =>
      /"node_id":"node-\w+"/.exec((await servers[0]?.get('/health'))?.body ?? '')?.[0];
    const nodeId = await firstNodeId();
    expect(nodeId).toBeDefined();
    for (const [index, server] of servers.entries()) {
      await server.kill('SIGTERM');
      const upgraded: ServerProcess = await server.restart(settings[index]);
      servers[index] = upgraded;
      await eventually(async () => expect((await upgraded.get('/health')).status).toBe(200));
      await load.more(MORE);
    }
    await load.end();
    await eventually(() => Promise.all(servers.map((server) => load.check(server))));
    expect(await firstNodeId()).toBe(nodeId);
  },
);

test.skipIf(!hasLastRelease)(
  `the last release refuses a data directory on which the current server has started, instead of losing its visitors${lastReleaseSuffix}`,
  async () => {
    const last = await startServer(serverOf('last'));
    await last.kill('SIGTERM');
    const current = await last.restart({});
    await current.post('/counter/incr/likes', { once: 'ann' });
    await current.kill('SIGKILL');
    expect(await current.again(serverOf('last')).exit).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('use a newer version'),
    });
  },
);

describe.skipIf(!hasLastRelease)(
  `data that the last release wrote while it was repeatedly killed under load${lastReleaseSuffix}`,
  () => {
    /** Kills the release three times while clients increment, and then lets the current server answer their retries. */
    async function upgradeAfterKills(
      store: readonly string[],
    ): Promise<{ values: number[]; acknowledged: number[] }> {
      const keys = ['a', 'b', 'c', 'd'];
      const target = { port: await freePort() };
      const settings = { isBare: true, args: ['--port', String(target.port), ...store] };
      const load = new Load({ clients: CLIENTS, keys, targets: () => [target] });
      for (let kills = 0; kills < 3; kills++) {
        const earlier = await startServer({ ...settings, ...serverOf('last') });
        await load.more(MORE);
        await earlier.kill('SIGKILL');
      }
      const server = await startServer(settings);
      await load.more(MORE);
      await load.end();
      const values = await Promise.all(keys.map(async (key) => (await server.read(key)).value));
      return { values, acknowledged: keys.map(load.acknowledged) };
    }

    test('data that the last release wrote between kills is opened by the current server with each acknowledged increment counted once, on the disk engine', async () => {
      const { values, acknowledged } = await upgradeAfterKills(['--data-dir', temporaryDirectory()]);
      expect(values).toEqual(acknowledged);
    });

    test.skipIf(!hasEtcd)(
      `data that the last release wrote between kills is opened by the current server with each acknowledged increment counted once, on etcd${etcdSuffix}`,
      async () => {
        const { endpoint } = await EtcdCluster.start(1);
        const { values, acknowledged } = await upgradeAfterKills(['--store', `etcd://${endpoint}/killed`]);
        expect(values).toEqual(acknowledged);
      },
    );
  },
);
