/**
 * Connects one simulated server to the simulated etcd. It implements the same `Etcd` interface as the real gateway, but
 * sends requests over the simulated network.
 */
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import {
  type Endpoint,
  type Etcd,
  EtcdError,
  type Lease,
  type Status,
  type Txn,
  type TxnResult,
} from '../../store/etcd/etcd.ts';
import type { Member, Members, Token } from './members.ts';
import { isReadOnly } from './requests.ts';

interface EtcdClientOptions {
  /** The name of the server. */
  readonly name: string;
  readonly members: Members;
  /** The server's own clock, which stands still while it is paused. */
  readonly clock: Clock;
  /**
   * If true, a member answers reads from its own data, which may be stale. Only deliberately buggy servers in tests use
   * this.
   */
  readonly isSerializable: boolean;
}

export class EtcdClient implements Etcd {
  readonly #options: EtcdClientOptions;
  #hasEnded = false;
  /** As in the gateway, an endpoint without a login of its own gets the latest token from any endpoint. */
  readonly #tokens = new Map<Endpoint, Token>();
  #latestToken: Token | undefined;

  constructor(options: EtcdClientOptions) {
    this.#options = options;
  }

  /** Call this when the server is killed. The client then sends no more requests and ignores all responses. */
  end(): void {
    this.#hasEnded = true;
  }

  txn(endpoint: Endpoint, txn: Txn, timeoutMs: number): Promise<TxnResult> {
    const isRequested = txn.success.some((each) => 'range' in each && each.serializable === true);
    const isLocal = (isRequested || this.#options.isSerializable) && isReadOnly(txn);
    const work = ({ model, revision }: Member): TxnResult =>
      isLocal ? model.staleTxn(txn, Math.max(revision, model.compactRevision)) : model.txn(txn);
    return this.#ask(endpoint, timeoutMs, work, { isLocal });
  }

  grantLease(endpoint: Endpoint, ttlSeconds: number, timeoutMs: number): Promise<Lease> {
    return this.#ask(endpoint, timeoutMs, ({ model }) => model.grantLease(ttlSeconds));
  }

  keepLeaseAlive(endpoint: Endpoint, id: string, timeoutMs: number): Promise<Lease> {
    return this.#ask(endpoint, timeoutMs, ({ model }) => model.keepLeaseAlive(id));
  }

  revokeLease(endpoint: Endpoint, id: string, timeoutMs: number): Promise<void> {
    return this.#ask(endpoint, timeoutMs, ({ model }) => model.revokeLease(id));
  }

  status(endpoint: Endpoint, timeoutMs: number): Promise<Status> {
    const { members } = this.#options;
    const work = ({ name, model, revision }: Member): Status => ({
      version: '3.4.23',
      revision,
      dbBytes: model.dbBytes,
      clusterId: model.clusterId,
      memberId: name,
      leaderId: members.leader?.name ?? '0',
    });
    return this.#ask(endpoint, timeoutMs, work, { isLocal: true });
  }

  async logIn(endpoint: Endpoint, timeoutMs: number): Promise<void> {
    const { members, clock } = this.#options;
    const startMs = clock.nowMs();
    const token = await this.#ask(endpoint, timeoutMs, () => members.logIn(), { needsLogin: false });
    const leftMs = startMs + timeoutMs - clock.nowMs();
    if (members.loginDelayMs > 0) {
      await pause(clock, Math.max(0, Math.min(members.loginDelayMs, leftMs)));
      if (clock.nowMs() >= startMs + timeoutMs) throw new EtcdError('timeout', 'no answer in time');
    }
    this.#tokens.set(endpoint, token);
    this.#latestToken = token;
  }

  hasToken(endpoint: Endpoint): boolean {
    return this.#tokenFor(endpoint) !== undefined;
  }

  closeIdleConnections(): void {}

  #tokenFor(endpoint: Endpoint): Token | undefined {
    return this.#tokens.get(endpoint) ?? this.#latestToken;
  }

  #ask<T>(
    endpoint: Endpoint,
    timeoutMs: number,
    work: (member: Member) => T,
    { isLocal = false, needsLogin = true } = {},
  ): Promise<T> {
    const { members, clock, name } = this.#options;
    const token = needsLogin ? this.#tokenFor(endpoint) : undefined;
    return new Promise((resolve, reject) => {
      if (this.#hasEnded) return;
      let isSettled = false;
      const settle = (task: () => void): void => {
        if (isSettled || this.#hasEnded) return;
        isSettled = true;
        timer.cancel();
        task();
      };
      const refuse = (error: EtcdError) => (): void => settle(() => reject(error));
      const timer = clock.after(timeoutMs, refuse(new EtcdError('timeout', 'no answer in time')));
      const apply = (member: Member): (() => void) => {
        try {
          if (!member.isStray && members.holdsBack(token)) return () => {};
          if (needsLogin && !member.isStray && !members.accepts(token))
            throw new EtcdError('expired', 'etcdserver: invalid auth token');
          const result = work(member);
          return () => settle(() => resolve(result));
        } catch (error) {
          if (error instanceof EtcdError) return refuse(error);
          throw error;
        }
      };
      members.ask(name, endpoint, { isLocal, apply, refuse });
    });
  }
}
