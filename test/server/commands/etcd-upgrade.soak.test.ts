/** Tests a rolling upgrade from the last release on a real etcd. The steps are those of the manual. */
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
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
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
  for (let batch = 0; batch < 160; batch++) await ask({ port }, filling, 60_000);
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
