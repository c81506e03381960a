/**
 * Measures the overhead of a cluster, compared with a single server in the same run: `npm run bench -- cluster`. The
 * three servers and the client share one machine. Traffic is measured in a separate network namespace, if the machine
 * allows that.
 */
import { spawn, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { setTimeout as pass } from 'node:timers/promises';
import { eventually } from '../support/eventually.ts';
import { endAll, finish } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { addressOf, together } from '../support/process/servers.ts';
import { anyAmong, fill, load } from './counters.ts';
import { type Figures, inTurns, latencies, median, medians, print, rates, ratios, round } from './measure.ts';

const ROUNDS = 5;
const ROUND_MS = 3000;
const CONNECTIONS = 64;
const INCREMENTS = 200;
const IDLE_MS = 30_000;

const startPeer = (nodeId: string, peers: readonly ServerProcess[]): Promise<ServerProcess> => {
  const known = peers.length === 0 ? [] : ['--peers', peers.map(addressOf).join()];
  return startServer({
    args: ['--node-id', nodeId, '--discovery-port', '7999', ...known],
    env: { DISABLE_DISCOVERY: '0' },
  });
};

async function startThree(): Promise<ServerProcess[]> {
  const servers: ServerProcess[] = [];
  for (const nodeId of ['a', 'b', 'c']) servers.push(await startPeer(nodeId, servers));
  await together(servers);
  return servers;
}

async function throughput(): Promise<void> {
  const alone = await startServer();
  const servers = await startThree();
  const [first = alone] = servers;
  const run = (server: ServerProcess, durationMs = ROUND_MS): Promise<Figures> =>
    load(server, CONNECTIONS, durationMs, anyAmong(100));
  await run(alone, 1000);
  await run(first, 1000);
  const rounds = await inTurns(ROUNDS, [() => run(alone), () => run(first)]);
  const [ofAlone = [], ofFirst = []] = rounds.map(rates);
  print('increments per second, alone', round(median(ofAlone)));
  print('increments per second, with two peers', round(median(ofFirst)));
  const shares = ratios(ofFirst, ofAlone);
  const all = shares.map((share) => share.toFixed(2)).join(' ');
  print('  share of it (at least 0.8)', `${median(shares).toFixed(2)} (${all})`);
  await alone.kill('SIGTERM');
  await propagation(servers);
  await endAll();
}

/** Measures how long it takes until an increment is visible on all other servers. */
async function propagation([first, ...others]: readonly ServerProcess[]): Promise<void> {
  if (first === undefined) return;
  const timesMs: number[] = [];
  for (let count = 1; count <= INCREMENTS; count++) {
    const askedMs = performance.now();
    await first.increment('propagated');
    for (const other of others) while ((await other.read('propagated')).value !== count);
    timesMs.push(performance.now() - askedMs);
    await pass(Math.random() * 50);
  }
  const { p50Ms, p99Ms } = latencies(timesMs);
  print('all peers show an increment after (median below 100 ms)', `${p50Ms.toFixed(0)} ms`);
  print('  p99', `${p99Ms.toFixed(0)} ms`);
}

/** Returns the number of bytes that have passed through the loopback device, including headers. */
function loopbackBytes(): number {
  const [, bytes = 'NaN'] = /\blo:\s*(\d+)/.exec(readFileSync('/proc/net/dev', 'utf8')) ?? [];
  return Number(bytes);
}

/**
 * Measures the traffic of an idle cluster. This runs in its own network namespace, so that no other traffic is counted.
 */
async function idle(counters: number): Promise<void> {
  const servers = await startThree();
  const [first] = servers;
  if (first !== undefined) await fill(first, counters);
  for (const server of servers) {
    await eventually(async () => {
      if (counters > 0 && (await server.read(`key-${counters - 1}`)).value !== 1)
        throw new Error('it is late');
    });
  }
  await pass(10_000);
  const before = loopbackBytes();
  await pass(IDLE_MS);
  // Each byte counts twice, because one server sends it and another receives it.
  const perServer = (2 * (loopbackBytes() - before)) / servers.length / (IDLE_MS / 1000);
  print(
    `idle, ${round(counters)} counters: sent and received per server (below 2,000)`,
    `${round(perServer)} bytes/s`,
  );
}

/** Measures how an empty server joins a busy server that has a million counters. */
async function joining(): Promise<void> {
  const counters = 1_000_000;
  const full = await startPeer('full', []);
  await fill(full, counters);
  const work = (durationMs: number): Promise<Figures> => load(full, 4, durationMs, anyAmong(counters));
  const before = await work(5000);
  // As a baseline, measures next to a process that uses as much CPU as a second server would, but sends no requests.
  const neighbour = spawn(process.execPath, ['-e', 'for (;;);']);
  const beside = await work(5000);
  neighbour.kill();
  const startedMs = performance.now();
  const joined = await startPeer('joining', [full]);
  const during: Figures[] = [];
  do during.push(await work(1000));
  while (!(await joined.get('/health')).body.includes(`"counters":${counters}`));
  print(
    'a server joins one with 1,000,000 counters within',
    `${((performance.now() - startedMs) / 1000).toFixed(1)} s`,
  );
  print(
    '  increments there meanwhile: p99',
    `${medians(during).p99Ms.toFixed(1)} ms; alone ${before.p99Ms.toFixed(1)} ms, beside a process that only computes ${beside.p99Ms.toFixed(1)} ms`,
  );
  await endAll();
}

async function main([mode, counters]: string[]): Promise<void> {
  if (mode === 'idle') return idle(Number(counters));
  await throughput();
  await joining();
  for (const count of [0, 100_000]) {
    const program = `ip link set lo up && exec "$0" "$1" idle ${count}`;
    const args = ['-rn', 'sh', '-c', program, process.execPath, process.argv[1] ?? ''];
    const { status } = spawnSync('unshare', args, { stdio: 'inherit' });
    if (status !== 0) print('idle traffic', 'not measured: this machine gives no network of its own');
  }
}

void finish(main(process.argv.slice(2)));
