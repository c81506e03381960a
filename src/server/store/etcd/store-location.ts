/**
 * Decides which etcd cluster a server uses when its addresses do not all lead to the same one.
 *
 * This happens in two ways. A member that has lost its disk can come back as an empty cluster of its own (a stray), and
 * increments that were counted there would be lost. And a restore from a backup can create a cluster with a new id and
 * fewer members, which servers must accept. The content tells them apart:
 *
 *   1. A server only uses an etcd that contains its store. It creates a store only when it starts, and only if most of
 *      its addresses report that there is none. Exactly half of them are enough after a wait for the others.
 *   2. A running server moves to a copy of its store in another cluster only when its current cluster has stopped
 *      answering at every address. Otherwise, each timeout could move the server between a cluster and its copy.
 *
 * A store exists if etcd has the first entry of its log, a snapshot, or keys in the old layout (see upgrade.ts).
 */
import assert from 'node:assert';
import { pause } from '../../../common/runtime/clock.ts';
import { DecodeError } from '../../../common/runtime/decode.ts';
import type { Log } from '../../../common/runtime/log.ts';
import { decodeEntry } from './entry.ts';
import { asEtcdError } from './errors.ts';
import { type Endpoint, EtcdError, type KeyValue, type Range, type Txn, type TxnResult } from './etcd.ts';
import { Keyspace } from './keys.ts';
import { headFrom, LogState } from './log-state.ts';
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
/** If exactly half of the addresses report that there is no store, a starting server waits this long for the others. */
const TIE_MS = 10_000;
/** How long the current cluster must be silent before a server moves to a copy. This is longer than an election. */
const SILENCE_MS = 5000;

export class StoreLocation {
  /** Returns this server's current state, by which a copy of its store is recognized. `SharedLog` sets this. */
  ownState: () => LogState = () => new LogState();
  readonly #options: LocationOptions;
  readonly #logins: Logins;
  readonly #keys: Keyspace;
  /** The store exists if any of these ranges contains a key. */
  readonly #markers: readonly Range[];
  /** The id of the cluster that this server uses, and the time of that cluster's latest answer. */
  #clusterId: string | undefined;
  #answeredMs = 0;
  /** False only while this server is creating a new store. Until then, its cluster is allowed to be empty. */
  #hasSeenStore = false;
  /** The latest warning about each endpoint that is being skipped, so that the warning is not repeated. */
  readonly #warnings = new Map<Endpoint, string>();

  constructor(options: LocationOptions, logins: Logins) {
    const keys = new Keyspace(options.prefix);
    this.#options = options;
    this.#logins = logins;
    this.#keys = keys;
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
      const withStore = survey.reports.filter(({ hasStore }) => hasStore);
      if (withStore.length > 0) return this.#choose(withStore, survey);
      this.#checkAccess(survey);
      const empty = survey.reports;
      const isTie = 2 * empty.length === endpoints.length;
      tieEndsMs = isTie ? Math.min(tieEndsMs, clock.nowMs() + TIE_MS) : Infinity;
      if (2 * empty.length > endpoints.length || clock.nowMs() >= tieEndsMs)
        return this.#choose(empty, survey);
      const problem = this.#describeWait(survey);
      if (clock.nowMs() >= untilMs) throw new StartError(problem);
      const answering = empty.map(({ endpoint }) => endpoint).join();
      if (!warned.has(answering)) warn(`${problem}: waiting for it`);
      warned.add(answering);
    }
  }

  /**
   * Sends a transaction to one endpoint. Rejects with an `unusable` EtcdError if the answer comes from an etcd that this
   * server must not use, and with any other EtcdError if the request fails.
   */
  async txn(endpoint: Endpoint, txn: Txn, timeoutMs: number): Promise<TxnResult> {
    const { etcd, clock } = this.#options;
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
    if (result.clusterId !== this.#clusterId) await this.#moveTo(endpoint, result.clusterId);
    else if (this.#hasSeenStore && !hasStore) throw this.#skip(endpoint, this.#noStore);
    this.#hasSeenStore ||= hasStore;
    this.#answeredMs = clock.nowMs();
    if (!needsKey || result.succeeded) this.#warnings.delete(endpoint);
    return { ...result, results: result.results.slice(markers.length) };
  }

  /** Adopts the cluster that `reports` come from. Rejects with a StartError if another cluster has an equal claim. */
  async #choose(reports: readonly Report[], survey: Survey): Promise<Endpoint[]> {
    const { clock, warn } = this.#options;
    const [first] = reports;
    assert(first !== undefined, 'a cluster is chosen by at least one report');
    // The real cluster may only be without a leader for a moment, while a stale copy of it answers.
    const leaderless = await this.#survey([...survey.errors.keys()], { serializable: true });
    const claims = [...reports, ...leaderless.reports.filter(({ hasStore }) => hasStore)];
    const other = claims.find(({ clusterId }) => clusterId !== first.clusterId);
    if (other !== undefined) {
      const both = first.hasStore ? `, and both contain ${this.#store}` : '';
      throw new StartError(
        `etcd at ${first.endpoint} and etcd at ${other.endpoint} are not members of one cluster${both}: stop the wrong one, or remove its address from --store`,
      );
    }
    this.#clusterId = first.clusterId;
    this.#hasSeenStore = first.hasStore;
    this.#answeredMs = clock.nowMs();
    for (const [endpoint, { code, message }] of survey.errors) {
      const isRejected = code === 'unusable' || code === 'unauthenticated';
      warn(`etcd at ${endpoint} ${isRejected ? 'cannot be used' : 'does not answer'}: ${message}`);
    }
    // A member of the chosen cluster can report no store if another server created the store during the survey.
    const members = survey.reports.filter(({ clusterId }) => clusterId === first.clusterId);
    for (const report of survey.reports)
      if (!members.includes(report)) this.#skip(report.endpoint, this.#stray);
    return members.map(({ endpoint }) => endpoint);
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

  #describeWait({ reports, errors }: Survey): string {
    const [firstError] = errors.values();
    const silence = `etcd does not answer at ${[...errors.keys()].join(', ')} (${firstError?.message})`;
    if (reports.length === 0) return silence;
    const empty = reports.map(({ endpoint }) => endpoint).join(', ');
    return `${this.#store} does not exist at ${empty}, and a new store requires an answer from most addresses in --store, but ${silence}`;
  }

  /** Switches to the other cluster that has answered at `endpoint`. Rejects with an EtcdError if the rules forbid it. */
  async #moveTo(endpoint: Endpoint, clusterId: string): Promise<void> {
    const { clock, warn } = this.#options;
    const other = await this.#readOrigin(endpoint, clusterId);
    if (other === undefined) throw this.#skip(endpoint, this.#stray);
    if (!this.ownState().sharesHistoryWith(other)) {
      throw this.#skip(
        endpoint,
        'belongs to another cluster, which has an unrelated store with the same prefix, and is not used. To use that store, stop the current cluster and restart the servers',
      );
    }
    const isSilent = (): boolean => clock.nowMs() - this.#answeredMs >= SILENCE_MS;
    const wasSilent = isSilent();
    const running = wasSilent ? await this.#findRunningMember() : undefined;
    // A concurrent request may have completed the move in the meantime.
    if (clusterId === this.#clusterId) return;
    if (!wasSilent || running !== undefined || !isSilent()) {
      const condition =
        running === undefined
          ? `if no member of its current cluster answers for ${SILENCE_MS / 1000} s`
          : `when you stop the member of its current cluster that is still running at ${running}`;
      throw this.#skip(
        endpoint,
        `belongs to another cluster, which has a copy of ${this.#store}. This server switches to the copy ${condition}`,
      );
    }
    this.#clusterId = clusterId;
    warn(
      `the previous etcd cluster no longer answers: switching to the copy of ${this.#store} in the cluster at ${endpoint}`,
    );
  }

  /** Resolves with the address of a running member of the current cluster, even if it has no leader, or else undefined. */
  async #findRunningMember(): Promise<Endpoint | undefined> {
    const { etcd, endpoints, timeoutMs } = this.#options;
    // Neither request needs a leader. But the read needs a valid token, which a member without a leader cannot issue, and
    // some versions of etcd only give a status to administrators. So ask in both ways.
    const statuses = endpoints.map(async (endpoint) => {
      const status = await this.#logins
        .send(endpoint, () => etcd.status(endpoint, timeoutMs))
        .catch(asEtcdError);
      return { endpoint, clusterId: status instanceof EtcdError ? undefined : status.clusterId };
    });
    const [{ reports }, ...answers] = await Promise.all([
      this.#survey(endpoints, { serializable: true }),
      ...statuses,
    ]);
    return [...reports, ...answers].find(({ clusterId }) => clusterId === this.#clusterId)?.endpoint;
  }

  /**
   * Reads just enough of the store in another cluster to recognize it: the first piece of its snapshot, or else the
   * first entry of its log. Resolves with a state that contains only that, or with undefined if there is no store.
   */
  async #readOrigin(endpoint: Endpoint, clusterId: string): Promise<LogState | undefined> {
    const keys = this.#keys;
    const read = async (ranges: readonly Range[]): Promise<(KeyValue | undefined)[]> => {
      const result = await this.#read(endpoint, ranges);
      if (result.clusterId === clusterId) return result.results.map(({ found }) => found[0]);
      throw new EtcdError('unavailable', `${endpoint} leads to more than one etcd cluster`);
    };
    const [head, entry, ...markers] = await read([
      { range: keys.head },
      { range: keys.entry(0, 0) },
      ...this.#markers,
    ]);
    if (markers.every((marker) => marker === undefined)) return undefined;
    const state = new LogState();
    try {
      if (head !== undefined) {
        const [piece] = await read([{ range: keys.piece(headFrom(head).id, 0) }]);
        if (piece === undefined)
          throw new DecodeError('the snapshot of the counters in that cluster lacks its first piece');
        state.load(piece.value);
      } else if (entry !== undefined) {
        state.apply(decodeEntry(entry.value), 0, entry.modRevision, entry.value.length);
      }
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      throw this.#skip(endpoint, `belongs to another cluster, whose store cannot be read: ${error.message}`);
    }
    return state;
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

  /** Restoring a backup would be the wrong fix for a single stray, so this message names the fix for each situation. */
  get #stray(): string {
    return `belongs to another cluster, which does not contain ${this.#store}, and is not used. If the other members work, stop this one and add it to their cluster again. Only if all members have lost their data, restore a backup, or restart the servers to count from zero`;
  }

  get #noStore(): string {
    return `does not contain ${this.#store}, and is not used. If etcd has lost its data, restore a backup, or restart the servers to count from zero`;
  }
}

/** Returns whether any of the first `count` operations of a transaction found a key. */
const hasKeys = ({ results }: TxnResult, count: number): boolean =>
  results.slice(0, count).some(({ found }) => found.length > 0);
