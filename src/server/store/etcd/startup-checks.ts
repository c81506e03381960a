/**
 * Checks the settings of etcd when a server starts, after store-location.ts has chosen the cluster.
 *
 * The server does not start if etcd is too old, if it denies write access, or if the keys of a new store would mix with
 * those of another store. Warnings report problems that would get worse later, while they are still easy to fix.
 */
import { apiErrorOf, asEtcdError } from './errors.ts';
import {
  type Endpoint,
  EtcdError,
  isIndefinite,
  MAX_OPERATIONS,
  MAX_TXN_BYTES,
  type Range,
  type Status,
  type Txn,
  type TxnResult,
} from './etcd.ts';
import { writeProbe } from './etcd-health.ts';
import { Keyspace, KINDS } from './keys.ts';
import { Logins } from './logins.ts';
import type { LocationOptions } from './store-location.ts';

export interface Finding {
  /** A fatal finding prevents the start. A warning is only logged. */
  readonly is: 'fatal' | 'warning';
  readonly message: string;
}

/** The oldest supported etcd version, as major and minor number. Older gateways use different URL paths. */
const OLDEST = [3, 4] as const;
/** A starting server warns if a member's database has reached this fraction of its quota. */
const NEARLY_FULL = 0.8;
/**
 * Above this many revisions, a starting server warns if etcd has never been compacted. A busy store writes this many in
 * a few minutes.
 */
const MANY_REVISIONS = 100_000;

/**
 * Checks the members at `options.endpoints`, which must belong to one cluster, and resolves with the findings.
 * `quotaBytes` resolves with a member's storage quota, or with undefined if the quota is unknown.
 */
export async function checkEtcd(
  options: Omit<LocationOptions, 'warn'>,
  quotaBytes: (endpoint: Endpoint) => Promise<number | undefined>,
): Promise<Finding[]> {
  const { etcd, endpoints, prefix, timeoutMs } = options;
  const findings: Finding[] = [];
  const warn = (message: string): void => void findings.push({ is: 'warning', message });
  const refuse = (message: string): void => void findings.push({ is: 'fatal', message });
  const logins = new Logins(options);
  const statuses = new Map<Endpoint, Status>();
  const readStatus = async (endpoint: Endpoint): Promise<void> => {
    const status = await logins.send(endpoint, () => etcd.status(endpoint, timeoutMs)).catch(asEtcdError);
    // Some versions of etcd only give a status to administrators. The checks that need it are then skipped.
    if (!(status instanceof EtcdError)) statuses.set(endpoint, status);
  };
  await Promise.all(endpoints.map(readStatus));
  const keys = new Keyspace(prefix);
  const send: Send = (txn) =>
    firstAnswer(endpoints, (endpoint) => logins.send(endpoint, () => etcd.txn(endpoint, txn, timeoutMs)));
  const { refusal, endpoint: refuser } = await send(writeProbe(keys));
  if (refusal?.code === 'unauthenticated') refuse(`etcd at ${refuser} denies access: ${refusal.message}`);
  else if (refusal !== undefined) warn(apiErrorOf(refusal).message);
  else findings.push(...(await tightLimits(send, keys)), ...(await nesting(send, prefix)));
  for (const [endpoint, status] of statuses) {
    if (isOlder(status.version))
      refuse(`etcd at ${endpoint} is version ${status.version}, but 3.4 or later is required`);
  }
  const full = refusal === undefined ? await fullnessOf([...statuses], quotaBytes) : undefined;
  if (full !== undefined) warn(full);
  const revision = Math.max(0, ...Array.from(statuses.values(), (status) => status.revision));
  if (revision > MANY_REVISIONS && (await keepsEverything(send, keys))) {
    warn(
      `etcd has never been compacted, and its ${revision} revisions will eventually fill its quota: start its members with --auto-compaction-retention=1m`,
    );
  }
  return findings;
}

/** The first definite response to a transaction. All fields are undefined if no member responded. */
interface Answer {
  readonly endpoint?: Endpoint;
  readonly result?: TxnResult;
  /** The error with which etcd rejected the transaction. Retrying would not help. */
  readonly refusal?: EtcdError;
}

type Send = (txn: Txn) => Promise<Answer>;

/** Sends a request to one member after another, and resolves with the first result or definite rejection. */
async function firstAnswer(
  endpoints: readonly Endpoint[],
  request: (endpoint: Endpoint) => Promise<TxnResult>,
): Promise<Answer> {
  for (const endpoint of endpoints) {
    const result = await request(endpoint).catch(asEtcdError);
    if (!(result instanceof EtcdError)) return { endpoint, result };
    // After an indefinite error, such as one from a learner (a non-voting member), try the next member.
    if (!isIndefinite(result)) return { endpoint, refusal: result };
  }
  return {};
}

/**
 * Returns warnings if etcd's request limits are too low. etcd does not report these limits, so this sends a transaction
 * of the maximum size and one with the maximum number of operations.
 */
async function tightLimits(send: Send, keys: Keyspace): Promise<Finding[]> {
  const probe = writeProbe(keys);
  // The padding is in a comparison because, unlike a put, a comparison does not count against etcd's quota.
  const largest = [{ key: keys.head, value: 'x'.repeat(MAX_TXN_BYTES) }, ...probe.compare];
  const longest = Array.from({ length: MAX_OPERATIONS }, () => ({ range: keys.head }));
  const answers = [await send({ ...probe, compare: largest }), await send({ ...probe, failure: longest })];
  return answers.flatMap(({ refusal }): Finding[] =>
    refusal?.code === 'invalid'
      ? [
          {
            is: 'warning',
            message: `etcd's request limits are too low, so it may reject snapshots and large batches: ${refusal.message}`,
          },
        ]
      : [],
  );
}

/**
 * The kinds of keys whose folders a server lists completely, and in which another store's keys would therefore do harm.
 */
const LISTED = ['seq', 'created', 'live', 'slot', 'holder'] as const;

/**
 * Checks whether another store lies inside one of this store's folders, such as `likes/created` inside `likes`, or the
 * other way round. The outer store would mistake the inner store's keys for its own. This is fatal for a new store, but
 * only a warning for an existing one, so that its counters can still be moved.
 */
async function nesting(send: Send, prefix: string): Promise<Finding[]> {
  const keysIn = async (ranges: readonly Range[]): Promise<string[]> => {
    const success = ranges.map((range) => ({ ...range, keysOnly: true }));
    const { results = [] } = (await send({ compare: [], success, failure: [] })).result ?? {};
    return results.flatMap(({ found }) => found.map(({ key }) => key));
  };
  const hasLog = async (keys: Keyspace): Promise<boolean> =>
    (await keysIn([{ range: keys.head }, { range: keys.entry(0, 0) }])).length > 0;
  const own = new Keyspace(prefix);
  const listed = await keysIn(LISTED.map((kind) => ({ ...own.all(kind), limit: 1000 })));
  let other = listed.map((key) => /^(.*)\/log\/\d\d\/\d{16}$/.exec(key)?.[1]).find(Boolean);
  const names = prefix.split('/');
  for (const [at, name] of names.entries()) {
    const outer = names.slice(0, at).join('/');
    if (at > 0 && KINDS.some((kind) => kind === name) && (await hasLog(new Keyspace(`${outer}/`))))
      other = outer;
  }
  if (other === undefined) return [];
  const message = `the keys of the prefix ${prefix.slice(0, -1)} mix with those of the store ${other} in etcd: choose a prefix in --store that is neither above nor below that one`;
  return [{ is: (await hasLog(own)) ? 'warning' : 'fatal', message }];
}

function isOlder(version: string): boolean {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major < OLDEST[0] || (major === OLDEST[0] && minor < OLDEST[1]);
}

async function fullnessOf(
  statuses: readonly (readonly [Endpoint, Status])[],
  quotaBytes: (endpoint: Endpoint) => Promise<number | undefined>,
): Promise<string | undefined> {
  for (const [endpoint, { dbBytes }] of statuses) {
    const quota = (await quotaBytes(endpoint)) ?? Infinity;
    if (dbBytes < quota * NEARLY_FULL) continue;
    const percent = Math.round((dbBytes / quota) * 100);
    return `the database of etcd at ${endpoint} has reached ${percent}% of its quota: defragment it, or start its members with a larger --quota-backend-bytes`;
  }
  return undefined;
}

/** Resolves with true if etcd can still read its earliest revision, which means that it has never been compacted. */
async function keepsEverything(send: Send, keys: Keyspace): Promise<boolean> {
  const { result } = await send({ compare: [], success: [{ range: keys.head, revision: 2 }], failure: [] });
  return result !== undefined;
}
