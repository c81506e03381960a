/**
 * Compares the rate of durable increments with the last release, alone and in a cluster of three, also while 100 clients watch, and measures how long
 * `POST /sync` takes: `npm run bench -- durable [ROUNDS]`.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import { requestText } from '../support/http/connection.ts';
import { serverOf, type Version } from '../support/process/last-release.ts';
import { finish } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { addressOf, together } from '../support/process/servers.ts';
import { anyAmong, load } from './counters.ts';
import { inTurns, medians, print, ratio, round } from './measure.ts';

const ROUND_MS = 500;

/** Starts a cluster with this many servers, and resolves with the first. */
async function start(version: Version, size: number): Promise<ServerProcess> {
  const startOne = (n: number, args: readonly string[]): Promise<ServerProcess> =>
    startServer({ args: ['--node-id', `node-${n}`, ...args], ...serverOf(version) });
  const first = await startOne(1, []);
  const servers = [first];
  while (servers.length < size)
    servers.push(await startOne(servers.length + 1, ['--peers', addressOf(first)]));
  await together(servers);
  return first;
}

/** Runs `measure` while this many connections watch all counters, and discard the events. */
async function whileWatched<T>(
  { port }: ServerProcess,
  watchers: number,
  measure: () => Promise<T>,
): Promise<T> {
  const sockets = Array.from({ length: watchers }, () => connect({ port, host: '127.0.0.1' }));
  for (const socket of sockets) socket.write(requestText('GET', '/counters/watch'));
  await Promise.all(sockets.map((socket) => once(socket, 'data')));
  const result = await measure();
  for (const socket of sockets) socket.destroy();
  return result;
}

async function main(rounds = '11'): Promise<void> {
  let count = 0;
  const kinds = [
    { name: 'increments, 1 connection', connections: 1, request: anyAmong(1000) },
    { name: 'increments, 64 connections', connections: 64, request: anyAmong(1000) },
    {
      name: 'increments, 64 connections, 100 watchers',
      connections: 64,
      watchers: 100,
      request: anyAmong(1000),
    },
    {
      name: 'POST /sync, 1 connection',
      connections: 1,
      request: () => requestText('POST', '/sync', {}, JSON.stringify({ count: ++count })),
    },
  ];
  for (const size of [1, 3]) {
    const servers = [await start('current', size), await start('last', size)];
    for (const { name, connections, watchers = 0, request } of kinds) {
      const measures = servers.map(
        (server) => () => whileWatched(server, watchers, () => load(server, connections, ROUND_MS, request)),
      );
      await inTurns(2, measures);
      const [current = [], last = []] = await inTurns(Number(rounds), measures);
      const figure = `${round(medians(current).perSecond)}/s, ${ratio(current, last).toFixed(2)} of the last release`;
      print(`${size === 1 ? 'alone' : 'in a cluster'}: ${name}`, figure);
    }
  }
}

void finish(main(...process.argv.slice(2)));
