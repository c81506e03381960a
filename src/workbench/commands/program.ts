/** Finds the program under test, or explains why it cannot be started. */
import { readdirSync } from 'node:fs';
import { delimiter, extname, join, resolve } from 'node:path';
import { splitNodeArguments } from '../../common/cli/arguments.ts';
import type { Flags } from '../../common/cli/settings.ts';
import { hasShebang, isDirectory, isFile, isProgram } from '../hosts/files.ts';
import { StartError } from '../hosts/host.ts';
import { refuseWindows } from '../hosts/process-host.ts';
import { commandLine } from '../run/words.ts';

export { StartError };

/**
 * Returns the path of a program. Searches the PATH for a name without a slash that is not in the current directory. Throws a
 * StartError.
 */
export function programFrom(text: string): string {
  // First, since the search below would miss python.exe and give the wrong advice.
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

/** Commands that run a file, by its extension. */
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

/** Completes a sentence about a file that is not executable. */
function howToRun(file: string): string {
  const runner = RUNNERS[extname(file)];
  if (file.endsWith('.go'))
    return `is source code: run ${commandLine(['go', 'build', '-o', 'my-node', file])}, and give ./my-node`;
  if (SOURCE.test(file)) return 'is source code: compile it, and give the executable';
  if (runner === undefined || hasShebang(file))
    return `is not executable: ${commandLine(['chmod', '+x', file])}`;
  return `cannot be started by itself: give a command in its place, such as ${runner} ${commandLine([file])}`;
}

/** Completes a sentence about a folder, if it holds the sources of a program in Go. */
export function howToBuild(folder: string): string | undefined {
  if (!readdirSync(folder).some((name) => name === 'go.mod' || name.endsWith('.go'))) return undefined;
  const build = commandLine(['go', 'build', '-C', folder, '-o', 'my-node']);
  return `has source code: run ${build}, and give ${commandLine([`${folder.replace(/\/$/, '')}/my-node`])}`;
}

/** A program with its arguments. */
export interface Command {
  readonly bin: string;
  readonly nodeArguments: readonly string[];
}

/** Reads a program, or a command such as `python3 x.py`, with further arguments. Throws a StartError. */
export function commandWith(text: string, more: readonly string[]): Command {
  const isCommand =
    !isFile(text) && /\s/.test(text.trim()) && search(text.trim().split(/\s/)[0] ?? '') !== undefined;
  const [name = '', ...words] = isCommand ? text.trim().split(/\s+/) : [text];
  const args = [...words, ...more];
  return { bin: programFrom(name), nodeArguments: isFile(name) ? args : args.map(anchored) };
}

/** Nodes run in another directory, where an interpreter would not find its script. */
const anchored = (word: string, at: number): string =>
  (/[./]/.test(word) ? isFile(word) || isDirectory(word) : at === 0 && isFile(word)) ? resolve(word) : word;

/**
 * Moves the short options of a command behind `--`, with all its other arguments: `java -jar x.jar --json` becomes
 * `java --json -- -jar x.jar`. Long options stay the workbench's, so that it can point out a typing error.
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
    if (usage?.at(-1)?.startsWith('-') === false) own.push(...words.slice(at, ++at + 1));
    else if (usage !== undefined || word.startsWith('--') || !hasProgram) own.push(word);
    else moved.push(word);
    hasProgram ||= !word.startsWith('-');
  }
  return [...own, ...(moved.length + forNode.length === 0 ? [] : ['--', ...moved, ...forNode])];
}

/** Splits a program from its arguments at a blank. The path can contain blanks too. Throws a StartError. */
export function commandFrom(command: string): Command {
  const text = command.trim();
  const ends = [...text.matchAll(/\s|$/g)].map(({ index }) => index);
  const [first = 0] = ends;
  const end =
    ends.findLast((each) => isFile(text.slice(0, each))) ??
    (search(text.slice(0, first)) === undefined ? text.length : first);
  return commandWith(text.slice(0, end), text.slice(end).split(/\s+/).filter(Boolean));
}

/** Languages without an interpreter. */
const SOURCE = /\.(?:c|cc|cpp|cs|go|hs|java|kt|rs|scala|swift|zig)$/;

const search = (name: string): string | undefined =>
  name === '' || name.includes('/')
    ? undefined
    : (process.env['PATH'] ?? '')
        .split(delimiter)
        .map((directory) => join(directory, name))
        .find(isProgram);
