/** Checks for `/health` whether etcd would accept a write. etcd is asked at most once a second. */
import { type Clock, within } from '../../../common/runtime/clock.ts';
import type { Fault } from '../store.ts';
import type { Endpoints } from './endpoints.ts';
import { apiErrorOf, EtcdError, isIndefinite } from './errors.ts';
import type { Txn } from './etcd.ts';
import type { Keyspace } from './keys.ts';

const CACHE_MS = 1000;
/** The time limit for a health check. It is short because load balancers only wait a few seconds for `/health`. */
export const HEALTH_TIMEOUT_MS = 2000;

export class EtcdHealth {
  readonly #endpoints: Endpoints;
  readonly #keys: Keyspace;
  readonly #clock: Clock;
  #latest: { readonly fault: Promise<Fault | undefined>; readonly atMs: number } | undefined;

  constructor(endpoints: Endpoints, keys: Keyspace, clock: Clock) {
    this.#endpoints = endpoints;
    this.#keys = keys;
    this.#clock = clock;
  }

  /**
   * Resolves with the reason why increments would fail, or with undefined if etcd is healthy. A result is reused for a
   * second.
   */
  fault(): Promise<Fault | undefined> {
    const nowMs = this.#clock.nowMs();
    if (this.#latest === undefined || nowMs - this.#latest.atMs >= CACHE_MS) {
      this.#latest = { fault: this.#ask(nowMs + HEALTH_TIMEOUT_MS), atMs: nowMs };
    }
    return this.#latest.fault;
  }

  /**
   * Sends the probe to one member after another, until a member gives a definite answer or the time limit is reached.
   */
  #ask(untilMs: number): Promise<Fault | undefined> {
    let fault: Fault = { code: 'etcd-unavailable', message: 'etcd does not answer' };
    let isUnusable = false;
    const asked = async (): Promise<Fault | undefined> => {
      for (let failures = 0; ; failures++) {
        try {
          await this.#endpoints.txn(writeProbe(this.#keys));
          return undefined;
        } catch (error) {
          if (!(error instanceof EtcdError)) throw error;
          // The reason why an etcd cannot be used helps an operator more than the silence of another address.
          if (!isUnusable || !isIndefinite(error)) fault = faultOf(error);
          isUnusable ||= error.code === 'unusable';
          if (!isIndefinite(error) || this.#clock.nowMs() >= untilMs) return fault;
          await this.#endpoints.pause(failures);
        }
      }
    };
    return within(this.#clock, HEALTH_TIMEOUT_MS, asked(), () => fault);
  }
}

const faultOf = (error: EtcdError): Fault => ({
  code: error.code === 'no_space' ? 'etcd-full' : 'etcd-unavailable',
  message: isIndefinite(error) ? error.message : apiErrorOf(error).message,
});

/**
 * Returns a transaction that tests everything that an increment needs from etcd: a leader, free space, and permission
 * to read and write. It never changes anything, because its two conditions contradict each other.
 */
export function writeProbe(keys: Keyspace): Txn {
  const key = keys.of('slot', '');
  return {
    compare: [
      { key, isAbsent: true },
      { key, value: 'present' },
    ],
    success: [{ put: key, value: '' }],
    failure: [{ range: keys.head }],
  };
}
