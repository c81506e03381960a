/** Tells what a path leads to. */
import { accessSync, constants, readFileSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';

/** A link can lead nowhere or to itself, and an argument of a program need not be a valid path. */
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

/** That of TMPDIR, or else `/tmp`: a shell can outlive the folder that it was given. */
export const temporaryFolder = (): string => (isDirectory(tmpdir()) ? tmpdir() : '/tmp');
