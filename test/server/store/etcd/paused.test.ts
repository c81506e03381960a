/** Tests a server on etcd that is paused while requests wait for it, and while another server keeps counting. */
import { describe, expect, test } from 'vitest';
import { Gate } from '../../../../src/common/sim/process-clock.ts';
import { SHARED_OWNER } from '../../../../src/server/store/key-owners.ts';
import { watchForPauses } from '../../../../src/server/store/pauses.ts';
import { idempotencyFor } from '../../../../src/server/store/retries.ts';
import type { Txn } from '../../../../src/server/store/etcd/etcd.ts';
import { appends, EtcdSite, LIMITS, type SiteServer } from '../../../support/etcd/etcd-site.ts';
import { orCode } from '../store-client.ts';

const { windowMs } = LIMITS;

async function begin() {
  const site = new EtcdSite();
  const gate = new Gate();
  const clock = gate.behind(site.clock);
  const other = await site.open();
  const paused = await site.open({
    clock,
    pauses: watchForPauses(clock, () => clock.nowMs()),
    afterThisTurn: (task) => void clock.after(0, task),
  });
  /** Pauses one server. `meanwhile` runs at the beginning of the pause. */
  const pauseFor = async (ms: number, meanwhile?: () => Promise<unknown>): Promise<void> => {
    gate.close();
    await meanwhile?.();
    await site.pass(ms);
    // The log's time only advances with its entries.
    await other.client.add('other');
    gate.open();
  };
  const orders = async (): Promise<number> => (await site.clock.run(other.store.read('orders'))).value;
  return { site, paused, other, pauseFor, orders };
}

// The store handles the keys of our client separately, because they do not depend on tokens.
describe.each([
  ['a key that the caller chose', (n: number) => `order-${n}`],
  ['a key of our client', (n: number) => `1234567890-1234567890-1234567890-1234567890;n=${n};done=0`],
])('a request with %s', (_, keyOf) => {
  /** Sends order number `n`, and resolves with the new value or with an error code. */
  function order({ store, client }: SiteServer, n = 1): Promise<unknown> {
    const increments = [{ key: 'orders', amount: 1 }];
    const idempotency = idempotencyFor(
      { key: keyOf(n), owner: SHARED_OWNER, route: 'one', increments },
      { owners: new Set(), lastRemovalMs: -Infinity },
    );
    return client.run(orCode(store.increment(increments, idempotency).then(({ values }) => values[0])));
  }

  test.each([0, 4000])(
    'that is read %i ms after a long pause is refused, because another server may have counted its retry',
    async (delayMs) => {
      const { site, paused, other, pauseFor, orders } = await begin();
      await pauseFor(windowMs + 10_000, () => order(other));
      await site.pass(delayMs);
      expect([await order(paused), await orders()]).toEqual(['unavailable', 1]);
    },
  );

  test('does not count again if the paused server itself has counted the first attempt', async () => {
    const { paused, pauseFor, orders } = await begin();
    await order(paused);
    await pauseFor(windowMs + 10_000);
    await order(paused);
    expect(await orders()).toBe(1);
  });

  test('gets its original result instead of a refusal if the server still has the record of the key', async () => {
    const { paused, pauseFor, orders } = await begin();
    await order(paused);
    await pauseFor(windowMs / 2);
    expect([await order(paused), await order(paused, 2), await orders()]).toEqual([1, 'unavailable', 1]);
  });

  test('gets its original result instead of a refusal if another server has counted it during the pause', async () => {
    const { paused, other, pauseFor, orders } = await begin();
    await pauseFor(windowMs / 2, () => order(other));
    expect([await order(paused), await orders()]).toEqual([1, 1]);
  });

  test.each([0, 1])(
    'does not count again if the pause holds up the transaction that contains it (leases lost before: %i)',
    async (lost) => {
      const { site, paused, other, pauseFor, orders } = await begin();
      for (let n = 0; n < lost; n++) {
        site.model.revokeLease(site.all('holder').find(({ key }) => key === 'holder/node-2')?.lease ?? '');
        // The server finds out at this write that its lease is gone, and claims a slot again at its next renewal.
        await paused.client.add('other');
        await site.pass(5000);
      }
      // After a short outage, the server checks its slot, and has to find that it still holds the slot.
      paused.fate = () => 'no request';
      await site.pass(200);
      paused.fate = () => 'whole';
      await site.pass(2000);
      // The servers move to different lanes, so that the other server does not take the key of the held entry.
      await other.client.add('other');
      await site.pass(200);
      await paused.client.add('other');
      const held: Txn[] = [];
      paused.fate = (txn) => {
        if (appends(txn)) held.push(txn);
        return held.length > 0 ? 'no request' : 'whole';
      };
      expect(await order(paused)).toBe('unknown_outcome');
      await pauseFor(windowMs + 10_000, () => order(other));
      expect([held.map((txn) => site.model.txn(txn).succeeded), await orders()]).toEqual([[false], 1]);
    },
  );

  test('counts 6 s after a long pause', async () => {
    const { site, paused, pauseFor } = await begin();
    await pauseFor(windowMs + 10_000);
    await site.pass(6000);
    expect(await order(paused)).toBe(1);
  });

  test('counts at once after a pause of less than a quarter of the window', async () => {
    const { paused, pauseFor } = await begin();
    await pauseFor(windowMs / 4 - 1000);
    expect(await order(paused)).toBe(1);
  });

  test('counts if short pauses follow each other for minutes', async () => {
    const { paused, pauseFor } = await begin();
    for (let n = 1; n <= 10; n++) {
      await pauseFor(40_000);
      expect(await order(paused, n)).toBe(n);
    }
  });
});

test('a request without a key counts at once after a long pause', async () => {
  const { paused, pauseFor } = await begin();
  await pauseFor(windowMs + 10_000);
  expect(await paused.client.add('orders')).toBe(1);
});

test.each([
  ['has been deleted', undefined],
  ['belongs to another server', 'other there:8080'],
])('a server keeps counting without delay if the key of its slot %s', async (_, value) => {
  const site = new EtcdSite();
  const { client } = await site.open();
  expect(site.all('holder')).toMatchObject([{ key: 'holder/node-1' }]);
  site.put({ 'holder/node-1': value });
  const startMs = site.clock.nowMs();
  expect([await client.add('orders', 1, 'a'), await client.add('orders')]).toEqual([1, 2]);
  expect(site.clock.nowMs() - startMs).toBeLessThan(100);
});
