/**
 * Measures what remembering visitors costs, on a disk and on etcd:
 *
 * - `npm run bench -- visitors rate [NAME]` compares each kind of increment with the last release, or those with NAME.
 * - `npm run bench -- visitors scale [VISITORS]` fills a server, restarts it, and lets all its visitors expire at once.
 */
import { setTimeout as pass } from 'node:timers/promises';
import { HOUR_MS } from '../../src/common/runtime/clock.ts';
import { EtcdCluster, hasEtcd } from '../support/etcd/etcd-cluster.ts';
import { requestText } from '../support/http/connection.ts';
import { serverOf } from '../support/process/last-release.ts';
import { endAll, finish, run, temporaryDirectory } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { anyAmong, appendToLog, batch, load, megabytes, metric, probing, send } from './counters.ts';
import { inTurns, medians, print, ratio, round } from './measure.ts';

const BATCH = 1000;
const ROUNDS = 21;
const ROUND_MS = 500;
const STORES = hasEtcd ? (['disk', 'etcd'] as const) : (['disk'] as const);
type StoreKind = (typeof STORES)[number];

let serial = 0;
const post = (increments: readonly object[], headers = {}): string =>
  requestText('POST', '/counters/incr', headers, JSON.stringify({ increments }));
const visit = (): object => ({ key: `key-${serial % 1000}`, once: `job-${serial++}` });
const visits = (): string => post(Array.from({ length: BATCH }, visit));

/** Returns the settings of a server on a new store. */
async function settingsFor(store: StoreKind, ...more: readonly string[]) {
  const where =
    store === 'disk'
      ? ['--data-dir', temporaryDirectory()]
      : ['--store', `etcd://${(await EtcdCluster.start(1)).endpoint}/bench`];
  return { isBare: true, args: ['--port', '0', ...where, ...more] };
}

const KINDS: readonly (readonly [name: string, connections: readonly number[], (n: number) => string])[] = [
  ['batches with once', [2], visits],
  ['plain batches', [2], () => batch(0, BATCH)],
  ['one with once', [1, 64], () => post([visit()])],
  ['one with a key', [1, 64], () => post([{ key: 'a' }], { 'idempotency-key': `order-${serial++}` })],
  ['one plain', [1, 64], anyAmong(1000)],
  ['a view with once', [1, 64], () => requestText('GET', `/views/views%2Fa.svg?once=${serial++}`)],
];

async function compareRates(store: StoreKind, only: string): Promise<void> {
  for (const [name, concurrencies, request] of KINDS) {
    if (!name.includes(only)) continue;
    const servers: ServerProcess[] = [];
    for (const version of ['current', 'last'] as const) {
      const settings = await settingsFor(store, '--count-views', 'views/');
      servers.push(await startServer({ ...settings, ...serverOf(version) }));
    }
    for (const connections of concurrencies) {
      const measures = servers.map((server) => () => load(server, connections, ROUND_MS, request));
      await inTurns(4, measures);
      const [current = [], last = []] = await inTurns(ROUNDS, measures);
      const figure = `${round(medians(current).perSecond)}/s, ${ratio(current, last).toFixed(2)} of the last release`;
      print(`${store}: ${name}, ${connections} at once`, figure);
    }
    await endAll();
  }
}

/** Adds visitors in batches over two connections. */
const fill = (server: ServerProcess, visitors: number): Promise<void> =>
  send(server, visitors / BATCH, visits, 2);

/** With `--once-days 1`, the visitors of the first hour expire at this time on the log's clock. */
const EXPIRY_MS = 25 * HOUR_MS;
/** How long the restarted server on a disk runs before its visitors expire. */
const GRACE_MS = 5000;
/** Lets the clock of a server jump ahead at SIGUSR2. A server on a disk would take that for a pause, and ignore it. */
const JUMP = `let ahead = 0; const now = performance.now.bind(performance);
  performance.now = () => now() + ahead; process.on('SIGUSR2', () => (ahead = ${EXPIRY_MS}));`;

async function measureScale(store: StoreKind, visitors: number): Promise<void> {
  const dataDir = temporaryDirectory();
  const flags = ['--max-visitors', String(visitors), '--once-days', '1'];
  const env = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(JUMP)}` };
  const settings =
    store === 'disk' ? { dataDir, args: flags } : { ...(await settingsFor(store, ...flags)), env };
  const first = await startServer(settings);
  const emptyMb = megabytes(first, 'VmRSS');
  await probing(`${store}: adding ${round(visitors)} visitors`, first, fill(first, visitors));
  if (store === 'disk') {
    const url = `http://127.0.0.1:${first.port}/backup`;
    await probing('  a backup', first, run('curl', ['-sf', '-o', '/dev/null', url]));
  }
  const stopMs = performance.now();
  await first.kill('SIGTERM');
  print('  a stop', `${round(performance.now() - stopMs)} ms`);
  if (store === 'disk') appendToLog(first, [{ timeMs: EXPIRY_MS - GRACE_MS }]);

  const second = await first.restart();
  const bytes = ((megabytes(second, 'VmRSS') - emptyMb) * 1_024_000) / visitors;
  print('  a start', `${round(second.startMs)} ms, ${bytes.toFixed(1)} bytes for each visitor`);
  if ((await metric(second, 'visitors')) !== visitors) throw new Error('the restart has lost visitors');
  const expire = async (): Promise<void> => {
    if (store === 'etcd') second.signal('SIGUSR2');
    while ((await metric(second, 'visitors')) > 0) await pass(100);
    await fill(second, visitors / 10);
  };
  await probing('  all expire, and a tenth as many arrive', second, expire());
  await endAll();
}

async function main(part = 'rate', argument?: string): Promise<void> {
  for (const store of STORES) {
    if (part === 'rate') await compareRates(store, argument ?? '');
    else await measureScale(store, Number(argument ?? 10_000_000));
  }
}

void finish(main(...process.argv.slice(2)));
