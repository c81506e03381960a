/**
 * Tests, in virtual time, what a client is told about an increment when etcd fails. An error other than
 * `unknown_outcome` promises that the increment has not counted, and never will.
 */
import assert from 'node:assert';
import { describe, expect, test } from 'vitest';
import type { Txn } from '../../../../src/server/store/etcd/etcd.ts';
import { appends, EtcdSite, fromNextAppend, type SiteServer } from '../../../support/etcd/etcd-site.ts';
import { orCode } from '../store-client.ts';

const like = ({ store }: SiteServer, amount = 1): Promise<unknown> =>
  orCode(store.increment([{ key: 'likes', amount }]).then(({ values }) => values[0]));

async function begin() {
  const site = new EtcdSite();
  return { site, server: await site.open() };
}

describe('an increment gets unknown_outcome while etcd refuses to read the log', () => {
  test('if its first attempt is still on its way, although etcd has rejected the second', async () => {
    const { site, server } = await begin();
    let delayed: Txn | undefined;
    const rejecting = fromNextAppend('refused', () => 'refused');
    server.fate = (txn) => {
      if (delayed !== undefined) return rejecting(txn);
      if (appends(txn)) delayed = txn;
      return appends(txn) ? 'no request' : 'whole';
    };
    expect(await server.client.add('likes')).toBe('unknown_outcome');
    assert(delayed);
    site.model.txn(delayed);
    server.fate = () => 'whole';
    expect(await server.client.value('likes')).toBe(1);
  });

  test('if the response to its only attempt was lost', async () => {
    const { server } = await begin();
    server.fate = fromNextAppend('no answer', () => 'refused');
    expect(await server.client.add('likes')).toBe('unknown_outcome');
  });

  test('if its condition has failed, because a duplicate of the transaction may have taken the key', async () => {
    const { site, server } = await begin();
    server.fate = (txn) => {
      if (!appends(txn)) return 'whole';
      site.model.txn(txn);
      server.fate = () => 'refused';
      return 'whole';
    };
    expect(await server.client.add('likes')).toBe('unknown_outcome');
  });

  test('if etcd has reported that it is full, because it may have stored the entry all the same', async () => {
    const { site, server } = await begin();
    server.fate = (txn) => {
      if (!appends(txn)) return 'whole';
      site.model.txn(txn);
      site.model.isOutOfSpace = true;
      server.fate = () => 'refused';
      return 'whole';
    };
    expect(await server.client.add('likes')).toBe('unknown_outcome');
  });
});

test.each(['refused', 'no request'] as const)(
  'all increments of an entry get unknown_outcome if its response is lost, and later transactions have the fate "%s"',
  async (fate) => {
    const { site, server } = await begin();
    server.fate = fromNextAppend('no answer', () => fate);
    const sent = [1, 2, 4].map((amount) => like(server, amount));
    await site.pass(10);
    const outcomes = await site.clock.run(Promise.all([...sent, like(server, 8)]));
    expect(outcomes).toEqual(['unknown_outcome', 'unknown_outcome', 'unknown_outcome', 'unavailable']);
    server.fate = () => 'whole';
    expect(await server.client.value('likes')).toBe(7);
  },
);

test('an increment succeeds if etcd rejects its second attempt, and the first then arrives', async () => {
  const { site, server } = await begin();
  const attempts: Txn[] = [];
  server.fate = (txn) => {
    if (!appends(txn)) return 'whole';
    return attempts.push(txn) === 1 ? 'no request' : 'refused';
  };
  const added = like(server);
  await site.pass(3000);
  assert(attempts[0] && attempts.length > 1);
  site.model.txn(attempts[0]);
  expect(await site.clock.run(added)).toBe(1);
});

test('an increment whose only attempt etcd rejects gets unavailable without waiting for its timeout', async () => {
  const { site, server } = await begin();
  server.fate = fromNextAppend('refused', () => 'refused');
  expect(await server.client.add('likes')).toBe('unavailable');
  expect(site.clock.nowMs()).toBeLessThan(1000);
});

test('an increment that has timed out is not sent again when etcd accepts writes again', async () => {
  const { site, server } = await begin();
  server.fate = (txn) => (appends(txn) ? 'no request' : 'whole');
  expect(await server.client.add('likes')).toBe('unknown_outcome');
  await site.pass(10);
  server.fate = () => 'whole';
  await site.pass(5000);
  expect(await server.client.add('likes', 10)).toBe(10);
});

test('a server that closes commits the increments that it has accepted, and refuses later requests', async () => {
  const { site, server } = await begin();
  server.fate = (txn) => (appends(txn) ? 'slow answer' : 'whole');
  const sent = like(server);
  await site.pass(10);
  const queued = like(server, 10);
  const closed = server.store.close();
  const late = like(server, 100);
  await site.clock.run(closed);
  expect([site.all('log').length, server.store.statistics.waiting]).toEqual([3, 0]);
  expect(await Promise.all([sent, queued, late])).toEqual([1, 11, 'unavailable']);
  await expect(server.client.value('likes')).rejects.toThrow('the server is stopping');
});

test('a server that stops for a fatal error gives unknown_outcome for what it has sent, and unavailable for the rest', async () => {
  const { site, server } = await begin();
  server.fate = fromNextAppend('no answer', () => 'no request');
  const sent = like(server);
  await site.pass(10);
  const queued = like(server, 10);
  const read = orCode(server.store.read('likes'));
  site.put({ head: 'damaged' });
  server.fate = () => 'whole';
  expect(await site.clock.run(Promise.all([sent, queued, read]))).toEqual([
    'unknown_outcome',
    'unavailable',
    'unavailable',
  ]);
  expect(site.clock.nowMs()).toBeLessThan(2000);
  expect(server.said.at(-1)).toMatch(/^stopped: head in etcd cannot be read/);
  expect(await server.client.add('likes')).toBe('unavailable');
});

test('increments that are together too large for one etcd request all count', async () => {
  const { site, server } = await begin();
  const batch = Array.from({ length: 1000 }, (_, n) => ({ key: `${n}`.padEnd(250, 'x'), amount: 1 }));
  // The idempotency keys make the requests differ, because identical requests take almost no space.
  const all = Array.from({ length: 8 }, (_, n) =>
    server.store.increment(batch, { id: `${n}`, fingerprint: '' }),
  );
  expect((await site.clock.run(Promise.all(all))).map(({ values }) => values[0])).toEqual([
    1, 2, 3, 4, 5, 6, 7, 8,
  ]);
});
