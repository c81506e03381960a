/**
 * Measures how the costs of a server grow with the number of counters: the CPU time of an increment and of a list, the
 * startup time, and the memory.
 */
import { firstIdentity } from '../../../src/common/crdt/replica-id.ts';
import { systemClock } from '../../../src/common/runtime/system.ts';
import { Counters } from '../../../src/server/store/counters.ts';
import { backupOf, restoreBackup } from '../../../src/server/store/disk/backup.ts';
import { openDirectory } from '../../../src/server/store/disk/system-files.ts';
import { IdempotencyRecords } from '../../../src/server/store/idempotency.ts';
import { Visitors } from '../../../src/server/store/visitors.ts';
import { Connection, requestText } from '../../support/http/connection.ts';
import { endAll, temporaryDirectory } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { anyAmong, fill, load, megabytes } from '../counters.ts';
import { inTurns, median, processorUs } from '../measure.ts';
import type { Line, Plot } from './plot.ts';

const COUNTERS = [100, 1000, 10_000, 100_000, 1_000_000];
const STARTS = 3;
const CONNECTIONS = 64;
const ROUNDS = 1;
const ROUND_MS = 1000;

const largest = requestText('GET', '/counters?order=value&limit=10');

interface Filled {
  readonly counters: number;
  readonly server: ServerProcess;
  readonly startMs: number;
  /** The startup time if each counter has totals from two servers. */
  readonly sharedStartMs: number;
  readonly memoryMb: number;
}

export async function serverGrowth(): Promise<Plot[]> {
  const all: Filled[] = [];
  for (const counters of COUNTERS) all.push(await filled(counters));
  for (const one of all) await incrementUs(one);
  const incrementsUs = await inTurns(
    ROUNDS,
    all.map((one) => () => incrementUs(one)),
  );
  const listsMs = await inTurns(
    ROUNDS,
    all.map((one) => () => listMs(one)),
  );
  await endAll();
  const line = (
    text: string,
    colour: string,
    className: string,
    of: (one: Filled, index: number) => number,
  ): Line => ({
    text,
    colour,
    className,
    points: all.map((one, index) => [one.counters, of(one, index)]),
  });
  const plot = (
    name: string,
    [title, note, measured]: readonly [title: string, note: string, measured: string],
    ...lines: Line[]
  ): Plot => ({ name: `counters-${name}`, title, note, over: 'counters', measured, lines });
  return [
    plot(
      'cpu',
      ['CPU per increment', `${CONNECTIONS} connections, one increment per request`, 'µs'],
      line('', 'c0', 'thick', (_, index) => median(incrementsUs[index] ?? [])),
    ),
    plot(
      'list',
      ['CPU per list by value', 'GET /counters?order=value&limit=10', 'ms'],
      line('', 'c0', 'thick', (_, index) => median(listsMs[index] ?? [])),
    ),
    plot(
      'start',
      ['Start', 'after a stop, until it answers', 's'],
      line('one server counted', 'c0', 'thick', ({ startMs }) => startMs / 1000),
      line('two servers counted', 'c1', 'dashed thick', ({ sharedStartMs }) => sharedStartMs / 1000),
    ),
    plot(
      'memory',
      ['Memory', 'after the start', 'MB'],
      line('', 'c0', 'thick', ({ memoryMb }) => memoryMb),
    ),
  ];
}

/** Starts a server with the given number of counters, and restarts it to measure its startup time and memory. */
async function filled(counters: number): Promise<Filled> {
  const dataDir = temporaryDirectory();
  await fillShared(dataDir, counters);
  const other = await restarted(await startServer({ dataDir }));
  await other.server.kill('SIGTERM');
  const first = await startServer();
  await fill(first, counters);
  const { server, startMs } = await restarted(first);
  return { counters, server, startMs, sharedStartMs: other.startMs, memoryMb: megabytes(server, 'VmRSS') };
}

/** Restarts a server several times. Resolves with the last process and the median startup time. */
async function restarted(server: ServerProcess): Promise<Pick<Filled, 'server' | 'startMs'>> {
  let latest = server;
  const startsMs: number[] = [];
  while (startsMs.length < STARTS) {
    await latest.kill('SIGTERM');
    latest = await latest.restart();
    startsMs.push(latest.startMs);
  }
  return { server: latest, startMs: median(startsMs) };
}

/** Fills a data directory with counters that each have totals from two other servers. */
async function fillShared(directory: string, count: number): Promise<void> {
  const identity = firstIdentity('node-1');
  const counters = new Counters();
  for (let n = 0; n < count; n++) {
    const parts = new Map([
      ['node-2', 1],
      ['node-3', 1],
    ]);
    counters.restore(identity, new Map([[`key-${n}`, parts]]));
  }
  const idempotencyRecords = new IdempotencyRecords({ windowMs: 0, maxIdempotencyRecords: 0 });
  const backup = backupOf(
    { identity, counters, idempotencyRecords, visitors: new Visitors({}), nowMs: () => 0 },
    systemClock,
  );
  await restoreBackup(backup, await openDirectory(directory));
}

/** Increments counters across the whole range for one round, and resolves with the server's CPU time per increment. */
const incrementUs = async ({ server, counters }: Filled): Promise<number> =>
  (await load(server, CONNECTIONS, ROUND_MS, anyAmong(counters))).engineUs;

/** Resolves with the server's CPU time for listing the ten counters with the largest values. */
async function listMs({ server: { port, pid } }: Filled): Promise<number> {
  const connection = await Connection.open(port);
  const beforeUs = processorUs([pid]);
  await connection.ask(largest);
  const us = processorUs([pid]) - beforeUs;
  connection.close();
  return us / 1000;
}
