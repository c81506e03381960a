/** Provides the etcd flags and the etcd connection that the commands `import` and `export` have in common. */
import { afterThisTurn, systemClock, systemRandom } from '../../common/runtime/system.ts';
import { type Connection, Endpoints } from '../store/etcd/endpoints.ts';
import { Gateway } from '../store/etcd/gateway.ts';
import { Keyspace } from '../store/etcd/keys.ts';
import { SharedLog } from '../store/etcd/shared-log.ts';
import { UsageError } from '../../common/cli/arguments.ts';
import type { Settings } from '../../common/cli/settings.ts';
import { endpointsOptionsFor } from './etcd-engine.ts';
import { type EtcdCliOptions, etcdFlags, etcdOptionsFrom, storeFlag } from './etcd-options.ts';

/** Returns the etcd flags for a command that copies counters 'from' etcd (export) or 'to' etcd (import). */
export const etcdCommandFlags = (where: 'from' | 'to') => ({
  store: {
    ...storeFlag,
    help: `the etcd to copy counters ${where}, as etcd://HOST:PORT,HOST:PORT,.../PREFIX; use etcds:// for TLS`,
  },
  ...etcdFlags,
});

/** The time for which a command waits for an unavailable etcd. */
const REQUEST_TIMEOUT_MS = 60_000;

/**
 * Reads the etcd flags of a command. Throws a UsageError if they are invalid, or if `--store` does not name an etcd.
 */
export function etcdCommandFrom(command: string, settings: Settings): EtcdCliOptions {
  const options = etcdOptionsFrom(settings);
  if (options !== undefined) return options;
  throw new UsageError(`${command} takes --store etcd://HOST:PORT,.../PREFIX or --url http://HOST:PORT`);
}

export interface ConnectedEtcd extends Connection {
  readonly log: SharedLog;
  close(): Promise<void>;
}

/**
 * Connects to etcd and runs the startup checks. Waits up to a minute for etcd, and rejects with a StartError if it
 * cannot be used.
 */
export async function connectEtcd(options: EtcdCliOptions): Promise<ConnectedEtcd> {
  const { prefix, gateway, readGateway } = options;
  const etcd = new Gateway(gateway, readGateway);
  const untilMs = (): number => systemClock.nowMs() + REQUEST_TIMEOUT_MS;
  const endpoints = await Endpoints.connect(endpointsOptionsFor(etcd, options, say), untilMs()).catch(
    (error: unknown) => {
      // Logins that are still under way would keep the command from exiting.
      etcd.close();
      throw error;
    },
  );
  const system = { clock: systemClock, random: systemRandom };
  const connection = { endpoints, keys: new Keyspace(prefix), untilMs };
  const log = new SharedLog({
    ...connection,
    ...system,
    afterThisTurn,
    requestTimeoutMs: REQUEST_TIMEOUT_MS,
    warn: say,
  });
  return { ...connection, log, close: () => log.close().finally(() => etcd.close()) };
}

/** Prints a message to stderr as plain text, prefixed with the program's name. */
export const say = (message: string): void => void process.stderr.write(`g-counter-server: ${message}\n`);
