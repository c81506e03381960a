/**
 * Measures what full servers cost without requests, and with one increment a second:
 * `npm run bench -- idle [NAME] [current|last]`. NAME selects the rows whose names contain it, as `cluster` or `keys` do.
 *
 * The figures are the sums over all processes, including etcd's. The bytes sent are those of the loopback device, so
 * nothing else may use it. This needs Linux.
 */
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { setTimeout as pass } from 'node:timers/promises';
import { EtcdCluster, hasEtcd } from '../support/etcd/etcd-cluster.ts';
import { requestText } from '../support/http/connection.ts';
import { serverOf } from '../support/process/last-release.ts';
import { endAll, finish } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { addVisitors, cluster, fill, metric, send, writtenBytes } from './counters.ts';
import { print, processorUs } from './measure.ts';

const [only = '', version] = process.argv.slice(2);
const settings = serverOf(version === 'last' ? 'last' : 'current');

const SECONDS = 20;
/** The time that the servers get to finish the snapshots and comparisons that filling them has caused. */
const SETTLE_MS = 20_000;

interface Deployment {
  readonly servers: readonly [ServerProcess, ...ServerProcess[]];
  readonly etcdPids?: readonly number[];
}

async function onEtcd(): Promise<Deployment> {
  const { endpoint, pids } = await EtcdCluster.start(1);
  const args = ['--port', '0', '--store', `etcd://${endpoint}/bench`];
  const start = (): Promise<ServerProcess> => startServer({ ...settings, isBare: true, args });
  return { servers: [await start(), await start()], etcdPids: pids };
}

const DEPLOYMENTS: Readonly<Record<string, () => Promise<Deployment>>> = {
  'one server': async () => ({ servers: [await startServer(settings)] }),
  cluster: async () => ({ servers: await cluster(settings) }),
  ...(hasEtcd && { etcd: onEtcd }),
};

const keyed = (): string =>
  requestText('POST', '/counter/incr/jobs', { 'idempotency-key': randomUUID() }, '{}');

/** Each function fills a server to one of its default limits. */
const CONTENTS: Readonly<Record<string, (server: ServerProcess) => Promise<void>>> = {
  empty: async () => {},
  counters: (server) => fill(server, 2_000_000 - 1, 4),
  visitors: (server) => addVisitors(server, 10_000_000),
  keys: (server) => send(server, 1_000_000, keyed, 256),
};

const sentBytes = (): number => Number(/\blo: *(\d+)/.exec(readFileSync('/proc/net/dev', 'utf8'))?.[1]);

/** Calls `request` once a second, and resolves with the costs per second, as text. */
async function costs(pids: readonly number[], request: () => unknown): Promise<string> {
  const written = (): number => pids.map(writtenBytes).reduce((sum, bytes) => sum + bytes, 0);
  const before = { written: written(), sent: sentBytes(), us: processorUs(pids) };
  for (let second = 0; second < SECONDS; second++) await Promise.all([request(), pass(1000)]);
  const thousands = (amount: number): string => (amount / 1000 / SECONDS).toFixed(1);
  return [
    `${thousands(written() - before.written)} kB written`,
    `${thousands(sentBytes() - before.sent)} kB sent`,
    `${thousands(processorUs(pids) - before.us)} ms of CPU`,
  ].join(', ');
}

async function main(): Promise<void> {
  for (const [where, deploy] of Object.entries(DEPLOYMENTS)) {
    for (const [what, fillUp] of Object.entries(CONTENTS)) {
      const name = `${where}, ${what}`;
      if (!name.includes(only)) continue;
      const { servers, etcdPids = [] } = await deploy();
      const [first] = servers;
      await first.increment('probe');
      await fillUp(first);
      const counters = await metric(first, 'counters');
      for (const server of servers) while ((await metric(server, 'counters')) < counters) await pass(1000);
      await pass(SETTLE_MS);
      const pids = [...servers.map(({ pid }) => pid), ...etcdPids];
      print(`${name}: each second without requests`, await costs(pids, () => {}));
      print('  with one increment', await costs(pids, () => first.increment('probe')));
      await endAll();
    }
  }
}

void finish(main());
