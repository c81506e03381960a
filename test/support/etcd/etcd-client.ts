/** A small etcd client for tests, which logs in when needed and keeps its keys below a prefix. */
import { systemClock } from '../../../src/common/runtime/system.ts';
import {
  type Compare,
  type Endpoint,
  type Etcd,
  EtcdError,
  type KeyValue,
  type Lease,
  type Operation,
  type OperationResult,
  type Range,
  type Status,
  type Txn,
  type TxnResult,
} from '../../../src/server/store/etcd/etcd.ts';
import { Logins } from '../../../src/server/store/etcd/logins.ts';
import type { EtcdUnderTest } from './etcd-under-test.ts';

const TIMEOUT_MS = 10_000;

/** Resolves with the code of the EtcdError that `work` rejects with, or with undefined if it succeeds. */
export const codeOf = (work: Promise<unknown>): Promise<string | undefined> =>
  work.then(
    () => undefined,
    (error: unknown) => (error instanceof EtcdError ? error.code : `no EtcdError: ${String(error)}`),
  );

export class Client {
  readonly #etcd: EtcdUnderTest;
  readonly #prefix: string;
  /** The first key that is not below the prefix. */
  readonly end: string;

  constructor(etcd: EtcdUnderTest, prefix: string) {
    this.#etcd = etcd;
    this.#prefix = prefix;
    this.end = prefix.replace(/\/$/, '0');
  }

  key(key: string): string {
    return this.#prefix + key;
  }

  #ask<T>(ask: (etcd: Etcd, endpoint: Endpoint) => Promise<T>): Promise<T> {
    const { etcd, endpoint } = this.#etcd;
    return new Logins({ etcd, timeoutMs: TIMEOUT_MS, clock: systemClock }).send(endpoint, () =>
      ask(etcd, endpoint),
    );
  }

  raw(txn: Txn): Promise<TxnResult> {
    return this.#ask((etcd, endpoint) => etcd.txn(endpoint, txn, TIMEOUT_MS));
  }

  do(...success: readonly Operation[]): Promise<TxnResult> {
    return this.raw({ compare: [], success, failure: [] });
  }

  put(key: string, value: string): Promise<TxnResult> {
    return this.do({ put: this.key(key), value });
  }

  async holds(compare: Compare): Promise<boolean> {
    return (await this.raw({ compare: [compare], success: [], failure: [] })).succeeded;
  }

  async range(range: Range): Promise<OperationResult> {
    const { results } = await this.do(range);
    return results[0] ?? { found: [], more: false };
  }

  /** Reads a range, and resolves with `key=value` for each key, without the prefix. */
  async texts(range: Range): Promise<string[]> {
    const { found } = await this.range(range);
    return found.map(({ key, value }) => `${key.slice(this.#prefix.length)}=${value}`);
  }

  async pair(key: string): Promise<KeyValue> {
    const { found } = await this.range({ range: this.key(key) });
    if (found[0] === undefined) throw new Error(`${key} is not there`);
    return found[0];
  }

  grantLease(ttlSeconds: number): Promise<Lease> {
    return this.#ask((etcd, endpoint) => etcd.grantLease(endpoint, ttlSeconds, TIMEOUT_MS));
  }

  keepLeaseAlive(id: string): Promise<Lease> {
    return this.#ask((etcd, endpoint) => etcd.keepLeaseAlive(endpoint, id, TIMEOUT_MS));
  }

  revokeLease(id: string): Promise<void> {
    return this.#ask((etcd, endpoint) => etcd.revokeLease(endpoint, id, TIMEOUT_MS));
  }

  status(): Promise<Status> {
    return this.#ask((etcd, endpoint) => etcd.status(endpoint, TIMEOUT_MS));
  }

  compact(revision: number): Promise<void> {
    return this.#etcd.compact(revision);
  }
}
