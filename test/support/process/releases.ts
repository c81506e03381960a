/**
 * Builds earlier releases from the git history into dist/test/releases/, where they are cached for the next run. The
 * tests that need them are skipped if git does not have the commits.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import type { CounterClient } from '../../../src/client/client.ts';

/**
 * Early releases, by commit. The first has no client library, and the client of the last sends amounts in the query.
 */
export const RELEASES = ['7c94479', '0d50b57', 'd001218'] as const;

export type Release = (typeof RELEASES)[number];
export type ClientRelease = Exclude<Release, '7c94479'>;

/** The releases with the old layout on etcd, which has one key for each total and no log. */
export const ETCD_RELEASES = ['0d50b57', 'd001218', 'ee53c80'] as const;

export type EtcdRelease = (typeof ETCD_RELEASES)[number];

/**
 * The releases that the current server is compared with, for single requests and for sequences of requests. The last
 * thirty are 0.2.0, 0.3.0, 0.4.0, 0.5.0, 1.0.0, and 1.1.0 to 1.1.24.
 */
export const ORACLES = [
  'ee53c80',
  'a7cf8b44',
  '4d7a9ba5',
  '2be8cdb2',
  '3ceaac3f',
  'd006fa76',
  'ec1fba0e',
  'e547be2c',
  '52124a04',
  '57fdceb5',
  'c717d1d1',
  '8dd995ce',
  'f12e17a1',
  '130d4dac',
  'd2c36389',
  '5fd9dbdd',
  '92e70e23',
  '58262c75',
  '28f2070c',
  'b2dac47e',
  'a6153c7b',
  '5b2c7d0e',
  'e32171b3',
  '12c20ab9',
  '486de8c4',
  '157cf257',
  'b444345d',
  'cb80cb0f',
  '10ea5929',
  'db2f3d44',
  'de0ae6e4',
] as const;

export type Oracle = (typeof ORACLES)[number];

/** Returns the oracle `first` and all later ones. */
export const oraclesSince = (first: Oracle): readonly Oracle[] => ORACLES.slice(ORACLES.indexOf(first));

const BUILT = 'dist/test/releases';

export const hasReleases = [...RELEASES, ...ETCD_RELEASES, ...ORACLES].every(
  (commit) => spawnSync('git', ['cat-file', '-e', `${commit}:src`]).status === 0,
);

/** A suffix for the name of a test that needs the releases. If the test is skipped, the suffix says why. */
export const releasesSuffix = hasReleases
  ? ''
  : ' (skipped: git does not have their commits, as in a shallow clone)';

/** Builds a release, unless it is cached, and returns its directory. */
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
    // Another test file has probably finished building the same release first.
    rmSync(own, { recursive: true });
    if (!existsSync(directory)) throw error;
  }
  return directory;
}

/** Returns the path of a release's server, for the setting `launcher` of `ServerProcess`. */
export const launcherOf = (commit: Release | EtcdRelease | Oracle): string =>
  join(built(commit), 'bin/g-counter-server');

/**
 * Returns the client class of a release. It has the type of the current client, because it has all methods that tests
 * use.
 */
export function clientOf(commit: ClientRelease): typeof CounterClient {
  const load = createRequire(resolve('package.json'));
  return Object(load(join(built(commit), 'dist/package/client.cjs'))).CounterClient;
}
