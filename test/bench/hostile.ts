/**
 * Measures how much hostile clients, which have no token and never read their responses, delay a normal client:
 * `npm run bench -- hostile [LAUNCHER]`. The default launcher is `bin/g-counter-server`. The normal client increments a
 * counter every 5 ms.
 */
import { type Socket, connect } from 'node:net';
import { setTimeout as pass } from 'node:timers/promises';
import { Connection, requestText } from '../support/http/connection.ts';
import { finish } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { batch, fill, honestIncrements, megabytes } from './counters.ts';
import { print, round } from './measure.ts';

const page = requestText('GET', '/counters?limit=1000');

/** Opens `count` connections that each send a text and never read the response. */
const attack = (server: ServerProcess, count: number, text: (n: number) => string): Promise<Socket[]> =>
  Promise.all(
    Array.from({ length: count }, async (_, n) => {
      const socket = connect({ port: server.port, host: '127.0.0.1' });
      socket.on('error', () => {});
      socket.pause();
      await new Promise((resolve) => socket.write(text(n), resolve));
      return socket;
    }),
  );

const leave = (sockets: readonly Socket[]): void => {
  for (const socket of sockets) socket.resetAndDestroy();
};

async function pipelining(server: ServerProcess): Promise<void> {
  await fill(server, 1000);
  print('increments, nobody else: p99, longest', await honestIncrements(server));
  print('  memory', `${round(megabytes(server, 'VmRSS'))} MB`);
  for (const [connections, pages] of [
    [20, 1000],
    [500, 10],
  ] as const) {
    const attacking = attack(server, connections, () => page.repeat(pages));
    print(
      `increments, ${connections} connections ask for ${pages} pages each`,
      await honestIncrements(server),
    );
    leave(await attacking);
    print('  after they have gone', await honestIncrements(server, 3));
    print('  most memory until then', `${round(megabytes(server, 'VmHWM'))} MB`);
  }
}

/** Increments 10,000 counters twice a second until `signal` is aborted. */
async function change({ port }: ServerProcess, signal: AbortSignal): Promise<void> {
  const connection = await Connection.open(port);
  for (let first = 0; !signal.aborted; first = (first + 1000) % 10_000) {
    const { status } = await connection.ask(batch(first, 1000));
    if (status !== 200) throw new Error(`a batch got ${status}`);
    await pass(50);
  }
  connection.close();
}

async function watchers(server: ServerProcess): Promise<void> {
  await fill(server, 10_000);
  const stopping = new AbortController();
  const changing = change(server, stopping.signal);
  print('increments, 10,000 other counters change: p99, longest', await honestIncrements(server));
  const watch = (prefix: string): string => requestText('GET', `/counters/watch?prefix=${prefix}`);
  const attacks = [
    ['900 watch', () => watch('')],
    ['900 watch, each with another prefix', (n: number) => watch(`key-${n}`)],
    ['900 watch what there is not', (n: number) => watch(`nothing-${n}`)],
  ] as const;
  for (const [name, text] of attacks) {
    const sockets = await attack(server, 900, text);
    print(`increments, ${name}`, await honestIncrements(server));
    leave(sockets);
    await pass(1000);
  }
  stopping.abort();
  await changing;
  print('  most memory until then', `${round(megabytes(server, 'VmHWM'))} MB`);
}

async function main(launcher = 'bin/g-counter-server'): Promise<void> {
  for (const measure of [pipelining, watchers]) {
    const server = await startServer({ launcher });
    await measure(server);
    await server.kill('SIGKILL');
  }
}

void finish(main(...process.argv.slice(2)));
