/** Opens stores on etcd that run in real time. */
import { silent } from '../../../src/common/runtime/log.ts';
import { afterThisTurn, systemClock, systemRandom } from '../../../src/common/runtime/system.ts';
import { EtcdStore, type EtcdStoreOptions } from '../../../src/server/store/etcd/etcd-store.ts';
import { ignorePauses } from '../../../src/server/store/pauses.ts';
import { atEnd } from '../process/program.ts';

/** Opens a store that stays open until the test file ends. A fatal error in the store fails the tests. */
export async function openEtcdStore(
  settings: Pick<EtcdStoreOptions, 'etcd' | 'endpoints'> & Partial<EtcdStoreOptions>,
): Promise<EtcdStore> {
  const store = await EtcdStore.open({
    prefix: '',
    timeoutMs: 5000,
    // The timeout is long so that no request fails just because the machine is busy.
    requestTimeoutMs: 240_000,
    nodeId: undefined,
    at: 'here:8080',
    limits: { maxCounters: 10_000, maxNodes: 1000, windowMs: 600_000, maxIdempotencyRecords: 10_000 },
    clock: systemClock,
    pauses: ignorePauses(systemClock),
    random: systemRandom,
    afterThisTurn,
    info: silent,
    warn: silent,
    onFailure: (error) => {
      throw error;
    },
    onRead: () => {},
    onCommit: () => {},
    ...settings,
  });
  atEnd(() => store.close());
  return store;
}
