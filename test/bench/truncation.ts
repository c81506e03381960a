/**
 * Measures the log of a server with ten million visitors: `npm run bench -- truncation [PART]`. This needs Linux.
 *
 * - `fill` adds the visitors, stops the server and starts it, for this version and the last release in turns.
 * - `expiry` keeps the server at its limit while visitors expire, and kills it before and during a truncation.
 * - `records` starts a server on the log that takes longest to replay.
 */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pass } from 'node:timers/promises';
import { HOUR_MS } from '../../src/common/runtime/clock.ts';
import { afterThisTurn, systemClock, systemRandom } from '../../src/common/runtime/system.ts';
import { ProcessClock } from '../../src/common/sim/process-clock.ts';
import { DiskStore } from '../../src/server/store/disk/disk-store.ts';
import { openDirectory } from '../../src/server/store/disk/system-files.ts';
import type { Increment } from '../../src/server/store/store.ts';
import { ENTRY_CHARS } from '../../src/server/store/visit-entry.ts';
import { serverOf, type Version } from '../support/process/last-release.ts';
import { endAll, finish, temporaryDirectory } from '../support/process/program.ts';
import { type ServerProcess, type Settings, startServer } from '../support/process/server-process.ts';
import { addVisitors, appendToLog, megabytes, metric, probing, writtenBytes } from './counters.ts';
import { print, round } from './measure.ts';

const VISITORS = 10_000_000;
const inMegabytes = (bytes: number): string => `${round(bytes / 1e6)} MB`;

async function stop(server: ServerProcess): Promise<void> {
  const startMs = performance.now();
  await server.kill('SIGTERM');
  print('  a stop', `${round(performance.now() - startMs)} ms`);
}

async function start(what: string, settings: Settings): Promise<ServerProcess> {
  const server = await startServer(settings);
  const memory = `${round(megabytes(server, 'VmRSS'))} MB, at most ${round(megabytes(server, 'VmHWM'))} MB`;
  const visitors = round(await metric(server, 'visitors'));
  print(what, `${round(server.startMs)} ms, ${memory}, ${visitors} visitors`);
  return server;
}

async function fill(version: Version): Promise<void> {
  const server = await startServer(serverOf(version));
  await probing(`${version}: adding the visitors`, server, addVisitors(server, VISITORS));
  print('  written', inMegabytes(writtenBytes(server.pid)));
  await stop(server);
  await start('  a start', { ...serverOf(version), dataDir: server.dataDir });
  await endAll();
}

const directoryBytes = (path: string): number =>
  readdirSync(path)
    .map((name) => statSync(join(path, name), { throwIfNoEntry: false })?.size ?? 0)
    .reduce((sum, bytes) => sum + bytes, 0);

/** Prints the largest size of a directory while `work` runs, and its size afterward. */
async function sizing<Result>(what: string, path: string, work: () => Promise<Result>): Promise<Result> {
  let mostBytes = 0;
  const sampler = setInterval(() => (mostBytes = Math.max(mostBytes, directoryBytes(path))), 10);
  const result = await work();
  clearInterval(sampler);
  print(what, `at most ${inMegabytes(mostBytes)}, and then ${inMegabytes(directoryBytes(path))}`);
  return result;
}

/** With `--once-days 1`, a visitor is remembered for 25 hours. */
const HOURLY_VISITORS = VISITORS / 25;
/** The first truncation comes after 72 hours, and the second is due about an hour after this one. */
const LAST_HOUR = 118;

/**
 * Adds visitors at the rate that keeps a store at its limit, and leaves the store as a kill would. The store runs in this
 * process, because a server takes a jump of its clock for a pause.
 */
async function keepAtLimit(path: string): Promise<void> {
  let hour = 0;
  const clock = new ProcessClock(systemClock);
  const limits = { maxCounters: 1, maxNodes: 1, windowMs: 1, maxIdempotencyRecords: 1 };
  const store = await DiskStore.open({
    files: await openDirectory(path),
    nodeId: 'node-1',
    limits: { ...limits, onceWindowMs: 24 * HOUR_MS, maxVisitors: VISITORS },
    clock,
    pauses: { runningMs: () => hour * HOUR_MS, earliestArrivalMs: () => clock.nowMs() },
    random: systemRandom,
    afterThisTurn,
    warn: () => {},
    onFailure: (error) => console.error(error),
    onCommit: () => {},
  });
  for (; hour <= LAST_HOUR; hour++) {
    for (let from = 0; from < HOURLY_VISITORS; from += 1000) {
      const visit = (_: unknown, at: number): Increment => ({
        key: 'jobs',
        amount: 1,
        once: `${hour}/${from + at}`,
      });
      await store.increment(Array.from({ length: 1000 }, visit));
    }
  }
  await pass(2000);
  clock.end();
  // Node.js complains if it has to collect the open files of the store.
  process.once('exit', () => store);
}

/** Increments a counter, and resolves when the truncation that this has started is over. */
async function truncate(server: ServerProcess): Promise<void> {
  const bytes = directoryBytes(server.dataDir);
  await server.increment('probe');
  while (directoryBytes(server.dataDir) > bytes / 2) await pass(100);
  await pass(2000);
}

async function expiry(): Promise<void> {
  const dataDir = temporaryDirectory();
  await sizing('the directory under steady expiry', dataDir, () => keepAtLimit(dataDir));
  const settings = { dataDir, args: ['--once-days', '1'] };
  const first = await start('a start after a kill just before a truncation', settings);
  await first.kill('SIGKILL');

  appendToLog(first, [{ timeMs: (LAST_HOUR + 2) * HOUR_MS }]);
  const bytes = directoryBytes(dataDir);
  const second = await startServer(settings);
  while (directoryBytes(dataDir) < bytes + 0.85 * VISITORS * ENTRY_CHARS) await pass(5);
  await second.kill('SIGKILL');
  const third = await sizing('the directory after a kill near the end of a truncation', dataDir, async () => {
    const server = await start('  a start after that kill', settings);
    await probing('  the next truncation', server, truncate(server));
    return server;
  });
  await stop(third);

  appendToLog(third, [{ timeMs: 2 * LAST_HOUR * HOUR_MS }]);
  await sizing('the directory when all visitors have expired', dataDir, async () =>
    truncate(await startServer(settings)),
  );
}

/** The slowest log to replay has one plain increment in each record. */
async function shortRecords(): Promise<void> {
  const server = await startServer();
  await addVisitors(server, VISITORS);
  await stop(server);
  const records = Array.from({ length: 1000 }, (_, n) => ({
    totals: new Map([[`key-${n}`, new Map([['node-1', 1]])]]),
  }));
  while (directoryBytes(server.dataDir) < 2.98 * VISITORS * ENTRY_CHARS) appendToLog(server, records);
  await start('a start after a kill, on a log of single increments', { dataDir: server.dataDir });
}

async function fillInTurns(): Promise<void> {
  for (const version of ['current', 'last', 'last', 'current'] as const) await fill(version);
}

async function main(part?: string): Promise<void> {
  for (const [name, measure] of Object.entries({ fill: fillInTurns, expiry, records: shortRecords })) {
    if (part === undefined || part === name) await measure();
    await endAll();
  }
}

void finish(main(process.argv[2]));
