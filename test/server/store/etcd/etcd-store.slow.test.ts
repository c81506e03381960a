/** Tests the etcd engine against a real etcd. */
import { setTimeout as pass } from 'node:timers/promises';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { EtcdError, type Txn, type TxnResult } from '../../../../src/server/store/etcd/etcd.ts';
import type { EtcdStore, EtcdStoreOptions } from '../../../../src/server/store/etcd/etcd-store.ts';
import { Gateway } from '../../../../src/server/store/etcd/gateway.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { openEtcdStore } from '../../../support/etcd/etcd-store.ts';
import { freePort } from '../../../support/process/servers.ts';
import { describeStore } from '../conformance.ts';
import { atEnd } from '../../../support/process/program.ts';

describe.skipIf(!hasEtcd)(`the store on a real etcd${etcdSuffix}`, () => {
  let process: EtcdCluster;
  const gateway = new Gateway({});
  atEnd(() => gateway.close());
  let prefixes = 0;

  beforeAll(async () => {
    process = await EtcdCluster.start(1);
  });

  const open = async (settings: Partial<EtcdStoreOptions> = {}): Promise<EtcdStore> => {
    const store = await openEtcdStore({
      etcd: gateway,
      endpoints: [process.endpoint],
      prefix: `test-${++prefixes}/`,
      ...settings,
    });
    // Close the store after its test, because even an idle store reads the log ten times a second.
    onTestFinished(() => store.close());
    return store;
  };

  /** Opens several servers that share the same counters. */
  const openSeveral = (count: number, settings: Partial<EtcdStoreOptions> = {}): Promise<EtcdStore[]> => {
    const prefix = `test-${++prefixes}/`;
    return Promise.all(Array.from({ length: count }, () => open({ prefix, ...settings })));
  };

  const valueAt = async (store: EtcdStore, key: string): Promise<number> => (await store.read(key)).value;

  describeStore('etcd', async (limits) => {
    const store = await open({ limits });
    return { store, replicaId: store.replicaId, run: (work) => work, pass };
  });

  test('servers that share counters hold different slots, and a read at any server includes every acknowledged increment', async () => {
    const servers = await openSeveral(3);
    expect(new Set(servers.map(({ nodeId }) => nodeId))).toEqual(new Set(['node-1', 'node-2', 'node-3']));
    const keys = ['a', 'b', 'c'];
    const acknowledged = new Map(keys.map((key) => [key, 0]));
    await Promise.all(
      servers.flatMap((server, n) =>
        keys.map(async (key) => {
          for (let count = 0; count < 20; count++) {
            await server.increment([{ key, amount: n + 1 }]);
            const least = (acknowledged.get(key) ?? 0) + n + 1;
            acknowledged.set(key, least);
            expect(await valueAt(servers[(n + count) % 3] ?? server, key)).toBeGreaterThanOrEqual(least);
          }
        }),
      ),
    );
    for (const server of servers) expect(await valueAt(server, 'a')).toBe(20 * (1 + 2 + 3));
  });

  test('a request that is sent to all servers at once with one idempotency key counts once, and every server gives the same response', async () => {
    const servers = await openSeveral(3);
    for (let round = 0; round < 20; round++) {
      const idempotency = { id: `request-${round}`, fingerprint: 'the same' };
      const others = servers.map((server) => server.increment([{ key: 'likes', amount: 100 }]));
      const same = servers.map((server) => server.increment([{ key: 'likes', amount: 1 }], idempotency));
      const answers = await Promise.all(same);
      await Promise.all(others);
      expect(new Set(answers.map(({ nodeId, values }) => `${nodeId} ${values.join()}`)).size).toBe(1);
      const [{ nodeId, values } = {}] = answers;
      for (const server of servers) {
        expect(await server.increment([{ key: 'likes', amount: 1 }], idempotency)).toMatchObject({
          nodeId,
          values,
        });
      }
    }
    expect(await valueAt(servers[0] ?? (await open()), 'likes')).toBe(20 * (3 * 100 + 1));
  });

  test("increments count once even if etcd's responses are lost and transactions are duplicated, with frequent snapshots", async () => {
    /** Loses every third response, and sends every fifth transaction twice. */
    class Lossy extends Gateway {
      #count = 0;

      override async txn(endpoint: string, txn: Txn, timeoutMs: number): Promise<TxnResult> {
        const n = ++this.#count;
        const result = await super.txn(endpoint, txn, timeoutMs);
        if (n % 5 === 0) await super.txn(endpoint, txn, timeoutMs).catch(() => {});
        if (n % 3 === 0) throw new EtcdError('timeout', 'the answer is lost');
        return result;
      }
    }
    const lossy = new Lossy({});
    const servers = await openSeveral(2, { etcd: lossy, minLogBytes: 4000 });
    let expected = 0;
    for (let round = 0; round < 10; round++) {
      const work = servers.flatMap((server, n) =>
        ['a', 'b'].map((key) => {
          return server.increment([{ key, amount: 1 }], { id: `${n}-${key}-${round}`, fingerprint: key });
        }),
      );
      expected += 2;
      await Promise.all(work);
      for (const server of servers) expect(await valueAt(server, 'a')).toBe(expected);
    }
    expect(servers.some(({ statistics }) => statistics.answersRecovered > 0)).toBe(true);
  });

  test('the store uses another endpoint if one is unreachable', async () => {
    const nobody = `127.0.0.1:${await freePort()}`;
    const server = await open({ endpoints: [nobody, process.endpoint] });
    expect(await server.increment([{ key: 'likes', amount: 1 }])).toMatchObject({ values: [1] });
  });

  test('a batch can have 5,000 counters, and a merge can have more totals than fit into one etcd value', async () => {
    const server = await open({
      limits: { maxCounters: 10_000, maxNodes: 10_000, windowMs: 1000, maxIdempotencyRecords: 1 },
    });
    const increments = Array.from({ length: 5000 }, (_, n) => ({ key: `key-${n}`, amount: 1 }));
    expect((await server.increment(increments, { id: 'once', fingerprint: 'x' })).values).toHaveLength(5000);
    const totals = new Map(Array.from({ length: 7000 }, (_, n) => [`${'€'.repeat(80)}~${n}`, 1]));
    expect((await server.merge('wide', totals)).value).toBe(7000);
  });

  test.each([
    ['compacted', { range: 'x', revision: 1 }],
    ['invalid', { range: '' }],
    ['not_found', { put: 'x', value: '', lease: '12345' }],
  ] as const)('the gateway classifies the corresponding error of etcd as %s', async (code, operation) => {
    await gateway.txn(
      process.endpoint,
      { compare: [], success: [{ put: 'y', value: '1' }], failure: [] },
      5000,
    );
    const txn = { compare: [], success: [operation], failure: [] };
    const compacted = fetch(`http://${process.endpoint}/v3/kv/compaction`, {
      method: 'POST',
      body: '{"revision":"2"}',
    });
    await (await compacted).text();
    await expect(gateway.txn(process.endpoint, txn, 5000)).rejects.toMatchObject({ code });
  });
});
