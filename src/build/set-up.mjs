/**
 * Prints the steps that maelstrom.sh must take before the programs of this checkout can run.
 *
 * It prints nothing if dist/ is up to date, `build` if it is not, and `install build` if the build tools are missing
 * too. This script needs no installed packages. It compares file contents instead of timestamps, so a copy of a built
 * checkout also counts as built.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { BUILT_FROM, ROOT, hashOfSources } from './sources.mjs';

/**
 * @typedef {{ version?: string, optional?: boolean, os?: string[], cpu?: string[], libc?: string[] }} Package
 * @param {string} path
 * @returns {Record<string, Package>} the packages that a lock file lists, by the path of their folder
 */
const packagesIn = (path) => JSON.parse(readFileSync(join(ROOT, path), 'utf8')).packages;

/** Whether node_modules has every package in the lock file that this system needs, including the development tools. */
function isInstalled() {
  try {
    const installed = packagesIn('node_modules/.package-lock.json');
    return Object.entries(packagesIn('package-lock.json')).every(
      ([path, wanted]) =>
        path === '' ||
        !isForHere(wanted) ||
        (installed[path]?.version === wanted.version && existsSync(join(ROOT, path, 'package.json'))),
    );
  } catch {
    return false;
  }
}

/**
 * Whether npm always installs this package on this system. An optional package counts only if it is made for this OS
 * and CPU.
 */
function isForHere(/** @type {Package} */ { optional = false, os, cpu, libc }) {
  if (!optional) return true;
  return Boolean(os?.includes(process.platform) && cpu?.includes(process.arch) && libc === undefined);
}

const isBuilt =
  ['g-counter', 'g-counter-workbench'].every((name) => existsSync(join(ROOT, `dist/${name}.cjs`))) &&
  existsSync(BUILT_FROM) &&
  readFileSync(BUILT_FROM, 'utf8').trim() === hashOfSources();
if (!isBuilt) console.log(isInstalled() ? 'build' : 'install build');
