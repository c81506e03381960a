/** Tests servers that share a log, on the model of etcd and in virtual time. */
import { describe, expect, test } from 'vitest';
import { appends, EtcdSite, LIMITS, type SiteServer } from '../../../support/etcd/etcd-site.ts';
import { describeStore } from '../conformance.ts';

/** Settings that make a server write a snapshot after every entry. */
const SNAPSHOTS = { minLogBytes: 1 };

describeStore('etcd with snapshots', async (limits) => {
  const site = new EtcdSite();
  const { store } = await site.open({ ...SNAPSHOTS, limits });
  return {
    store,
    replicaId: store.replicaId,
    // Leave out the log and its snapshots, because even refused requests are appended to the log.
    stored: () =>
      site.model
        .range({ range: ' ', rangeEnd: '~' })
        .found.filter(({ key }) => !/^(?:log|snapshot|head)\b/.test(key)),
    run: (work) => site.clock.run(work),
    pass: (ms) => site.pass(ms),
  };
});

async function count({ client }: SiteServer, times: number): Promise<void> {
  for (let n = 0; n < times; n++) await client.add('other');
}

describe('snapshots', () => {
  test('snapshots keep the log short, and give a new server all counters and idempotency records', async () => {
    const site = new EtcdSite();
    const first = await site.open({ minLogBytes: 10_000 });
    await first.client.add('likes', 5, 'key');
    await count(first, 200);
    expect(site.all('log').length).toBeLessThan(30);
    expect(new Set(site.all('snapshot').map(({ key }) => key.split('/')[1])).size).toBeLessThanOrEqual(3);
    const { client } = await site.open();
    expect([await client.add('likes', 5, 'key'), await client.add('other')]).toEqual([5, 201]);
  });

  test('snapshots that have more pieces than a server reads at once are loaded in full', async () => {
    const site = new EtcdSite();
    const { client } = await site.open(SNAPSHOTS);
    await site.pass(100);
    await client.addAll(...Array.from({ length: 3000 }, (_, n) => [`${n}`.padEnd(250, 'x'), 1] as const));
    await site.pass(100);
    expect(site.all('snapshot').length).toBeGreaterThan(6);
    expect(await (await site.open()).client.keys('', undefined, 5000)).toHaveLength(3000);
  });

  test('snapshots that a lagging server has to load invalidate the positions of its watchers, but do not fail its pending increment', async () => {
    const site = new EtcdSite();
    const [busy, late] = [await site.open(SNAPSHOTS), await site.open()];
    const position = await late.client.position();
    late.fate = () => 'no request';
    const added = late.store.increment([{ key: 'likes', amount: 1 }]);
    await count(busy, 20);
    late.fate = () => 'whole';
    expect((await site.clock.run(added)).values).toEqual([1]);
    expect([await late.client.value('other'), await late.client.changes(position)]).toEqual([20, undefined]);
  });

  test('snapshots that absorb an entry whose response was lost give unknown_outcome only to the increments without an idempotency key', async () => {
    const site = new EtcdSite();
    const [busy, late] = [await site.open(SNAPSHOTS), await site.open()];
    late.fate = (txn) => {
      if (!appends(txn)) return 'whole';
      late.fate = () => 'no request';
      return 'no answer';
    };
    const both = Promise.allSettled([
      late.store.increment([{ key: 'likes', amount: 1 }]),
      late.store.increment([{ key: 'likes', amount: 10 }], { id: 'key', fingerprint: '' }),
    ]);
    await site.pass(50);
    await count(busy, 20);
    late.fate = () => 'whole';
    const startMs = site.clock.nowMs();
    expect(await site.clock.run(both)).toMatchObject([
      { reason: { code: 'unknown_outcome' } },
      { value: { values: [11] } },
    ]);
    expect(site.clock.nowMs() - startMs).toBeLessThan(2000);
    expect(await busy.client.value('likes')).toBe(11);
  });

  test.each([
    ['has been altered', '["counters",[]]', 'its checksum is wrong'],
    ['is missing', undefined, 'a piece is missing'],
  ])('snapshots prevent a server from starting if one of their pieces %s', async (_, value, why) => {
    const site = new EtcdSite();
    await count(await site.open(SNAPSHOTS), 1);
    await site.pass(100);
    await count(await site.open(SNAPSHOTS), 1);
    await site.pass(100);
    site.put({ [site.all('snapshot').at(-1)?.key ?? '']: value });
    await expect(site.open()).rejects.toThrow(`in etcd cannot be read: ${why}. Restore etcd from a backup`);
  });
});

test('concurrent increments at 40 servers return consecutive values without gaps or duplicates', async () => {
  const site = new EtcdSite();
  const servers: SiteServer[] = [];
  while (servers.length < 40) servers.push(await site.open());
  const values = servers.map(async ({ store }) => {
    const own: number[] = [];
    while (own.length < 5) own.push(...(await store.increment([{ key: 'likes', amount: 1 }])).values);
    return own;
  });
  expect((await site.clock.run(Promise.all(values))).flat().toSorted((a, b) => a - b)).toEqual(
    Array.from({ length: 200 }, (_, n) => n + 1),
  );
});

test('1,000 identical concurrent increments get distinct values, and are stored in a log entry of less than 100 characters', async () => {
  const site = new EtcdSite();
  const { client } = await site.open();
  const values = await Promise.all(Array.from({ length: 1000 }, () => client.add('likes')));
  expect(new Set(values).size).toBe(1000);
  expect(site.all('log').at(-1)?.value.length).toBeLessThan(100);
});

test('several runs of identical increments in one log entry each count for their own counter', async () => {
  const { client } = await new EtcdSite().open();
  const keys = ['a', 'a', 'b', 'b', 'b', 'a', 'c', 'c'];
  expect(await Promise.all(keys.map((key) => client.add(key)))).toEqual([1, 2, 1, 2, 3, 3, 1, 2]);
});

test('when etcd stops responding, an increment that was sent fails with unknown_outcome, and an unsent one fails with unavailable and never counts', async () => {
  const site = new EtcdSite();
  const server = await site.open();
  let unsent: Promise<unknown> | undefined;
  server.fate = (txn) => {
    if (!appends(txn)) return 'whole';
    unsent = server.store.increment([{ key: 'likes', amount: 10 }]).catch((error: unknown) => error);
    server.fate = () => 'no request';
    return 'no answer';
  };
  expect(await server.client.add('likes', 1)).toBe('unknown_outcome');
  await site.pass(100);
  expect(await unsent).toMatchObject({ code: 'unavailable' });
  server.fate = () => 'whole';
  expect(await server.client.value('likes')).toBe(1);
});

test('increments are refused with too_many_requests when 20,000 are already waiting', async () => {
  const site = new EtcdSite();
  const { store, client } = await site.open();
  const all = Array.from({ length: 20_010 }, () => store.increment([{ key: 'likes', amount: 1 }]));
  const refused = (await site.clock.run(Promise.allSettled(all))).filter(
    ({ status }) => status === 'rejected',
  );
  expect(refused).toMatchObject(
    Array.from({ length: 10 }, () => ({ reason: { code: 'too_many_requests' } })),
  );
  expect(await client.value('likes')).toBe(20_000);
});

test('while etcd is full, a retry gets its original response, and a new increment fails with no_space', async () => {
  const site = new EtcdSite();
  const { client } = await site.open();
  await client.add('likes', 5, 'key');
  site.model.isOutOfSpace = true;
  expect([await client.add('likes', 5, 'key'), await client.add('likes', 5, 'new')]).toEqual([5, 'no_space']);
});

test('the limits of the most recently started server apply to all servers, and that server logs which limits it changed', async () => {
  const site = new EtcdSite();
  const first = await site.open();
  const second = await site.open({ limits: { ...LIMITS, maxCounters: 1, windowMs: 5000 } });
  expect([await first.client.add('a'), await first.client.add('b')]).toEqual([1, 'too_many_counters']);
  expect(first.store.memory.windowMs).toBe(5000);
  expect(second.said.at(-1)).toContain('--max-counters, --idempotency-window-s');
});

test('an entry from a server that was idle for a long time does not make fresh idempotency records expire early', async () => {
  const site = new EtcdSite();
  const limits = { ...LIMITS, windowMs: 5000 };
  const idle = await site.open({ limits });
  await site.pass(20_000);
  const fresh = await site.open({ limits });
  // The idle server builds its first entry before it has seen the idempotency key, and its second entry afterward.
  idle.fate = () => 'no request';
  const unaware = idle.store.increment([{ key: 'other', amount: 1 }]);
  await site.pass(10);
  await fresh.client.add('other');
  await fresh.client.add('likes', 1, 'key');
  idle.fate = () => 'whole';
  await site.clock.run(unaware);
  expect(await idle.client.add('likes', 1, 'key')).toBe(1);
  await site.pass(5001);
  expect(await idle.client.add('likes', 1, 'key')).toBe(2);
});

test("a merge with a larger total for the store's own replica id makes all servers switch to a new replica id", async () => {
  const site = new EtcdSite();
  const [first, second] = [await site.open(), await site.open()];
  await first.client.add('likes', 5);
  const before = first.store.replicaId;
  await first.client.merge('likes', { [before]: 9 });
  await second.client.add('likes');
  expect(await first.client.read('likes')).toEqual([10, { [before]: 9, [second.store.replicaId]: 1 }, 0]);
});

describe('a log entry', () => {
  const SECOND = '00/0000000000000001';

  test.each([
    '',
    '[1]',
    '[1,"w",1,"",0,1,0,[[[["likes",-1]]]]]',
    '[1,"w",1,"",0,1,0,[5]]',
    '[1,"w",1,"",0,1,0,[{"type":"reset"}]]',
  ])(
    'a log entry that cannot be decoded stops running and starting servers until an operator marks it as skipped: %j',
    async (value) => {
      const site = new EtcdSite();
      const { client, said } = await site.open();
      site.put({ [`log/${SECOND}`]: value });
      expect(await client.add('likes')).toMatch(/^(?:unavailable|unknown_outcome)$/);
      const remedy = `To skip this entry and lose its requests, run: etcdctl put skip/${SECOND} yes`;
      expect(said.at(-1)).toContain(remedy);
      await expect(site.open()).rejects.toThrow(remedy);
      site.put({ [`skip/${SECOND}`]: 'yes' });
      expect(await (await site.open()).client.add('likes')).toBe(1);
    },
  );

  test('a log entry in a newer format prevents a server from starting, even if it is marked as skipped', async () => {
    const site = new EtcdSite();
    await site.open();
    site.put({ [`log/${SECOND}`]: '[3]', [`skip/${SECOND}`]: 'yes' });
    await expect(site.open()).rejects.toThrow(
      'it has format 3, but this server only supports formats up to 2: upgrade the server',
    );
  });

  test('a log entry that is missing from the middle of the log prevents a server from starting', async () => {
    const site = new EtcdSite();
    await count(await site.open(), 3);
    site.put({ [`log/${SECOND}`]: undefined });
    await expect(site.open()).rejects.toThrow(`log/${SECOND} in etcd cannot be read: it is missing`);
  });

  test('a log entry whose checksum shows that its writer computed different results stops a running server, but only makes a starting server warn', async () => {
    const site = new EtcdSite();
    const { said } = await site.open();
    site.put({ [`log/${SECOND}`]: '[2,"w",1,"node-9",0,1,12345,[[["likes"]]]]' });
    await site.pass(200);
    expect(said.at(-1)).toMatch(/^stopped: node-9, which wrote .* different results .*: restart all servers/);
    const again = await site.open();
    expect(again.said[0]).toContain('its responses may have been wrong');
    expect(await again.client.add('likes')).toBe(2);
  });
});

test('a server whose lease has expired keeps counting, and claims another slot if its old slot was taken', async () => {
  const site = new EtcdSite();
  const { client, store } = await site.open();
  site.model.endLease(site.all('holder')[0]?.lease ?? '');
  const other = await site.open({ at: 'there:8080' });
  expect(await client.add('likes')).toBe(1);
  await site.pass(4000);
  expect(store.statistics).toMatchObject({ slot: 'node-2', claimsLost: 1 });
  await site.clock.run(other.store.close());
  expect(await site.clock.run(store.slots())).toEqual([
    { slot: 'node-1', heldBy: undefined },
    { slot: 'node-2', heldBy: 'here:8080' },
  ]);
});

test('the replica names in a merge are not listed as slots, and a server can claim them', async () => {
  const site = new EtcdSite();
  const { client, store } = await site.open();
  await client.merge('likes', { 'node-2': 3, shop: 1 });
  expect(await client.run(store.slots())).toEqual([{ slot: 'node-1', heldBy: 'here:8080' }]);
  const other = await site.open({ at: 'there:8080' });
  expect([other.store.nodeId, await other.client.add('likes')]).toEqual(['node-2', 5]);
});
