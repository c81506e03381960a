/**
 * Earlier releases, built from the history of this checkout into dist/test/releases/, where they stay for the next run.
 * Tests of them are skipped where git does not have the commits.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import type { CounterClient } from '../../../src/client/client.ts';

/** The first has no client yet, and the last sends amounts in the query. */
export const RELEASES = ['7c94479', '0d50b57', 'd001218'] as const;

export type Release = (typeof RELEASES)[number];
export type ClientRelease = Exclude<Release, '7c94479'>;

/** Those that keep a key in etcd for each total, and no log. */
export const ETCD_RELEASES = ['0d50b57', 'd001218', 'ee53c80'] as const;

export type EtcdRelease = (typeof ETCD_RELEASES)[number];

/** Those that today's server is compared with, request by request and step by step. The last three are 0.2.0 to 0.4.0. */
export const ORACLES = ['ee53c80', 'a7cf8b44', '4d7a9ba5', '2be8cdb2'] as const;

export type Oracle = (typeof ORACLES)[number];

const BUILT = 'dist/test/releases';

export const hasReleases = [...RELEASES, ...ETCD_RELEASES, ...ORACLES].every(
  (commit) => spawnSync('git', ['cat-file', '-e', `${commit}:src`]).status === 0,
);

/** What to add to the name of a test that needs them. */
export const releasesSuffix = hasReleases
  ? ''
  : ' (skipped: git does not have their commits, as in a shallow clone)';

/** Builds a release unless that has been done. Returns its directory. */
export function built(commit: Release | EtcdRelease | Oracle): string {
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
    // Another test file was quicker.
    rmSync(own, { recursive: true });
    if (!existsSync(directory)) throw error;
  }
  return directory;
}

/** The server of a release, for the setting `launcher`. */
export const launcherOf = (commit: Release | EtcdRelease | Oracle): string =>
  join(built(commit), 'bin/g-counter-server');

/** The client of a release, which has all that a test uses of today's. */
export function clientOf(commit: ClientRelease): typeof CounterClient {
  const load = createRequire(resolve('package.json'));
  return Object(load(join(built(commit), 'dist/package/client.cjs'))).CounterClient;
}
