/** Tests, in virtual time, what servers refuse while etcd is unreachable or full, or if a request exceeds a limit. */
import { describe, expect, test } from 'vitest';
import type { ApiError } from '../../../../src/server/store/api-error.ts';
import type { Txn } from '../../../../src/server/store/etcd/etcd.ts';
import { appends, EtcdSite, LIMITS, type SiteServer } from '../../../support/etcd/etcd-site.ts';

const LIKE = [{ key: 'likes', amount: 1 }];
const KEY = { id: 'key', fingerprint: JSON.stringify([['likes', 1]]) };

/** Lets the server's next entry reach the log, but loses the response and all later transactions. */
function cutOffAfterEntry(server: SiteServer): void {
  server.fate = (txn) => {
    if (!appends(txn)) return 'whole';
    server.fate = () => 'no request';
    return 'no answer';
  };
}

describe('with an idempotency window of 2 s', () => {
  const limits = { ...LIMITS, windowMs: 2000 };

  test('an entry whose response was lost is not sent again if a snapshot has absorbed it and its idempotency record has expired', async () => {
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

  test('an increment whose response was lost still succeeds when the server finds its entry in the log after the window', async () => {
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
    ['reaches etcd late', true, [5]],
  ])(
    'increments without an idempotency key count once if they share an entry with an expired key, and that entry %s',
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
    'a request that is stuck at one server past the window does not count on top of its retry at another server (sent %d ms into the outage)',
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

test('an increment counts once if its transaction is duplicated and the server only sees the response to the duplicate', async () => {
  const site = new EtcdSite();
  const server = await site.open();
  server.fate = (txn) => {
    if (appends(txn)) site.model.txn(txn);
    return 'whole';
  };
  expect([await server.client.add('likes'), await server.client.value('likes')]).toEqual([1, 1]);
});

test('during an etcd outage, refused increments leave the queue and never count, and the server logs the outage once', async () => {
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
  test('a server without a slot serves reads and retries while etcd is full, and accepts increments once there is space', async () => {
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

  test('a server without a slot serves reads but refuses increments while another server holds its node id, and counts once that server stops', async () => {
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

describe('a merge with very many totals', () => {
  const totals = (count: number, name = 'x'): Map<string, number> =>
    new Map(Array.from({ length: count }, (_, n) => [`${n}`.padEnd(250, name), 1]));

  test.each([1000, 4000])(
    'a merge with very many totals writes nothing to etcd if it exceeds the limit of %d totals',
    async (maxNodes) => {
      const site = new EtcdSite();
      const { client } = await site.open({ limits: { ...LIMITS, maxNodes } });
      const { revision } = site.model;
      expect(await client.mergeParts('likes', totals(maxNodes + 1))).toBe('too_many_nodes');
      expect(site.model.revision).toBe(revision);
    },
  );

  test('a merge with very many totals is refused entirely if a concurrent merge has used up the room for totals', async () => {
    const site = new EtcdSite();
    const { client } = await site.open({ limits: { ...LIMITS, maxNodes: 1000 } });
    const both = ['x', 'y'].map((name) => client.mergeParts('likes', totals(900, name)));
    expect((await Promise.all(both))[1]).toBe('too_many_nodes');
    expect(await client.value('likes')).toBe(900);
  });

  test('a merge with very many totals stores all of them if it needs several log entries', async () => {
    const { client } = await new EtcdSite().open({ limits: { ...LIMITS, maxNodes: 4000 } });
    expect((await client.mergeParts('likes', totals(4000, '~')))[0]).toBe(4000);
  });

  test('a merge with very many totals fails with unknown_outcome if it needs several log entries and etcd fills up between them', async () => {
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
