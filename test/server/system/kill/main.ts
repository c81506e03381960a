/**
 * Repeatedly kills a server under load. Usage: `npm run prove -- kill [ROUNDS]`, with 300 rounds by default.
 *
 * Clients send increments and batches with idempotency keys, and after each restart they retry unanswered requests
 * until they get a response. At the end, each counter must equal the sum of its increments. Exits with 0 if so, and
 * with 1 as soon as an increment is lost or counted twice.
 */
import { setTimeout as pass } from 'node:timers/promises';
import { systemRandom } from '../../../../src/common/runtime/system.ts';
import { below } from '../../../../src/common/sim/random.ts';
import { Load } from '../../../support/http/load.ts';
import { finish } from '../../../support/process/program.ts';
import { startServer } from '../../../support/process/server-process.ts';
import { freePort } from '../../../support/process/servers.ts';

const CLIENTS = 64;
/**
 * The longest extra time that a server runs after its share of the load. This lets it write a snapshot, which starts
 * within a second.
 */
const MAX_LIFE_MS = 1500;

async function main(rounds = 300): Promise<void> {
  const startedMs = performance.now();
  const startsMs: number[] = [];
  let server = await startServer({ args: ['--port', `${await freePort()}`] });
  const load = new Load({ clients: CLIENTS, targets: () => [server] });
  for (let round = 1; round <= rounds; round++) {
    await load.more(below(systemRandom, 400));
    if (below(systemRandom, 3) === 0) await pass(below(systemRandom, MAX_LIFE_MS));
    await server.kill('SIGKILL');
    server = await server.restart();
    startsMs.push(server.startMs);
    if (round % 25 === 0) console.log(`${round} rounds, ${load.acknowledgements} requests acknowledged`);
  }
  await load.end();
  await load.check(server);
  const minutes = (performance.now() - startedMs) / 60_000;
  console.log(
    `${rounds} times kill -9 in ${minutes.toFixed(1)} min, ${load.acknowledgements} requests acknowledged: exact; ` +
      `the longest of the starts took ${(Math.max(...startsMs) / 1000).toFixed(1)} s`,
  );
}

void finish(main(process.argv[2] === undefined ? undefined : Number(process.argv[2])));
