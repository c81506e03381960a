/** Tests upgrades from earlier releases, and rollbacks to them, on a real etcd. The steps are those of the manual. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { Gateway } from '../../../src/server/store/etcd/gateway.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { eventually, until } from '../../support/eventually.ts';
import { ask, Load } from '../../support/http/load.ts';
import { run, temporaryDirectory } from '../../support/process/program.ts';
import {
  ETCD_RELEASES,
  type EtcdRelease,
  hasReleases,
  launcherOf,
  type Oracle,
  oraclesSince,
  releasesSuffix,
} from '../../support/process/releases.ts';
import { ServerProcess } from '../../support/process/server-process.ts';
import { freePort } from '../../support/process/servers.ts';
import { scaled, scaledReleases } from '../../support/suite.ts';

const CLIENTS = scaled(16, 4);
const KEYS = ['a', 'b', 'c', 'd'];

describe.skipIf(!hasEtcd || !hasReleases)(`upgrading servers on etcd${etcdSuffix}${releasesSuffix}`, () => {
  let etcd: EtcdCluster;
  beforeAll(async () => void (etcd = await EtcdCluster.start(1)));

  const storeOf = (prefix: string): string[] => ['--store', `etcd://${etcd.endpoint}/${prefix}`];

  /**
   * Starts a server of `release`, or of the current version if `release` is undefined. Does not wait until it serves.
   */
  const start = (prefix: string, release?: EtcdRelease | Oracle, port = 0): ServerProcess =>
    new ServerProcess({
      isBare: true,
      args: ['--port', String(port), ...storeOf(prefix)],
      ...(release && { launcher: launcherOf(release) }),
    });

  const refuses = (server: ServerProcess): Promise<unknown> =>
    until(() => server.stderr.includes('servers of an earlier version hold slots'));

  const stop = (...servers: readonly ServerProcess[]): Promise<unknown> =>
    Promise.all(servers.map((server) => server.kill('SIGTERM')));

  const add = (server: ServerProcess, amount: number, id = String(amount)): Promise<number> =>
    eventually(() => server.increment('likes', amount, { 'idempotency-key': id }));

  /** Resolves with the description of a store's latest snapshot, or with undefined if the store has no snapshot. */
  async function latestSnapshot(prefix: string): Promise<string | undefined> {
    const gateway = new Gateway({});
    const read = { compare: [], success: [{ range: `${prefix}/head` }], failure: [] };
    const { results } = await gateway.txn(etcd.endpoint, read, 60_000);
    gateway.close();
    return results[0]?.found[0]?.value;
  }

  test.each(ETCD_RELEASES)(
    'from release %s under load counts each acknowledged increment once and answers retries consistently, while new servers wait until the old ones have stopped',
    async (release) => {
      const ports = [await freePort(), await freePort(), await freePort(), await freePort()];
      const old = await Promise.all(ports.slice(0, 2).map((port) => start(release, release, port).serving()));
      const load = new Load({ clients: CLIENTS, keys: KEYS, targets: () => ports.map((port) => ({ port })) });
      await load.more(50);
      const fresh = ports.slice(2).map((port) => start(release, undefined, port));
      await Promise.all(fresh.map(refuses));
      await load.more(50);
      await stop(...old);
      await load.more(100);
      await load.end();
      for (const server of fresh) {
        await server.serving();
        for (const key of KEYS) expect((await server.read(key)).value).toBe(load.acknowledged(key));
      }
      await stop(...fresh);
    },
  );

  test.each(scaledReleases(oraclesSince('a7cf8b44')))(
    'from release %s and rolling back, one server at a time under load, counts each acknowledged increment once',
    async (earlier) => {
      const prefix = `rolling-${earlier}`;
      const ports = [await freePort(), await freePort(), await freePort()];
      const servers = await Promise.all(ports.map((port) => start(prefix, earlier, port).serving()));
      const ended: ServerProcess[] = [];
      const load = new Load({ clients: CLIENTS, keys: KEYS, targets: () => ports.map((port) => ({ port })) });
      const increments = Array.from({ length: 230 }, (_, n) => ({ key: `${n}`.padEnd(245, 'x') }));
      const filling = {
        method: 'POST',
        path: '/counters/incr',
        body: JSON.stringify({ increments }),
      } as const;
      // Every server writes before the first snapshot, so that the snapshot has several lanes.
      await load.more(100);
      for (const release of [undefined, earlier]) {
        // Writes enough to cause a snapshot, so that the servers of the other version have to start from it. Only one
        // server runs meanwhile, because sending the large log entries to every server costs etcd a lot of CPU time.
        ended.push(...servers.slice(1));
        await stop(...servers.slice(1));
        const snapshot = await latestSnapshot(prefix);
        for (let batch = 0; batch < 160; batch++) await ask({ port: ports[0] ?? 0 }, filling, 60_000);
        await until(async () => (await latestSnapshot(prefix)) !== snapshot);
        for (const [index, server] of servers.entries())
          if (index > 0) servers[index] = await server.restart();
        // The first server is replaced last. It built its state from the log and the others loaded the snapshot, so the
        // checksums in their entries reveal any difference.
        for (const [index, port] of [...ports.entries()].toReversed()) {
          ended.push(...servers.slice(index, index + 1));
          await servers[index]?.kill(index === 1 ? 'SIGKILL' : 'SIGTERM');
          servers[index] = await start(prefix, release, port).serving();
          await load.more(50);
        }
      }
      await load.end();
      for (const server of servers) {
        for (const key of KEYS) expect((await server.read(key)).value).toBe(load.acknowledged(key));
      }
      await stop(...servers);
      for (const server of [...ended, ...servers]) expect(server.stderr).not.toContain('different results');
    },
  );

  // Each letter names a server, and starts it or, if it is running, stops it. `o` is a server of an old release. `n`
  // and `m` are servers of the current version, which must wait while `o` is running.
  test.each(['onom', 'nooo', 'oono', 'nnoomo', 'nomoo', 'onnnoo'])(
    'loses no increment if an old server (o) and new servers (n, m) are started and stopped in the order %s',
    async (steps) => {
      const running = new Map<string, ServerProcess>();
      let acknowledged = 0;
      for (const [index, name] of [
        ...steps.split(''),
        ...(steps.split('o').length % 2 === 0 ? ['o'] : []),
        'last',
      ].entries()) {
        const known = running.get(name);
        if (running.delete(name)) await known?.kill('SIGTERM');
        else running.set(name, start(steps, name === 'o' ? 'ee53c80' : undefined));
        const old = await running.get('o')?.serving();
        for (const [each, server] of running) {
          if (old !== undefined && each !== 'o') {
            await refuses(server);
            continue;
          }
          await add(await server.serving(), 10 ** index, `${index} ${each}`);
          acknowledged += 10 ** index;
        }
      }
      for (const server of running.values()) expect((await server.read('likes')).value).toBe(acknowledged);
      await stop(...running.values());
    },
  );

  test('keeps the increments of an old server that starts again after the keys of the old layout were deleted', async () => {
    const old = await start('deleted', 'ee53c80').serving();
    await add(old, 100);
    await stop(old);
    const fresh = await start('deleted').serving();
    const gateway = new Gateway({});
    await gateway.txn(
      etcd.endpoint,
      { compare: [], success: [{ delete: 'deleted/c/', rangeEnd: 'deleted/c0' }], failure: [] },
      60_000,
    );
    gateway.close();
    const late = await old.restart();
    await add(late, 1);
    expect((await fresh.post('/counter/incr/likes')).status).toBe(503);
    expect((await fresh.get('/health')).status).toBe(503);
    await stop(late);
    expect(await add(fresh, 10)).toBe(111);
    await stop(fresh);
  });

  test.each(ETCD_RELEASES)(
    'keeps all counts through a rollback to release %s, by merging an export, and through a second upgrade',
    async (release) => {
      const prefix = `back-${release}`;
      const exported = async (): Promise<string> =>
        (await run('bin/g-counter-server', ['export', ...storeOf(prefix)])).stdout;
      let old = await start(prefix, release).serving();
      await add(old, 1);
      expect(await exported()).toBe('{\n  "likes": {"node-1": 1}\n}\n');
      await stop(old);
      let fresh = await start(prefix).serving();
      await add(fresh, 10);
      await fresh.increment('a/🧮', 5);
      await fresh.post('/sync', { count: 7 });
      await stop(fresh);
      const file = join(temporaryDirectory(), 'counters.json');
      writeFileSync(file, await exported());
      old = await old.restart();
      for (let times = 0; times < 2; times++) {
        const merged = await run(process.execPath, [
          'docs/merge-export.mjs',
          file,
          `http://127.0.0.1:${old.port}`,
        ]);
        expect(merged).toMatchObject({ status: 0, stdout: 'merged 3 counters\n' });
      }
      expect([await add(old, 100), await old.increment('a/🧮'), await old.increment('default')]).toEqual([
        111, 6, 8,
      ]);
      await stop(old);
      fresh = await fresh.restart();
      expect([
        await add(fresh, 1000),
        await fresh.increment('a/🧮'),
        await fresh.increment('default'),
      ]).toEqual([1111, 7, 9]);
      await stop(fresh);
    },
  );
});
