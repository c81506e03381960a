/**
 * Sends requests to the endpoints of an etcd cluster, with retries.
 *
 * Requests go to the present endpoint. When it does not respond, the next one takes its place, after a wait that
 * grows with each failure in a row.
 */
import { type BackoffBounds, backoffMs } from '../../../common/runtime/backoff.ts';
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import type { Random } from '../../../common/runtime/random.ts';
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
}

const BACKOFF: BackoffBounds = { firstMs: 20, longestMs: 1000 };

export class Endpoints {
  readonly #options: EndpointsOptions;
  #present: number;
  #failures = 0;

  constructor(options: EndpointsOptions) {
    this.#options = options;
    this.#present = Math.floor(options.random.next() * options.endpoints.length);
  }

  /** Tries one endpoint once. Rejects with an EtcdError. */
  txn(txn: Txn): Promise<TxnResult> {
    return this.#once((etcd, endpoint, timeoutMs) => etcd.txn(endpoint, txn, timeoutMs));
  }

  /**
   * Tries one endpoint after the other until one responds. Only for transactions that are safe to repeat. Rejects
   * with the last EtcdError after `untilMs`, and at once with an error that every endpoint would give.
   */
  async txnUntil(txn: Txn, untilMs: number): Promise<TxnResult> {
    return this.#until(untilMs, () => this.txn(txn));
  }

  /** Reads ranges at one revision. Tries and rejects like `txnUntil`. */
  async ranges(
    ranges: readonly Range[],
    untilMs: number,
  ): Promise<{ results: readonly OperationResult[]; revision: number }> {
    return this.txnUntil({ compare: [], success: ranges, failure: [] }, untilMs);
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

  /** The same endpoints, with at least so much time for each request. */
  withTimeout(leastMs: number): Endpoints {
    const patient = new Endpoints({
      ...this.#options,
      timeoutMs: Math.max(leastMs, this.#options.timeoutMs),
    });
    patient.#present = this.#present;
    return patient;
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
      if (error instanceof EtcdError && isIndefinite(error)) {
        this.#failures++;
        this.#leave(at);
      }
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
      if (!(error instanceof EtcdError && error.code === 'expired')) throw error;
      if (logins === MAX_LOGINS) throw new EtcdError('unavailable', error.message);
      await etcd.logIn(endpoint, timeoutMs);
    }
  }
}
