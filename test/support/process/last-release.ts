/**
 * Builds the last release from the git history into dist/test/releases/, where it is cached for the next run. The tests
 * that need the release are skipped if git does not have its commit.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import type { CounterClient } from '../../../src/client/client.ts';

/** The commit of the last release, 4.1.0. */
const COMMIT = '74fc7230';
const BUILT = 'dist/test/releases';

export type Version = 'last' | 'current';

export const hasLastRelease = spawnSync('git', ['cat-file', '-e', `${COMMIT}:src`]).status === 0;

/** A suffix for the name of a test that needs the last release. If the test is skipped, the suffix says why. */
export const lastReleaseSuffix = hasLastRelease
  ? ''
  : ' (skipped: git does not have the commit of the last release, as in a shallow clone)';

/** Builds the last release, unless it is cached, and returns its directory. */
function built(): string {
  const directory = resolve(BUILT, COMMIT);
  if (existsSync(directory)) return directory;
  mkdirSync(BUILT, { recursive: true });
  const own = mkdtempSync(`${directory}-`);
  const paths = ['bin', 'src', 'package.json', 'package-lock.json', 'tsconfig.json'];
  const input = execFileSync('git', ['archive', COMMIT, ...paths], { maxBuffer: Infinity });
  execFileSync('tar', ['-x'], { cwd: own, input });
  execFileSync('npm', ['run', '--silent', 'build'], { cwd: own });
  try {
    renameSync(own, directory);
  } catch (error) {
    // Another test file has probably finished building the release first.
    rmSync(own, { recursive: true });
    if (!existsSync(directory)) throw error;
  }
  return directory;
}

/** Returns the settings with which `ServerProcess` runs the server of a version. */
export const serverOf = (version: Version): { readonly launcher?: string } =>
  version === 'last' ? { launcher: join(built(), 'bin/g-counter-server') } : {};

/** Returns the client class of the last release, with the type of the current client. */
export function lastClient(): typeof CounterClient {
  const load = createRequire(resolve('package.json'));
  return Object(load(join(built(), 'dist/package/client.cjs'))).CounterClient;
}
