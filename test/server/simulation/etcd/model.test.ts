/** Tests the in-memory model of etcd that the simulation uses. */
import { expect, test } from 'vitest';
import type { Operation } from '../../../../src/server/store/etcd/etcd.ts';
import { EtcdModel } from '../../../../src/server/simulation/etcd/model.ts';
import { etcdConformance } from '../../store/etcd/conformance.ts';
import { modelUnderTest } from '../../../support/etcd/etcd-under-test.ts';

etcdConformance('the model', modelUnderTest);

const does = (...success: Operation[]) => ({ compare: [], success, failure: [] });

test('a lease in the etcd model expires after its TTL and deletes its keys, and a renewal postpones that', () => {
  let nowMs = 0;
  const model = new EtcdModel({ nowMs: () => nowMs });
  const [first, second] = [model.grantLease(10), model.grantLease(10)];
  for (const { id } of [first, second]) model.txn(does({ put: `of ${id}`, value: '', lease: id }));
  nowMs = 5000;
  expect(model.keepLeaseAlive(second.id)).toEqual(second);
  expect(model.nextLeaseExpiryMs).toBe(10_000);
  nowMs = 9999;
  model.expireLeases();
  expect(model.revision).toBe(3);
  nowMs = 10_000;
  // The TTL of the lease has run out, although the lease has not been revoked yet.
  expect(model.keepLeaseAlive(first.id).ttlSeconds).toBe(0);
  model.expireLeases();
  expect(model.range({ range: 'of ', rangeEnd: 'of!' }).found.map(({ lease }) => lease)).toEqual([second.id]);
  expect([model.revision, model.nextLeaseExpiryMs]).toEqual([4, 15_000]);
  expect([model.endLease(second.id), model.endLease(second.id)]).toEqual([true, false]);
  expect([model.revision, model.nextLeaseExpiryMs]).toEqual([5, undefined]);
});

test('the etcd model can serve a stale read at an earlier revision, like a member that lags behind', () => {
  const model = new EtcdModel({ nowMs: () => 0 });
  const { revision } = model.txn(does({ put: 'a', value: '1' }));
  model.txn(does({ put: 'a', value: '2' }));
  const read = { compare: [{ key: 'a', value: '1' }], success: [{ range: 'a' }], failure: [] };
  const stale = model.staleTxn(read, revision);
  expect(stale).toMatchObject({ succeeded: true, revision, results: [{ found: [{ value: '1' }] }] });
  expect(() => model.staleTxn(does({ range: 'a', revision: revision + 1 }), revision)).toThrow('future');
});
