/**
 * Sends requests to the endpoints of an etcd cluster, with retries.
 *
 * Requests go to the present endpoint. When it does not respond, the next one takes its place, after a wait that
 * grows with each failure in a row.
 */
import { type BackoffBounds, backoffMs } from '../../../common/runtime/backoff.ts';
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import type { Log } from '../../../common/runtime/log.ts';
import type { Random } from '../../../common/runtime/random.ts';
import { ClusterId } from './cluster-id.ts';
import {
  type Etcd,
  EtcdError,
  type Endpoint,
  type KeyValue,
  type Lease,
  type OperationResult,
  type Range,
  type Txn,
  type TxnResult,
  isIndefinite,
} from './etcd.ts';
import type { Keyspace } from './keys.ts';

/** The way to the keys of one store. */
export interface Connection {
  readonly endpoints: Endpoints;
  readonly keys: Keyspace;
  /** Returns the deadline of a request that begins now. */
  readonly untilMs: () => number;
}

interface EndpointsOptions {
  readonly etcd: Etcd;
  /** Not empty. */
  readonly endpoints: readonly Endpoint[];
  /** How long to wait for an endpoint before trying the next. */
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly warn: Log;
}

const BACKOFF: BackoffBounds = { firstMs: 20, longestMs: 1000 };

export class Endpoints {
  readonly #options: EndpointsOptions;
  readonly #clusterId: ClusterId;
  #present: number;
  #failures = 0;

  constructor(options: EndpointsOptions) {
    this.#options = options;
    this.#clusterId = new ClusterId(options.endpoints.length, options.clock, options.warn);
    this.#present = Math.floor(options.random.next() * options.endpoints.length);
  }

  /** Tries one endpoint once, for at least `leastMs`. Rejects with an EtcdError. */
  txn(txn: Txn, leastMs = 0): Promise<TxnResult> {
    return this.#once(async (etcd, endpoint, timeoutMs) => {
      const result = await etcd.txn(endpoint, txn, Math.max(leastMs, timeoutMs));
      this.#clusterId.check(endpoint, result.clusterId);
      return result;
    });
  }

  /**
   * Tries one endpoint after the other until one responds. Only for transactions that are safe to repeat. Rejects
   * with the last EtcdError after `untilMs`, and at once with an error that every endpoint would give.
   */
  async txnUntil(txn: Txn, untilMs: number, leastMs = 0): Promise<TxnResult> {
    return this.#until(untilMs, () => this.txn(txn, leastMs));
  }

  /** Reads ranges at one revision. Tries and rejects like `txnUntil`. */
  async ranges(
    ranges: readonly Range[],
    untilMs: number,
    leastMs = 0,
  ): Promise<{ results: readonly OperationResult[]; revision: number }> {
    return this.txnUntil({ compare: [], success: ranges, failure: [] }, untilMs, leastMs);
  }

  /** Reads one range. Tries and rejects like `txnUntil`. */
  async range(range: Range, untilMs: number): Promise<readonly KeyValue[]> {
    return (await this.ranges([range], untilMs)).results[0]?.found ?? [];
  }

  grantLease(ttlSeconds: number, untilMs: number): Promise<Lease> {
    return this.#until(untilMs, () =>
      this.#once((etcd, endpoint, timeoutMs) => etcd.grantLease(endpoint, ttlSeconds, timeoutMs)),
    );
  }

  keepLeaseAlive(id: string, untilMs: number): Promise<Lease> {
    return this.#until(untilMs, () =>
      this.#once((etcd, endpoint, timeoutMs) => etcd.keepLeaseAlive(endpoint, id, timeoutMs)),
    );
  }

  /** Asks one endpoint once. */
  revokeLease(id: string): Promise<void> {
    return this.#once((etcd, endpoint, timeoutMs) => etcd.revokeLease(endpoint, id, timeoutMs));
  }

  /** Waits before a retry, the longer the more failures there were. */
  pause(failures: number): Promise<void> {
    const { clock, random } = this.#options;
    return pause(clock, backoffMs(random, failures, BACKOFF));
  }

  #endpoint(): Endpoint {
    return this.#options.endpoints[this.#present] ?? '';
  }

  /** Moves to the next endpoint, unless another request already has. */
  #leave(at: number): void {
    if (at === this.#present) this.#present = (at + 1) % this.#options.endpoints.length;
  }

  async #once<T>(ask: (etcd: Etcd, endpoint: Endpoint, timeoutMs: number) => Promise<T>): Promise<T> {
    const { etcd, timeoutMs } = this.#options;
    const at = this.#present;
    try {
      const result = await loggedIn(etcd, this.#endpoint(), timeoutMs, ask);
      this.#failures = 0;
      return result;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      if (isIndefinite(error)) this.#failures++;
      // An error does not say what cluster it is from, and another has other users.
      if (isIndefinite(error) || error.code === 'unauthenticated') this.#leave(at);
      throw error;
    }
  }

  async #until<T>(untilMs: number, once: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await once();
      } catch (error) {
        const isLasting = !(error instanceof EtcdError) || !isIndefinite(error);
        if (isLasting || this.#options.clock.nowMs() >= untilMs) throw error;
        await this.pause(Math.max(0, this.#failures - 1));
      }
    }
  }
}

/** Users and roles can change again during a login. */
const MAX_LOGINS = 3;

/** Asks an endpoint, and logs in if it wants that. */
export async function loggedIn<T>(
  etcd: Etcd,
  endpoint: Endpoint,
  timeoutMs: number,
  ask: (etcd: Etcd, endpoint: Endpoint, timeoutMs: number) => Promise<T>,
): Promise<T> {
  for (let logins = 0; ; logins++) {
    try {
      return await ask(etcd, endpoint, timeoutMs);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      // etcd holds a request back until it has reached the Raft index in its token. After a restore, that can be never.
      if (isIndefinite(error)) etcd.logOut();
      if (error.code !== 'expired') throw error;
      if (logins === MAX_LOGINS) throw new EtcdError('unavailable', error.message);
      await etcd.logIn(endpoint, timeoutMs);
    }
  }
}
