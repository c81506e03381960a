/**
 * Measures how long a backup of a million counters takes, and how much it delays the increments of a normal client:
 * `npm run bench -- backup`. It also measures a stop that has to rescue those counters from a replaced directory.
 */
import { spawnSync } from 'node:child_process';
import { openSync, renameSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { finish, run, temporaryDirectory } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';
import { fill, honestIncrements, megabytes } from './counters.ts';
import { print, round } from './measure.ts';

const COUNTERS = 1_000_000;
const ROUNDS = 3;

/** Downloads a backup to `file` with curl. Resolves with the duration in seconds. */
async function backUp(port: number, file: string): Promise<number> {
  const startMs = performance.now();
  const { status } = await run('curl', ['-sf', '-o', file, `http://127.0.0.1:${port}/backup`]);
  if (status !== 0) throw new Error(`curl ended with ${status}`);
  return (performance.now() - startMs) / 1000;
}

async function main(): Promise<void> {
  const directory = temporaryDirectory();
  const server = await startServer();
  await fill(server, COUNTERS);
  const file = join(directory, 'backup');
  for (let count = 0; count < ROUNDS; count++) {
    print('increments, nobody else: p99, longest', await honestIncrements(server));
    const over = new AbortController();
    const seconds: number[] = [];
    const copying = (async () => {
      while (!over.signal.aborted) seconds.push(await backUp(server.port, file));
    })();
    print('increments during backups, one after the other', await honestIncrements(server));
    over.abort();
    await copying;
    print('  a backup takes', seconds.map((each) => `${each.toFixed(1)} s`).join(' '));
  }
  print('  of bytes', round(statSync(file).size));
  print('most memory', `${round(megabytes(server, 'VmHWM'))} MB`);
  const other = await startServer();
  await other.kill('SIGTERM');
  renameSync(server.dataDir, join(directory, 'original'));
  renameSync(other.dataDir, server.dataDir);
  const stopMs = performance.now();
  await server.kill('SIGTERM');
  print('a stop with a rescue takes', `${((performance.now() - stopMs) / 1000).toFixed(1)} s`);
  const rescued = server.files().find((name) => name.startsWith('rescued-'));
  if (rescued === undefined) throw new Error(`nothing was rescued: ${server.stderr}`);
  const startMs = performance.now();
  const { status } = spawnSync('bin/g-counter-server', ['restore', join(directory, 'restored')], {
    stdio: [openSync(join(server.dataDir, rescued), 'r'), 'inherit', 'inherit'],
  });
  print(`restore takes (status ${status})`, `${((performance.now() - startMs) / 1000).toFixed(1)} s`);
}

void finish(main());
