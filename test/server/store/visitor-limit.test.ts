/** Tests, in virtual time, what both engines do at `--max-visitors`. */
import { describe, expect, test } from 'vitest';
import { HOUR_MS } from '../../../src/common/runtime/clock.ts';
import type { Increment, Store, StoreLimits } from '../../../src/server/store/store.ts';
import { EtcdSite, LIMITS } from '../../support/etcd/etcd-site.ts';
import { MemoryFiles, nothing } from '../../support/store/memory-files.ts';
import { SimDiskStore } from '../../support/store/sim-disk-store.ts';
import { orCode } from './store-client.ts';

type Limits = Partial<StoreLimits>;

interface Server {
  readonly store: Store;
  run<T>(work: Promise<T>): Promise<T>;
  pass(ms: number): Promise<void>;
  readonly log: readonly string[];
  restart(limits: Limits): Promise<Server>;
}

/** Both engines truncate their logs often, so that a restart also reads the visitors that were carried over. */
const minLogBytes = 1000;

async function onDisk(limits: Limits, earlier?: SimDiskStore): Promise<Server> {
  earlier?.end();
  const sim = await (earlier === undefined
    ? SimDiskStore.begin(new MemoryFiles(), { limits, minLogBytes })
    : SimDiskStore.begin(earlier.files.crash(nothing), { limits, minLogBytes, clock: earlier.clock }));
  return {
    store: sim.store,
    run: (work) => sim.run(work),
    pass: (ms) => sim.pass(ms),
    log: sim.warnings,
    restart: (next) => onDisk(next, sim),
  };
}

async function onEtcd(limits: Limits, site = new EtcdSite()): Promise<Server> {
  const { store, said } = await site.open({ limits: { ...LIMITS, ...limits }, minLogBytes });
  return {
    store,
    run: (work) => site.clock.run(work),
    pass: (ms) => site.pass(ms),
    log: said,
    async restart(next) {
      await site.clock.run(store.close());
      return onEtcd(next, site);
    },
  };
}

const REFUSED = 'too_many_visitors';

/** Returns an increment of the counter for each letter of `visitors`. */
const visitsOf = (key: string, visitors: string, more: Partial<Increment> = {}): Increment[] =>
  visitors.split('').map((once) => ({ key, amount: 1, once, ...more }));

/** Sends one request, and resolves with the value after its last increment, or with the code of its error. */
async function send(server: Server, increments: readonly Increment[], id?: string): Promise<unknown> {
  const idempotency = id === undefined ? undefined : { id, fingerprint: id };
  const result = await server.run(orCode(server.store.increment(increments, idempotency)));
  return typeof result === 'string' ? result : result.values.at(-1);
}

/** Sends a request for each visitor, and resolves with the results. */
async function visitAll(server: Server, ...visits: Parameters<typeof visitsOf>): Promise<unknown[]> {
  const results: unknown[] = [];
  for (const visit of visitsOf(...visits)) results.push(await send(server, [visit]));
  return results;
}

const warningsOf = ({ log }: Server): number =>
  log.filter((line) => line.includes('of --max-visitors is in use')).length;

describe.each([
  ['on a disk', onDisk],
  ['on etcd', onEtcd],
])('a server %s', (_, start) => {
  test('refuses a new visitor at the limit, says what to do, and still knows all earlier visitors after a restart', async () => {
    const server = await start({ maxVisitors: 3 });
    expect(await visitAll(server, 'likes', 'abcdabc')).toEqual([1, 2, 3, REFUSED, 3, 3, 3]);
    await expect(server.run(server.store.increment(visitsOf('other', 'a')))).rejects.toThrow(
      'raise --max-visitors',
    );
    expect(await visitAll(await server.restart({ maxVisitors: 3 }), 'likes', 'abcd')).toEqual([
      3,
      3,
      3,
      REFUSED,
    ]);
  });

  test('changes nothing for a batch that has one visitor too many, so the same key counts once there is room', async () => {
    const server = await start({ maxVisitors: 3 });
    await visitAll(server, 'likes', 'a');
    const batch = [{ key: 'plain', amount: 1 }, ...visitsOf('likes', 'abcd')];
    expect(await send(server, batch, 'key')).toBe(REFUSED);
    expect(await server.run(server.store.health())).toMatchObject({
      counters: 1,
      visitors: 1,
      idempotencyRecords: 0,
    });
    expect(await send(await server.restart({ maxVisitors: 4 }), batch, 'key')).toBe(4);
  });

  test('needs room only once for a visitor that a batch repeats', async () => {
    expect(await send(await start({ maxVisitors: 2 }), visitsOf('likes', 'abab'))).toBe(2);
  });

  test('answers a retry, and counts an increment without a visitor, when it is full', async () => {
    const server = await start({ maxVisitors: 2 });
    const batch = [...visitsOf('likes', 'ab'), { key: 'likes', amount: 1 }];
    expect(await send(server, batch, 'key')).toBe(3);
    expect([await send(server, batch, 'key'), await send(server, batch)]).toEqual([3, 4]);
  });

  test('forgets no visitor if its limit is lowered, and refuses new ones instead', async () => {
    const server = await start({ maxVisitors: 5 });
    await visitAll(server, 'likes', 'abcd');
    const lowered = await server.restart({ maxVisitors: 2 });
    expect(await visitAll(lowered, 'likes', 'abcde')).toEqual([4, 4, 4, 4, REFUSED]);
    const raised = await lowered.restart({ maxVisitors: 5 });
    expect(await visitAll(raised, 'likes', 'abcde')).toEqual([4, 4, 4, 4, 5]);
  });

  test('accepts new visitors again when old ones expire, even if it has only refused requests in between', async () => {
    const server = await start({ maxVisitors: 2, onceWindowMs: 1000 });
    await visitAll(server, 'likes', 'ab');
    await server.pass(HOUR_MS - 1000);
    expect(await visitAll(server, 'likes', 'c')).toEqual([REFUSED]);
    await server.pass(2000);
    expect(await visitAll(server, 'likes', 'cde')).toEqual([3, 4, REFUSED]);
  });

  test('never refuses a visitor of views, and gives their room to other visitors', async () => {
    const server = await start({ maxVisitors: 3, viewsPrefixes: ['views/'] });
    expect(await visitAll(server, 'views/tea', 'abcabc')).toEqual([1, 2, 3, 3, 3, 3]);
    expect(await visitAll(server, 'likes', 'abcd')).toEqual([1, 2, 3, REFUSED]);
    expect(await visitAll(server, 'views/tea', 'dd', { maxAmount: 1 })).toEqual([4, 5]);
    expect(await visitAll(server, 'likes', 'abc')).toEqual([3, 3, 3]);
  });

  test('forgets the oldest hour of views at the limit, even if that is the current hour', async () => {
    const server = await start({ maxVisitors: 4, viewsPrefixes: ['views/'] });
    await visitAll(server, 'views/tea', 'ab');
    await server.pass(HOUR_MS);
    expect(await visitAll(server, 'views/tea', 'cdabe')).toEqual([3, 4, 4, 4, 5]);
    expect(await visitAll(server, 'views/tea', 'cdea')).toEqual([5, 5, 5, 6]);
    expect(await visitAll(server, 'views/tea', 'fcc')).toEqual([7, 8, 8]);
  });

  test('keeps the last tenth of the limit from a token that limits the amount, and says so', async () => {
    const server = await start({ maxVisitors: 10, viewsPrefixes: ['views/'] });
    const limited = { maxAmount: 1 };
    await visitAll(server, 'jobs', 'abcdefg');
    await visitAll(server, 'views/tea', 'abc');
    expect(await visitAll(server, 'likes', 'abca', limited)).toEqual([1, 2, REFUSED, 2]);
    await expect(server.run(server.store.increment(visitsOf('likes', 'c', limited)))).rejects.toThrow(
      /limits the amount .*90%.*raise --max-visitors/,
    );
    expect(await send(server, [{ key: 'likes', amount: 1, ...limited }])).toBe(3);
    expect(await visitAll(server, 'jobs', 'hi')).toEqual([8, REFUSED]);
  });

  test('warns from 80% of the limit, and then at most once an hour, even if it only refuses requests', async () => {
    const server = await start({ maxVisitors: 5 });
    await visitAll(server, 'likes', 'abc');
    expect(warningsOf(server)).toBe(0);
    await visitAll(server, 'likes', 'd');
    expect(warningsOf(server)).toBe(1);
    await server.pass(HOUR_MS - 1000);
    await visitAll(server, 'likes', 'e');
    expect(warningsOf(server)).toBe(1);
    await server.pass(1000);
    expect(await visitAll(server, 'likes', 'f')).toEqual([REFUSED]);
    expect(warningsOf(server)).toBe(2);
  });

  test('leaves the visitors of views out of the warning, and out of the room that it reports as used', async () => {
    const server = await start({ maxVisitors: 5, viewsPrefixes: ['views/'] });
    await visitAll(server, 'likes', 'a');
    await visitAll(server, 'views/tea', 'abcd');
    expect(warningsOf(server)).toBe(0);
    expect(await server.run(server.store.health())).toMatchObject({ visitors: 5, roomUsedByVisitors: 0.2 });
  });

  test('warns at a start with little room, but not at the start that raises the limit', async () => {
    const server = await start({ maxVisitors: 3 });
    await visitAll(server, 'likes', 'abc');
    const unchanged = await server.restart({ maxVisitors: 3 });
    expect(warningsOf(unchanged)).toBe(1);
    expect(warningsOf(await unchanged.restart({ maxVisitors: 10 }))).toBe(0);
  });
});

test("on etcd, a server also warns if another server's increment uses up the room", async () => {
  const site = new EtcdSite();
  const [busy, idle] = [await onEtcd({ maxVisitors: 1 }, site), await onEtcd({ maxVisitors: 1 }, site)];
  await visitAll(busy, 'likes', 'a');
  await site.pass(200);
  expect([busy, idle].map(warningsOf)).toEqual([1, 1]);
});

test('on a disk, an idle server reports the room of expired visitors as free', async () => {
  const server = await onDisk({ maxVisitors: 1, onceWindowMs: 1000 });
  await visitAll(server, 'likes', 'a');
  await server.pass(HOUR_MS + 1000);
  expect(await server.store.health()).toMatchObject({ visitors: 0, roomUsedByVisitors: 0 });
});
