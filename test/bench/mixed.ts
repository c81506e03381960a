/**
 * Measures the throughput of each kind of request while all kinds arrive together, for the current server and the last
 * release: `npm run bench -- mixed [ROUNDS]`. It then measures how long `GET /` takes under ten times that load, and
 * how long the slowest client waits for its first response when thousands reconnect at once, as they do after a
 * restart.
 */
import { setTimeout as pass } from 'node:timers/promises';
import { Connection, exchangeBytes, requestText } from '../support/http/connection.ts';
import { serverOf } from '../support/process/last-release.ts';
import { finish } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { batch, fill } from './counters.ts';
import { inTurns, median, print, ratios, round } from './measure.ts';

const WARM_UP_MS = 1000;
const DURATION_MS = 3000;
const RECONNECTING_CLIENTS = 2000;
const CLOSE = { connection: 'close' };

const kinds = [
  { name: 'views without keep-alive', clients: 200, text: requestText('GET', '/views/v.svg', CLOSE) },
  { name: 'lists', clients: 2, text: requestText('GET', '/counters?limit=10') },
  { name: 'batches of 1,000', clients: 8, text: batch(0, 1000) },
  { name: 'single increments', clients: 32, text: requestText('POST', '/counter/incr/a') },
];

/** Resolves with the requests per second of each kind, and the longest wait for `GET /`. */
async function mixed({ port }: ServerProcess, times: number): Promise<{ rates: number[]; pageMs: number }> {
  const startMs = performance.now() + WARM_UP_MS;
  const isOver = (): boolean => performance.now() > startMs + DURATION_MS;
  const rateOf = async ({ clients, text }: (typeof kinds)[number]): Promise<number> => {
    let answered = 0;
    const client = async (): Promise<void> => {
      const kept = text.includes('connection: close') ? undefined : await Connection.open(port);
      while (!isOver()) {
        const isOk = kept
          ? (await kept.ask(text)).status === 200
          : (await exchangeBytes({ port }, text)).startsWith('HTTP/1.1 200');
        if (isOk && performance.now() > startMs && !isOver()) answered++;
      }
      kept?.close();
    };
    await Promise.all(Array.from({ length: clients * times }, client));
    return (1000 * answered) / DURATION_MS;
  };
  const rates = Promise.all(kinds.map(rateOf));
  let pageMs = 0;
  for (; !isOver(); await pass(100)) {
    const askedMs = performance.now();
    await exchangeBytes({ port }, requestText('GET', '/', CLOSE));
    pageMs = Math.max(pageMs, performance.now() - askedMs);
  }
  return { rates: await rates, pageMs };
}

/** Connects many keep-alive clients that count in a loop. Resolves with the time until each has had a response. */
async function reconnect({ port }: ServerProcess): Promise<number> {
  const increment = requestText('POST', '/counter/incr/a');
  const startMs = performance.now();
  let unanswered = RECONNECTING_CLIENTS;
  let slowestMs = 0;
  // The load has a time limit, so that the benchmark ends even if a server starves a few clients.
  const isOver = (): boolean => unanswered === 0 || performance.now() > startMs + 2 * DURATION_MS;
  const connect = async (): Promise<Connection> => {
    const connection = await Connection.open(port);
    await connection.ask(increment);
    return connection;
  };
  const client = async (): Promise<void> => {
    // A connection can be dropped in the burst. Its client then tries once more.
    const connection = await connect().catch(connect);
    slowestMs = performance.now() - startMs;
    unanswered--;
    while (!isOver()) await connection.ask(increment);
    connection.close();
  };
  await Promise.all(Array.from({ length: RECONNECTING_CLIENTS }, client));
  return slowestMs;
}

/** Prints the median of the current server's figures, and its ratio to the last release. */
function compare(name: string, unit: string, [own = [], last = []]: readonly (readonly number[])[]): void {
  print(name, `${round(median(own))}${unit}, ${median(ratios(own, last)).toFixed(2)} of the last release`);
}

async function main(rounds = '5'): Promise<void> {
  const args = ['--count-views', 'v'];
  const today = await startServer({ args });
  const servers = [today, await startServer({ args, ...serverOf('last') })];
  for (const server of servers) await fill(server, 1000);
  const measures = servers.map((server) => () => mixed(server, 1));
  const results = await inTurns(Number(rounds), measures);
  for (const [kind, { name }] of kinds.entries()) {
    compare(
      name,
      '/s',
      results.map((all) => all.map(({ rates }) => rates[kind] ?? NaN)),
    );
  }
  print('the longest GET / under ten times the load', `${round((await mixed(today, 10)).pageMs)} ms`);
  const bursts = await inTurns(
    Number(rounds),
    servers.map((server) => () => reconnect(server)),
  );
  compare(`the slowest of ${round(RECONNECTING_CLIENTS)} reconnecting clients`, ' ms', bursts);
}

void finish(main(...process.argv.slice(2)));
