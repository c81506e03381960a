/**
 * Compares the client library with plain HTTP requests and with ioredis: `npm run bench -- client`.
 *
 * One process increments 100 counters, or 100 Redis keys, with different numbers of concurrent calls. ioredis uses
 * automatic pipelining. Both the server and Redis have synced an increment to disk when its promise resolves.
 *
 * `npm run bench -- client release` compares the client and the server with those of the last release instead.
 */
import { Agent, request } from 'node:http';
import { Redis } from 'ioredis';
import { CounterClient } from '../../src/client/client.ts';
import { nodeFetch } from '../../src/client/node.ts';
import { parseJson } from '../../src/common/runtime/json.ts';
import { lastClient, serverOf, type Version } from '../support/process/last-release.ts';
import { atEnd, finish } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';
import { type Figures, closedLoop, compare } from './measure.ts';
import { hasRedis, startRedis } from './redis.ts';

const KEYS = Array.from({ length: 100 }, (_, n) => `key-${n}`);
const AT_ONCE = [1, 10, 100, 10_000];
const RELEASE_AT_ONCE = [1, 64, 1000];
/** The highest concurrency for plain requests. Above it, they would need thousands of connections. */
const MOST_BARE = 100;
const ROUNDS = 10;
const ROUND_MS = 500;
const WARM_UP_MS = 1000;

interface Contender {
  readonly name: string;
  readonly pids: readonly number[];
  readonly increment: (key: string) => Promise<unknown>;
}

/** Starts one server, and returns the contenders that use it: the client library, `fetch` and `node:http`. */
async function openCounters(): Promise<readonly Contender[]> {
  const server = await startServer();
  const url = `http://127.0.0.1:${server.port}`;
  const client = new CounterClient({ endpoints: url });
  const quick = new CounterClient({ endpoints: url, fetch: nodeFetch });
  const agent = new Agent({ keepAlive: true });
  atEnd(() => agent.destroy());
  atEnd(() => Promise.all([client.close(), quick.close()]));
  const pids = [server.pid];
  return [
    { name: 'the client', pids, increment: (key) => client.increment(key) },
    { name: 'the client with nodeFetch', pids, increment: (key) => quick.increment(key) },
    {
      name: 'fetch',
      pids,
      increment: async (key) => (await fetch(`${url}/counter/incr/${key}`, { method: 'POST' })).json(),
    },
    {
      name: 'node:http',
      pids,
      increment: (key) =>
        new Promise((resolve, reject) => {
          const sent = request(`${url}/counter/incr/${key}`, { method: 'POST', agent }, (response) => {
            let text = '';
            response.setEncoding('utf8');
            response.on('data', (chunk: string) => (text += chunk));
            response.on('end', () => resolve(parseJson(text)));
          });
          sent.on('error', reject);
          sent.end();
        }),
    },
  ];
}

async function openRedis(): Promise<Contender> {
  const { port, pid } = await startRedis();
  const redis = new Redis({ host: '127.0.0.1', port, enableAutoPipelining: true });
  atEnd(() => redis.quit());
  return { name: 'ioredis', pids: [pid], increment: (key) => redis.incr(key) };
}

const run = ({ pids, increment }: Contender, atOnce: number, durationMs: number): Promise<Figures> =>
  closedLoop({ atOnce, durationMs, pids, request: (n) => increment(KEYS[n % KEYS.length] ?? '') });

/**
 * Starts servers of a version, and returns contenders for the client of that version: without `once`, and with `once`.
 */
async function openVersion(version: Version): Promise<readonly Contender[]> {
  async function open(name: string, hasOnce: boolean): Promise<Contender> {
    const server = await startServer({ ...serverOf(version), args: ['--max-visitors', '10000000'] });
    const endpoints = `http://127.0.0.1:${server.port}`;
    const client = new (version === 'last' ? lastClient() : CounterClient)({ endpoints });
    atEnd(() => client.close());
    let visitors = 0;
    return {
      name: `${version}, ${name}`,
      pids: [server.pid],
      increment: (key) => client.increment(key, 1, hasOnce ? { once: `${visitors++}` } : {}),
    };
  }
  return [await open('plain', false), await open('once', true)];
}

async function compareAt(atOnce: number, contenders: readonly Contender[]): Promise<void> {
  for (const contender of contenders) await run(contender, atOnce, WARM_UP_MS);
  const measures = contenders.map((contender) => [
    `${contender.name}, ${atOnce} at once`,
    () => run(contender, atOnce, ROUND_MS),
  ]);
  await compare(ROUNDS, Object.fromEntries(measures));
}

async function compareWithLastRelease(): Promise<void> {
  const versions = [await openVersion('current'), await openVersion('last')];
  for (const kind of [0, 1]) {
    const contenders = versions.flatMap((each) => each[kind] ?? []);
    for (const atOnce of RELEASE_AT_ONCE) await compareAt(atOnce, contenders);
  }
}

async function compareWithOthers(): Promise<void> {
  const contenders = [...(await openCounters()), ...(hasRedis ? [await openRedis()] : [])];
  for (const atOnce of AT_ONCE) {
    const compared = contenders.filter(
      ({ name }) => atOnce <= MOST_BARE || !/^(?:fetch|node:http)$/.test(name),
    );
    await compareAt(atOnce, compared);
  }
}

void finish(process.argv.includes('release') ? compareWithLastRelease() : compareWithOthers());
