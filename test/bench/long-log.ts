/**
 * Measures the start of a server on one very long log segment, as an early release could leave it:
 * `npm run bench -- log [GIB] [LAUNCHER]`. The defaults are 2.5 and `bin/g-counter-server`.
 *
 * The segment holds many batches of 5,400 increments with idempotency keys, and none of their idempotency records has
 * expired. It is written to a temporary directory, which needs that much free space.
 */
import { closeSync, fstatSync, openSync, readdirSync, statSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { encodeFrame } from '../../src/server/store/disk/frame.ts';
import { segmentName } from '../../src/server/store/disk/segment.ts';
import { finish, temporaryDirectory } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { megabytes } from './counters.ts';
import { print, round } from './measure.ts';

const BATCH = 5400;
/** The number of batches in each record of the log. */
const GROUP = 10;
const FIRST = 1_000_000_000_000_000;

/** Writes the segment in the format of commit 7c94479. Returns the number of batches. */
function writeSegment(directory: string, bytes: number): number {
  const file = openSync(join(directory, segmentName(1)), 'ax');
  const { ino, birthtimeNs } = fstatSync(file, { bigint: true });
  const nowMs = Date.now();
  const head = `{"segment":{"format":2,"number":1,"file":"${ino}-${birthtimeNs}","snapshots":[]},"identity":{"node_id":"node-1","incarnation":1,"earlier":[]}}`;
  let written = writeSync(file, encodeFrame(head));
  let batches = 0;
  let value = FIRST;
  while (written < bytes) {
    const answers = Array.from({ length: GROUP }, () => {
      const values = Array.from({ length: BATCH }, () => ++value);
      return `"batch-${++batches}":["${String(batches).padStart(22, '=')}",${nowMs},[${values.join(',')}]]`;
    });
    written += writeSync(
      file,
      encodeFrame(`{"totals":{"h":{"node-1":${value}}},"answers":{${answers.join(',')}}}`),
    );
  }
  closeSync(file);
  return batches;
}

const logBytes = (directory: string): number =>
  readdirSync(directory)
    .filter((name) => name.endsWith('.log'))
    .reduce((sum, name) => sum + statSync(join(directory, name)).size, 0);

/** Starts a server on `dataDir`, and prints its startup time and memory. */
async function started(what: string, dataDir: string, launcher: string): Promise<ServerProcess> {
  const server = await startServer({ dataDir, launcher });
  print(what, `${round(server.startMs)} ms`);
  const [most, then] = [megabytes(server, 'VmHWM'), megabytes(server, 'VmRSS')];
  print('  memory: most, and then', `${round(most)} MB, ${round(then)} MB`);
  return server;
}

async function main(gibibytes = '2.5', launcher = 'bin/g-counter-server'): Promise<void> {
  const directory = temporaryDirectory();
  const batches = writeSegment(directory, Number(gibibytes) * 2 ** 30);
  print('bytes of the segment', round(logBytes(directory)));
  print('batches in it', round(batches));
  await (await started('start', directory, launcher)).kill('SIGTERM');
  print('bytes of the log after a stop', round(logBytes(directory)));
  await started('start after that', directory, launcher);
}

void finish(main(...process.argv.slice(2)));
