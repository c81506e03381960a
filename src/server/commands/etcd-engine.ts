/** Checks etcd and starts the etcd store of a server. */
import { pause } from '../../common/runtime/clock.ts';
import { hostname } from 'node:os';
import { formatAddress } from '../cluster/address.ts';
import { asError } from '../../common/runtime/error.ts';
import { afterThisTurn, systemClock, systemRandom } from '../../common/runtime/system.ts';
import { type Figure, labelsText } from '../http/metrics.ts';
import { type EtcdStatistics, EtcdStore } from '../store/etcd/etcd-store.ts';
import { LogError } from '../store/etcd/follower.ts';
import { Gateway } from '../store/etcd/gateway.ts';
import { checkEtcd } from '../store/etcd/startup-checks.ts';
import type { StoreLimits } from '../store/store.ts';
import type { Engine, EngineOptions } from './engine.ts';
import type { EtcdCliOptions } from './etcd-options.ts';

/** The delay between attempts to reach etcd at the start. */
const RETRY_MS = 1000;

/** Opens the store, and waits until a member of etcd answers. Rejects with an error that says what to do. */
export async function startEtcdEngine(
  { endpoints, prefix, gateway, readGateway, timeoutMs }: EtcdCliOptions,
  nodeId: string | undefined,
  limits: StoreLimits,
  { port, metrics, info, warn, error, stop }: EngineOptions,
): Promise<Engine> {
  const etcd = new Gateway(gateway, readGateway);
  await checkEtcdAtStart(etcd, endpoints, prefix, timeoutMs, warn);
  let hasFailed = false;
  const store = await EtcdStore.open({
    etcd,
    endpoints,
    prefix,
    timeoutMs,
    nodeId,
    at: formatAddress({ host: hostname(), port }),
    limits,
    clock: systemClock,
    random: systemRandom,
    afterThisTurn,
    info,
    warn,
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

/**
 * Waits until a member of etcd answers, then checks etcd and logs problems. Throws an Error if counting there would be unsafe, or
 * if no member has answered by `untilMs`.
 */
export async function checkEtcdAtStart(
  etcd: Gateway,
  endpoints: readonly string[],
  prefix: string,
  timeoutMs: number,
  warn: (text: string) => void,
  untilMs = Infinity,
): Promise<void> {
  const quotaBytes = (endpoint: string): Promise<number | undefined> => etcd.quotaBytes(endpoint, timeoutMs);
  for (let attempts = 0; ; attempts++) {
    const findings = await checkEtcd(etcd, endpoints, prefix, timeoutMs, quotaBytes);
    const fatal = findings.find(({ is }) => is === 'fatal');
    if (fatal !== undefined) throw new Error(fatal.message);
    const absence = findings.find(({ is }) => is === 'absence')?.message;
    if (absence === undefined) return findings.forEach(({ message }) => warn(message));
    if (systemClock.nowMs() >= untilMs) throw new Error(absence);
    if (attempts === 0) warn(`${absence}: waiting for it`);
    await pause(systemClock, RETRY_MS);
  }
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
    help: 'The slot that this server holds, as a label; without a sample, it holds none.',
    value: new Map(slot === undefined ? [] : [[labelsText({ slot }), 1]]),
  },
  {
    name: 'etcd_lease_left_seconds',
    help: 'Seconds until the lease of its slot expires.',
    value: leaseLeftMs / 1000,
  },
  {
    name: 'etcd_claims_lost_total',
    type: 'counter',
    help: 'How often the lease of this server ended, so that it claimed a slot again.',
    value: claimsLost,
  },
  {
    name: 'etcd_answers_recovered_total',
    type: 'counter',
    help: 'Commits that turned out to be done after their answers were lost.',
    value: answersRecovered,
  },
  { name: 'etcd_waiting', help: 'Writes that wait for etcd.', value: waiting },
];
