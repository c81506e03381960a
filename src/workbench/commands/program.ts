/** Finds the program under test, or explains why it cannot be started. */
import { readdirSync } from 'node:fs';
import { delimiter, extname, join } from 'node:path';
import { splitNodeArguments } from '../../common/cli/arguments.ts';
import type { Flags } from '../../common/cli/settings.ts';
import { isDirectory, isFile, isProgram, shebangOf } from '../hosts/files.ts';
import { StartError } from '../hosts/host.ts';
import { refuseWindows } from '../hosts/process-host.ts';
import { commandLine } from '../run/words.ts';
import { absoluteArguments, isInterpreter } from './node-arguments.ts';

export { StartError };

/**
 * Returns the path of a program. If the name has no slash and is not in the current directory, it is looked up on the
 * PATH. Throws a StartError that says what to do if the program is missing or not executable.
 */
export function programFrom(text: string): string {
  // Check for Windows first, because the search below would not find python.exe there and would give wrong advice.
  refuseWindows();
  if (isProgram(text)) return text;
  if (isFile(text)) throw new StartError(`${text} ${howToRun(text)}`);
  const onPath = search(text);
  if (onPath !== undefined) return onPath;
  if (isDirectory(text))
    throw new StartError(`${text} ${howToBuild(text) ?? 'is a directory, not a program'}`);
  const where = text.includes('/') ? '' : ': looked in the current directory and on the PATH';
  throw new StartError(`${text} is not found${where}`);
}

/** The command that runs a script or an archive, by file extension. */
const RUNNERS: Readonly<Record<string, string>> = {
  '.cjs': 'node',
  '.jar': 'java -jar',
  '.js': 'node',
  '.mjs': 'node',
  '.php': 'php',
  '.py': 'python3',
  '.rb': 'ruby',
  '.ts': 'tsx',
};

/** Explains how to run a file that is not executable. The text follows the file's name in an error message. */
function howToRun(file: string): string {
  const runner = RUNNERS[extname(file)];
  if (file.endsWith('.go'))
    return `is source code: run ${commandLine(['go', 'build', '-o', 'my-node', file])}, and then test ./my-node`;
  if (SOURCE.test(file)) return 'is source code: compile it, and then test the executable';
  if (runner === undefined || shebangOf(file) !== undefined)
    return `is not executable: run ${commandLine(['chmod', '+x', file])}`;
  return `is not executable: pass the command that runs it instead, such as ${runner} ${commandLine([file])}`;
}

/**
 * Explains how to build the Go program in a folder. The text follows the folder's name in an error message. Returns
 * undefined if the folder contains no Go sources.
 */
export function howToBuild(folder: string): string | undefined {
  if (!readdirSync(folder).some((name) => name === 'go.mod' || name.endsWith('.go'))) return undefined;
  const build = commandLine(['go', 'build', '-C', folder, '-o', 'my-node']);
  return `contains source code: run ${build}, and then test ${commandLine([`${folder.replace(/\/$/, '')}/my-node`])}`;
}

/** A program with its arguments. */
export interface Command {
  readonly bin: string;
  readonly nodeArguments: readonly string[];
}

/**
 * Parses `text`, which is either the path of a program or a command such as `python3 x.py`, and appends the arguments
 * in `more`. Throws a StartError if the program cannot be started.
 *
 * A path may contain spaces, so the program is the longest prefix that names a file for which `takesArguments` holds,
 * or else a first word that is on the PATH. By default, only an interpreter takes arguments here, so that the mistyped
 * path `./solution 2/node` does not start `./solution`.
 */
export function commandFrom(
  text: string,
  more: readonly string[],
  takesArguments: (file: string) => boolean = isInterpreter,
): Command {
  const line = isFile(text) ? text : text.trim();
  const prefixes =
    isFile(line) || isDirectory(line)
      ? []
      : [...line.matchAll(/\s/g)].map(({ index }) => line.slice(0, index));
  const [first = line] = prefixes;
  const name =
    prefixes.findLast((each) => isFile(each) && takesArguments(each)) ??
    (search(first) === undefined ? line : first);
  const args = [...line.slice(name.length).split(/\s+/).filter(Boolean), ...more];
  return { bin: programFrom(name), nodeArguments: absoluteArguments(name, args) };
}

/**
 * Separates the arguments of the program under test from the workbench's flags, by moving them after `--`. For example,
 * `java -jar x.jar --json` becomes `java --json -- -jar x.jar`. Unknown long options stay with the workbench, so that
 * it can report a misspelled flag. If `--bin` is given, nothing is moved.
 */
export function withCommandApart(args: readonly string[], groups: readonly Flags[]): string[] {
  const usages = groups.flatMap((flags) => Object.values(flags).map(({ usage }) => usage.split(/,? /)));
  const { own: words, forNode } = splitNodeArguments([...args]);
  if (words.some((word) => /^--bin(?:=|$)/.test(word))) return [...args];
  const own: string[] = [];
  const moved: string[] = [];
  let hasProgram = false;
  for (let at = 0; at < words.length; at++) {
    const word = words[at] ?? '';
    const usage = usages.find((parts) => word.startsWith('-') && parts.includes(word));
    const takesValue = usage?.at(-1)?.startsWith('-') === false;
    if (takesValue) {
      own.push(...words.slice(at, at + 2));
      at++;
    } else if (usage !== undefined || word.startsWith('--') || !hasProgram) {
      own.push(word);
    } else {
      moved.push(word);
    }
    hasProgram ||= !word.startsWith('-');
  }
  return [...own, ...(moved.length + forNode.length === 0 ? [] : ['--', ...moved, ...forNode])];
}

/** Matches the extensions of source files that must be compiled before they can run. */
const SOURCE = /\.(?:c|cc|cpp|cs|go|hs|java|kt|rs|scala|swift|zig)$/;

const search = (name: string): string | undefined =>
  name === '' || name.includes('/')
    ? undefined
    : (process.env['PATH'] ?? '')
        .split(delimiter)
        .map((directory) => join(directory, name))
        .find(isProgram);
