/**
 * Runs a chaos test of servers on etcd: `npm run prove -- etcd [SECONDS] [SEED]`. The defaults are 60 s and a random
 * seed.
 *
 * Three etcd members and three servers run as processes and serve 64 clients. Meanwhile, members and servers are
 * killed, paused and cut off from each other, passwords change, and the quota fills up. etcd requires certificates and
 * logins, and its tokens expire quickly.
 *
 * Every read must include all increments that were acknowledged before it, and none that were never sent. A retry must
 * get the original response. At the end, and again after etcd is restored from a snapshot, every counter must be exact.
 * The program exits with 0 if all of this holds, and with 1 at the first violation.
 */
import { join } from 'node:path';
import { setTimeout as pass } from 'node:timers/promises';
import { streams } from '../../../../src/common/sim/random.ts';
import { EtcdAccess, rootFlags, securedArguments, securedWay } from '../../../support/etcd/etcd-access.ts';
import { EtcdCluster, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { Load, Violation } from '../../../support/http/load.ts';
import { endAll, temporaryDirectory } from '../../../support/process/program.ts';
import { Faults } from './faults.ts';
import { Figures } from './figures.ts';
import { FrontEnd } from './front-end.ts';
import { Watchdog } from './watchdog.ts';

const MEMBERS = 3;
const FRONT_ENDS = ['front end 1', 'front end 2', 'front end 3'];
const CLIENTS = 64;
const PROGRESS_MS = 5000;
/** How long the clients may wait for their last responses after all faults have ended. */
const RESPONSE_TIMEOUT_MS = 60_000;
/** The etcd flags that the manual recommends. */
const ETCD_ARGUMENTS = [
  '--auto-compaction-retention=1m',
  '--snapshot-count=10000',
  '--logger=zap',
  '--log-level=error',
];

/** Resolves like `work`, but rejects with a Violation whose message is `what` if that takes over `durationMs`. */
async function within<T>(work: Promise<T>, durationMs: number, what: string): Promise<T> {
  const giveUp = new AbortController();
  const late = pass(durationMs, undefined, { signal: giveUp.signal }).then(() => {
    throw new Violation(what);
  });
  try {
    return await Promise.race([work, late]);
  } finally {
    giveUp.abort();
    late.catch(() => {});
  }
}

/**
 * Restores etcd from a snapshot while the front ends keep running. Checks that increments made after the snapshot are
 * gone, and that the front ends continue from the restored counts.
 */
async function restore(etcd: EtcdCluster, frontEnds: readonly FrontEnd[]): Promise<void> {
  const snapshot = join(temporaryDirectory(), 'snapshot');
  const count = async (): Promise<Load> => {
    const load = new Load({
      name: 'later',
      clients: 16,
      targets: () => frontEnds,
      keys: ['later-1', 'later-2'],
    });
    await load.more(100);
    await load.end();
    return load;
  };
  await etcd.members[0]?.save(snapshot, rootFlags);
  await count();
  await Promise.all(etcd.members.map((member) => member.kill()));
  await Promise.all(etcd.members.map((member) => member.restore(snapshot)));
  // Count again with the same counters and idempotency keys.
  const again = await count();
  for (const frontEnd of frontEnds) await again.check(frontEnd);
}

async function chaos(etcd: EtcdCluster, durationMs: number, seed: number): Promise<string[]> {
  const access = new EtcdAccess(etcd.endpoints);
  await access.enable();
  const frontEnds = await Promise.all(
    FRONT_ENDS.map((name, member) => FrontEnd.open(name, etcd, access, member)),
  );
  const random = streams(seed);
  const figures = new Figures();
  const watchdog = new Watchdog(frontEnds, etcd, figures);
  const progress = setInterval(() => console.log(figures.progress()), PROGRESS_MS);
  const unwatch = figures.watchMachine();
  const load = new Load({ clients: CLIENTS, targets: () => frontEnds, random, figures });
  try {
    const work = Promise.all([load.work, watchdog.run(() => load.isOver)]);
    const faults = new Faults(etcd, access, frontEnds, figures, random('faults')).run(durationMs);
    // The clients only finish before the faults do if they have found a violation.
    await Promise.race([faults, work]);
    void load.end();
    await within(work, RESPONSE_TIMEOUT_MS, 'some requests get no response, although all faults have ended');
  } finally {
    clearInterval(progress);
    unwatch();
  }
  for (const frontEnd of frontEnds) await load.check(frontEnd);
  await restore(etcd, frontEnds);
  for (const frontEnd of frontEnds) await load.check(frontEnd);
  await Promise.all(frontEnds.map((frontEnd) => frontEnd.end()));
  const said = frontEnds.flatMap(({ name, said: lines }) =>
    [...lines].map(([line, count]) => `${name} said ${count} x ${line}`),
  );
  return [...figures.summary(), ...watchdog.summary(), ...said];
}

async function main(seconds = 60, seed = Math.floor(Math.random() * 2 ** 31)): Promise<void> {
  if (!hasEtcd) {
    console.error(
      'this needs etcd: install etcd-server (Debian) or https://github.com/etcd-io/etcd/releases',
    );
    process.exitCode = 1;
    return;
  }
  console.log(`seed ${seed}, ${seconds} s`);
  const etcd = await EtcdCluster.startWith(MEMBERS, [...ETCD_ARGUMENTS, ...securedArguments], securedWay);
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1));
  try {
    for (const line of await chaos(etcd, seconds * 1000, seed)) console.log(line);
    console.log(`VALID: each counter is exact (seed ${seed})`);
  } catch (error) {
    console.error(error);
    console.error(`INVALID: npm run prove -- etcd ${seconds} ${seed}`);
    process.exitCode = 1;
  } finally {
    await endAll();
  }
  process.exit();
}

const [seconds, seed] = process.argv.slice(2).map(Number);
void main(seconds, seed);
