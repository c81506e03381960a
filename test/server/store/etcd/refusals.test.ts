/** What servers refuse while etcd is away or full, or a request is too much, in virtual time. */
import { describe, expect, test } from 'vitest';
import type { ApiError } from '../../../../src/server/store/api-error.ts';
import type { Txn } from '../../../../src/server/store/etcd/etcd.ts';
import { appends, EtcdSite, LIMITS, type SiteServer } from '../../../support/etcd/etcd-site.ts';

const LIKE = [{ key: 'likes', amount: 1 }];
const KEY = { id: 'key', fingerprint: JSON.stringify([['likes', 1]]) };

/** The next entry gets into the log. From its answer on, the server hears nothing of etcd. */
function cutOffAfterEntry(server: SiteServer): void {
  server.fate = (txn) => {
    if (!appends(txn)) return 'whole';
    server.fate = () => 'no request';
    return 'no answer';
  };
}

describe('with a short window', () => {
  const limits = { ...LIMITS, windowMs: 2000 };

  test('an entry that a snapshot has taken in is not repeated after its record has expired', async () => {
    const site = new EtcdSite();
    const [busy, late] = [await site.open({ limits, minLogBytes: 1 }), await site.open({ limits })];
    cutOffAfterEntry(late);
    const added = late.store.increment(LIKE, KEY).catch((error: unknown) => error);
    await site.pass(3000);
    for (let n = 0; n < 20; n++) await busy.client.add('other');
    late.fate = () => 'whole';
    expect(await site.clock.run(added)).toMatchObject({ code: 'unknown_outcome' });
    expect(await busy.client.value('likes')).toBe(1);
  });

  test('an entry whose answer was lost is found in the log, however late', async () => {
    const site = new EtcdSite();
    const server = await site.open({ limits });
    cutOffAfterEntry(server);
    const added = server.store.increment(LIKE, KEY);
    await site.pass(5000);
    server.fate = () => 'whole';
    expect((await site.clock.run(added)).values).toEqual([1]);
  });

  test.each([
    ['is lost', false, 'unavailable'],
    ['arrives late', true, [5]],
  ])(
    'increments without a key count once if their entry with an expired key %s',
    async (_, isLate, keyed) => {
      const site = new EtcdSite();
      const server = await site.open({ limits });
      let [first, backMs]: [Txn | undefined, number] = [undefined, Infinity];
      server.fate = (txn) => {
        if (!appends(txn)) return 'whole';
        if (first === undefined) [first, backMs] = [txn, site.clock.nowMs() + 3000];
        if (site.clock.nowMs() < backMs) return 'no request';
        if (isLate) site.model.txn(first);
        return 'whole';
      };
      const answers = [
        server.store.increment([{ key: 'orders', amount: 5 }], KEY),
        server.store.increment(LIKE),
        server.store.increment(LIKE),
      ].map((answer) =>
        answer.then(
          ({ values }) => values,
          (error: ApiError) => error.code,
        ),
      );
      expect(await site.clock.run(Promise.all(answers))).toEqual([keyed, [1], [2]]);
      expect([await server.client.value('likes'), await server.client.value('orders')]).toEqual([
        2,
        isLate ? 5 : 0,
      ]);
    },
  );

  test.each([0, 200])(
    'a request that is stuck at one server does not count after its retry at another (%d ms)',
    async (ms) => {
      const site = new EtcdSite();
      const [other, stuck] = [await site.open({ limits }), await site.open({ limits })];
      await stuck.client.value('likes');
      stuck.fate = () => 'no request';
      await site.pass(ms);
      const first = stuck.store.increment(LIKE, KEY).catch((error: unknown) => error);
      await site.pass(500);
      await other.client.add('likes', 1, 'key');
      await site.pass(3000);
      await other.client.add('other');
      stuck.fate = () => 'whole';
      expect(await site.clock.run(first)).toMatchObject({
        code: expect.stringMatching(/^(?:unknown_outcome|unavailable)$/),
      });
      expect(await other.client.value('likes')).toBe(1);
    },
  );
});

test('an entry counts once if it is sent twice on its way, and the refusal of the copy comes back', async () => {
  const site = new EtcdSite();
  const server = await site.open();
  server.fate = (txn) => {
    if (appends(txn)) site.model.txn(txn);
    return 'whole';
  };
  expect([await server.client.add('likes'), await server.client.value('likes')]).toEqual([1, 1]);
});

test('during an outage, writes are gone when they are answered, and the server says why once', async () => {
  const site = new EtcdSite();
  const server = await site.open();
  cutOffAfterEntry(server);
  expect(await server.client.add('likes')).toBe('unknown_outcome');
  for (let round = 0; round < 3; round++) {
    expect(await server.client.add('likes')).toBe('unavailable');
    expect(server.store.statistics.waiting).toBe(0);
  }
  expect(server.said.filter((line) => line.startsWith('the log in etcd cannot be read'))).toHaveLength(1);
  server.fate = () => 'whole';
  expect(await server.client.add('likes')).toBe(2);
});

describe('a server without a slot', () => {
  test('reads and answers retries while etcd is full, and counts afterwards', async () => {
    const site = new EtcdSite();
    await (await site.open()).client.add('likes', 1, 'key');
    site.model.isOutOfSpace = true;
    const { client, store } = await site.open({ limits: { ...LIMITS, maxCounters: 1 } });
    expect([await client.value('likes'), await client.add('likes', 1, 'key')]).toEqual([1, 1]);
    expect([await client.add('likes'), await client.merge('likes', { a: 1 })]).toEqual([
      'no_space',
      'no_space',
    ]);
    expect((await client.run(store.health())).fault?.code).toBe('etcd-full');
    site.model.isOutOfSpace = false;
    await site.clock.run(store.served);
    expect([await client.add('likes'), await client.add('other')]).toEqual([2, 'too_many_counters']);
  });

  test('reads while another holds its name', async () => {
    const site = new EtcdSite();
    const holder = await site.open({ nodeId: 'web' });
    await holder.client.add('likes');
    const { client, store } = await site.open({ nodeId: 'web' });
    expect([await client.value('likes'), await client.add('likes')]).toEqual([1, 'starting']);
    expect((await client.run(store.health())).fault?.code).toBe('no-slot');
    await site.clock.run(holder.store.close());
    await site.clock.run(store.served);
    expect(await client.add('likes')).toBe(2);
  });
});

describe('a long merge', () => {
  const totals = (count: number, name = 'x'): Map<string, number> =>
    new Map(Array.from({ length: count }, (_, n) => [`${n}`.padEnd(250, name), 1]));

  test.each([1000, 4000])('past a limit of %d totals leaves nothing in etcd', async (maxNodes) => {
    const site = new EtcdSite();
    const { client } = await site.open({ limits: { ...LIMITS, maxNodes } });
    const { revision } = site.model;
    expect(await client.mergeParts('likes', totals(maxNodes + 1))).toBe('too_many_nodes');
    expect(site.model.revision).toBe(revision);
  });

  test('that loses the last room to another counts in no part', async () => {
    const site = new EtcdSite();
    const { client } = await site.open({ limits: { ...LIMITS, maxNodes: 1000 } });
    const both = ['x', 'y'].map((name) => client.mergeParts('likes', totals(900, name)));
    expect((await Promise.all(both))[1]).toBe('too_many_nodes');
    expect([await client.value('likes'), site.all('retired').length]).toEqual([900, 900]);
  });

  test('that needs several entries is unknown, not refused, if etcd fills up between them', async () => {
    const site = new EtcdSite();
    const server = await site.open({ limits: { ...LIMITS, maxNodes: 4000 } });
    let entries = 0;
    server.fate = (txn) => {
      if (appends(txn) && ++entries === 2) site.model.isOutOfSpace = true;
      return 'whole';
    };
    expect(await server.client.mergeParts('likes', totals(4000))).toBe('unknown_outcome');
  });
});
