/** Tests the manual's upgrades on a real etcd: from the last release, and from 4.1.0, whose log has an earlier format. */
import { expect, test } from 'vitest';
import { Gateway } from '../../../src/server/store/etcd/gateway.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { until } from '../../support/eventually.ts';
import { ask, Load } from '../../support/http/load.ts';
import {
  hasLastRelease,
  lastReleaseSuffix,
  serverOf,
  type Version,
} from '../../support/process/last-release.ts';
import { run } from '../../support/process/program.ts';
import { ServerProcess, startServer } from '../../support/process/server-process.ts';
import { freePort } from '../../support/process/servers.ts';
import { scaled } from '../../support/suite.ts';

const CLIENTS = scaled(16, 4);
const KEYS = ['a', 'b', 'c', 'd'];

/** Resolves with the description of the store's latest snapshot, or with undefined if the store has no snapshot. */
async function latestSnapshot(endpoint: string): Promise<string | undefined> {
  const gateway = new Gateway({});
  const read = { compare: [], success: [{ range: 'rolling/head' }], failure: [] };
  const { results } = await gateway.txn(endpoint, read, 60_000);
  gateway.close();
  return results[0]?.found[0]?.value;
}

/** Sends large batches to a server until it has written a snapshot. */
async function causeSnapshot(endpoint: string, { port }: ServerProcess): Promise<void> {
  const increments = Array.from({ length: 230 }, (_, n) => ({ key: `${n}`.padEnd(245, 'x') }));
  const filling = { method: 'POST', path: '/counters/incr', body: JSON.stringify({ increments }) } as const;
  const before = await latestSnapshot(endpoint);
  // A refused batch adds nothing to the log, so it is repeated.
  for (let batch = 0; batch < 160; batch++)
    await until(async () => (await ask({ port }, filling, 60_000)).status === 200);
  await until(async () => (await latestSnapshot(endpoint)) !== before);
}

test.skipIf(!hasEtcd || !hasLastRelease)(
  `servers of the last release on etcd are upgraded one at a time under load, load each other's snapshots, and count each acknowledged increment once${etcdSuffix}${lastReleaseSuffix}`,
  async () => {
    const { endpoint } = await EtcdCluster.start(1);
    const started: ServerProcess[] = [];
    const start = async (version: Version, port: number): Promise<ServerProcess> => {
      const args = ['--port', String(port), '--store', `etcd://${endpoint}/rolling`];
      const server = await startServer({ isBare: true, args, ...serverOf(version) });
      started.push(server);
      return server;
    };
    let a = await start('last', await freePort());
    let b = await start('last', await freePort());
    let c = await start('last', await freePort());
    const load = new Load({ clients: CLIENTS, keys: KEYS, targets: () => [a, b, c] });
    // Every server writes before the first snapshot, so that the snapshot has several lanes.
    await load.more(100);

    // Each version starts from a snapshot of the other. The writer of the snapshot keeps running with the state that it
    // built from the log, so the checksums in the entries reveal any difference. Only the writer runs during the large
    // batches, because sending them to every server costs etcd a lot of CPU time.
    await Promise.all([b.kill('SIGTERM'), c.kill('SIGTERM')]);
    await causeSnapshot(endpoint, a);
    [b, c] = await Promise.all([start('last', b.port), start('current', c.port)]);
    await load.more(100);

    await Promise.all([a.kill('SIGTERM'), b.kill('SIGTERM')]);
    await causeSnapshot(endpoint, c);
    [a, b] = await Promise.all([start('last', a.port), start('last', b.port)]);
    await load.more(100);

    await b.kill('SIGKILL');
    b = await start('current', b.port);
    await load.more(50);
    await a.kill('SIGTERM');
    a = await start('current', a.port);
    await load.more(50);

    await load.end();
    for (const server of [a, b, c]) {
      for (const key of KEYS) expect((await server.read(key)).value).toBe(load.acknowledged(key));
    }
    for (const server of started) expect(server.stderr).not.toContain('different results');
  },
);

test.skipIf(!hasEtcd || !hasLastRelease).each(['SIGTERM', 'SIGSTOP'] as const)(
  `new servers on etcd wait for those of 4.1.0, and count each acknowledged increment once if the last old server gets %s under load${etcdSuffix}${lastReleaseSuffix}`,
  async (signal) => {
    const { endpoint } = await EtcdCluster.start(1);
    const store = ['--store', `etcd://${endpoint}/rolling`];
    const started: ServerProcess[] = [];
    const launch = (version: Version, port: number): ServerProcess => {
      const args = ['--port', String(port), ...store];
      const server = new ServerProcess({ isBare: true, args, ...serverOf(version) });
      started.push(server);
      return server;
    };
    const ports = [await freePort(), await freePort(), await freePort()] as const;
    const [first, last] = [
      await launch('4.1.0', ports[0]).serving(),
      await launch('4.1.0', ports[1]).serving(),
    ];
    // A client loses seconds whenever it picks the paused server, so a few clients could need minutes for 50 increments.
    const load = new Load({ clients: 16, keys: KEYS, targets: () => ports.map((port) => ({ port })) });
    // Both servers write before the snapshot, so that the snapshot has several lanes.
    await load.more(100);
    await first.post('/counter/incr/likes', { once: 'before the snapshot' });
    await first.kill('SIGTERM');
    await causeSnapshot(endpoint, last);

    const waiting = launch('current', ports[0]);
    await until(() => waiting.stderr.includes('servers of an earlier version hold slots'));
    await load.more(100);
    await last.post('/counter/incr/likes', { once: 'while a new server waits' });
    last.signal(signal);
    await waiting.serving();
    expect(waiting.stderr).toContain('switched the log in etcd to format 2');
    await load.more(50);
    last.signal('SIGCONT');
    expect((await last.exit).status).toBe(signal === 'SIGTERM' ? 0 : 1);
    expect(await launch('4.1.0', ports[1]).exit).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('upgrade the server'),
    });

    // One server replays the switch, and one starts from a snapshot. The checksums in entries reveal any difference.
    const replaying = await launch('current', ports[1]).serving();
    await causeSnapshot(endpoint, waiting);
    const servers = [waiting, replaying, await launch('current', ports[2]).serving()];
    await load.more(100);
    await load.end();
    for (const server of servers) {
      for (const key of KEYS) expect((await server.read(key)).value).toBe(load.acknowledged(key));
      for (const once of ['before the snapshot', 'while a new server waits'])
        await server.post('/counter/incr/likes', { once });
      expect((await server.read('likes')).value).toBe(2);
    }
    for (const server of started) expect(server.stderr).not.toContain('different results');
    const exported = await run('bin/g-counter-server', ['export', ...store, '--format', 'csv']);
    expect(exported.stdout).toContain('\nlikes,2\n');
  },
);
