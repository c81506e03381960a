/** The HTTP requests and loads with which the benchmarks measure a server. */
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pass } from 'node:timers/promises';
import { encodeFrame } from '../../src/server/store/disk/frame.ts';
import { encodeRecord, type LogRecord } from '../../src/server/store/disk/record.ts';
import { Connection, requestText } from '../support/http/connection.ts';
import { type ServerProcess, type Settings, startServer } from '../support/process/server-process.ts';
import { type Figures, closedLoop, latencies, print, round } from './measure.ts';

/**
 * Sends requests on the given number of connections. Each connection sends its next request when it has the last
 * response.
 */
export async function load(
  { port, pid }: ServerProcess,
  connections: number,
  durationMs: number,
  request: (n: number) => string,
): Promise<Figures> {
  const all = await Promise.all(Array.from({ length: connections }, () => Connection.open(port)));
  const figures = await closedLoop({
    atOnce: connections,
    durationMs,
    pids: [pid],
    request: async (n, client) => ask(all[client], request(n)),
  });
  for (const connection of all) connection.close();
  return figures;
}

async function ask(connection: Connection | undefined, request: string): Promise<void> {
  const answer = await connection?.ask(request);
  if (answer?.status !== 200) throw new Error(`status ${answer?.status}: ${answer?.body}`);
}

export const increment = (key: string): string =>
  requestText('POST', `/counter/incr/${key}`, {}, '{"amount":1}');

/** Returns a generator of increments that visits the given number of counters in an order that defeats CPU caches. */
export const anyAmong =
  (counters: number) =>
  (n: number): string =>
    increment(`key-${(n * 611_953) % counters}`);

/** Returns a batch request that increments `count` consecutive counters, starting at the number `first`. */
export function batch(first: number, count: number): string {
  const increments = Array.from({ length: count }, (_, n) => ({ key: `key-${first + n}` }));
  return requestText('POST', '/counters/incr', {}, JSON.stringify({ increments }));
}

/** Sends `count` requests, which must all succeed. */
export async function send(
  { port }: ServerProcess,
  count: number,
  request: (n: number) => string,
  connections = 64,
): Promise<void> {
  let next = 0;
  const drive = async (): Promise<void> => {
    const connection = await Connection.open(port);
    while (next < count) await ask(connection, request(next++));
    connection.close();
  };
  await Promise.all(Array.from({ length: connections }, drive));
}

const BATCH = 1000;

/** Creates the counters key-0, key-1 and so on, by incrementing each once. */
export const fill = (server: ServerProcess, counters: number, connections?: number): Promise<void> =>
  send(
    server,
    Math.ceil(counters / BATCH),
    (n) => batch(n * BATCH, Math.min(BATCH, counters - n * BATCH)),
    connections,
  );

/** Adds visitors to the counter `jobs`. Their ids are the numbers from `first` on, and `count` is a multiple of 1,000. */
export function addVisitors(server: ServerProcess, count: number, first = 0): Promise<void> {
  const request = (n: number): string => {
    const from = first + n * BATCH;
    const increments = Array.from({ length: BATCH }, (_, at) => ({ key: 'jobs', once: `${from + at}` }));
    return requestText('POST', '/counters/incr', {}, JSON.stringify({ increments }));
  };
  return send(server, count / BATCH, request, 2);
}

/** Starts a cluster of three servers. */
export async function cluster(
  settings: Settings = {},
): Promise<[ServerProcess, ServerProcess, ServerProcess]> {
  const start = (n: number, ...peers: ServerProcess[]): Promise<ServerProcess> => {
    const addresses = peers.flatMap(({ port }) => ['--peers', `127.0.0.1:${port}`]);
    return startServer({ ...settings, args: ['--cluster', 'bench', '--node-id', `n${n}`, ...addresses] });
  };
  const first = await start(1);
  return [first, await start(2, first), await start(3, first)];
}

/** Prints how long `work` takes, and the longest wait of another client that keeps incrementing meanwhile. */
export async function probing(what: string, server: ServerProcess, work: Promise<unknown>): Promise<void> {
  const startMs = performance.now();
  const isOver = work.then(() => true);
  // `server.increment` would also check the responses of the current version, which adds to their time.
  const connection = await Connection.open(server.port);
  let longestMs = 0;
  do {
    const askedMs = performance.now();
    await ask(connection, increment('probe'));
    longestMs = Math.max(longestMs, performance.now() - askedMs);
  } while (!(await Promise.race([isOver, pass(20, false)])));
  connection.close();
  const figures = `${round(performance.now() - startMs)} ms, longest wait ${round(longestMs)} ms`;
  print(what, `${figures}, at most ${round(megabytes(server, 'VmHWM'))} MB`);
}

/** Returns the number of bytes that a process has written to disks. Linux counts whole pages. */
export const writtenBytes = (pid: number): number =>
  Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]);

/** Appends records to the log of a stopped server. A record with `timeMs` sets the log's clock. */
export function appendToLog(server: ServerProcess, records: readonly LogRecord[]): void {
  const segments = server.files().filter((name) => name.endsWith('.log'));
  const newest = join(server.dataDir, segments.toSorted().at(-1) ?? '');
  appendFileSync(newest, Buffer.concat(records.map((record) => encodeFrame(encodeRecord(record)))));
}

/**
 * Acts as a normal client, which increments a counter 5 ms after each response. Resolves with the p99 and the maximum
 * of the latency, as text.
 */
export async function honestIncrements({ port }: ServerProcess, seconds = 10): Promise<string> {
  const connection = await Connection.open(port);
  const latenciesMs: number[] = [];
  const endMs = performance.now() + seconds * 1000;
  while (performance.now() < endMs) {
    const startMs = performance.now();
    await ask(connection, increment('honest'));
    latenciesMs.push(performance.now() - startMs);
    await pass(5);
  }
  connection.close();
  return `${latencies(latenciesMs).p99Ms.toFixed(1)} ms, ${Math.max(...latenciesMs).toFixed(1)} ms`;
}

/** Returns the resident memory of the process in MB: its peak for VmHWM, and its current size for VmRSS. */
export function megabytes({ pid }: ServerProcess, figure: 'VmHWM' | 'VmRSS'): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  return Number(new RegExp(`${figure}:\\s+(\\d+)`).exec(status)?.[1]) / 1000;
}

/** Resolves with the sum of all samples of a metric. */
export async function metric(server: ServerProcess, name: string): Promise<number> {
  const samples = (await server.get('/metrics')).body
    .split('\n')
    .filter((line) => line.startsWith(`g_counter_${name} `));
  return samples.reduce((sum, line) => sum + Number(line.split(' ')[1]), 0);
}
