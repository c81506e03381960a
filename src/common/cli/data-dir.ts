/**
 * Checks how a setting writes the name of a data directory.
 *
 * Without a shell, as from a file of variables, `~/data` and `"/srv/data"` are directories of these very names. A new one is
 * refused. One that exists holds somebody's counters, so it is used, and the warning says how to move it.
 */
import { existsSync, readdirSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, resolve } from 'node:path';
import { printable, UsageError } from './arguments.ts';

const QUOTED = /^(["'])(.*)\1$/s;
const COMMENT = /\s+#\s.*$/s;

/** What a shell, or whoever else reads a setting first, takes away or replaces. */
const SYNTAX: readonly (readonly [pattern: RegExp, why: string])[] = [
  [/^\s|\s$/, 'the white space around it is part of the name'],
  [QUOTED, 'the quotes are part of the name'],
  [COMMENT, 'the comment is part of the name'],
  [/^~/, "'~' was not expanded, because only a shell does that, and only at the start of a word"],
  [/\$[\w{(]|`/, 'the variable was not expanded, because only a shell does that'],
];

export const isQuoted = (text: string): boolean => QUOTED.test(text);

/** Whether a server has counted in a directory. */
export function hasCounters(directory: string): boolean {
  try {
    return readdirSync(directory).some((name) => name.startsWith('counters'));
  } catch {
    return false;
  }
}

/** Returns a warning, if there must be one. Throws a UsageError if the directory is to be made under a wrong name. */
export function dataDirWarning(path: string, name: string): string | undefined {
  const why = whyOdd(path);
  if (why === undefined) return undefined;
  const [place, meant] = [resolve(path), meantBy(path)];
  if (!existsSync(place)) {
    const remedy = whyOdd(meant) === undefined ? meant : 'the full path';
    throw new UsageError(
      `${name} would create the directory ${printable(place)}: ${why}; use ${remedy} instead`,
    );
  }
  const target = whyOdd(meant) === undefined ? resolve(meant) : resolve('data-moved');
  const free = hasCounters(target) ? `${target}-moved` : target;
  return `${name} points to the directory ${printable(place)}: ${why}. To move it, stop the server, run \`${moveCommand(place, free)}\`, and set ${name} to ${free}`;
}

const whyOdd = (path: string): string | undefined => SYNTAX.find(([pattern]) => pattern.test(path))?.[1];

/** Returns what a shell would have made of a path, as far as that is known here. */
const meantBy = (path: string): string =>
  path
    .trim()
    .replace(COMMENT, '')
    .replace(QUOTED, '$2')
    .trim()
    .replace(/^~(?=\/|$)/, '$HOME')
    .replace(/\$(?:\{(\w+)\}|(\w+))/g, (all, braced?: string, bare = braced) =>
      bare === 'HOME' ? homedir() : (process.env[bare] ?? all),
    );

const moveCommand = (from: string, to: string): string =>
  existsSync(to)
    ? `mv ${shellWord(from)}/* ${shellWord(to)}`
    : `mkdir -p ${shellWord(dirname(to))} && mv ${shellWord(from)} ${shellWord(to)}`;

/** The log is JSON, which escapes quotes and control characters. Patterns stand for them, so that the command can be copied. */
const shellWord = (path: string): string =>
  /^[\w/.:@%+,-]+$/.test(path)
    ? path
    : `'${path.replace(/["'\\]/g, "'[[:punct:]]'").replace(/\p{Cc}/gu, "'[[:cntrl:]]'")}'`;
