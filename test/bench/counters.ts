/** The HTTP requests and loads with which the benchmarks measure a server. */
import { readFileSync } from 'node:fs';
import { setTimeout as pass } from 'node:timers/promises';
import { Connection, requestText } from '../support/http/connection.ts';
import type { ServerProcess } from '../support/process/server-process.ts';
import { type Figures, closedLoop, latencies } from './measure.ts';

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

/** Creates the counters key-0, key-1 and so on, by incrementing each once. */
export async function fill({ port }: ServerProcess, counters: number): Promise<void> {
  const size = 1000;
  let next = 0;
  const drive = async (): Promise<void> => {
    const connection = await Connection.open(port);
    for (let first = next; first < counters; first = next) {
      next += size;
      await ask(connection, batch(first, Math.min(size, counters - first)));
    }
    connection.close();
  };
  await Promise.all(Array.from({ length: 64 }, drive));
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
