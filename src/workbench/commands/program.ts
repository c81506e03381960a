/** Finds the program under test, or explains why it cannot be started. */
import { accessSync, constants, statSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { isFile } from '../hosts/process-host.ts';
import { commandLine } from '../run/words.ts';

/** No run can start, though the command line is well-formed. The message is one line for the user. */
export class StartError extends Error {}

/** A program is not there or cannot be started. */
export class ProgramError extends StartError {}

/**
 * Returns the path of a program. Searches the PATH for a name without a slash that is not in the current directory. Throws a
 * ProgramError.
 */
export function programFrom(text: string): string {
  if (isFile(text)) {
    if (isExecutable(text)) return text;
    if (SOURCE.test(text)) {
      throw new ProgramError(`${text} is source code: compile it, and give the program that comes out`);
    }
    throw new ProgramError(`${text} is not executable: ${commandLine(['chmod', '+x', text])}`);
  }
  const onPath = search(text);
  if (onPath !== undefined) return onPath;
  if (isDirectory(text)) throw new ProgramError(`${text} is a directory, not a program`);
  const words = text.split(' ');
  if (search(words[0] ?? '') !== undefined && words.length > 1) {
    // Programs run in another directory.
    const command = words.map((word) => (isFile(word) ? resolve(word) : word)).join(' ');
    throw new ProgramError(
      `--bin takes one file, not a command: write "#!/bin/sh" and "exec ${command}" into one, and make it executable`,
    );
  }
  const where = text.includes('/') ? '' : ': looked in the current directory and on the PATH';
  throw new ProgramError(`${text} is not found${where}`);
}

/** Splits a program from its arguments at a blank. The path can contain blanks too. Throws a ProgramError. */
export function commandFrom(command: string): { bin: string; nodeArguments: string[] } {
  const text = command.trim();
  const ends = [...text.matchAll(/\s|$/g)].map(({ index }) => index);
  const [first = 0] = ends;
  const end =
    ends.findLast((each) => isFile(text.slice(0, each))) ??
    (search(text.slice(0, first)) === undefined ? text.length : first);
  return {
    bin: programFrom(text.slice(0, end)),
    nodeArguments: text.slice(end).split(/\s+/).filter(Boolean),
  };
}

/** Languages without an interpreter. */
const SOURCE = /\.(?:c|cc|cpp|cs|go|hs|java|kt|rs|scala|swift|zig)$/;

const search = (name: string): string | undefined =>
  name === '' || name.includes('/')
    ? undefined
    : (process.env['PATH'] ?? '')
        .split(delimiter)
        .map((directory) => join(directory, name))
        .find((candidate) => isFile(candidate) && isExecutable(candidate));

const isDirectory = (path: string): boolean =>
  statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false;

export function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
