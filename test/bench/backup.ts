/**
 * Measures how long a backup of a million counters takes, and how much it delays the increments of a normal client:
 * `npm run bench -- backup`.
 */
import { spawnSync } from 'node:child_process';
import { openSync, statSync } from 'node:fs';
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
  await server.kill('SIGKILL');
  const startMs = performance.now();
  const { status } = spawnSync('bin/g-counter-server', ['restore', join(directory, 'restored')], {
    stdio: [openSync(file, 'r'), 'ignore', 'inherit'],
  });
  print(`restore takes (status ${status})`, `${((performance.now() - startMs) / 1000).toFixed(1)} s`);
}

void finish(main());
