/** Tests `POST /sync`, merges with `floor`, and stored lower bounds in a cluster of whole servers, in virtual time. */
import { expect, test } from 'vitest';
import { DIFFERENCE, LOWER_BOUND } from '../../../src/common/crdt/counter-state.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { LowerBounds } from '../../../src/server/cluster/lower-bounds.ts';
import type { Host } from '../../../src/server/simulation/peers/host.ts';
import { addressOfNode } from '../../../src/server/simulation/peers/peer.ts';
import { ApiError } from '../../../src/server/store/api-error.ts';
import { begin } from '../../support/cluster/sim-machines.ts';

const outcome = (request: Promise<number>) =>
  request.catch((error: unknown) => `${Object(error).code}: ${Object(error).message}`);

const raise = (host: Host, count: number, key = 'k') =>
  outcome(host.request(({ store }) => store.raiseTo(key, count)));

const mergeAt = (host: Host, parts: Record<string, number>) =>
  outcome(host.request(async ({ store }) => (await store.merge('k', new Map(Object.entries(parts)))).value));

/** Stores a lower bound as it is, as a server without peers does. */
const storeBound = (host: Host, bound: number, key = 'k') =>
  host.request(({ store }) => store.mergeAll(new Map([[key, new Map([[LOWER_BOUND, bound]])]])));

const add = (host: Host, amount: number, key = 'k') =>
  host.request(({ store }) => store.increment([{ key, amount }]));

async function cluster() {
  const world = begin(['a', 'b', 'c']);
  const hosts = [world.machine('a'), world.machine('b'), world.machine('c')] as const;
  for (const host of hosts) host.start();
  await world.pass(5000);
  const [a, b, c] = hosts;
  const values = (key = 'k') => hosts.map((host) => world.valueAt(host, key));
  /** Makes the servers drop everything that replicates counts, except for the requests that fetch one counter. */
  const holdUpdates = () => {
    world.requests.isRejected = ({ body }) => ['update', 'compare'].includes(body.type);
  };
  const releaseUpdates = () => {
    world.requests.isRejected = () => false;
    return world.pass(10_000);
  };
  return { ...world, hosts, a, b, c, values, holdUpdates, releaseUpdates };
}

test('after a sync, concurrent increments at all servers all count', async () => {
  const { hosts, a, run, pass, values } = await cluster();
  expect(await run(raise(a, 1000))).toBe(1000);
  for (let round = 0; round < 30; round++) await run(Promise.all(hosts.map((host) => add(host, 1))));
  await pass(200);
  expect(values()).toEqual([1090, 1090, 1090]);
});

test('a sync stores a total and no lower bound', async () => {
  const { a, run } = await cluster();
  await run(raise(a, 1000));
  expect([...a.disk.parts('k')]).toEqual([[DIFFERENCE, 1000]]);
});

test('the other servers show a synced count within 50 ms', async () => {
  const { a, run, pass, values } = await cluster();
  await run(raise(a, 1000));
  await pass(50);
  expect(values()).toEqual([1000, 1000, 1000]);
});

test('the same count, sent to all servers at once or again later, is added once', async () => {
  const { hosts, b, run, pass, values } = await cluster();
  await run(add(b, 7));
  for (let round = 0; round < 2; round++)
    expect(await run(Promise.all(hosts.map((host) => raise(host, 100))))).toEqual([100, 100, 100]);
  await pass(10_000);
  expect(values()).toEqual([100, 100, 100]);
});

test.each([
  ['a sync', (host: Host) => raise(host, 390)],
  ['a merged floor', (host: Host) => mergeAt(host, { [LOWER_BOUND]: 390 })],
  ['a stored bound', (host: Host) => storeBound(host, 390)],
])('%s with the count that another server has, but has not sent yet, adds nothing', async (_, send) => {
  const { a, b, run, pass, values, holdUpdates, releaseUpdates } = await cluster();
  holdUpdates();
  await run(add(b, 390));
  await run<unknown>(send(a));
  await pass(1000);
  await releaseUpdates();
  expect(values()).toEqual([390, 390, 390]);
});

test('the totals in a merge count towards the floor in the same merge', async () => {
  const { a, b, run, pass, values } = await cluster();
  await run(add(b, 5));
  expect(await run(mergeAt(a, { shop: 30, [LOWER_BOUND]: 100 }))).toBe(100);
  await pass(10_000);
  expect([values(), a.disk.parts('k').get(DIFFERENCE)]).toEqual([[100, 100, 100], 65]);
});

test.each(['has just been killed', 'has long been down', 'is cut off', 'is paused'])(
  'if a member %s, a request that would raise the value names that member and changes nothing',
  async (fault) => {
    const { a, c, cut, run, pass } = await cluster();
    await run(add(a, 10));
    if (fault === 'is cut off') cut.add('c');
    else if (fault === 'is paused') c.pause();
    else c.kill();
    if (fault === 'has long been down') await pass(120_000);
    const before = a.disk.parts('k');
    const refusal = /^unavailable: .* none from c: start that server\. .*\{"id":"c"\} to POST \/remove-peer$/;
    expect(await run(raise(a, 11))).toMatch(refusal);
    expect(await run(mergeAt(a, { shop: 1, [LOWER_BOUND]: 12 }))).toMatch(refusal);
    expect(a.disk.parts('k')).toEqual(before);
  },
);

test('while a member is down, a count that the other members have already reached succeeds', async () => {
  const { a, b, c, run, holdUpdates } = await cluster();
  c.kill();
  holdUpdates();
  await run(add(b, 10));
  expect([await run(raise(a, 10)), await run(mergeAt(a, { shop: 2, [LOWER_BOUND]: 12 }))]).toEqual([10, 12]);
});

test('a sync succeeds as soon as a missing member answers again, or has been removed', async () => {
  const { a, c, cut, run, pass } = await cluster();
  cut.add('c');
  await pass(120_000);
  cut.clear();
  expect(await run(raise(a, 10))).toBe(10);
  c.kill();
  await run(a.peer?.cluster.remove('c'));
  expect(await run(raise(a, 20))).toBe(20);
});

test('a sync succeeds at once after a member has restarted', async () => {
  const { a, c, run, pass, requests } = await cluster();
  // The new process of c cannot announce itself, so a still has the boot id of the old one.
  requests.isRejected = ({ from }) => from.id === 'c';
  c.kill();
  c.start();
  while (c.peer === undefined) await pass(1);
  expect(await run(raise(a, 10))).toBe(10);
});

test('a configured peer that has never answered counts as a member, because it can have counts', async () => {
  const { machine, started, run } = begin(['a', 'b']);
  expect(await run(raise(await started(machine('a')), 10))).toMatch(/^unavailable: .* none from b:1/);
});

test('a member whose address another server has taken over still has to answer', async () => {
  const { a, b, c, run, pass, started } = await cluster();
  b.kill();
  c.kill();
  c.machine = 'b';
  await started(c);
  await pass(60_000);
  expect(await run(raise(a, 10))).toMatch(/^unavailable: .* none from b[:,]/);
});

test("if another server takes over a member's address during a fetch, its answers do not count for that member", async () => {
  const member = { state: 'alive', process: { id: 'b' } };
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- The mock has only what a fetch uses.
  const bounds = new LowerBounds({
    replica: { merge: () => Promise.resolve(true) },
    membership: {
      members: [member],
      peers: () => [member],
      expected: () => [],
      knownNodeIds: () => ['b', 'c'],
      unidentified: () => [],
      isStillPeer: () => Promise.resolve(true),
    },
    fetchCounter: () => {
      member.process = { id: 'c' };
      return Promise.resolve(new Map());
    },
  } as never);
  const [, second] = await Promise.all([bounds.collect('k'), bounds.collect('l')]);
  expect(second?.message).toMatch(/none from b:/);
});

test('a sync that is waiting for the members changes nothing if its server is removed meanwhile', async () => {
  const { a, b, c, run, valueAt } = await cluster();
  c.pause();
  const raising = raise(a, 10);
  await run(b.peer?.cluster.remove('a'));
  c.resume();
  expect([await run(raising), valueAt(a)]).toEqual([expect.stringMatching(/^removed/), 0]);
});

test('a stored bound keeps its value and becomes a total without any request', async () => {
  const { hosts, a, b, run, pass, values } = await cluster();
  await run(add(b, 10));
  await run(storeBound(a, 1000));
  await pass(10_000);
  expect(hosts.map(({ disk }) => disk.parts('k').get(DIFFERENCE))).toEqual([990, 990, 990]);
  expect(values()).toEqual([1000, 1000, 1000]);
});

test.each(['starts again', 'is removed'])(
  'while a member is down, only increments of a counter with a stored bound are refused, until that member %s',
  async (remedy) => {
    const { a, b, c, run, pass, count, started, logs } = await cluster();
    c.kill();
    await run(storeBound(a, 1000));
    await pass(60_000);
    expect([await count(a), await count(b), await count(a, 'other')]).toEqual([
      'unavailable',
      'unavailable',
      1,
    ]);
    expect(logs.filter((line) => /"k" has a lower bound.* none from c/.test(line))).toHaveLength(2);
    if (remedy === 'is removed') await run(a.peer?.cluster.remove('c'));
    else await started(c);
    await pass(500);
    expect(await count(a)).toBe(1001);
    await pass(500);
    expect(await count(b)).toBe(1002);
  },
);

test('the refusal of a batch names all of its counters that have a stored bound, and no others', async () => {
  const { a, c, run } = await cluster();
  c.kill();
  await run(Promise.all([storeBound(a, 1000, 'k'), storeBound(a, 1000, 'l')]));
  const increments = ['k', 'other', 'l', 'k'].map((key) => ({ key, amount: 1 }));
  const [refused] =
    (await run(Promise.allSettled([a.request(({ store }) => store.increment(increments))]))) ?? [];
  expect(refused).toMatchObject({ reason: { code: 'unavailable', details: { keys: ['k', 'l'] } } });
});

/** Creates a cluster whose first server has many stored bounds, and has begun to convert them. */
async function withIdleBounds() {
  const world = await cluster();
  const keys = Array.from({ length: 99 }, (_, n) => `k${n}`);
  const bounds = new Map(keys.map((key) => [key, new Map([[LOWER_BOUND, 100]])]));
  world.holdUpdates();
  await world.run(world.a.request(({ store }) => store.mergeAll(bounds)));
  world.a.peer?.cluster.lowerBounds.convertStored();
  const idle = () => world.a.peer?.store.counters.bounded.size ?? NaN;
  return { ...world, idle };
}

test('a counter that somebody increments is converted right after the running round, before the idle ones', async () => {
  const { a, pass, count, idle } = await withIdleBounds();
  expect(await count(a, 'k98')).toBe('unavailable');
  while (a.peer?.store.counters.bounded.has('k98') === true) await pass(1);
  expect(idle()).toBe(99 - 64 - 1);
  expect(await count(a, 'k98')).toBe(101);
});

test('constant increments of a counter whose conversion fails do not keep the idle counters from being converted', async () => {
  const bounded = new Set(['stuck', 'idle']);
  const rounds: string[] = [];
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- The mock has only what a conversion uses.
  const bounds = new LowerBounds({
    replica: { counters: { bounded, get: () => undefined } },
    membership: {
      peers: () => [{ process: { id: 'b' } }],
      knownNodeIds: () => ['b'],
      unidentified: () => [],
    },
    clock: new VirtualClock(),
  } as never);
  const ended = new Promise<void>((resolve) => {
    bounds.collect = (key) => {
      rounds.push(key);
      if (key === 'idle' || rounds.length === 100) {
        bounds.stop();
        resolve();
      }
      return Promise.resolve(new ApiError('overflow', ''));
    };
  });
  // Somebody increments the counter again whenever the server looks at its bound.
  bounded.has = () => {
    bounds.refusalOfIncrement(['stuck']);
    return true;
  };
  bounds.refusalOfIncrement(['stuck']);
  bounds.convertStored();
  await ended;
  expect(rounds).toEqual(['stuck', 'stuck', 'idle']);
});

test("an increment is refused while a lower bound above its counter's value is still being written", async () => {
  const { a, run } = await cluster();
  const [, added] = (await run(Promise.allSettled([storeBound(a, 1000), add(a, 1)]))) ?? [];
  expect(added).toMatchObject({ status: 'rejected', reason: { code: 'unavailable' } });
});

test('the retry of a counted increment is answered although its counter has got a stored bound since', async () => {
  const { a, c, run } = await cluster();
  const send = () =>
    run(a.request(({ store }) => store.increment([{ key: 'k', amount: 1 }], { id: 'x', fingerprint: 'f' })));
  await send();
  c.kill();
  await run(storeBound(a, 1000));
  expect((await send())?.values).toEqual([1]);
});

test('a larger bound that arrives during a conversion is only converted after the counter has been fetched from the members again', async () => {
  const { a, b, c, run, pass, values, holdUpdates, releaseUpdates } = await cluster();
  holdUpdates();
  c.pause();
  await run(storeBound(a, 100));
  a.peer?.cluster.lowerBounds.convertStored();
  // Server b has answered the fetch, and c has not.
  await pass(100);
  await run(add(b, 500));
  await run(storeBound(a, 500));
  c.resume();
  await pass(100);
  await releaseUpdates();
  // The first bound came before the increment of 500, and the second adds nothing.
  expect(values()).toEqual([600, 600, 600]);
});

test('two servers that were synced by hand keep their count when they form a cluster, and then count exactly', async () => {
  const { machine, started, run, pass, valueAt } = begin([]);
  const [a, b] = [
    await started(machine('a', 'a', 'registered')),
    await started(machine('b', 'b', 'registered')),
  ];
  await run(add(a, 40));
  expect([await run(raise(b, 40)), await run(raise(a, 100))]).toEqual([40, 100]);
  expect(a.disk.parts('k').get(LOWER_BOUND)).toBe(100);
  await run(a.peer?.cluster.register(addressOfNode('b')));
  await pass(1000);
  await run(Promise.all([add(a, 1), add(b, 1)]));
  await pass(1000);
  expect([valueAt(a), valueAt(b)]).toEqual([102, 102]);
});

test('a counter that has as many totals as --max-nodes allows can still be raised, and its stored bound converted', async () => {
  const { a, run, pass, count } = await cluster();
  const full = Object.fromEntries(Array.from({ length: 1000 }, (_, n) => [`n${n}`, 1]));
  expect(await run(mergeAt(a, { ...full, [LOWER_BOUND]: 2000 }))).toBe(2000);
  expect(await run(mergeAt(a, { another: 1, [LOWER_BOUND]: 3000 }))).toMatch(/^too_many_nodes/);
  await run(a.request(({ store }) => store.merge('l', new Map(Object.entries(full)))));
  await run(storeBound(a, 2000, 'l'));
  await pass(10_000);
  expect(await count(a, 'l')).toBe(2001);
});

test('a thousand concurrent syncs send only a few requests to the members', async () => {
  const { a, run, requests } = await cluster();
  let fetches = 0;
  requests.isRejected = ({ body }) => {
    if (body.type === 'slice') fetches++;
    return false;
  };
  const results = await run(Promise.all(Array.from({ length: 1000 }, (_, n) => raise(a, n + 1))));
  expect([results?.at(-1), fetches]).toEqual([1000, 2]);
});
