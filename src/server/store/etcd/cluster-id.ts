/**
 * Tells a server's own etcd from another cluster at one of its addresses.
 *
 * A member that has lost its disk can start as a cluster of its own, and must never be counted on. A restore can change the
 * id too, but then it changes at all addresses, and the known cluster is never heard again.
 */
import type { Clock } from '../../../common/runtime/clock.ts';
import type { Log } from '../../../common/runtime/log.ts';
import { EtcdError } from './errors.ts';
import type { Endpoint } from './etcd.ts';

/** How long the known cluster has to answer, once another has. Longer than an election, or the restart of a member. */
const SILENCE_MS = 5000;

export class ClusterId {
  readonly #endpoints: number;
  readonly #clock: Clock;
  readonly #warn: Log;
  #known: string | undefined;
  /** The endpoints that have answered with other ids since the known cluster last did, and when the first one did. */
  #others: { readonly ids: Map<Endpoint, string>; readonly sinceMs: number } | undefined;
  readonly #reported = new Set<Endpoint>();

  constructor(endpoints: number, clock: Clock, warn: Log) {
    this.#endpoints = endpoints;
    this.#clock = clock;
    this.#warn = warn;
  }

  /** Throws an EtcdError unless an answer with this id can be used. */
  check(endpoint: Endpoint, id: string): void {
    this.#known ??= id;
    if (id !== this.#known && !this.#replacesKnown(endpoint, id)) {
      const what = `etcd at ${endpoint} belongs to another cluster than this server has counted on`;
      if (!this.#reported.has(endpoint)) this.#warn(`${what}, and is not used`);
      this.#reported.add(endpoint);
      throw new EtcdError('unusable', what);
    }
    if (id !== this.#known)
      this.#warn('most members of etcd now belong to another cluster: this server uses that one');
    this.#known = id;
    this.#others = undefined;
    this.#reported.delete(endpoint);
  }

  #replacesKnown(endpoint: Endpoint, id: string): boolean {
    const nowMs = this.#clock.nowMs();
    const { ids, sinceMs } = (this.#others ??= { ids: new Map<Endpoint, string>(), sinceMs: nowMs });
    ids.set(endpoint, id);
    const members = [...ids.values()].filter((other) => other === id).length;
    return 2 * members > this.#endpoints && nowMs - sinceMs >= SILENCE_MS;
  }
}
