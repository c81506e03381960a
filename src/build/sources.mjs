/**
 * Hashes the sources, to find out whether dist/ is up to date.
 *
 * The build writes the hash to dist/sources.sha256. Timestamps would not work, because they change when a checkout is
 * copied.
 */
import { createHash } from 'node:crypto';
import { readFileSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT = fileURLToPath(new URL('../..', import.meta.url));

/** The file in which the build leaves the hash of its sources. */
export const BUILT_FROM = join(ROOT, 'dist/sources.sha256');

/** Returns a hash of the names and contents of all sources. */
export function hashOfSources() {
  const hash = createHash('sha256');
  // Skip directories, and the dangling symbolic links that some editors create as lock files.
  const isSource = (/** @type {string} */ path) =>
    statSync(join(ROOT, path), { throwIfNoEntry: false })?.isFile();
  const below = readdirSync(join(ROOT, 'src'), { recursive: true, encoding: 'utf8' });
  const sources = below.map((name) => join('src', name)).filter(isSource);
  for (const path of ['package.json', 'package-lock.json', ...sources.toSorted()]) {
    const content = readFileSync(join(ROOT, path));
    hash.update(`${path} ${content.length}\n`).update(content);
  }
  return hash.digest('hex');
}
