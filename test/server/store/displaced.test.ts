/** Tests, in virtual time, the warning of both engines that `--max-visitors` makes them forget visitors early. */
import { describe, expect, test } from 'vitest';
import type { StoreLimits } from '../../../src/server/store/store.ts';
import { HOUR_MS } from '../../../src/server/store/visitors.ts';
import { EtcdSite, LIMITS } from '../../support/etcd/etcd-site.ts';
import { MemoryFiles, nothing } from '../../support/store/memory-files.ts';
import { SimDiskStore } from '../../support/store/sim-disk-store.ts';

type Limits = Partial<StoreLimits>;

interface Server {
  visit(key: string, once: string): Promise<unknown>;
  pass(ms: number): Promise<void>;
  readonly log: readonly string[];
  restart(limits: Limits): Promise<Server>;
}

async function onDisk(limits: Limits, earlier?: SimDiskStore): Promise<Server> {
  const sim = await (earlier === undefined
    ? SimDiskStore.begin(new MemoryFiles(), { limits })
    : SimDiskStore.begin(earlier.files.crash(nothing), { limits, clock: earlier.clock }));
  return {
    visit: (key, once) => sim.run(sim.addAll([{ key, amount: 1, once }])),
    pass: (ms) => sim.pass(ms),
    log: sim.warnings,
    restart: (next) => onDisk(next, sim),
  };
}

async function onEtcd(limits: Limits, site = new EtcdSite()): Promise<Server> {
  const { store, said } = await site.open({ limits: { ...LIMITS, ...limits } });
  return {
    visit: (key, once) => site.clock.run(store.increment([{ key, amount: 1, once }])),
    pass: (ms) => site.pass(ms),
    log: said,
    async restart(next) {
      await site.clock.run(store.close());
      return onEtcd(next, site);
    },
  };
}

const warningsOf = ({ log }: Server): number =>
  log.filter((line) => /--max-visitors.* forgotten early/.test(line)).length;

async function visitAll(server: Server, key: string, visitors: string): Promise<void> {
  for (const visitor of visitors) await server.visit(key, visitor);
}

describe.each([
  ['on a disk', onDisk],
  ['on etcd', onEtcd],
])('a server %s', (_, start) => {
  test('warns when it first forgets a visitor at the limit, and then at most once an hour', async () => {
    const server = await start({ maxVisitors: 3 });
    await visitAll(server, 'likes', 'abc');
    expect(warningsOf(server)).toBe(0);
    await visitAll(server, 'likes', 'd');
    expect(warningsOf(server)).toBe(1);
    await server.pass(HOUR_MS - 1000);
    await visitAll(server, 'likes', 'e');
    await server.pass(1000);
    await visitAll(server, 'likes', 'e');
    expect(warningsOf(server)).toBe(1);
    await visitAll(server, 'likes', 'f');
    expect(warningsOf(server)).toBe(2);
  });

  test('does not warn as long as it only forgets visitors of views', async () => {
    const server = await start({ maxVisitors: 3, viewsPrefixes: ['views/'] });
    await visitAll(server, 'views/tea', 'abcde');
    await visitAll(server, 'likes', 'abc');
    await visitAll(server, 'views/tea', 'fg');
    expect(warningsOf(server)).toBe(0);
    await visitAll(server, 'likes', 'd');
    expect(warningsOf(server)).toBe(1);
  });

  test('does not warn of visitors whose window has passed', async () => {
    const server = await start({ maxVisitors: 3, onceWindowMs: 1000 });
    await visitAll(server, 'likes', 'abc');
    await server.pass(HOUR_MS + 1000);
    await visitAll(server, 'likes', 'def');
    expect(warningsOf(server)).toBe(0);
  });

  test('warns at a start with a limit below its number of visitors, but not after the limit has been raised', async () => {
    const server = await start({ maxVisitors: 3 });
    await visitAll(server, 'likes', 'abcd');
    const raised = await server.restart({ maxVisitors: 10 });
    await visitAll(raised, 'likes', 'e');
    expect(warningsOf(raised)).toBe(0);
    expect(warningsOf(await raised.restart({ maxVisitors: 2 }))).toBe(1);
  });
});

test("on etcd, a server also warns if another server's increment makes it forget a visitor", async () => {
  const site = new EtcdSite();
  const [busy, idle] = [await onEtcd({ maxVisitors: 1 }, site), await onEtcd({ maxVisitors: 1 }, site)];
  await visitAll(busy, 'likes', 'ab');
  await site.pass(200);
  expect([busy, idle].map(warningsOf)).toEqual([1, 1]);
});
