/**
 * Detects a data directory path that contains unexpanded shell syntax.
 *
 * When a path does not pass through a shell, for example in an env file, `~/data` and `"/srv/data"` are taken
 * literally, with the tilde and the quotes. We refuse to create such a directory. If it already exists, it may hold
 * counters, so we use it and log a warning.
 */
import { existsSync, readdirSync } from 'node:fs';
import { resolve } from 'node:path';
import { printable } from '../runtime/quoting.ts';
import { UsageError } from './arguments.ts';

const QUOTED = /^(["'])(.*)\1$/s;

/** Patterns of syntax that a shell would have removed or expanded, each with the explanation that the user sees. */
const SYNTAX: readonly (readonly [pattern: RegExp, why: string])[] = [
  [/^\s|\s$/, 'the white space around it is part of the name'],
  [QUOTED, 'the quotes are part of the name'],
  [/\s#\s/, 'the comment is part of the name'],
  [/^~/, "'~' was not expanded, because only a shell does that, and only at the start of a word"],
  [/\$[\w{(]|`/, 'the variable was not expanded, because only a shell does that'],
];

export const isQuoted = (text: string): boolean => QUOTED.test(text);

/** Whether a directory contains a server's data files. Returns false if the directory cannot be read. */
export function hasCounters(directory: string): boolean {
  try {
    return readdirSync(directory).some((name) => name.startsWith('counters'));
  } catch {
    return false;
  }
}

/**
 * Checks a data directory path for unexpanded shell syntax. Returns undefined if there is none. Otherwise returns a
 * warning if the directory exists, and throws a UsageError if it would have to be created.
 */
export function dataDirWarning(path: string, name: string): string | undefined {
  const why = whyOdd(path);
  if (why === undefined) return undefined;
  const place = printable(resolve(path));
  if (!existsSync(resolve(path))) {
    throw new UsageError(
      `${name} would create the directory ${place}: ${why}; use the full path, without shell syntax`,
    );
  }
  return `${name} points to the directory ${place}: ${why}. To correct that, stop the server, move the directory, and set ${name} to its new full path`;
}

const whyOdd = (path: string): string | undefined => SYNTAX.find(([pattern]) => pattern.test(path))?.[1];
