/** Starts the storage engine of a server whose counters are in etcd. */
import { hostname } from 'node:os';
import { formatAddress } from '../cluster/address.ts';
import { asError } from '../../common/runtime/error.ts';
import type { Log } from '../../common/runtime/log.ts';
import {
  afterThisTurn,
  backgroundClock,
  idleMs,
  systemClock,
  systemRandom,
} from '../../common/runtime/system.ts';
import { type Figure, labelsText } from '../http/metrics.ts';
import type { EndpointsOptions } from '../store/etcd/endpoints.ts';
import { type EtcdStatistics, EtcdStore } from '../store/etcd/etcd-store.ts';
import { LogError } from '../store/etcd/follower.ts';
import { Gateway } from '../store/etcd/gateway.ts';
import { checkEtcd } from '../store/etcd/startup-checks.ts';
import { StartError } from '../store/etcd/store-location.ts';
import type { StoreLimits } from '../store/store.ts';
import { watchForPauses } from '../store/pauses.ts';
import type { Engine, EngineOptions } from './engine.ts';
import type { EtcdCliOptions } from './etcd-options.ts';

/**
 * Opens the store on etcd, and waits for as long as etcd does not answer. Rejects with an error that tells the operator
 * what to do.
 */
export async function startEtcdEngine(
  options: EtcdCliOptions,
  nodeId: string | undefined,
  limits: StoreLimits,
  { port, metrics, info, warn, error, stop }: EngineOptions,
): Promise<Engine> {
  const { endpoints, prefix, gateway, readGateway } = options;
  const etcd = new Gateway(gateway, readGateway);
  let hasFailed = false;
  const store = await EtcdStore.open({
    ...endpointsOptionsFor(etcd, options, warn),
    pauses: watchForPauses(backgroundClock, idleMs),
    nodeId,
    at: formatAddress({ host: hostname(), port }),
    limits,
    afterThisTurn,
    info,
    onCommit: (increments, durationMs) => metrics.commit(increments, durationMs),
    onFailure: (why) => {
      error(
        `${why instanceof LogError ? 'this server stops' : 'an internal error stops this server'}: ${asError(why).message}`,
      );
      hasFailed = true;
      stop();
    },
    onRead: (durationMs) => metrics.read(durationMs),
  });
  return {
    store,
    cluster: undefined,
    served: store.served,
    state: 'serving',
    figures: () => etcdFigures(store.statistics),
    details: { etcd: endpoints.join(','), prefix },
    get hasFailed() {
      return hasFailed;
    },
    useTls: () => {},
    useGateway: (latest) => etcd.use(latest),
    async stop(endRequests) {
      await endRequests();
      await store.close();
      etcd.close();
    },
  };
}

/** Returns the options for connecting to a real etcd, including the startup checks of its settings. */
export function endpointsOptionsFor(
  etcd: Gateway,
  { endpoints, prefix, timeoutMs }: EtcdCliOptions,
  warn: Log,
): EndpointsOptions {
  const options = { etcd, endpoints, prefix, timeoutMs, clock: systemClock, random: systemRandom, warn };
  const quotaBytes = (endpoint: string): Promise<number | undefined> => etcd.quotaBytes(endpoint, timeoutMs);
  const checkCluster = async (members: readonly string[]): Promise<void> => {
    const findings = await checkEtcd({ ...options, endpoints: members }, quotaBytes);
    const fatal = findings.find(({ is }) => is === 'fatal');
    if (fatal !== undefined) throw new StartError(fatal.message);
    for (const { message } of findings) warn(message);
  };
  return { ...options, checkCluster };
}

/** Returns the metrics of a server on etcd. */
export const etcdFigures = ({
  slot,
  leaseLeftMs,
  claimsLost,
  answersRecovered,
  waiting,
}: EtcdStatistics): Figure[] => [
  {
    name: 'etcd_slot',
    help: 'Always 1, with the slot (server name) that this server holds in etcd as a label. Absent if it holds none.',
    value: new Map(slot === undefined ? [] : [[labelsText({ slot }), 1]]),
  },
  {
    name: 'etcd_lease_left_seconds',
    help: 'Seconds until the etcd lease on the slot of this server expires.',
    value: leaseLeftMs / 1000,
  },
  {
    name: 'etcd_claims_lost_total',
    type: 'counter',
    help: 'Number of times that the etcd lease of this server expired, so that it had to claim a slot again.',
    value: claimsLost,
  },
  {
    name: 'etcd_answers_recovered_total',
    type: 'counter',
    help: 'Number of writes to etcd that turned out to have succeeded although the response was lost.',
    value: answersRecovered,
  },
  { name: 'etcd_waiting', help: 'Number of writes that are waiting for etcd.', value: waiting },
];
