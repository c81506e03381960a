/**
 * Tests the containers of deploy/compose.etcd.yaml. Servers and etcd members are killed while clients send increments
 * to the address of the proxy. The images for etcd and HAProxy are built from the programs that are installed on this
 * machine, so that nothing has to be downloaded.
 */
import { randomBytes } from 'node:crypto';
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import {
  Container,
  ETCD_IMAGES,
  Load,
  compose,
  docker,
  ensureBase,
  ensureEtcdImages,
  etcdObstacle,
  untilHealthy,
} from '../support/process/containers.ts';
import { until } from '../support/eventually.ts';
import { freeBasePort } from '../support/process/servers.ts';

const missing = etcdObstacle();
const suffix = missing === undefined ? '' : ` (skipped: ${missing})`;

const project = `g-counter-etcd-test-${process.pid}`;
const TOKEN = 'deploy/secrets/token';

describe.skipIf(missing !== undefined)(`servers, etcd and HAProxy in Docker containers${suffix}`, () => {
  let port = 0;
  let load: Load | undefined;
  const removals: (() => void)[] = [];

  const containerOf = (service: string): Container =>
    new Container(
      project,
      service,
      () => port,
      () => readFileSync(TOKEN, 'utf8').trim(),
    );
  const proxy = containerOf('proxy');
  const servers = ['server-1', 'server-2'].map(containerOf);
  const members = ['etcd-1', 'etcd-2', 'etcd-3'].map(containerOf);

  const run = (...args: string[]): string =>
    compose(['--project-name', project, '--file', 'deploy/compose.etcd.yaml', ...args], {
      ...ETCD_IMAGES,
      PORT: `${port}`,
    });

  beforeAll(async () => {
    removals.push(ensureBase(), ...ensureEtcdImages());
    mkdirSync('deploy/secrets', { recursive: true, mode: 0o700 });
    if (!existsSync(TOKEN)) writeFileSync(TOKEN, randomBytes(32).toString('hex'));
    chmodSync(TOKEN, 0o644);
    port = await freeBasePort(1);
    run('up', '--build', '--detach');
    await proxyServes().catch((error: unknown) => {
      throw new Error(`the proxy does not serve: ${run('logs', '--tail', '20')}`, { cause: error });
    });
  });

  afterEach(async () => {
    await load?.end();
    load = undefined;
  });

  afterAll(() => {
    run('down', '--volumes');
    for (const remove of removals) remove();
  });

  const proxyServes = (): Promise<number> => until(() => proxy.value('any'));

  test('the servers and the etcd members pass the health check of Docker', async () => {
    for (const each of [...members, ...servers]) {
      await expect(untilHealthy(await each.name())).resolves.toBeUndefined();
    }
  });

  test('every container has no Linux capabilities, cannot gain privileges, and has a read-only root file system', async () => {
    for (const each of [proxy, ...servers, ...members]) {
      const format = '{{.HostConfig.CapDrop}} {{.HostConfig.SecurityOpt}} {{.HostConfig.ReadonlyRootfs}}';
      expect(await each.inspect(format)).toBe('[ALL] [no-new-privileges:true] true');
    }
  });

  test.each([
    ['servers are killed with SIGKILL', servers, 'KILL'],
    ['servers are stopped with SIGTERM', servers, 'TERM'],
    ['etcd members are killed with SIGKILL', members, 'KILL'],
  ])(
    'no increment is lost or counted twice when the %s and restarted, one after the other',
    async (_, these, signal) => {
      const key = `${signal}-${these.length}`;
      load = new Load(key, [proxy], 8);
      for (const each of these) {
        await load.more(50);
        await each.do('kill', '--signal', signal);
        await load.more(50);
        await each.do('start');
        await untilHealthy(await each.name());
      }
      const total = await load.end();
      expect(total).toBeGreaterThan(100);
      expect(await proxy.value(key)).toBe(total);
    },
  );

  test('reads fail while two of three etcd members are down, and counting continues when they are back', async () => {
    await proxy.add('majority', 1, 'before');
    const [, ...others] = members;
    for (const each of others) await each.do('kill', '--signal', 'KILL');
    await until(async () => (await proxy.value('majority')) === undefined);
    for (const each of others) await each.do('start');
    await proxyServes();
    await proxy.add('majority', 1, 'after');
    expect(await proxy.value('majority')).toBe(2);
  });

  test('the counters survive `docker compose down` and `up`', async () => {
    await proxy.add('kept', 7, 'kept');
    run('down');
    expect(await docker('ps', '--all', '--quiet', '--filter', `name=${project}`)).toBe('');
    run('up', '--detach');
    await proxyServes();
    expect(await proxy.value('kept')).toBe(7);
  });
});
