/**
 * Tests the server on a real etcd that is full, crashes, revokes a lease, requires a password, or is not running yet.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { maintain, realEtcdUnderTest } from '../../support/etcd/etcd-under-test.ts';
import { eventually, until } from '../../support/eventually.ts';
import { objectFrom } from '../../support/json.ts';
import { Link, portOf } from '../../support/http/proxy.ts';
import { endAll, run, temporaryDirectory } from '../../support/process/program.ts';
import { ServerProcess } from '../../support/process/server-process.ts';

const PREFIX = 'counters';

afterEach(endAll);

/** Starts a server on the given members of etcd. Does not wait until it serves. */
const serverOn = (endpoints: readonly string[], ...args: readonly string[]): ServerProcess =>
  new ServerProcess({
    isBare: true,
    args: ['--port', '0', '--store', `etcd://${endpoints.join()}/${PREFIX}`, ...args],
  });

const valueOf = async (server: ServerProcess, key: string): Promise<number> => (await server.read(key)).value;

/** Returns the server's log messages that start with `beginning`. */
const saidBy = ({ notes }: ServerProcess, beginning: string): string[] =>
  notes.map(({ message }) => String(message)).filter((message) => message.startsWith(beginning));

/** Retries an increment with the idempotency key `id` until it is acknowledged. */
const incrementOnce = (server: ServerProcess, key: string, id: string, amount = 1): Promise<number> =>
  eventually(() => server.increment(key, amount, { 'idempotency-key': id }));

const statusOf = async (server: ServerProcess): Promise<unknown[]> => {
  const { status, body } = await server.get('/health');
  return [status, objectFrom(parseJson(body))['status']];
};

describe.skipIf(!hasEtcd)(`a server on etcd${etcdSuffix}`, () => {
  test('refuses increments but serves reads while etcd is full, and counts again after the commands in the manual have freed space', async () => {
    const etcd = await realEtcdUnderTest({ quotaBytes: 4_000_000 });
    const server = await serverOn([etcd.endpoint]).serving();
    expect(await server.increment('likes', 5)).toBe(5);
    // Fills etcd by overwriting a large value, as another application might.
    const garbage = { put: 'garbage', value: 'x'.repeat(1_000_000) };
    const fill = { compare: [], success: [garbage], failure: [] };
    await until(() =>
      etcd.etcd.txn(etcd.endpoint, fill, 5000).then(
        () => false,
        () => true,
      ),
    );

    const refused = await server.post('/counter/incr/likes', { amount: 1 }, { 'idempotency-key': 'full' });
    expect(refused.status).toBe(503);
    expect(objectFrom(parseJson(refused.body))['error']).toEqual({
      code: 'no_space',
      message:
        'etcd has no space left (alarm NOSPACE): compact it, defragment its members, and disarm the alarm',
    });
    expect(await valueOf(server, 'likes')).toBe(5);
    await eventually(async () => expect(await statusOf(server)).toEqual([503, 'etcd-full']));

    const blocks = readFileSync('docs/etcd.md', 'utf8').split(/```(?:sh)?\n/);
    const commands = blocks.find((block) => block.includes('etcdctl alarm disarm')) ?? 'false';
    const script = commands.replace(/ETCDCTL_ENDPOINTS=\S+/, `ETCDCTL_ENDPOINTS=${etcd.endpoint}`);
    expect(await run('sh', ['-e', '-c', script])).toMatchObject({ status: 0 });
    expect((await etcd.etcd.status(etcd.endpoint, 5000)).dbBytes).toBeLessThan(2_000_000);
    await incrementOnce(server, 'likes', 'full');
    expect(await valueOf(server, 'likes')).toBe(6);
    await eventually(async () => expect(await statusOf(server)).toEqual([200, 'ok']));
  });

  test('recovers without a restart after all etcd members were killed under load, and counts each increment once', async () => {
    const etcd = await EtcdCluster.start(3);
    const server = await serverOn(etcd.endpoints).serving();
    let sent = 0;
    const client = async (n: number): Promise<void> => {
      for (let count = 0; count < 20; count++) {
        sent++;
        await incrementOnce(server, 'likes', `${n}-${count}`);
      }
    };
    const clients = Promise.all(Array.from({ length: 8 }, (_, n) => client(n)));
    await until(() => sent > 40);
    await Promise.all(etcd.members.map((member) => member.kill()));
    await eventually(async () => expect(await statusOf(server)).toEqual([503, 'etcd-unavailable']));
    await Promise.all(etcd.members.map((member) => member.start()));
    await clients;
    expect(await valueOf(server, 'likes')).toBe(8 * 20);
    await eventually(async () => expect(await statusOf(server)).toEqual([200, 'ok']));
  });

  test('takes another slot, logs that, and loses no increment if its lease was revoked while it was paused', async () => {
    const { etcd, endpoint } = await realEtcdUnderTest();
    const server = await serverOn([endpoint]).serving();
    const leaseOf = async (slot: string): Promise<string | undefined> => {
      const success = [{ range: `${PREFIX}/holder/${slot}` }];
      const { results } = await etcd.txn(endpoint, { compare: [], success, failure: [] }, 5000);
      return results[0]?.found[0]?.lease;
    };
    expect(await server.increment('likes')).toBe(1);
    process.kill(server.pid, 'SIGSTOP');
    const lateOnes = Array.from({ length: 20 }, (_, n) => incrementOnce(server, 'likes', `late-${n}`));
    await etcd.revokeLease(endpoint, (await leaseOf('node-1')) ?? '', 5000);
    const other = await serverOn([endpoint]).serving();
    expect(await other.increment('likes')).toBe(2);
    process.kill(server.pid, 'SIGCONT');
    await Promise.all(lateOnes);

    for (const each of [server, other]) expect(await valueOf(each, 'likes')).toBe(22);
    await until(() => saidBy(server, 'holding the slot ').length === 2);
    expect(saidBy(server, 'the lease on the slot ')).toHaveLength(1);
    expect(saidBy(server, 'holding the slot ')).toEqual([
      'holding the slot node-1',
      'holding the slot node-2',
    ]);
    expect(saidBy(other, 'holding the slot ')).toEqual(['holding the slot node-1']);
  });

  test('exits at a log entry that it cannot decode, and starts again after the etcdctl command that its error suggests', async () => {
    const { etcd, endpoint } = await realEtcdUnderTest();
    const server = await serverOn([endpoint]).serving();
    await server.increment('likes');
    const success = [{ put: `${PREFIX}/log/01/0000000000000000`, value: 'odd' }];
    await etcd.txn(endpoint, { compare: [], success, failure: [] }, 60_000);
    expect([(await server.exit).status, (await server.again().exit).status]).toEqual([1, 1]);
    const [, command = ''] = saidBy(server, 'this server stops: ').join().split('run: etcdctl ');
    expect((await run('etcdctl', ['--endpoints', endpoint, ...command.split(' ')])).status).toBe(0);
    expect(await (await server.restart()).increment('likes')).toBe(2);
  });

  test('exits with one error if its password is missing or wrong, and serves with the correct password', async () => {
    const { endpoint } = await realEtcdUnderTest();
    await maintain(endpoint, 'auth/user/add', { name: 'root', password: 'secret' });
    await maintain(endpoint, 'auth/role/add', { name: 'root' });
    await maintain(endpoint, 'auth/user/grant', { user: 'root', role: 'root' });
    await maintain(endpoint, 'auth/enable', {});
    const userFile = (user: string): string => {
      const path = join(temporaryDirectory(), 'user');
      writeFileSync(path, `${user}\n`);
      return path;
    };
    for (const args of [[], ['--etcd-user-file', userFile('root:wrong')]]) {
      const refused = serverOn([endpoint], ...args);
      expect((await refused.exit).status).toBe(1);
      const errors = refused.notes.filter(({ level }) => level === 'error');
      expect(errors.map(({ message }) => message)).toEqual([
        expect.stringMatching(new RegExp(`^etcd at ${endpoint} denies access: .*; see --etcd-user-file$`)),
      ]);
    }
    const server = await serverOn([endpoint], '--etcd-user-file', userFile('root:secret')).serving();
    expect(await server.increment('likes')).toBe(1);
    expect(await statusOf(server)).toEqual([200, 'ok']);
  });

  test('waits for an unreachable etcd, logs that once, serves when etcd appears, and exits cleanly on SIGTERM while it waits', async () => {
    const link = await Link.open();
    const [server, other] = [serverOn([link.address]), serverOn([link.address])];
    const said = `etcd does not answer at ${link.address} (`;
    for (const each of [server, other]) await until(() => saidBy(each, said).length > 0);
    expect(await other.kill('SIGTERM')).toMatchObject({ status: 0 });

    const { endpoint } = await realEtcdUnderTest();
    link.target = portOf(endpoint);
    await server.serving();
    expect(await server.increment('likes')).toBe(1);
    expect(saidBy(server, '')).toEqual([
      expect.stringMatching(/^etcd does not answer at .*: waiting for it$/),
      'holding the slot node-1',
      expect.stringMatching(/^serving http/),
    ]);
  });
});
