/**
 * Writes the package's type declarations with tsc.
 *
 * Only the entry points and the modules that they import get declarations. Each gets a `.d.ts` file for `import` and a
 * `.d.cts` file for `require`, because TypeScript determines the module system from the file's extension.
 */
import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { basename, dirname, join, relative } from 'node:path';
import { promisify } from 'node:util';
import { ROOT } from './sources.mjs';

const SOURCES = 'src/client';
const IMPORT = /\bfrom '\.\/([\w-]+)\.ts'/g;

/**
 * Writes the declarations for the given modules of src/client into `outdir`. Rejects with tsc's output if tsc fails.
 *
 * @param {readonly string[]} entryPoints the paths of the modules
 * @param {string} outdir
 */
export async function writeDeclarations(entryPoints, outdir) {
  await mkdir(join(ROOT, 'dist'), { recursive: true });
  const all = await mkdtemp(join(ROOT, 'dist/declarations-'));
  try {
    await emit(all);
    const names = entryPoints.map((path) => basename(relative(SOURCES, path), '.ts'));
    for (const name of names) {
      const declared = await readFile(join(all, 'client', `${name}.d.ts`), 'utf8');
      // Replace `#private`, which is an error for users who compile to ES5, the default target of older TypeScript
      // versions.
      const text = declared.replace(/^( *)#private;$/m, '$1private readonly hidden;');
      // Append the modules that this one imports, so that the outer loop handles them too.
      for (const [, other = ''] of text.matchAll(IMPORT)) if (!names.includes(other)) names.push(other);
      for (const extension of ['js', 'cjs']) {
        const path = join(ROOT, outdir, `${name}.d.${extension.replace('js', 'ts')}`);
        await writeFile(path, text.replaceAll(IMPORT, `from './$1.${extension}'`));
      }
    }
  } finally {
    await rm(all, { recursive: true });
  }
}

/** @param {string} outDir */
async function emit(outDir) {
  // The client's own tsconfig.json is for browsers. Extend it with Node's types, which src/client/node.ts needs.
  const project = join(outDir, 'tsconfig.json');
  const compilerOptions = { types: ['node'], typeRoots: [join(ROOT, 'node_modules/@types')] };
  const settings = {
    extends: join(ROOT, SOURCES, 'tsconfig.json'),
    compilerOptions,
    include: [join(ROOT, SOURCES)],
  };
  await writeFile(project, JSON.stringify({ ...settings, exclude: [] }));
  // Resolve TypeScript only now, so that a build without declarations works when it is not installed.
  const tsc = join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin/tsc');
  const emitting = ['--noEmit', 'false', '--declaration', '--emitDeclarationOnly', '--rootDir', 'src'];
  try {
    await promisify(execFile)(process.execPath, [tsc, '-p', project, ...emitting, '--outDir', outDir], {
      cwd: ROOT,
    });
  } catch (error) {
    throw new Error(String(Object(error).stdout), { cause: error });
  }
}
