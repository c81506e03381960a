/**
 * Compares the store on a three-member etcd with other designs, in alternating rounds of one run:
 * `npm run bench -- etcd`. Arguments such as `growth` select the parts to measure. A number sets how many counters the
 * part `growth` creates, which is a million by default.
 */
import type { Txn, TxnResult } from '../../src/server/store/etcd/etcd.ts';
import { Gateway } from '../../src/server/store/etcd/gateway.ts';
import { EtcdCluster, hasEtcd } from '../support/etcd/etcd-cluster.ts';
import { atEnd, finish } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { increment, load } from './counters.ts';
import { FRONT_END, FrontEnd, anyOf, openStore, runFrontEnd, together } from './etcd-front-end.ts';
import { type Figures, closedLoop, compare, median, print, processorUs, round } from './measure.ts';
import { RedisConnection, hasRedis, startRedisPair } from './redis.ts';

/** These flags give etcd enough space for a million counters, and for the writes during the measurement. */
const ETCD_FLAGS = [
  '--quota-backend-bytes',
  String(8 * 2 ** 30),
  '--auto-compaction-retention',
  '1m',
  '--snapshot-count',
  '10000',
];
const COUNTERS = 100;
const ROUNDS = 3;
const ROUND_MS = 2000;
/** The timeout of a transaction. It is long, because many transactions queue up in etcd. */
const TIMEOUT_MS = 30_000;

/** A gateway that counts the transactions that it sends. */
class CountingGateway extends Gateway {
  txns = 0;

  override txn(endpoint: string, txn: Txn, timeoutMs: number): Promise<TxnResult> {
    this.txns++;
    return super.txn(endpoint, txn, timeoutMs);
  }
}

const gateway = new CountingGateway({});

/** The length of a round for the naive design, in which one request takes seconds if a thousand are waiting. */
const SWAP_ROUND_MS = 4000;
/** The number of Redis connections for the clients that combine their waiting increments into batches. */
const BATCHING_CONNECTIONS = 4;

/** Measures increments directly on the store, without HTTP, and compares them with other designs on etcd and Redis. */
async function increments({ endpoints, pids }: EtcdCluster): Promise<void> {
  const store = await openStore(gateway, endpoints, 'increments/');
  const redis = await startRedisPair();
  for (const atOnce of [64, 1000]) {
    const connections = await Promise.all(
      Array.from({ length: atOnce }, () => RedisConnection.open(redis.port)),
    );
    const onEtcd = { atOnce, durationMs: ROUND_MS, pids };
    const onRedis = { ...onEtcd, pids: redis.pids };
    const swapAt = (n: number): Promise<number> =>
      swap(endpoints[n % endpoints.length] ?? '', `swap/${anyOf(COUNTERS)}`);
    await compare(ROUNDS, {
      [`${atOnce} at once: g-counter on etcd`]: () =>
        closedLoop({ ...onEtcd, request: () => store.increment([{ key: anyOf(COUNTERS), amount: 1 }]) }),
      'one swap per increment on etcd': () =>
        closedLoop({ ...onEtcd, durationMs: SWAP_ROUND_MS, request: swapAt }),
      'Redis, INCR and WAIT 1 per request': () =>
        closedLoop({ ...onRedis, request: (_, client) => connections[client]?.increment(anyOf(COUNTERS)) }),
      'Redis, one WAIT 1 for all that wait': () =>
        closedLoop({
          ...onRedis,
          request: (n) => connections[n % BATCHING_CONNECTIONS]?.increment(anyOf(COUNTERS)),
        }),
    });
    for (const connection of connections) connection.close();
  }
}

/** The naive design: reads a counter, writes the value plus one with a compare-and-swap, and retries on a conflict. */
async function swap(endpoint: string, key: string): Promise<number> {
  for (;;) {
    const read: Txn = { compare: [], success: [{ range: key }], failure: [] };
    const before = (await gateway.txn(endpoint, read, TIMEOUT_MS)).results[0]?.found[0];
    const value = Number(before?.value ?? 0) + 1;
    const write: Txn = {
      compare: [{ key, modRevision: before?.modRevision ?? 0 }],
      success: [{ put: key, value: String(value) }],
      failure: [],
    };
    if ((await gateway.txn(endpoint, write, TIMEOUT_MS)).succeeded) return value;
  }
}

/** Measures linearizable reads directly on the store. */
async function reads({ endpoints, pids }: EtcdCluster): Promise<void> {
  await fill(endpoints, 'reads/', COUNTERS);
  const store = await openStore(gateway, endpoints, 'reads/');
  const read = (atOnce: number, key: () => string): Promise<Figures> =>
    closedLoop({ atOnce, durationMs: ROUND_MS / 2, pids, request: () => store.read(key()) });
  const readsPerTxn: number[] = [];
  await compare(ROUNDS, {
    '64 reads at once': () => read(64, () => anyOf(COUNTERS)),
    '1000 reads of one counter at once': async () => {
      const txnsBefore = gateway.txns;
      const figures = await read(1000, () => 'key-0');
      readsPerTxn.push(figures.requests / (gateway.txns - txnsBefore));
      return figures;
    },
  });
  print('  reads of one counter per transaction of etcd', round(median(readsPerTxn)));
}

/** Compares a server on etcd with a server on its own disk, over HTTP. */
async function http({ endpoints, pids }: EtcdCluster): Promise<void> {
  const store = `etcd://${endpoints.join()}/http`;
  const onEtcd = await startServer({ isBare: true, args: ['--port', '0', '--store', store] });
  const onDisk = await startServer();
  /** In these figures, the CPU time that is printed as "here" is the server's, not the client's. */
  const run = async (server: ServerProcess, connections: number): Promise<Figures> => {
    const beforeUs = processorUs(pids);
    const figures = await load(server, connections, ROUND_MS, () => increment(anyOf(COUNTERS)));
    const engineUs = (processorUs(pids) - beforeUs) / figures.requests;
    return { ...figures, engineUs, ownUs: figures.engineUs };
  };
  for (const connections of [64, 1000]) {
    await compare(ROUNDS, {
      [`HTTP, ${connections} connections: on etcd`]: () => run(onEtcd, connections),
      [`HTTP, ${connections} connections: on the disk`]: () => run(onDisk, connections),
    });
  }
  await onEtcd.kill('SIGTERM');
  await onDisk.kill('SIGTERM');
}

/** Measures how the cost of increments changes with more counters, and with more counters in each request. */
async function growth({ endpoints, pids }: EtcdCluster, counters: number): Promise<void> {
  const startMs = performance.now();
  await fill(endpoints, 'growth/', counters);
  print(`${round(counters)} counters are put in`, `${round((performance.now() - startMs) / 1000)} s`);
  const frontEnd = await FrontEnd.start('growth/', endpoints);
  const among =
    (all: number, atOnce = 1000, batch = 1) =>
    (): Promise<Figures> =>
      together([frontEnd], { counters: all, atOnce, batch, durationMs: ROUND_MS / 3 }, pids);
  // These cases get more rounds, because they differ little, and a snapshot of a million counters slows down whichever
  // round it falls into.
  await compare(4 * ROUNDS, {
    'one front end, one counter': among(1),
    '100 counters': among(100),
    '10,000 counters': among(10_000),
    [`${round(counters)} counters`]: among(counters),
    'requests of 60 counters each, of 100': among(100, 64, 60),
  });
}

/** Creates the given number of counters by incrementing each once. */
async function fill(endpoints: readonly string[], prefix: string, counters: number): Promise<void> {
  const store = await openStore(gateway, endpoints, prefix);
  for (let from = 0; from < counters; from += FILLED_AT_ONCE) {
    const length = Math.min(FILLED_AT_ONCE, counters - from);
    await store.increment(Array.from({ length }, (_, n) => ({ key: `key-${from + n}`, amount: 1 })));
  }
  await store.close();
}

const FILLED_AT_ONCE = 10_000;

const PARTS: Record<string, (cluster: EtcdCluster, counters: number) => Promise<void>> = {
  increments,
  reads,
  http,
  growth,
};

async function main(wanted: readonly string[]): Promise<void> {
  if (!hasEtcd || !hasRedis)
    throw new Error('this takes etcd and Redis: apt-get install etcd-server redis-server');
  const names = wanted.filter((word) => word in PARTS);
  const counters = Number(wanted.find((word) => !(word in PARTS)) ?? 1_000_000);
  const cluster = await EtcdCluster.start(3, ...ETCD_FLAGS);
  atEnd(() => gateway.close());
  for (const [name, measure] of Object.entries(PARTS)) {
    if (names.length === 0 || names.includes(name)) await measure(cluster, counters);
  }
}

const [, , role, prefix = '', ...endpoints] = process.argv;
void (role === FRONT_END ? runFrontEnd(prefix, endpoints) : finish(main(process.argv.slice(2))));
