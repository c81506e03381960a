/**
 * Checks that .dockerignore lets through enough files to build the server, and that the result equals the local build.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, readFileSync, symlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../../support/process/program.ts';

test('building from only the files that .dockerignore allows gives the same server bundle as the local build', () => {
  const context = temporaryDirectory();
  const lines = readFileSync('.dockerignore', 'utf8').split('\n');
  expect(lines).toContain('*');
  // Leave out dist/, because existing bundles would make the build unnecessary.
  const taken = lines
    .filter((line) => line.startsWith('!') && !line.startsWith('!dist/'))
    .map((line) => line.slice(1));
  for (const path of taken) cpSync(path, join(context, path), { recursive: true });
  expect(['test', 'data', 'deploy'].filter((path) => existsSync(join(context, path)))).toEqual([]);
  symlinkSync(resolve('node_modules'), join(context, 'node_modules'));
  execFileSync(process.execPath, ['src/build/build.mjs'], { cwd: context, stdio: 'pipe' });
  const bundle = 'dist/g-counter-server.cjs';
  expect(readFileSync(join(context, bundle), 'utf8') === readFileSync(bundle, 'utf8')).toBe(true);
});
