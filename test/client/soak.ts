/**
 * A soak test of the client: `npm run prove -- client [INCREMENTS] [KILLS]`, with 100,000 increments and 50 kills by
 * default. The increments pass through proxies that lose 5% of the responses and duplicate 5% of the requests, while
 * servers are killed repeatedly. It runs on one server, on a cluster, and on etcd if etcd is installed. Exits with 0 if
 * every counter is exact, and with 1 as soon as a counter is wrong.
 */
import { ClientSite, type Kind, kinds, setups } from './client-site.ts';
import { countsOnce } from './scenarios.ts';
import { endAll, finish } from '../support/process/program.ts';

const KEYS = Array.from({ length: 100 }, (_, n) => `key-${n}`);

async function soak(kind: Kind, increments: number, kills: number): Promise<void> {
  const startedMs = performance.now();
  const site = await ClientSite.open(kind);
  try {
    await countsOnce(site, { increments, kills, keys: KEYS, atOnce: 500 });
    const { whole, 'no answer': lost, twice } = site.fates;
    const seconds = Math.round((performance.now() - startedMs) / 1000);
    console.log(
      `${kind}: ${increments} increments in ${whole + lost + twice} requests, ${lost} answers lost, ` +
        `${twice} requests doubled, ${kills} kills: exact, in ${seconds} s`,
    );
  } finally {
    await endAll();
  }
}

async function main(increments = 100_000, kills = 50): Promise<void> {
  for (const kind of kinds) {
    if (setups[kind].canRun) await soak(kind, increments, kills);
    else console.log(`${kind}${setups[kind].suffix}`);
  }
}

void finish(main(...process.argv.slice(2).map(Number)));
