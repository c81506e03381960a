/**
 * Builds earlier releases from the git history into dist/test/releases/, where they are cached for the next run. The tests
 * that need them are skipped if git does not have their commits.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import type { CounterClient } from '../../../src/client/client.ts';

/** The commits of the last release, 6.2.0, and of the last release that writes the earlier formats. */
const COMMITS = { last: '58221045', '4.1.0': '74fc7230' };
const BUILT = 'dist/test/releases';

export type Version = keyof typeof COMMITS | 'current';

export const EARLIER_RELEASES: readonly Version[] = ['last', '4.1.0'];

export const hasLastRelease = Object.values(COMMITS).every(
  (commit) => spawnSync('git', ['cat-file', '-e', `${commit}:src`]).status === 0,
);

/** A suffix for the name of a test that needs the last release. If the test is skipped, the suffix says why. */
export const lastReleaseSuffix = hasLastRelease
  ? ''
  : ' (skipped: git does not have the commits of earlier releases, as in a shallow clone)';

/** Builds a release, unless it is cached, and returns its directory. */
function built(commit: string): string {
  const directory = resolve(BUILT, commit);
  if (existsSync(directory)) return directory;
  mkdirSync(BUILT, { recursive: true });
  const own = mkdtempSync(`${directory}-`);
  const paths = ['bin', 'src', 'package.json', 'package-lock.json', 'tsconfig.json'];
  const input = execFileSync('git', ['archive', commit, ...paths], { maxBuffer: Infinity });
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
  version === 'current' ? {} : { launcher: join(built(COMMITS[version]), 'bin/g-counter-server') };

/** Returns the client class of the last release, with the type of the current client. */
export function lastClient(): typeof CounterClient {
  const load = createRequire(resolve('package.json'));
  return Object(load(join(built(COMMITS.last), 'dist/package/client.cjs'))).CounterClient;
}
