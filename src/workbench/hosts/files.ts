/** Checks what kind of file a path refers to, and finds the folder for temporary files. */
import { accessSync, closeSync, constants, openSync, readSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';

/**
 * Runs a check on a file, and returns false if the check throws. That happens for a broken or circular symlink, and for
 * a program argument that is not a valid path.
 */
function holds(isSo: () => boolean): boolean {
  try {
    return isSo();
  } catch {
    return false;
  }
}

export const isFile = (path: string): boolean => holds(() => statSync(path).isFile());
export const isDirectory = (path: string): boolean => holds(() => statSync(path).isDirectory());
export const isProgram = (path: string): boolean =>
  isFile(path) && holds(() => (accessSync(path, constants.X_OK), true));

/** Linux reads no more than this of a `#!` line. */
const MAX_SHEBANG_BYTES = 256;

/** Returns the rest of a file's first line if it begins with `#!`. Returns undefined if not, or if it is unreadable. */
export function shebangOf(path: string): string | undefined {
  const start = Buffer.alloc(MAX_SHEBANG_BYTES);
  let file: number | undefined;
  try {
    file = openSync(path, 'r');
    return /^#!(.*)/.exec(start.toString('utf8', 0, readSync(file, start)))?.[1];
  } catch {
    return undefined;
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

/**
 * Returns the folder that TMPDIR names, or `/tmp` if that folder does not exist, which can happen in a long-lived
 * shell.
 */
export const temporaryFolder = (): string => (isDirectory(tmpdir()) ? tmpdir() : '/tmp');
