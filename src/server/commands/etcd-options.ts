/** Declares and checks the server's flags for etcd. */
import { formatAddress, parseAddress } from '../cluster/address.ts';
import { nameFault } from '../../common/crdt/names.ts';
import type { Endpoint } from '../store/etcd/etcd.ts';
import type { GatewayOptions } from '../store/etcd/gateway.ts';
import { listFrom, notOf, UsageError } from '../../common/cli/arguments.ts';
import * as flag from '../../common/cli/flags.ts';
import type { SecretSources, Settings } from '../../common/cli/settings.ts';
import { certificateAndKey, certificatesIn } from './tls-files.ts';

export const storeFlag = flag.text(
  '--store STORE',
  'where to store the counters: disk (the default), or etcd://HOST:PORT,HOST:PORT,.../PREFIX with the addresses of ' +
    "etcd's members. Servers with the same prefix share their counters. Use etcds:// for TLS (default port 2379, " +
    'default prefix g-counter)',
  storeFrom,
  'disk',
);

export const etcdFlags = {
  ca: flag.file(
    '--etcd-ca PATH',
    "a PEM file with the CA certificates for verifying etcd's certificate (default: the CAs that Node.js trusts)",
  ),
  cert: flag.file('--etcd-cert PATH', 'a PEM file with the client certificate to present to etcd'),
  key: flag.file('--etcd-key PATH', 'a PEM file with the private key for --etcd-cert'),
  user: flag.secret(
    '--etcd-user-file PATH',
    'a file with the user and password for etcd, as USER:PASSWORD; it is read again for each login',
    'ETCD_USER',
    userFrom,
  ),
  timeoutMs: flag.count(
    '--etcd-timeout-ms N',
    'how many milliseconds to wait for an etcd member before trying the next one',
    { default: 1000, min: 50, max: 60_000 },
  ),
};

/** The location of counters in etcd. */
interface EtcdPlace {
  /** The addresses of etcd's members. There is at least one. */
  readonly endpoints: readonly Endpoint[];
  /** The prefix of all of the store's keys in etcd. It ends in a slash. */
  readonly prefix: string;
  readonly isTls: boolean;
}

export interface EtcdCliOptions extends EtcdPlace {
  readonly gateway: GatewayOptions;
  /**
   * Reads the user and certificate files again, and throws a UsageError if they are invalid. This is undefined if
   * neither a user nor a certificate is configured.
   */
  readonly readGateway: (() => GatewayOptions) | undefined;
  readonly loginSources: SecretSources;
  /** The time after which a request goes to another endpoint. */
  readonly timeoutMs: number;
}

/** Reads the etcd flags. Returns undefined if `--store` selects a disk. Throws a UsageError if a flag is invalid. */
export function etcdOptionsFrom(settings: Settings): EtcdCliOptions | undefined {
  const { store } = settings.valuesOf({ store: storeFlag });
  if (store === undefined) return undefined;
  const { timeoutMs } = settings.valuesOf(etcdFlags);
  const readGateway = (): GatewayOptions => gatewayFrom(settings, store.isTls);
  const gateway = readGateway();
  const hasFiles = (gateway.user ?? gateway.tls?.ca ?? gateway.tls?.cert) !== undefined;
  const loginSources = settings.sourcesOf([etcdFlags.ca, etcdFlags.cert, etcdFlags.key, etcdFlags.user]);
  return { ...store, timeoutMs, gateway, readGateway: hasFiles ? readGateway : undefined, loginSources };
}

function gatewayFrom(settings: Settings, isTls: boolean): GatewayOptions {
  const { ca, cert, key, user } = settings.valuesOf(etcdFlags);
  const file = ca ?? cert ?? key;
  if (file !== undefined && !isTls) throw new UsageError(`${file.name} requires --store etcds://...`);
  const own = certificateAndKey(cert, key, ['--etcd-cert', '--etcd-key']);
  return { tls: isTls ? { ca: ca && certificatesIn(ca).pem, ...own } : undefined, user };
}

/** Parses the value of `--store`. Returns undefined for `disk`, and throws a UsageError if the value is invalid. */
function storeFrom(store: string, name: string): EtcdPlace | undefined {
  if (store === 'disk') return undefined;
  const [, scheme, authorities = '', path = ''] = /^(etcds?):\/\/([^/]*)(?:\/(.*))?$/is.exec(store) ?? [];
  if (scheme === undefined) throw notOf('disk, or etcd://HOST:PORT,.../PREFIX', store, name);
  if (authorities.includes('@')) {
    throw new UsageError(
      `${name} must not contain a user, because other processes could see the password; use --etcd-user-file`,
    );
  }
  const endpoints = listFrom(authorities).map((endpoint) => endpointFrom(endpoint, name));
  if (endpoints.length === 0) throw new UsageError(`${name} requires at least one etcd address: '${store}'`);
  return {
    endpoints: [...new Set(endpoints)],
    prefix: `${prefixFrom(path, name)}/`,
    isTls: scheme.toLowerCase() === 'etcds',
  };
}

const DEFAULT_PORT = 2379;

function endpointFrom(endpoint: string, name: string): Endpoint {
  const parsed = parseAddress(endpoint) ?? parseAddress(`${endpoint}:${DEFAULT_PORT}`);
  if (parsed !== undefined) return formatAddress(parsed);
  throw notOf('members of etcd as HOST:PORT', endpoint, name);
}

const DEFAULT_PREFIX = 'g-counter';

function prefixFrom(path: string, name: string): string {
  const prefix = path.replace(/\/$/, '');
  if (prefix === '') return DEFAULT_PREFIX;
  const why = nameFault(prefix);
  if (why !== undefined) throw new UsageError(`${name}: the prefix ${why}`);
  return prefix;
}

function userFrom(text: string, name: string): NonNullable<GatewayOptions['user']> {
  const [, user, password] = /^([^:\n]+):([^\n]*)$/.exec(text.trimStart()) ?? [];
  if (user !== undefined && password !== undefined) return { name: user, password };
  throw new UsageError(`${name} must hold a user and a password, as USER:PASSWORD`);
}
