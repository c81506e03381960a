/** Declares the flags and the help text of `g-counter-server`. */
import { isIP } from 'node:net';
import { parseAddress } from '../cluster/address.ts';
import { nameFault } from '../../common/crdt/names.ts';
import type { Limits } from '../http/metrics.ts';
import type { TokenList } from '../http/tokens.ts';
import { hostNameFrom, linesOf, notOf, UsageError } from '../../common/cli/arguments.ts';
import { hasCounters } from '../../common/cli/data-dir.ts';
import * as flag from '../../common/cli/flags.ts';
import {
  type Environment,
  helpFlag,
  helpOf,
  parseOptions,
  Settings,
  type ValuesOf,
  versionFlag,
} from '../../common/cli/settings.ts';
import {
  type ClusterCliOptions,
  clusterFlags,
  clusterKeysFrom,
  clusterOptionsFrom,
} from './cluster-options.ts';
import { type EtcdCliOptions, etcdFlags, etcdOptionsFrom, storeFlag } from './etcd-options.ts';
import { tlsFlags } from './tls-files.ts';
import { restrictedTokensFrom } from './tokens-file.ts';

/**
 * A replica id is the node id plus a suffix such as `~k3f9qz`, and must fit in 256 bytes. This leaves room for that.
 */
const MAX_NODE_ID_BYTES = 240;

export const serverFlags = {
  port: flag.count('--port N', 'listen on this port (default {default}; 0 for any free port)', {
    default: 8080,
    min: 0,
    max: 65_535,
  }),
  host: {
    ...flag.text(
      '--host ADDRESS',
      'listen on this address (default {default}; 0.0.0.0 or :: for all)',
      hostFrom,
      '127.0.0.1',
    ),
    // Do not read this flag from the environment. Some shells set HOST to the machine's name, which would expose the
    // server to the network.
    variables: [],
  },
  /**
   * Without this flag, the server uses the node id stored in its data directory. On etcd, it takes the first free one.
   */
  nodeId: flag.text(
    '--node-id ID',
    'the node id that this server counts under (default node-1); kept in the data directory',
    nodeIdFrom,
  ),
  dataDir: flag.dataDir(
    'the directory that counters are kept in (default {default}); created if it does not exist',
    'data',
  ),
  tokens: flag.secret(
    '--token-file PATH',
    'a file with a token that requests to increment, merge, sync, register and remove must present as ' +
      'Authorization: Bearer TOKEN; with several tokens, one per line, all are accepted. SIGHUP reads it again',
    'TOKEN',
    tokensFrom,
  ),
  tokensFile: flag.file(
    '--tokens-file PATH',
    'a file with restricted tokens, for pages and other clients that only count. SIGHUP reads it again. A line ' +
      "'TOKEN increment PREFIX' permits to increment the counters whose keys begin with the prefix, 'TOKEN " +
      "increment-key:1 KEY' one counter by at most 1 at a time",
  ),
  isPrivate: flag.toggle(
    '--private',
    'require a token to read as well. Lines of --tokens-file can permit it: TOKEN read PREFIX, TOKEN read-key KEY. Counters below ' +
      '--count-views stay readable',
  ),
  allowedOrigins: flag.list(
    '--allow-origin ORIGIN',
    'let pages of this origin use the server from a browser, e.g. https://example.org; several are separated by ' +
      'commas, * stands for all',
    originFrom,
  ),
  allowedHosts: flag.list(
    '--allow-host NAME',
    'accept requests for this name too, e.g. count.example.org; separate several with commas. On a loopback address, ' +
      'names other than localhost are refused (421); on other addresses, all names are accepted unless this is given',
    hostNameFrom,
  ),
  viewsPrefixes: flag.repeated(
    '--count-views PREFIX',
    'let anybody increment the counters whose keys begin with this, by loading the picture /views/KEY.svg; repeat it for several prefixes',
    prefixFrom,
  ),
  maxCounters: flag.count('--max-counters N', 'the maximum number of counters', {
    default: 2_000_000,
    max: 10_000_000,
  }),
  maxNodes: flag.count('--max-nodes N', 'the maximum number of totals in one counter', {
    default: 1000,
    max: 100_000,
  }),
  maxConnections: flag.count('--max-connections N', 'the maximum number of open connections', {
    default: 10_000,
  }),
  idleMs: flag.count('--idle-timeout-s N', 'close connections that are idle for this many seconds', {
    default: 65,
    unit: 1000,
  }),
  maxWatchers: flag.count('--max-watchers N', 'the maximum number of open event streams', { default: 1000 }),
  idempotencyWindowMs: flag.count(
    '--idempotency-window-s N',
    'how long idempotency keys are remembered, in seconds',
    { default: 600, unit: 1000 },
  ),
  maxIdempotencyKeys: flag.count(
    '--max-idempotency-keys N',
    'the maximum number of idempotency keys; requests with further ones are refused',
    { default: 1_000_000, max: 10_000_000 },
  ),
  onceWindowMs: flag.count('--once-days N', "how long visitors are remembered, for increments with 'once'", {
    default: 30,
    max: 3650,
    unit: 86_400_000,
  }),
  maxVisitors: flag.count(
    '--max-visitors N',
    'the maximum number of visitors; beyond it, the oldest are forgotten: first those below --count-views, then those of the counter with the most',
    {
      default: 1_000_000,
      max: 10_000_000,
    },
  ),
};

export const programFlags = {
  verbose: flag.toggle('--verbose', 'log every request'),
  version: versionFlag,
  help: helpFlag,
};

export interface ServerCliOptions
  extends
    Omit<ValuesOf<typeof serverFlags>, 'dataDir'>,
    ValuesOf<typeof tlsFlags>,
    ValuesOf<typeof programFlags> {
  readonly engine: EngineCliOptions;
  /**
   * Reads the tokens and cluster keys from their files. Returns undefined if none are set, and throws a UsageError if a
   * file is invalid.
   */
  readonly readSecrets: () => Secrets | undefined;
  /** Warnings to log at startup, about settings that have no effect or are probably mistakes. */
  readonly warnings: readonly string[];
}

export interface Secrets {
  /** The tokens that clients can present, or undefined if writing does not require a token. */
  readonly tokens: TokenList | undefined;
  /** The secret keys with which the servers of a cluster authenticate each other. */
  readonly keys: readonly string[];
}

/** The options of the chosen store. */
type EngineCliOptions = DiskCliOptions | ({ readonly store: 'etcd' } & EtcdCliOptions);

export interface DiskCliOptions extends Pick<ValuesOf<typeof serverFlags>, 'dataDir'> {
  readonly store: 'disk';
  readonly cluster: ClusterCliOptions;
}

/** The column at which the description of each flag begins in `--help`. */
export const HELP_COLUMN = 30;

export const serverHelp = `Usage: g-counter-server [options]
       g-counter-server restore DIR < FILE
       g-counter-server import --from FILE --url URL
       g-counter-server import --from DIR --store etcd://HOST:PORT,.../PREFIX
       g-counter-server export --url URL
       g-counter-server export --store etcd://HOST:PORT,.../PREFIX
       g-counter-server health [options]

Named counters over HTTP. An increment is acknowledged when it is stored; none is lost or counted twice.

Commands, each with its own --help:
  restore   makes a data directory from a backup (GET /backup)
  import    loads CSV or JSON into a server, or a data directory into etcd
  export    prints counters
  health    says whether the server with these options accepts increments

${helpOf(serverFlags, HELP_COLUMN)}

Servers that find each other count together. Each must have a --node-id of its own.
${helpOf(clusterFlags, HELP_COLUMN)}

Servers on etcd need no disks: any number of them count together, and clients may ask any of them. They have
no peers, and refuse --data-dir and the cluster options above.
${helpOf({ store: storeFlag, ...etcdFlags }, HELP_COLUMN)}

With a certificate, all traffic with clients and peers uses TLS. SIGHUP reads the files again.
${helpOf(tlsFlags, HELP_COLUMN)}

${helpOf(programFlags, HELP_COLUMN)}

Each option except --host can also be given in the environment: --data-dir as DATA_DIR, --port as PORT, and so on; the
token itself as TOKEN, the key of the cluster as CLUSTER_KEY, etcd's user and password as ETCD_USER. The command line
takes precedence.

Try it:
  g-counter-server &
  curl -X POST http://localhost:8080/counter/incr/mykey -H 'Content-Type: application/json' -d '{"amount": 5}'
  curl http://localhost:8080/counter/mykey`;

/** Splits the command line into flags, without validating their values or reading files. Throws a UsageError. */
export function serverSettingsFrom(args: string[], environment: Environment): Settings {
  const groups = [serverFlags, clusterFlags, { storeFlag }, etcdFlags, tlsFlags, programFlags];
  const { values, overruled } = parseOptions(args, groups);
  const settings = new Settings(values, environment);
  // A repeated flag is only a warning, because a container's command line often overrides a flag of its image.
  settings.warnings.push(
    ...overruled.map((name) => `${name} is given more than once: only the last one counts`),
  );
  return settings;
}

/** Reads the command line and the environment. Throws a UsageError. */
export function serverOptionsFrom(args: string[], environment: Environment): ServerCliOptions {
  const { dataDir, ...common } = serverFlags;
  const diskFlags = { dataDir };
  const forDisk = [diskFlags, clusterFlags];
  const settings = serverSettingsFrom(args, environment);
  const options = settings.valuesOf({ ...common, ...tlsFlags, ...programFlags });
  const { host, tokens } = options;
  const etcd = etcdOptionsFrom(settings);
  let engine: EngineCliOptions;
  if (etcd === undefined) {
    settings.refuse([etcdFlags], 'is for --store etcd://...');
    const cluster = clusterOptionsFrom(settings, host, tokens);
    engine = { store: 'disk', ...settings.valuesOf(diskFlags), cluster };
  } else {
    settings.refuse(forDisk, 'is for --store disk');
    engine = { store: 'etcd', ...etcd };
  }
  if (options.isPrivate && tokens === undefined) {
    throw new UsageError('--private is given with --token-file: without a token, nobody could read');
  }
  const wildcards = [...options.allowedOrigins, ...options.allowedHosts].filter((each) => /\*./.test(each));
  const warnings = wildcards.map(
    (each) => `${each} allows nothing: name each origin and each host, without a wildcard`,
  );
  for (const prefix of options.viewsPrefixes.filter((each) => each.includes('*'))) {
    warnings.push(`--count-views ${prefix} takes the * literally: it is a prefix, so leave the * out`);
  }
  return {
    ...options,
    engine,
    readSecrets: () => secretsFrom(settings, etcd === undefined),
    warnings: [...settings.warnings, ...wrappingsOf(settings, engine), ...warnings],
  };
}

/** Returns the configured limits, keyed by the name of their flag, so that `/metrics` can report them. */
export const limitsOf = (options: ServerCliOptions): Limits => ({
  '--max-counters': options.maxCounters,
  '--max-nodes': options.maxNodes,
  '--max-connections': options.maxConnections,
  '--max-watchers': options.maxWatchers,
  '--max-idempotency-keys': options.maxIdempotencyKeys,
  '--max-visitors': options.maxVisitors,
});

function secretsFrom(settings: Settings, hasPeers: boolean): Secrets | undefined {
  const { tokens, tokensFile } = serverFlags;
  const { tokens: full, tokensFile: file } = settings.valuesOf({ tokens, tokensFile });
  const restricted = restrictedTokensFrom(file, full);
  const keys = hasPeers ? clusterKeysFrom(settings, full) : [];
  if (full === undefined && keys.length === 0) return undefined;
  return { tokens: full && { full, restricted }, keys };
}

/**
 * Returns warnings about environment variables whose values include quotes, surrounding white space or a `# comment`,
 * which typically come from an env file. On the first start of a server without peers, this throws a UsageError
 * instead, because nothing can depend on the value yet. Later, clients, peers or stored counters may depend on the
 * exact value, so we only warn. Such a value in STORE is always refused.
 */
function wrappingsOf({ wrapped }: Settings, engine: EngineCliOptions): string[] {
  const [[first, what] = []] = wrapped;
  const isNew = engine.store === 'disk' && !engine.cluster.isJoining && !hasCounters(engine.dataDir);
  if (first !== undefined && isNew) {
    throw new UsageError(`${first} has ${what}, which would be part of the value: leave that out`);
  }
  const store = wrapped.get('STORE');
  if (store !== undefined) {
    throw new UsageError(
      `STORE has ${store}, which would be part of the prefix: leave that out. If the counters are under such a prefix, give it with --store`,
    );
  }
  return Array.from(
    wrapped,
    ([name, each]) =>
      `${name} has ${each}, which is part of the value: before you leave that out, see who else uses it`,
  );
}

/**
 * Parses `--host`, with or without IPv6 brackets, into the canonical form that the check for loopback addresses needs.
 */
function hostFrom(host: string, name: string): string {
  const parsed = parseAddress(isIP(host) === 6 ? `[${host}]:1` : `${host}:1`);
  if (parsed !== undefined) return parsed.host;
  throw notOf('an address or a name, without a port', host, name);
}

function nodeIdFrom(id: string, name: string): string {
  const why = id.includes('~')
    ? "has a '~', which separates the suffix in replica ids"
    : nameFault(id, MAX_NODE_ID_BYTES);
  if (why !== undefined) throw new UsageError(`${name} ${why}`);
  return id;
}

function prefixFrom(prefix: string, name: string): string {
  const why = nameFault(prefix);
  if (why !== undefined) throw new UsageError(`${name} ${why}`);
  return prefix;
}

function tokensFrom(lines: string, name: string): readonly string[] {
  const tokens = linesOf(lines);
  if (tokens.every((token) => /^[\x21-\x7e]+$/.test(token))) return tokens;
  throw new UsageError(`${name} must hold a token of printable ASCII characters without blanks`);
}

function originFrom(origin: string, name: string): string {
  // Browsers send the origin `null` for pages in sandboxed frames, and for pages that hide their origin.
  if (origin === '*' || origin === 'null') return origin;
  if (URL.canParse(origin) && new URL(origin).origin === origin && !origin.includes(';')) return origin;
  throw notOf('origins such as https://example.org', origin, name);
}
