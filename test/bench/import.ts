/**
 * Measures how the duration of an import grows with the number of rows in the file:
 * `npm run bench -- import [ROWS...]`.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { finish, run, temporaryDirectory } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';
import { print, round } from './measure.ts';

/** Runs a command of the server, and resolves with its duration in seconds, as text. */
async function timed(args: readonly string[]): Promise<string> {
  const startMs = performance.now();
  const { status, stderr } = await run('bin/g-counter-server', args);
  if (status !== 0) throw new Error(stderr);
  return `${((performance.now() - startMs) / 1000).toFixed(1)} s`;
}

async function main(sizes: readonly number[]): Promise<void> {
  const file = join(temporaryDirectory(), 'counts');
  for (const size of sizes) {
    // The keys are out of order, as in a file that is sorted by views.
    const rows = Array.from({ length: size }, (_, n) => ({
      path: `/blog/post-${(n * 7919) % size}/`,
      views: n + 1,
    }));
    const csv = `path,views\n${rows.map(({ path, views }) => `${path},${views}\n`).join('')}`;
    for (const [format, text] of Object.entries({ csv, json: JSON.stringify(rows) })) {
      writeFileSync(file, text);
      const server = await startServer();
      const url = ['--url', `http://127.0.0.1:${server.port}`];
      const importing = ['import', '--from', file, '--yes', ...url];
      const times = [
        await timed(importing),
        await timed(importing),
        await timed(['export', '--format', format, ...url]),
      ];
      print(`${round(size)} rows of ${format}: import, repeat, export`, times.join(', '));
      await server.kill('SIGKILL');
    }
  }
}

const given = process.argv.slice(2).map(Number);
void finish(main(given.length > 0 ? given : [10_000, 100_000, 1_000_000]));
