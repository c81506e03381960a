/** Checks what kind of file a path refers to, and finds the folder for temporary files. */
import { accessSync, constants, readFileSync, statSync } from 'node:fs';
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
export const hasShebang = (path: string): boolean =>
  holds(() => readFileSync(path).subarray(0, 2).toString() === '#!');

/**
 * Returns the folder that TMPDIR names, or `/tmp` if that folder does not exist, which can happen in a long-lived
 * shell.
 */
export const temporaryFolder = (): string => (isDirectory(tmpdir()) ? tmpdir() : '/tmp');
