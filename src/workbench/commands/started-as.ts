/** Tells how people reach the workbench and its manual from where they are. */
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { basename, delimiter, dirname, join, relative, resolve } from 'node:path';
import { NAME, type Reach } from '../explain/smallest-run.ts';
import { commandLine } from '../run/words.ts';

const [, file = ''] = process.argv;

/** They have a checkout, a package or a single file. */
function command(): string {
  const [folder, name] = [dirname(file), basename(file)];
  if (folder.endsWith(join('node_modules', '.bin')))
    return commandLine(['npx', packageFileOf(folder) ?? name]);
  if (!name.startsWith('g-counter')) return NAME;
  const path = fromHere(file);
  if (/\.c?js$/.test(file)) return commandLine(['node', path]);
  if (process.env['PATH']?.split(delimiter).includes(folder)) return name;
  return commandLine([path.includes('/') ? path : `./${path}`]);
}

/** npx installs the file of a package, which is not in the current project, in its cache. */
function packageFileOf(folder: string): string | undefined {
  if (basename(dirname(dirname(dirname(folder)))) !== '_npx') return undefined;
  const project = dirname(dirname(folder));
  const [, path] = /"file:(.*)"/.exec(readFileSync(join(project, 'package.json'), 'utf8')) ?? [];
  // npx takes another spelling for another package.
  return path === undefined ? undefined : fromHere(resolve(project, path)).replace(/^(?![./])/, './');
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

/** The shorter of the two ways to write a path. */
function fromHere(path: string): string {
  const way = relative(process.cwd(), path);
  return way.length < path.length ? way : path;
}

export const reach: Reach = { command: command(), pageOf };
