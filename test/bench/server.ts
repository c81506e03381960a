/**
 * Measures the costs of the server against baselines in the same run: `npm run bench -- server`. Each of 64 loopback
 * connections sends its next request when it has the last response.
 */
import { execFileSync } from 'node:child_process';
import { endAll, finish } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { anyAmong, batch, fill, load, megabytes, metric } from './counters.ts';
import { type Figures, inTurns, median, medians, print, ratio, round } from './measure.ts';
import { hasRedis, startRedis } from './redis.ts';

const ROUNDS = 5;
const ROUND_MS = 2000;
const CONNECTIONS = 64;
const MILLION = 1_000_000;

/** A baseline server, which parses the same requests and sends the same responses, but stores nothing. */
const bareServer = `
  let value = 0;
  require('node:http').createServer((request, response) => {
    const chunks = [];
    request.on('data', (chunk) => chunks.push(chunk));
    request.on('end', () => {
      const { amount } = JSON.parse(Buffer.concat(chunks).toString());
      const key = decodeURIComponent(request.url.slice('/counter/incr/'.length));
      const body = JSON.stringify({ key, node_id: 'node-1', new_value: (value += amount) });
      response.writeHead(200, { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) });
      response.end(body);
    });
  }).listen(0, '127.0.0.1', function () { console.error('"serving http://127.0.0.1:' + this.address().port + '"'); });`;

const run = (
  server: ServerProcess,
  request: (n: number) => string,
  durationMs = ROUND_MS,
): Promise<Figures> => load(server, CONNECTIONS, durationMs, request);

const latency = (rounds: readonly Figures[]): string => `${medians(rounds).p99Ms.toFixed(1)} ms`;

/** Returns the increments per second that redis-benchmark measures. */
function redisPerSecond(port: number): number {
  const args = ['-p', `${port}`, '-t', 'incr', '-c', `${CONNECTIONS}`, '-n', '100000', '--csv'];
  const output = execFileSync('redis-benchmark', args, { encoding: 'utf8' });
  return Number(/"INCR","([\d.]+)"/.exec(output)?.[1]);
}

async function throughput(): Promise<void> {
  const bare = await startServer({ launcher: process.execPath, isBare: true, args: ['-e', bareServer] });
  const [counters, batchCounters] = [await startServer(), await startServer()];
  const redis = hasRedis ? await startRedis() : undefined;
  const few = anyAmong(100);
  const batches = Array.from({ length: 100 }, (_, n) => batch(n * 100, 100));
  await run(bare, few, 1000);
  await run(counters, few, 1000);
  const redisRounds: number[] = [];
  const [ofBare = [], ofSingle = [], ofBatches = []] = await inTurns(ROUNDS, [
    () => run(bare, few),
    () => run(counters, few),
    async () => {
      if (redis !== undefined) redisRounds.push(redisPerSecond(redis.port));
      return run(batchCounters, (n) => batches[n % batches.length] ?? '');
    },
  ]);
  const increments = await metric(counters, 'increments_total');
  const flushes = await metric(counters, 'flush_increments_count');
  const single = medians(ofSingle).perSecond;
  const batched = 100 * medians(ofBatches).perSecond;
  print('increments per second, one a request', round(single));
  print('  p99 latency', latency(ofSingle));
  print('bare node:http per second', round(medians(ofBare).perSecond));
  print('  p99 latency', latency(ofBare));
  print('  share of it (at least 0.7)', ratio(ofSingle, ofBare).toFixed(2));
  print('increments per second, 100 a request', round(batched));
  print('  multiple of one a request (at least 8)', (batched / single).toFixed(1));
  if (redis === undefined) {
    print('Redis', 'not installed');
  } else {
    const ofRedis = median(redisRounds);
    print('Redis INCR per second, appendfsync always', round(ofRedis));
    print('  one a request, share of it', (single / ofRedis).toFixed(2));
    print('  100 a request, multiple of it', (batched / ofRedis).toFixed(1));
  }
  print('syncs per increment, one a request', (flushes / increments).toFixed(4));
  await endAll();
}

async function million(): Promise<void> {
  const small = await startServer();
  const first = await startServer();
  const emptyMb = megabytes(first, 'VmRSS');
  await fill(first, MILLION);
  // Restarts the server, because V8 has optimized its code for the long requests that have filled it.
  await first.kill('SIGTERM');
  const large = await first.restart();
  const counterBytes = (1e6 * (megabytes(large, 'VmRSS') - emptyMb)) / MILLION;
  const [few, many] = [anyAmong(100), anyAmong(MILLION)];
  await run(small, few, 1000);
  await run(large, many, 1000);
  const [ofFew = [], ofMany = []] = await inTurns(ROUNDS, [() => run(small, few), () => run(large, many)]);
  await large.kill('SIGKILL');
  const { startMs } = await large.restart();
  print('an update among 1,000,000 counters costs, of one among 100 (1.3)', ratio(ofFew, ofMany).toFixed(2));
  print('  p99 latency', `${latency(ofMany)}, among 100 ${latency(ofFew)}`);
  print('memory per counter, of 1,000,000', `${round(counterBytes)} bytes`);
  print('start with 1,000,000 counters after SIGTERM', `${round(large.startMs)} ms`);
  print('start with 1,000,000 counters after SIGKILL', `${round(startMs)} ms`);
}

void finish(throughput().then(million));
