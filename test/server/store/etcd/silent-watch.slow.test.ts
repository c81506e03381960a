/** Tests watchers on a real etcd whose member is still reachable, but is cut off from the other members. */
import { describe, expect, test } from 'vitest';
import { systemRandom } from '../../../../src/common/runtime/system.ts';
import type { EtcdStore } from '../../../../src/server/store/etcd/etcd-store.ts';
import { Gateway } from '../../../../src/server/store/etcd/gateway.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { openEtcdStore } from '../../../support/etcd/etcd-store.ts';
import { eventually } from '../../../support/eventually.ts';
import { atEnd } from '../../../support/process/program.ts';

describe.skipIf(!hasEtcd)(`a watcher on etcd${etcdSuffix}`, () => {
  const gateway = new Gateway({});
  atEnd(() => gateway.close());
  test('keeps receiving changes when the etcd member that its server uses is cut off from the other members', async () => {
    const etcd = await EtcdCluster.start(3);
    const { endpoints } = etcd;
    const [first = '', ...others] = endpoints;
    const open = async (from: readonly string[]): Promise<EtcdStore> => {
      // The first random number selects the endpoint that the store tries first.
      const numbers = [0];
      const random = { next: () => numbers.shift() ?? systemRandom.next() };
      const settings = { etcd: gateway, endpoints: from, prefix: 'watched/', timeoutMs: 1000 };
      return openEtcdStore({ ...settings, random });
    };
    const [store, other] = [await open([first, ...others]), await open(others)];
    const { position } = await store.changesAfter(undefined, '', 10);
    const hears = (value: number): Promise<void> =>
      eventually(async () => {
        const { counters } = await store.changesAfter(position, '', 10);
        expect(counters?.map((counter) => [counter.key, counter.value])).toEqual([['likes', value]]);
      });
    await other.increment([{ key: 'likes', amount: 1 }]);
    await hears(1);
    const reconnect = etcd.isolate(0);
    try {
      await eventually(() =>
        other.increment([{ key: 'likes', amount: 1 }], { id: 'after', fingerprint: '' }),
      );
      await hears(2);
    } finally {
      reconnect();
    }
  });
});
