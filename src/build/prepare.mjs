/**
 * Builds the package when npm packs a checkout or installs it from git.
 *
 * npm also runs this script for `npm ci`. It then does nothing, because commands such as `npm test` build what they
 * need. It also does nothing after `npm install --omit=dev`, which leaves out the build tools. Packing without them
 * fails.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './sources.mjs';

const { npm_lifecycle_event: event, npm_command: command = '' } = process.env;
// This matches `npm ci`, and also `npm cit`, which npm reports as `install-ci-test`.
const isClean = /\bci\b/.test(command);
if (event === 'prepack' || (!isClean && existsSync(join(ROOT, 'node_modules/esbuild')))) {
  const build = [join(ROOT, 'src/build/build.mjs'), 'package'];
  process.exitCode = spawnSync(process.execPath, build, { stdio: 'inherit' }).status ?? 1;
}
