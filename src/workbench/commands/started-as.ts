/**
 * Works out how the user started the workbench and where its manual is. Commands and paths in the output use this, so
 * that they work when they are copied into the user's shell.
 */
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { basename, delimiter, dirname, join, relative, resolve } from 'node:path';
import { parseJson } from '../../common/runtime/json.ts';
import { NAME, type Reach } from '../explain/smallest-run.ts';
import { commandLine } from '../run/words.ts';

const [, file = ''] = process.argv;

/**
 * Returns the command that starts the workbench again. It depends on whether the workbench was started through npx,
 * from the PATH, from a checkout, or as a single file.
 */
function command(): string {
  const [folder, name] = [dirname(file), basename(file)];
  if (folder.endsWith(join('node_modules', '.bin'))) {
    const packageFile = packageFileOf(folder);
    // The path is absolute, because npx resolves a relative path against the root of the enclosing npm project.
    // Without `--yes`, npx would ask whether it may install the file that the user has just run.
    return commandLine(['npx', ...(packageFile === undefined ? [] : ['--yes', '-p', packageFile]), name]);
  }
  if (!name.startsWith('g-counter')) return NAME;
  const path = fromHere(file);
  if (/\.c?js$/.test(file)) return commandLine(['node', path]);
  if (process.env['PATH']?.split(delimiter).includes(folder)) return name;
  return commandLine([path.includes('/') ? path : `./${path}`]);
}

/**
 * If npx was started with a local package file, returns the absolute path of that file. npx installs such a package in
 * its cache, and records the path in a package.json there. Returns undefined otherwise.
 */
function packageFileOf(folder: string): string | undefined {
  if (basename(dirname(dirname(dirname(folder)))) !== '_npx') return undefined;
  // The recorded path is relative to the real folder of the cache, which may be behind a symbolic link.
  const project = realpathSync(dirname(dirname(folder)));
  const manifest = Object(parseJson(readFileSync(join(project, 'package.json'), 'utf8')));
  // Settings of npm such as `save-dev` decide which field has the package.
  const sources = Object.values(manifest).map((field) => String(Object(field)['g-counter']));
  const source = sources.find((each) => each.startsWith('file:'));
  return source === undefined ? undefined : resolve(project, source.slice('file:'.length));
}

function pageOf(docs: string): string | undefined {
  const [page = '', section] = docs.split('#');
  try {
    const path = join(dirname(realpathSync(file)), '..', page);
    return existsSync(path) ? `${fromHere(path)}#${section}` : undefined;
  } catch {
    return undefined;
  }
}

/** Returns `path` relative to the current directory if that is shorter, and otherwise unchanged. */
function fromHere(path: string): string {
  const relativePath = relative(process.cwd(), path);
  return relativePath.length < path.length ? relativePath : path;
}

export const reach: Reach = { command: command(), pageOf };
