/**
 * Measures how long a server takes to fail over when a peer's address stops working, but the peer still answers at
 * another known address: `npm run bench -- moved [LAUNCHER…]`. The default launcher is `bin/g-counter-server`, and
 * several launchers are measured in alternating rounds. The failing address belongs to a proxy in front of the peer.
 */
import { setTimeout as pass } from 'node:timers/promises';
import { endAll, finish } from '../support/process/program.ts';
import { Link } from '../support/http/proxy.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { inTurns, median, print } from './measure.ts';

const ROUNDS = 4;
const POLL_MS = 20;

/** Resolves when `GET /discovery` shows the address `at` in the given state. */
async function until(server: ServerProcess, at: string, state: string): Promise<void> {
  for (;;) {
    const { body } = await server.get('/discovery');
    if (body.split('{').some((each) => each.includes(`"${at}"`) && each.includes(`"${state}"`))) return;
    await pass(POLL_MS);
  }
}

/** Cuts the proxy to a peer, and resolves with the milliseconds until the server uses the peer's direct address. */
async function failover(launcher: string, round: number): Promise<number> {
  const server = await startServer({ launcher, args: ['--node-id', 'a'] });
  const known = ['--node-id', 'b', '--peers', `127.0.0.1:${server.port}`];
  const peer = await startServer({ launcher, args: known });
  const direct = `127.0.0.1:${peer.port}`;
  const link = await Link.open(peer.port);
  await until(server, direct, 'alive');
  await server.post('/register', { id: link.address });
  await until(server, link.address, 'alive');
  await until(server, direct, 'alias');
  // The delay differs between rounds, by less than the interval between probes. Every launcher gets the same delays.
  await pass(1000 + 700 * round);
  const startMs = performance.now();
  link.become('cut');
  await until(server, direct, 'alive');
  const durationMs = performance.now() - startMs;
  await endAll();
  return durationMs;
}

async function main(launchers: readonly string[]): Promise<void> {
  const measures = launchers.map((launcher) => {
    let round = 0;
    return () => failover(launcher, round++);
  });
  const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;
  for (const [index, all] of (await inTurns(ROUNDS, measures)).entries()) {
    print(launchers[index] ?? '', `${seconds(median(all))} (${all.map(seconds).join(', ')})`);
  }
}

const launchers = process.argv.slice(2);
void finish(main(launchers.length === 0 ? ['bin/g-counter-server'] : launchers));
