/**
 * Measures how the number of watchers affects the server's CPU time per increment, and the delay of the watchers'
 * events.
 */
import { type Socket, connect } from 'node:net';
import { setTimeout as pass } from 'node:timers/promises';
import { Connection, requestText } from '../../support/http/connection.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { anyAmong, increment, load } from '../counters.ts';
import { latencies } from '../measure.ts';
import type { Plot, Point } from './plot.ts';

const WATCHERS = [1, 10, 100, 1000];
const CONNECTIONS = 64;
const LOAD_MS = 8000;
/** The minimum pause between the timed increments. It is longer than the interval at which the server sends events. */
const PAUSE_MS = 200;

const watch = requestText('GET', '/counters/watch');

interface Cost {
  /** The server's CPU time per increment. */
  readonly us: number;
  /** The p99 latency of the response to an increment. */
  readonly answerMs: number;
  /** The median and the p99 of the delay until a watcher has the event. */
  readonly p50Ms: number;
  readonly p99Ms: number;
}

export async function watchersGrowth(): Promise<Plot[]> {
  const server = await startServer();
  const costs: (readonly [watchers: number, cost: Cost])[] = [];
  await load(server, CONNECTIONS, LOAD_MS / 4, anyAmong(1));
  for (const watchers of WATCHERS) costs.push([watchers, await measure(server, watchers)]);
  await server.kill('SIGTERM');
  const points = (of: (cost: Cost) => number): Point[] =>
    costs.map(([watchers, cost]) => [watchers, of(cost)]);
  const about = { note: `${CONNECTIONS} connections increment a counter`, over: 'watchers' };
  return [
    {
      ...about,
      name: 'watchers-cpu',
      title: 'CPU per increment',
      measured: 'µs',
      lines: [{ text: '', colour: 'c0', className: 'thick', points: points(({ us }) => us) }],
    },
    {
      ...about,
      name: 'watchers-delay',
      title: 'Until an increment is known',
      measured: 'ms',
      lines: [
        {
          text: 'to watchers, median',
          colour: 'c0',
          className: 'thick',
          points: points(({ p50Ms }) => p50Ms),
        },
        {
          text: 'to watchers, p99',
          colour: 'c0',
          className: 'dashed thick',
          points: points(({ p99Ms }) => p99Ms),
        },
        {
          text: 'to who asked, p99',
          colour: 'c1',
          className: 'thick',
          points: points(({ answerMs }) => answerMs),
        },
      ],
    },
  ];
}

async function measure(server: ServerProcess, watchers: number): Promise<Cost> {
  const delaysMs: number[] = [];
  let sentMs = NaN;
  const sockets: Socket[] = [];
  while (sockets.length < watchers) {
    sockets.push(await watcher(server.port, () => delaysMs.push(performance.now() - sentMs)));
  }
  const connection = await Connection.open(server.port);
  const endMs = performance.now() + LOAD_MS;
  const loaded = load(server, CONNECTIONS, LOAD_MS, anyAmong(1));
  while (performance.now() < endMs) {
    // The pause is random, so that the increments fall at any point of the interval between events.
    await pass(PAUSE_MS * (1 + Math.random()));
    sentMs = performance.now();
    await connection.ask(increment('timed'));
  }
  const { engineUs, p99Ms } = await loaded;
  await pass(PAUSE_MS);
  connection.close();
  for (const socket of sockets) socket.destroy();
  return { us: engineUs, answerMs: p99Ms, ...latencies(delaysMs) };
}

/** Opens a connection that watches all counters, and calls `onChange` at each event for the counter `timed`. */
async function watcher(port: number, onChange: () => void): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1' });
  await new Promise((resolve) => {
    socket.once('data', resolve);
    socket.write(watch);
  });
  socket.on('data', (chunk) => {
    if (chunk.includes('"key":"timed"')) onChange();
  });
  return socket;
}
