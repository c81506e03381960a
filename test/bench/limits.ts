/**
 * Measures the costs of a server at its limits, and its behavior beyond them:
 * `npm run bench -- limits [PART] [CHECKOUT]`. The parts are `cost`, `overload`, `memory` and `throughput`. The last
 * compares this version with the build in CHECKOUT.
 */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as pass } from 'node:timers/promises';
import { Connection, requestText } from '../support/http/connection.ts';
import { eventually } from '../support/eventually.ts';
import { endAll, finish } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { anyAmong, batch, cluster, fill, load, megabytes, metric, send } from './counters.ts';
import { type Figures, inTurns, median, print, ratio, ratios, round } from './measure.ts';

const [part = 'all', checkout] = process.argv.slice(2);
const ROUNDS = 7;
const CONNECTIONS = 64;

type Requests = (n: number) => string;

let serial = 0;
const post = (path: string, body: object, headers = {}): string =>
  requestText('POST', path, headers, JSON.stringify(body));
const keyed: Requests = () => post('/counter/incr/a', {}, { 'idempotency-key': `order-${serial++}` });
const numbered: Requests = () =>
  post('/counter/incr/a', {}, { 'idempotency-key': `client;n=${++serial};done=0` });
const visitor = () => ({ key: `post-${serial % 10_000}`, once: `visitor-${serial++}` });
const visit: Requests = () => post('/counters/incr', { increments: [visitor()] });
const visits: Requests = () => post('/counters/incr', { increments: Array.from({ length: 1000 }, visitor) });

/** Prints the CPU time that a request takes on the server `full`, as a multiple of the time on an empty server. */
async function beside(
  what: string,
  full: ServerProcess,
  request: Requests,
  atEmpty = request,
): Promise<void> {
  const empty = await startServer();
  const measures = [
    () => load(full, CONNECTIONS, 1000, request),
    () => load(empty, CONNECTIONS, 1000, atEmpty),
  ];
  await inTurns(2, measures);
  const [ofFull = [], ofEmpty = []] = (await inTurns(ROUNDS, measures)).map(costs);
  print(
    what,
    `${median(ratios(ofFull, ofEmpty)).toFixed(2)} (${round(median(ofFull))} us, ${round(median(ofEmpty))} us)`,
  );
  await endAll();
}

const costs = (rounds: readonly Figures[]): number[] => rounds.map(({ engineUs }) => engineUs);

/** Starts a server without peers whose counters have three totals each. */
async function withThreeTotals(counters: number): Promise<ServerProcess> {
  let server = await startServer();
  for (let total = 1; total <= 3; total++) {
    await fill(server, counters);
    await server.kill('SIGTERM');
    // A server of a cluster that finds no peer counts under a new replica id.
    server = await server.restart({ args: ['--cluster', 'bench'] });
  }
  return server;
}

async function cost(): Promise<void> {
  console.log('An increment costs, of one at an empty server (at most 1.5):');
  for (const [what, request] of Object.entries({ 'idempotency keys': keyed, 'numbered keys': numbered })) {
    const expiring = await startServer({ args: ['--idempotency-window-s', '10'] });
    await load(expiring, CONNECTIONS, 20_000, request);
    await beside(`  while ${what} expire`, expiring, request);
  }
  const visited = await startServer();
  await send(visited, 9000, visits);
  // Restarts the server, because V8 has optimized its code for the long requests that have filled it.
  await visited.kill('SIGTERM');
  await beside('  at 90% of --max-visitors, on 10,000 counters', await visited.restart(), visit);
  const crowded = await startServer();
  await fill(crowded, 2_000_000);
  await crowded.kill('SIGTERM');
  await beside('  at --max-counters', await crowded.restart(), anyAmong(2_000_000), anyAmong(100));
  await beside(
    '  among 200,000 counters with three totals',
    await withThreeTotals(200_000),
    anyAmong(200_000),
    anyAmong(100),
  );
  const wide = await startServer();
  const nodes = new Map(Array.from({ length: 999 }, (_, n) => [`node-${n + 2}`, 1]));
  for (let n = 0; n < 100; n++) await wide.merge(`key-${n}`, nodes);
  await beside('  at --max-nodes', wide, anyAmong(100));
}

async function throughput(): Promise<void> {
  if (checkout === undefined) return;
  const servers = [
    await startServer(),
    await startServer({ launcher: join(checkout, 'bin/g-counter-server') }),
  ];
  for (const [what, request] of Object.entries({
    one: anyAmong(100),
    100: (n: number) => batch((n % 100) * 100, 100),
  })) {
    const measures = servers.map((server) => () => load(server, CONNECTIONS, 1000, request));
    await inTurns(2, measures);
    const [ours = [], theirs = []] = await inTurns(3 * ROUNDS, measures);
    print(`throughput, of the other version's, ${what} a request`, ratio(ours, theirs).toFixed(2));
    print('  per second of the processor', median(ratios(costs(theirs), costs(ours))).toFixed(2));
  }
  await endAll();
}

/** Sends one of three servers ten times as many batches as it can handle, without slowing down when it refuses them. */
async function overload(): Promise<void> {
  const [seconds, request] = [15, batch(0, 2000)];
  const servers = await cluster();
  const [server] = servers;
  const capacity = await load(server, 16, 3000, () => request);
  const before = (await server.read('key-0')).value;
  const statuses = new Map<number, number>();
  const idle: Connection[] = [];
  let pending = 0;
  const offer = async (): Promise<void> => {
    pending++;
    const connection = idle.pop() ?? (await Connection.open(server.port));
    const { status } = await connection.ask(request);
    statuses.set(status, (statuses.get(status) ?? 0) + 1);
    idle.push(connection);
    pending--;
  };
  const startMs = performance.now();
  const elapsed = (): number => (performance.now() - startMs) / 1000;
  const probes = (async () => {
    let longestMs = 0;
    for (; elapsed() < seconds; await pass(100)) {
      const askedMs = performance.now();
      const connection = await Connection.open(server.port);
      await connection.ask(requestText('GET', '/'));
      connection.close();
      longestMs = Math.max(longestMs, performance.now() - askedMs);
    }
    return longestMs;
  })();
  const offers: Promise<void>[] = [];
  for (; elapsed() < seconds; await pass(5)) {
    const due = 10 * capacity.perSecond * elapsed();
    // Limits the pending requests, so that this process does not open ever more connections if it falls behind.
    for (let more = Math.min(due - offers.length, 2000 - pending); more > 0; more--) offers.push(offer());
  }
  await Promise.all(offers);
  const acknowledged = statuses.get(200) ?? 0;
  print(
    'batches of 2,000 per second: capacity, offered, acknowledged',
    [capacity.perSecond, offers.length / seconds, acknowledged / seconds].map(round).join(', '),
  );
  print('  statuses', [...statuses].map(([status, count]) => `${status}: ${count}`).join(', '));
  print('  longest GET / on a new connection (1,000 ms)', `${round(await probes)} ms`);
  print('  most memory', `${round(megabytes(server, 'VmHWM'))} MB`);
  print(
    '  peers declared unreachable',
    `${servers.flatMap(({ lines }) => lines).filter((line) => line.includes('does not answer')).length}`,
  );
  for (const each of servers) {
    await eventually(async () => {
      const counted = (await each.read('key-0')).value - before;
      if (counted !== acknowledged) throw new Error(`${acknowledged} were acknowledged, ${counted} counted`);
    });
  }
  print('  acknowledged, and counted at all three servers', round(acknowledged));
  for (const connection of idle) connection.close();
  await endAll();
}

/**
 * Fills one server to all of its default limits, with the heap size of deploy/kubernetes.yaml, and prints its peak
 * memory.
 */
async function memory(): Promise<void> {
  const stopped = await withThreeTotals(2_000_000);
  await stopped.kill('SIGTERM');
  const server = await stopped.restart({ env: { NODE_OPTIONS: '--max-old-space-size=1536' } });
  const show = (what: string): void => print(what, `${round(megabytes(server, 'VmHWM'))} MB`);
  show('most memory with 2,000,000 counters of three totals');
  await fill(server, 2_000_000);
  show('  after an increment of each');
  await send(server, 10_000, () =>
    post('/counters/incr', {
      increments: Array.from({ length: 1000 }, () => ({
        key: `key-${serial % 10_000}`,
        once: `${serial++}`,
      })),
    }),
  );
  show(`  and ${round(await metric(server, 'visitors'))} visitors`);
  await send(server, 1_000_000, () => post('/counter/incr/key-0', {}, { 'idempotency-key': randomUUID() }));
  show(`  and ${round(await metric(server, 'idempotency_keys'))} idempotency keys`);
}

async function main(): Promise<void> {
  for (const [name, measure] of Object.entries({ cost, throughput, overload, memory })) {
    if (part === 'all' || part === name) await measure();
  }
}

void finish(main());
