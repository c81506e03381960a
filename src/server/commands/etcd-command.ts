/** Shares options and connections between the commands `import` and `export`. */
import { afterThisTurn, systemClock, systemRandom } from '../../common/runtime/system.ts';
import { type Connection, Endpoints } from '../store/etcd/endpoints.ts';
import { Gateway } from '../store/etcd/gateway.ts';
import { Keyspace } from '../store/etcd/keys.ts';
import { SharedLog } from '../store/etcd/shared-log.ts';
import { UsageError } from '../../common/cli/arguments.ts';
import type { Settings } from '../../common/cli/settings.ts';
import { endpointsOptionsFor } from './etcd-engine.ts';
import { type EtcdCliOptions, etcdFlags, etcdOptionsFrom, storeFlag } from './etcd-options.ts';

/** Returns the flags of a command that copies counters from etcd, or to it. */
export const etcdCommandFlags = (where: 'from' | 'to') => ({
  store: {
    ...storeFlag,
    help: `where ${where}: etcd://HOST:PORT,HOST:PORT,.../PREFIX; etcds:// for TLS`,
  },
  ...etcdFlags,
});

/** The time for which a command waits for an unavailable etcd. */
const PATIENCE_MS = 60_000;

/** Reads the flags about etcd. Throws a UsageError. */
export function etcdCommandFrom(command: string, settings: Settings): EtcdCliOptions {
  const options = etcdOptionsFrom(settings);
  if (options !== undefined) return options;
  throw new UsageError(`${command} takes --store etcd://HOST:PORT,.../PREFIX or --url http://HOST:PORT`);
}

export interface ConnectedEtcd extends Connection {
  readonly log: SharedLog;
  close(): Promise<void>;
}

/** Connects to etcd and checks it, and waits if it does not answer. Rejects with an Error that says what to do. */
export async function connectEtcd(options: EtcdCliOptions): Promise<ConnectedEtcd> {
  const { prefix, gateway, readGateway } = options;
  const etcd = new Gateway(gateway, readGateway);
  const untilMs = (): number => systemClock.nowMs() + PATIENCE_MS;
  const endpoints = await Endpoints.connect(endpointsOptionsFor(etcd, options, say), untilMs()).catch(
    (error: unknown) => {
      // Logins that are still under way would keep the command from exiting.
      etcd.close();
      throw error;
    },
  );
  const system = { clock: systemClock, random: systemRandom };
  const connection = { endpoints, keys: new Keyspace(prefix), untilMs };
  const log = new SharedLog({ ...connection, ...system, afterThisTurn, patienceMs: PATIENCE_MS, warn: say });
  return { ...connection, log, close: () => log.close().finally(() => etcd.close()) };
}

/** Prints a message for a person at a terminal. */
export const say = (message: string): void => void process.stderr.write(`g-counter-server: ${message}\n`);
