/** Follows the manual's steps for an upgrade from the last release and from 4.1.0, while clients keep incrementing. */
import { describe, expect, test } from 'vitest';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { eventually } from '../../../support/eventually.ts';
import { Load } from '../../../support/http/load.ts';
import {
  EARLIER_RELEASES,
  hasLastRelease,
  lastReleaseSuffix,
  serverOf,
} from '../../../support/process/last-release.ts';
import { temporaryDirectory } from '../../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../../support/process/server-process.ts';
import { freePort } from '../../../support/process/servers.ts';
import { scaled } from '../../../support/suite.ts';

const CLIENTS = scaled(16, 4);
/** The number of requests that are acknowledged between two steps. */
const MORE = scaled(200, 40);

test.skipIf(!hasLastRelease).each(EARLIER_RELEASES)(
  `a cluster of release %s, in which one member has no --node-id, is upgraded one server at a time under load, and counts each increment exactly once${lastReleaseSuffix}`,
  async (version) => {
    const ports = [await freePort(), await freePort(), await freePort()];
    const peers = ports.map((port) => `127.0.0.1:${port}`).join();
    const settings = ports.map((port, n) => ({
      args: ['--port', String(port), '--peers', peers],
      env: { CLUSTER_KEY: 'the-key-of-the-upgraded-cluster', NODE_ID: n === 0 ? '' : `node-${n + 1}` },
    }));
    const servers = await Promise.all(settings.map((each) => startServer({ ...each, ...serverOf(version) })));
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
  `4.1.0 refuses a data directory on which the current server has started, instead of losing its visitors${lastReleaseSuffix}`,
  async () => {
    const earlier = await startServer(serverOf('4.1.0'));
    await earlier.kill('SIGTERM');
    const current = await earlier.restart({});
    await current.post('/counter/incr/likes', { once: 'ann' });
    await current.kill('SIGKILL');
    expect(await current.again(serverOf('4.1.0')).exit).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('use a newer version'),
    });
  },
);

test.skipIf(!hasLastRelease).each(['SIGTERM', 'SIGKILL'] as const)(
  `the last release opens the data directory of a current server that has ended with %s, and knows its visitors${lastReleaseSuffix}`,
  async (signal) => {
    const current = await startServer();
    await current.post('/counter/incr/likes', { once: 'ann' });
    await current.kill(signal);
    const last = await current.restart(serverOf('last'));
    for (const once of ['ann', 'bob']) await last.post('/counter/incr/likes', { once });
    expect((await last.read('likes')).value).toBe(2);
  },
);

describe.skipIf(!hasLastRelease).each(EARLIER_RELEASES)(
  `data that release %s wrote while it was repeatedly killed under load${lastReleaseSuffix}`,
  (version) => {
    /** Kills the release three times while clients increment, and then lets the current server answer their retries. */
    async function upgradeAfterKills(
      store: readonly string[],
    ): Promise<{ values: number[]; acknowledged: number[] }> {
      const keys = ['a', 'b', 'c', 'd'];
      const target = { port: await freePort() };
      const settings = { isBare: true, args: ['--port', String(target.port), ...store] };
      const load = new Load({ clients: CLIENTS, keys, targets: () => [target] });
      for (let kills = 0; kills < 3; kills++) {
        const earlier = await startServer({ ...settings, ...serverOf(version) });
        await load.more(MORE);
        await earlier.kill('SIGKILL');
      }
      const server = await startServer(settings);
      await load.more(MORE);
      await load.end();
      const values = await Promise.all(keys.map(async (key) => (await server.read(key)).value));
      return { values, acknowledged: keys.map(load.acknowledged) };
    }

    test('data that an earlier release wrote between kills is opened by the current server with each acknowledged increment counted once, on the disk engine', async () => {
      const { values, acknowledged } = await upgradeAfterKills(['--data-dir', temporaryDirectory()]);
      expect(values).toEqual(acknowledged);
    });

    test.skipIf(!hasEtcd)(
      `data that an earlier release wrote between kills is opened by the current server with each acknowledged increment counted once, on etcd${etcdSuffix}`,
      async () => {
        const { endpoint } = await EtcdCluster.start(1);
        const { values, acknowledged } = await upgradeAfterKills(['--store', `etcd://${endpoint}/killed`]);
        expect(values).toEqual(acknowledged);
      },
    );
  },
);
