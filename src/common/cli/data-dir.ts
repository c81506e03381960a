/**
 * Detects a data directory path that contains unexpanded shell syntax.
 *
 * When a path does not pass through a shell, for example in an env file, `~/data` and `"/srv/data"` are taken
 * literally, with the tilde and the quotes. We refuse to create such a directory. If it already exists, it may hold
 * counters, so we use it and log a warning that explains how to move it.
 */
import { existsSync, readdirSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, resolve } from 'node:path';
import { printable, shellWord } from '../runtime/quoting.ts';
import { UsageError } from './arguments.ts';

const QUOTED = /^(["'])(.*)\1$/s;
const COMMENT = /\s+#\s.*$/s;

/** Patterns of syntax that a shell would have removed or expanded, each with the explanation that the user sees. */
const SYNTAX: readonly (readonly [pattern: RegExp, why: string])[] = [
  [/^\s|\s$/, 'the white space around it is part of the name'],
  [QUOTED, 'the quotes are part of the name'],
  [COMMENT, 'the comment is part of the name'],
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

/**
 * Returns the path that the user probably meant: without quotes or a comment, and with `~` and known variables
 * expanded.
 */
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
    ? `mv ${quotedPath(from)}/* ${quotedPath(to)}`
    : `mkdir -p ${quotedPath(dirname(to))} && mv ${quotedPath(from)} ${quotedPath(to)}`;

/**
 * Quotes a path for a shell command that appears in the log. The log is JSON, which would escape quotes, backslashes
 * and control characters and so break a copied command. Those characters are therefore replaced by glob patterns that
 * match them.
 */
const quotedPath = (path: string): string =>
  shellWord(path, (text) => text.replace(/["'\\]/g, "'[[:punct:]]'").replace(/\p{Cc}/gu, "'[[:cntrl:]]'"));
