/** Restores a real etcd from a snapshot, as docs/etcd.md describes it, in most tests while clients increment. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pass } from 'node:timers/promises';
import { afterEach, describe, expect, test } from 'vitest';
import { commandsUnder } from '../../support/docs/operator.ts';
import { Terminal } from '../../support/docs/terminal.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { maintain } from '../../support/etcd/etcd-under-test.ts';
import { eventually, until } from '../../support/eventually.ts';
import { scaled } from '../../support/suite.ts';
import { ask } from '../../support/http/load.ts';
import { Link, portOf } from '../../support/http/proxy.ts';
import { endAll, run, temporaryDirectory } from '../../support/process/program.ts';
import { ServerProcess } from '../../support/process/server-process.ts';

afterEach(endAll);

/** How long etcd keeps an unused authentication token. */
const TOKEN_TTL_S = 2;
/** The length of an outage. It is long enough for the tokens to expire and for requests to time out. */
const OUTAGE_MS = 15_000;

const storeOn = ({ endpoints }: EtcdCluster): string[] => ['--store', `etcd://${endpoints.join()}/likes`];
const start = (...args: readonly string[]): Promise<ServerProcess> =>
  new ServerProcess({ isBare: true, args: ['--port', '0', ...args] }).serving();

/** Enables authentication in etcd. Resolves with the flags that a server needs to log in. */
async function enableUsers({ endpoint }: EtcdCluster): Promise<string[]> {
  await maintain(endpoint, 'auth/user/add', { name: 'root', password: 'secret' });
  await maintain(endpoint, 'auth/role/add', { name: 'root' });
  await maintain(endpoint, 'auth/user/grant', { user: 'root', role: 'root' });
  // Advances the Raft index, so that the servers' tokens get an index that the restored cluster does not reach by
  // itself.
  for (let n = 0; n < 100; n++) await maintain(endpoint, 'kv/put', { key: 'eA==' });
  await maintain(endpoint, 'auth/enable', {});
  const file = join(temporaryDirectory(), 'user');
  writeFileSync(file, 'root:secret\n', { mode: 0o600 });
  return ['--etcd-user-file', file];
}

/**
 * Clients that increment a new counter with each request, so that a lost or doubled request is visible. Every second
 * request has an idempotency key, and is retried until it succeeds.
 */
class Clients {
  /** Maps the counter of each acknowledged request to the time at which its successful attempt began. */
  readonly acknowledged = new Map<string, number>();
  #requests = 0;
  #isOver = false;
  readonly #work: Promise<unknown>;

  constructor(servers: readonly ServerProcess[]) {
    this.#work = Promise.all(Array.from({ length: scaled(12, 4) }, (_, n) => this.#run(servers, n)));
  }

  async more(acknowledgements: number): Promise<void> {
    const enough = this.acknowledged.size + acknowledgements;
    await until(() => this.acknowledged.size >= enough);
  }

  async end(): Promise<void> {
    this.#isOver = true;
    await this.#work;
  }

  async #run(servers: readonly ServerProcess[], first: number): Promise<void> {
    for (let turn = first; !this.#isOver;) {
      const key = `request-${this.#requests++}`;
      const hasKey = this.#requests % 2 === 0;
      const headers = hasKey ? { 'idempotency-key': key } : {};
      for (let isDone = false; !isDone && !this.#isOver; await pass(5)) {
        const startMs = performance.now();
        const server = servers[turn % servers.length] ?? { port: 0 };
        const { status } = await ask(server, { method: 'POST', path: `/counter/incr/${key}`, headers }, 2000);
        if (status === 200) this.acknowledged.set(key, startMs);
        else turn++;
        isDone = status === 200 || !hasKey;
      }
    }
  }
}

async function countersAt({ port }: ServerProcess): Promise<Map<string, string>> {
  const { stdout } = await run('bin/g-counter-server', [
    'export',
    '--url',
    `http://127.0.0.1:${port}`,
    '--format',
    'csv',
  ]);
  return new Map(
    Array.from(stdout.matchAll(/^(request-\d+),(\d+)$/gm), ([, key = '', value = '']) => [key, value]),
  );
}

describe.skipIf(!hasEtcd)(`restoring etcd from a snapshot${etcdSuffix}`, () => {
  test.each([
    ['without authentication', false],
    ['with authentication', true],
  ])(
    '%s, under load and with one server paused, keeps every increment from before the snapshot and after the restore exactly once',
    async (_, hasUsers) => {
      const etcd = await EtcdCluster.start(3, '--bcrypt-cost=4');
      const flags = [...storeOn(etcd), ...(hasUsers ? await enableUsers(etcd) : [])];
      const servers = await Promise.all([start(...flags), start(...flags), start(...flags)]);
      const [paused] = servers;
      const clients = new Clients(servers);
      await clients.more(100);
      const before = [...clients.acknowledged.keys()];
      const snapshot = join(temporaryDirectory(), 'snapshot');
      await etcd.members[0]?.save(snapshot, hasUsers ? ['--user=root:secret'] : []);
      await clients.more(200);
      process.kill(paused.pid, 'SIGSTOP');
      await Promise.all(etcd.members.map((member) => member.kill()));
      const restoreMs = performance.now();
      await Promise.all(etcd.members.map((member) => member.restore(snapshot)));
      await clients.more(200);
      process.kill(paused.pid, 'SIGCONT');
      await eventually(() => paused.increment('resumed'));
      await clients.more(200);
      await clients.end();
      for (const server of servers)
        await until(async () => (await server.get('/metrics')).body.includes('etcd_waiting 0'));

      const counters = await countersAt(await start(...flags));
      for (const server of servers) expect(await countersAt(server)).toEqual(counters);
      const after = [...clients.acknowledged]
        .filter(([, startMs]) => startMs > restoreMs)
        .map(([key]) => key);
      expect(after.length).toBeGreaterThan(300);
      expect([...before, ...after].filter((key) => !counters.has(key))).toEqual([]);
      expect(new Set(counters.values())).toEqual(new Set(['1']));
      expect([...clients.acknowledged.keys()].some((key) => !counters.has(key))).toBe(true);
      for (const { stderr } of servers) expect(stderr).toContain('etcd has gone back to an earlier state');
    },
  );

  test('as a cluster of one member makes a running server ask for a restart, after which it counts on with only that member in --store', async () => {
    const [etcd, empty] = await Promise.all([EtcdCluster.start(3, '--bcrypt-cost=4'), EtcdCluster.start(1)]);
    const link = await Link.open();
    const store = `etcd://${[...etcd.endpoints.slice(0, 2), link.address].join()}/likes`;
    const users = await enableUsers(etcd);
    const server = await start('--store', store, ...users);
    await eventually(() => server.increment('likes', 1, { 'idempotency-key': 'before' }));
    const snapshot = join(temporaryDirectory(), 'snapshot');
    await etcd.members[0]?.save(snapshot, ['--user=root:secret']);
    link.target = portOf(empty.endpoint);
    await Promise.all(etcd.members.map((member) => member.kill()));
    await etcd.members[0]?.restore(snapshot, { isAlone: true });
    await until(() => server.stderr.includes(`etcd at ${etcd.endpoint} is not in the cluster`));
    await until(async () =>
      (await server.get('/health')).body.includes('restart the servers, with the current members in --store'),
    );
    await server.kill('SIGKILL');
    const restarted = await start('--store', `etcd://${etcd.endpoint}/likes`, ...users);
    expect(await restarted.increment('likes')).toBe(2);
    expect((await run('etcdctl', ['--endpoints', empty.endpoint, 'get', '--prefix', 'likes/'])).stdout).toBe(
      '',
    );
  });

  test('on only one member, which becomes a stale copy, loses no increment even while the real cluster has no leader and the logins expire', async () => {
    const etcd = await EtcdCluster.start(3, '--bcrypt-cost=4', `--auth-token-ttl=${TOKEN_TTL_S}`);
    const [first, , copy] = etcd.members;
    const flags = [...storeOn(etcd), ...(await enableUsers(etcd))];
    const server = await start(...flags);
    const clients = new Clients([server]);
    await clients.more(50);
    const snapshot = join(temporaryDirectory(), 'snapshot');
    await first?.save(snapshot, ['--user=root:secret']);
    await clients.more(50);
    await copy?.restore(snapshot, { isAlone: true });
    await clients.more(50);

    // The remaining real member has no leader, so the server cannot log in there. Only the copy accepts its login.
    await first?.kill();
    await until(() => server.stderr.includes(`etcd at ${copy?.endpoint} `));
    await pass(OUTAGE_MS);
    expect((await server.get('/health')).status).toBe(503);
    await first?.start();
    await clients.more(50);
    await clients.end();

    await copy?.kill();
    await until(async () => (await server.get('/metrics')).body.includes('etcd_waiting 0'));
    const counters = await countersAt(await start(...flags));
    expect(await countersAt(server)).toEqual(counters);
    expect([...clients.acknowledged.keys()].filter((key) => !counters.has(key))).toEqual([]);
    expect(new Set(counters.values())).toEqual(new Set(['1']));
  });

  test('loses no increment if an export that is newer than the snapshot is merged before clients count again', async () => {
    const etcd = await EtcdCluster.start(1);
    const terminal = new Terminal();
    const [snapshot = '', exported = ''] = ['snapshot', 'counters-later.json'].map((name) =>
      join(terminal.directory, name),
    );
    let server = await start(...storeOn(etcd));
    await server.increment('likes', 10);
    await etcd.members[0]?.save(snapshot);
    await server.increment('likes', 90);
    await server.kill('SIGTERM');
    writeFileSync(exported, (await run('bin/g-counter-server', ['export', ...storeOn(etcd)])).stdout);
    await etcd.members[0]?.restore(snapshot);
    server = await server.restart();
    const command = commandsUnder('etcd.md', 'Back up and restore').at(-1) ?? 'false';
    const merge = async () =>
      expect(await terminal.paste(server, command, { token: '' })).toMatchObject({ status: 0 });
    await merge();
    expect(await server.increment('likes', 30)).toBe(130);
    await merge();
    expect((await server.read('likes')).value).toBe(130);
  });
});
