/** Runs servers on the model of etcd in virtual time, and lets a test drop their transactions or the responses. */
import { pause } from '../../../src/common/runtime/clock.ts';
import { asError } from '../../../src/common/runtime/error.ts';
import { streams } from '../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { EtcdModel } from '../../../src/server/simulation/etcd/model.ts';
import { EtcdStore, type EtcdStoreOptions } from '../../../src/server/store/etcd/etcd-store.ts';
import { EtcdError, type KeyValue, type Txn } from '../../../src/server/store/etcd/etcd.ts';
import type { StoreLimits } from '../../../src/server/store/store.ts';
import { ignorePauses } from '../../../src/server/store/pauses.ts';
import { modelEtcd } from './etcd-under-test.ts';
import { StoreClient } from '../../server/store/store-client.ts';

export const LIMITS: StoreLimits = {
  maxCounters: 100_000,
  maxNodes: 100,
  windowMs: 600_000,
  maxIdempotencyRecords: 1000,
};

/**
 * Decides what happens to a transaction:
 *
 * - `whole`: it works normally.
 * - `no request`: it is lost before it reaches etcd.
 * - `no answer`: it is executed, but its response is lost.
 * - `slow answer`: it is executed, and its response takes `EtcdSite.slowMs`.
 * - `refused`: etcd rejects it with a definite error.
 */
export type Fate = (txn: Txn) => 'whole' | 'no request' | 'no answer' | 'slow answer' | 'refused';

export interface SiteServer {
  readonly store: EtcdStore;
  readonly client: StoreClient;
  /** The server's log lines, including the error that stopped it, if any. */
  readonly said: string[];
  fate: Fate;
}

export class EtcdSite {
  readonly clock = new VirtualClock();
  readonly model = new EtcdModel({ nowMs: () => this.clock.nowMs() });
  /** How long a slow response takes. */
  slowMs = 500;
  readonly #streams = streams(1);
  #servers = 0;

  async open(settings: Partial<EtcdStoreOptions> = {}, fate: Fate = () => 'whole'): Promise<SiteServer> {
    const { clock } = this;
    const said: string[] = [];
    const server = { said, fate };
    const opened = EtcdStore.open({
      etcd: {
        ...modelEtcd(this.model),
        txn: async (_, txn) => {
          await pause(clock, 1);
          const chosen = server.fate(txn);
          if (chosen === 'refused') throw new EtcdError('invalid', chosen);
          const result = chosen === 'no request' ? undefined : this.#txn(txn);
          if (result === undefined || chosen === 'no answer') throw new EtcdError('timeout', chosen);
          if (chosen === 'slow answer') await pause(clock, this.slowMs);
          return result;
        },
      },
      endpoints: ['model'],
      prefix: '',
      timeoutMs: 1000,
      nodeId: undefined,
      at: 'here:8080',
      limits: LIMITS,
      clock,
      pauses: ignorePauses(clock),
      random: this.#streams(`server ${this.#servers++}`),
      afterThisTurn: (task) => void clock.after(0, task),
      info: (text) => said.push(text),
      warn: (text) => said.push(text),
      onFailure: (error) => said.push(`stopped: ${asError(error).message}`),
      onCommit: () => {},
      onRead: () => {},
      ...settings,
    });
    const store = await clock.run(opened);
    const client = new StoreClient({ store, run: (work) => clock.run(work), pass: (ms) => this.pass(ms) });
    return Object.assign(server, { store, client });
  }

  pass(durationMs: number): Promise<void> {
    return this.clock.run(pause(this.clock, durationMs));
  }

  /** Writes keys directly to etcd. A value of undefined deletes the key. */
  put(values: Readonly<Record<string, string | undefined>>): void {
    for (const [key, value] of Object.entries(values)) {
      this.#txn({
        compare: [],
        success: [value === undefined ? { delete: key } : { put: key, value }],
        failure: [],
      });
    }
  }

  /** Returns all keys in a folder, such as `log`, with their values. */
  all(folder: string): readonly KeyValue[] {
    return this.model.range({ range: `${folder}/`, rangeEnd: `${folder}0` }).found;
  }

  #txn(txn: Txn): ReturnType<EtcdModel['txn']> {
    this.model.expireLeases();
    // A member may answer serializable reads from an old state. Always do so, to expose a server that relies on them.
    const isLocal =
      txn.success.length > 0 && txn.success.every((each) => 'range' in each && each.serializable);
    return isLocal ? this.model.staleTxn(txn, Math.max(1, this.model.revision - 1)) : this.model.txn(txn);
  }
}

/** Whether a transaction appends to the log. */
export const appends = ({ success }: Txn): boolean =>
  success.some((each) => 'put' in each && each.put.startsWith('log/'));

/** Returns a fate that lets transactions through until the next append. That gets `first`, and all later ones `later`. */
export function fromNextAppend(first: ReturnType<Fate>, later: Fate): Fate {
  let hasAppended = false;
  return (txn) => {
    if (hasAppended) return later(txn);
    hasAppended = appends(txn);
    return hasAppended ? first : 'whole';
  };
}
