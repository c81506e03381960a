/**
 * Decides which etcd cluster a server uses when its addresses do not all lead to the same one.
 *
 * A member that has lost its disk can come back as an empty cluster of its own (a stray), and restoring a backup can
 * create another cluster with an older copy of the store. Increments that are counted in either are missing from the
 * real cluster. A server cannot tell a copy that replaces a lost cluster from a stale copy next to a cluster that is
 * only down for a while, so it leaves that decision to the operator:
 *
 *   1. A running server uses only the cluster that it started on, and only while that cluster contains its store.
 *   2. A server starts only on the cluster that most of its addresses lead to, and exits if another cluster at its
 *      addresses contains the store. Exactly half of the addresses are enough after a wait for the others.
 *
 * A cluster is recognized by its id. A restore with the same members and settings keeps the id, so running servers
 * follow it. After any other restore, they have to be restarted.
 *
 * A store exists if etcd has the first entry of its log, a snapshot, or keys in the old layout (see upgrade.ts).
 */
import assert from 'node:assert';
import { pause } from '../../../common/runtime/clock.ts';
import type { Log } from '../../../common/runtime/log.ts';
import { asEtcdError } from './errors.ts';
import { type Endpoint, EtcdError, type Range, type Txn, type TxnResult } from './etcd.ts';
import { Keyspace } from './keys.ts';
import type { Logins, LoginsOptions } from './logins.ts';

export interface LocationOptions extends LoginsOptions {
  /** The addresses in `--store`. There is at least one. */
  readonly endpoints: readonly Endpoint[];
  /** The prefix of all keys of the store. It is empty or ends in `/`. */
  readonly prefix: string;
  readonly warn: Log;
}

/** An error that prevents a server from starting on etcd. The message tells the operator what to do. */
export class StartError extends Error {}

/** What one endpoint reports about the store. */
interface Report {
  readonly endpoint: Endpoint;
  readonly clusterId: string;
  readonly hasStore: boolean;
}

/** The result of asking all endpoints for a report. */
interface Survey {
  readonly reports: readonly Report[];
  readonly errors: ReadonlyMap<Endpoint, EtcdError>;
}

/** The delay between attempts to find the store at startup. */
const RETRY_MS = 1000;
/** If exactly half of the addresses lead to one cluster, a starting server waits this long for silent ones. */
const TIE_MS = 10_000;

export class StoreLocation {
  readonly #options: LocationOptions;
  readonly #logins: Logins;
  /** The store exists if any of these ranges contains a key. */
  readonly #markers: readonly Range[];
  /** The id of the cluster that this server started on. */
  #clusterId: string | undefined;
  /** False only while this server is creating a new store. Until then, its cluster is allowed to be empty. */
  #hasSeenStore = false;
  /** The latest warning about each endpoint that is being skipped, so that the warning is not repeated. */
  readonly #warnings = new Map<Endpoint, string>();

  constructor(options: LocationOptions, logins: Logins) {
    const keys = new Keyspace(options.prefix);
    this.#options = options;
    this.#logins = logins;
    const ranges = [{ range: keys.head }, { range: keys.entry(0, 0) }, keys.all('seq'), keys.all('created')];
    this.#markers = ranges.map((range) => ({ ...range, limit: 1, keysOnly: true }));
  }

  /**
   * Chooses the cluster at startup, and resolves with the endpoints that answered for it. Waits until the rules allow a
   * choice. Rejects with a StartError if waiting cannot help, or if there is still no choice at `untilMs`.
   */
  async find(untilMs: number): Promise<Endpoint[]> {
    const { clock, endpoints, warn } = this.#options;
    const warned = new Set<string>();
    let tieEndsMs = Infinity;
    for (; ; await pause(clock, RETRY_MS)) {
      const survey = await this.#survey(endpoints);
      const members = largestCluster(survey.reports);
      const isTie = 2 * members.length === endpoints.length;
      tieEndsMs = isTie ? Math.min(tieEndsMs, clock.nowMs() + TIE_MS) : Infinity;
      // If two clusters contain the store, neither may be used, so there is no need to wait for a majority.
      const withStore = survey.reports.find(({ hasStore }) => hasStore);
      if (withStore === undefined) this.#checkAccess(survey);
      else this.#checkOthers(withStore, survey.reports);
      const isTieOver = isTie && (survey.errors.size === 0 || clock.nowMs() >= tieEndsMs);
      if (2 * members.length > endpoints.length || isTieOver) return this.#choose(members, survey);
      const problem = this.#describeWait(members, survey);
      if (clock.nowMs() >= untilMs) throw new StartError(problem);
      const answering = addressesOf(survey.reports);
      if (!warned.has(answering)) warn(`${problem}${answering === '' ? ': waiting for it' : '. Waiting'}`);
      warned.add(answering);
    }
  }

  /**
   * Sends a transaction to one endpoint. Rejects with an `unusable` EtcdError if the answer comes from an etcd that this
   * server must not use, and with any other EtcdError if the request fails.
   */
  async txn(endpoint: Endpoint, txn: Txn, timeoutMs: number): Promise<TxnResult> {
    const { etcd } = this.#options;
    // A transaction that depends on an existing key can only succeed where the store exists, so it needs no markers.
    // This keeps them out of ordinary reads and appends. If it fails, the caller's next read includes the markers.
    const needsKey = txn.compare.some((compare) => 'modRevision' in compare && compare.modRevision > 0);
    const markers = needsKey ? [] : this.#markers;
    const result = await etcd.txn(
      endpoint,
      { ...txn, success: [...markers, ...txn.success], failure: [...markers, ...txn.failure] },
      timeoutMs,
    );
    const hasStore = needsKey || hasKeys(result, markers.length);
    if (result.clusterId !== this.#clusterId) throw this.#skip(endpoint, OTHER_CLUSTER);
    if (this.#hasSeenStore && !hasStore) throw this.#skip(endpoint, this.#noStore);
    this.#hasSeenStore ||= hasStore;
    if (!needsKey || result.succeeded) this.#warnings.delete(endpoint);
    return { ...result, results: result.results.slice(markers.length) };
  }

  /** Adopts the cluster of `members`. Rejects with a StartError if another cluster has an equal or better claim. */
  async #choose(members: readonly Report[], survey: Survey): Promise<Endpoint[]> {
    const { warn } = this.#options;
    const chosen = members.find(({ hasStore }) => hasStore) ?? members[0];
    assert(chosen !== undefined, 'a cluster is chosen by at least one report');
    // A member without a leader has not answered the survey, but its cluster may contain the store all the same.
    const leaderless = await this.#survey([...survey.errors.keys()], { serializable: true });
    this.#checkOthers(chosen, [...survey.reports, ...leaderless.reports]);
    const others = survey.reports.filter((report) => !members.includes(report));
    // If each half of the addresses leads to an empty cluster, two servers could create the store in different ones.
    const [rival, ...more] = largestCluster(others);
    if (!chosen.hasStore && rival !== undefined && 1 + more.length === members.length)
      throw this.#conflict(chosen, rival);
    this.#clusterId = chosen.clusterId;
    this.#hasSeenStore = chosen.hasStore;
    for (const [endpoint, error] of survey.errors)
      warn(`etcd at ${endpoint} ${troubleOf(error)}: ${error.message}`);
    for (const { endpoint } of others) this.#skip(endpoint, OTHER_CLUSTER);
    return members.map(({ endpoint }) => endpoint);
  }

  /** Throws a StartError if one of `reports` shows the store in another cluster than the cluster of `chosen`. */
  #checkOthers(chosen: Report, reports: readonly Report[]): void {
    const other = reports.find(({ clusterId, hasStore }) => hasStore && clusterId !== chosen.clusterId);
    if (other !== undefined) throw this.#conflict(chosen, other);
  }

  #conflict(chosen: Report, other: Report): StartError {
    const holders = chosen.hasStore ? 'both contain' : `only ${other.endpoint} contains`;
    return new StartError(
      `etcd at ${chosen.endpoint} and etcd at ${other.endpoint} are not members of one cluster${other.hasStore ? `, and ${holders} ${this.#store}` : ''}: stop the wrong one, or remove its addresses from --store`,
    );
  }

  /** Throws a StartError if the store was not found and the cause is a wrong setting, which waiting does not fix. */
  #checkAccess({ errors }: Survey): void {
    const unusable = [...errors.values()].filter(({ code }) => code === 'unusable');
    for (const [endpoint, { code, message }] of errors) {
      if (code === 'unauthenticated') throw new StartError(`etcd at ${endpoint} denies access: ${message}`);
      if (unusable.length === this.#options.endpoints.length)
        throw new StartError(`etcd at ${endpoint} cannot be used: ${message}`);
    }
  }

  /** Says why the server cannot start yet. `members` are the reports of the cluster with the most addresses so far. */
  #describeWait(members: readonly Report[], { reports, errors }: Survey): string {
    const failures = describeErrors(errors);
    if (reports.length === 0) return failures.join(', and ');
    const others = reports.filter((report) => !members.includes(report));
    const problems = [
      ...failures,
      ...(others.length > 0
        ? [`etcd at ${addressesOf(others)} is not in the cluster of ${addressesOf(members)}`]
        : []),
    ];
    // Without the missing addresses, the server would count from zero on a stray, or from old values on a stale copy.
    const holder = reports.find(({ hasStore }) => hasStore);
    const advice =
      holder === undefined
        ? `Note that ${this.#store} does not exist at ${addressesOf(reports)}. Start or repair the missing members, or restore a backup if they have lost their data`
        : `Start or repair the missing members. Only if they have left the cluster for good, and etcd at ${holder.endpoint} has the latest data, list the current members in --store instead`;
    return `most addresses in --store must lead to one etcd cluster, but ${problems.join(', and ')}. ${advice}`;
  }

  /** Asks endpoints whether they have the store. With `serializable`, members that have no leader answer too. */
  async #survey(endpoints: readonly Endpoint[], options: Pick<Range, 'serializable'> = {}): Promise<Survey> {
    const markers = this.#markers.map((marker) => ({ ...marker, ...options }));
    const answers = await Promise.all(
      endpoints.map(async (endpoint) => ({
        endpoint,
        result: await this.#read(endpoint, markers).catch(asEtcdError),
      })),
    );
    const reports: Report[] = [];
    const errors = new Map<Endpoint, EtcdError>();
    for (const { endpoint, result } of answers) {
      if (result instanceof EtcdError) errors.set(endpoint, result);
      else
        reports.push({
          endpoint,
          clusterId: result.clusterId,
          hasStore: hasKeys(result, this.#markers.length),
        });
    }
    return { reports, errors };
  }

  #read(endpoint: Endpoint, ranges: readonly Range[]): Promise<TxnResult> {
    const { etcd, timeoutMs } = this.#options;
    const txn = { compare: [], success: ranges, failure: [] };
    return this.#logins.send(endpoint, () => etcd.txn(endpoint, txn, timeoutMs));
  }

  /** Logs why the etcd at an endpoint is not used, unless that is already known, and returns the error to reject with. */
  #skip(endpoint: Endpoint, reason: string): EtcdError {
    const { etcd, warn } = this.#options;
    const message = `etcd at ${endpoint} ${reason}`;
    if (this.#warnings.get(endpoint) !== message) warn(message);
    this.#warnings.set(endpoint, message);
    // If the address is a load balancer, a new connection may reach the right cluster.
    etcd.closeIdleConnections();
    return new EtcdError('unusable', message);
  }

  get #store(): string {
    return `the store '${this.#options.prefix.slice(0, -1)}'`;
  }

  get #noStore(): string {
    return `does not contain ${this.#store}, and is not used. If etcd has lost its data, restore a backup, or restart the servers to count from zero`;
  }
}

/**
 * Restarting the servers on a stale copy would lose increments, and restoring a backup would be the wrong fix for a single
 * stray. So this message names the fix for each situation, and begins with the fix that loses nothing.
 */
const OTHER_CLUSTER =
  'is not in the cluster that this server started on, and is not used. If the other members still have their data, stop that member and add it to their cluster again. If you have restored all of etcd from a backup, restart the servers, with the current members in --store. If all members have lost their data, restore a backup first';

const addressesOf = (reports: readonly Report[]): string =>
  reports.map(({ endpoint }) => endpoint).join(', ');

/** Returns the reports of the cluster with the most addresses. Among equals, one that contains the store wins. */
function largestCluster(reports: readonly Report[]): readonly Report[] {
  const clusters = reports
    .toSorted((a, b) => Number(b.hasStore) - Number(a.hasStore))
    .map(({ clusterId }) => reports.filter((report) => report.clusterId === clusterId));
  return clusters.toSorted((a, b) => b.length - a.length)[0] ?? [];
}

/** Returns whether any of the first `count` operations of a transaction found a key. */
const hasKeys = ({ results }: TxnResult, count: number): boolean =>
  results.slice(0, count).some(({ found }) => found.length > 0);

/** Completes the sentence "etcd …" for an address whose request has failed. */
const troubleOf = ({ code }: EtcdError): string =>
  code === 'unusable' || code === 'unauthenticated' ? 'cannot be used' : 'does not answer';

/** Returns a clause for each kind of trouble, with the addresses that have it and the first of their errors. */
function describeErrors(errors: Survey['errors']): string[] {
  return Array.from(new Set([...errors.values()].map(troubleOf)), (trouble) => {
    const affected = [...errors].filter(([, error]) => troubleOf(error) === trouble);
    const endpoints = affected.map(([endpoint]) => endpoint).join(', ');
    return `etcd ${trouble} at ${endpoints} (${affected[0]?.[1].message})`;
  });
}
