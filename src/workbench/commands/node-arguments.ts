/**
 * Makes the relative names in a node's arguments absolute. Nodes start in a temporary folder, where an interpreter
 * would not find its script by a relative path.
 */
import { realpathSync } from 'node:fs';
import { basename, delimiter, dirname, join, resolve } from 'node:path';
import { isDirectory, isFile, shebangOf } from '../hosts/files.ts';

/**
 * Returns the arguments with which to start the program that the user has called `name`. For an interpreter that is
 * given by its path, a script stays as it is if an earlier argument has an absolute path, because the command may look
 * for the script there, as `/usr/bin/ruby -C /stage2 main.rb` does.
 */
export function absoluteArguments(name: string, args: readonly string[]): string[] {
  // Unless it is an interpreter, a program that is given by its path is the node itself or a wrapper. Its arguments
  // need not be names of files, and a wrapper may look for a script in its own folder.
  if (isFile(name) && !isInterpreter(name)) return [...args];
  const needsPath = (word: string, at: number): boolean =>
    isPath(word, at) && (!isFile(name) || (isScript(word) && !args.slice(0, at).some(hasAbsolutePath)));
  return args.map(
    (word, at) =>
      (basename(name) === 'java' ? absoluteClassPath(word, args[at - 1]) : undefined) ??
      (needsPath(word, at) ? resolve(word) : word),
  );
}

/** Whether an argument is an absolute path, or an option with such a path, as in `-C/stage2` or `--chdir=/stage2`. */
const hasAbsolutePath = (word: string): boolean => /^(?:-\w|--[\w-]+=)?\//.test(word);

/** The names of interpreters and virtual machines, and of the tools that start them. */
const INTERPRETERS: ReadonlySet<string> = new Set([
  'nodejs',
  'deno',
  'bun',
  'tsx',
  'ts-node',
  'npx',
  'java',
  'kotlin',
  'scala',
  'groovy',
  'clojure',
  'bb',
  'sh',
  'bash',
  'zsh',
  'env',
  'uv',
  'dotnet',
  'elixir',
  'racket',
  'julia',
  'dart',
  'runghc',
  'ocaml',
]);
/** The interpreters whose names often end in a version. */
const VERSIONED: ReadonlySet<string> = new Set(['python', 'pypy', 'ruby', 'php', 'perl', 'lua']);

/** Whether the existing file `program` is an interpreter. */
export function isInterpreter(program: string): boolean {
  const name = basename(program);
  // Many solutions are called `node`, so that name alone does not identify Node.js.
  if (name === 'node')
    return isFile(join(dirname(program), 'npm')) || realpathSync.native(program) === process.execPath;
  return INTERPRETERS.has(name) || VERSIONED.has(stemOf(program));
}

/** A word without a dot or a slash only counts as a path if it is the first argument, as in `python3 node`. */
const isPath = (word: string, at: number): boolean =>
  /[./]/.test(word) ? isFile(word) || isDirectory(word) : at === 0 && isFile(word);

/** Matches the extensions of the scripts and archives that an interpreter or a virtual machine runs. */
const SCRIPT =
  /\.(?:[cm]?[jt]s|py[cz]?|rb|php|pl|lua|sh|bash|exs?|clj[cs]?|bb|rkt|scm|lisp|jl|tcl|dart|groovy|java|kts|scala|hs|ml|fsx|jar|zip|phar|dll|wasm)$/;

const isScript = (word: string): boolean =>
  isFile(word) && (SCRIPT.test(word) || shebangOf(word) !== undefined);

/** Returns the name of a program without its folder and its version, such as `python` for `/usr/bin/python3.12`. */
const stemOf = (program: string): string => basename(program).replace(/[\d.]+$/, '');

/** Whether `program` is an interpreter, and `file` is a script that has no `#!` line or has one that names `program`. */
export const isScriptFor = (program: string, file: string): boolean =>
  isInterpreter(program) &&
  isScript(file) &&
  (shebangOf(file)?.split(/\s+/).map(stemOf).includes(stemOf(program)) ?? true);

const CLASS_PATH_FLAGS = new Set(['-cp', '-classpath', '--class-path']);
const CLASS_PATH_PREFIX = '--class-path=';

/**
 * If `word` is Java's class path, returns it with absolute entries, and otherwise returns undefined. `before` is the
 * argument before it.
 */
function absoluteClassPath(word: string, before = ''): string | undefined {
  const prefix = word.startsWith(CLASS_PATH_PREFIX) ? CLASS_PATH_PREFIX : '';
  if (prefix === '' && !CLASS_PATH_FLAGS.has(before)) return undefined;
  const entries = word.slice(prefix.length).split(delimiter);
  return prefix + entries.map((entry) => (holdsClasses(entry) ? resolve(entry) : entry)).join(delimiter);
}

/**
 * Whether an entry of the class path exists. `lib/*` stands for the archives in `lib`, and an empty entry for the
 * current folder. Other entries stay as they are, because the node itself may have a flag `-cp`.
 */
function holdsClasses(entry: string): boolean {
  const path = resolve(entry.replace(/\*$/, ''));
  return isFile(path) || isDirectory(path);
}
