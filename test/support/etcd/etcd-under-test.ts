/** Gives tests one interface for requests and maintenance, on both a real etcd and the simulator's model. */
import { Gateway } from '../../../src/server/store/etcd/gateway.ts';
import type { Endpoint, Etcd } from '../../../src/server/store/etcd/etcd.ts';
import { EtcdModel, type EtcdModelOptions } from '../../../src/server/simulation/etcd/model.ts';
import { EtcdCluster } from './etcd-cluster.ts';
import { atEnd } from '../process/program.ts';

/** The etcd limits that a test can set. */
export type EtcdSettings = Pick<EtcdModelOptions, 'maxTxnOps' | 'quotaBytes'>;

export interface EtcdUnderTest {
  readonly etcd: Etcd;
  readonly endpoint: Endpoint;
  /** Discards etcd's history before a revision. */
  compact(revision: number): Promise<void>;
  defragment(): Promise<void>;
  /** Deactivates the NOSPACE alarm. */
  disarm(): Promise<void>;
  /** Turns the CORRUPT alarm on or off. */
  setCorrupt(isCorrupt: boolean): Promise<void>;
}

/** Returns the model of etcd with a stopped clock, so that leases never expire. */
export function modelUnderTest(settings: EtcdSettings = {}): EtcdUnderTest {
  const model = new EtcdModel({ nowMs: () => 0, ...settings });
  return {
    etcd: modelEtcd(model),
    endpoint: 'model',
    compact: async (revision) => model.compact(revision),
    defragment: async () => model.defragment(),
    disarm: async () => void (model.isOutOfSpace = false),
    setCorrupt: async (isCorrupt) => void (model.isCorrupt = isCorrupt),
  };
}

/** Wraps the model in the `Etcd` interface, as an endpoint that always responds. */
export const modelEtcd = (model: EtcdModel): Etcd => ({
  txn: async (_, txn) => model.txn(txn),
  grantLease: async (_, ttlSeconds) => model.grantLease(ttlSeconds),
  keepLeaseAlive: async (_, id) => model.keepLeaseAlive(id),
  revokeLease: async (_, id) => model.revokeLease(id),
  logIn: async () => {},
  hasToken: () => false,
  closeIdleConnections: () => {},
  status: async () => ({
    version: '3.4.23',
    revision: model.revision,
    dbBytes: model.dbBytes,
    clusterId: model.clusterId,
    memberId: '1',
    leaderId: '1',
  }),
});

/** Starts a new real etcd with a single member. */
export async function realEtcdUnderTest({
  maxTxnOps,
  quotaBytes,
}: EtcdSettings = {}): Promise<EtcdUnderTest> {
  const { endpoint } = await EtcdCluster.start(
    1,
    ...(maxTxnOps === undefined ? [] : ['--max-txn-ops', String(maxTxnOps)]),
    ...(quotaBytes === undefined ? [] : ['--quota-backend-bytes', String(quotaBytes)]),
  );
  const gateway = new Gateway({});
  atEnd(() => gateway.close());
  const setAlarm = async (alarm: 'NOSPACE' | 'CORRUPT', isOn: boolean): Promise<void> => {
    const { memberId: memberID } = await gateway.status(endpoint, 5000);
    const action = isOn ? 'ACTIVATE' : 'DEACTIVATE';
    await maintain(endpoint, 'maintenance/alarm', { action, alarm, memberID });
  };
  return {
    etcd: gateway,
    endpoint,
    compact: (revision) =>
      maintain(endpoint, 'kv/compaction', { revision: String(revision), physical: true }),
    defragment: () => maintain(endpoint, 'maintenance/defragment', {}),
    disarm: () => setAlarm('NOSPACE', false),
    setCorrupt: (isCorrupt) => setAlarm('CORRUPT', isCorrupt),
  };
}

/** Sends a maintenance request that the `Etcd` interface has no method for. Rejects if etcd returns an error. */
export async function maintain(endpoint: Endpoint, path: string, body: object): Promise<void> {
  const options = { method: 'POST', body: JSON.stringify(body) };
  const response = await fetch(`http://${endpoint}/v3/${path}`, options);
  const text = await response.text();
  if (!response.ok) throw new Error(text);
}
