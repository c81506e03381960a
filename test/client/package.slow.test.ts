/**
 * Tests the package that `npm pack` creates: which files it contains, how large the client is, and that an empty
 * project can import it from TypeScript, from ES modules and from CommonJS.
 */
import { execFile, spawnSync } from 'node:child_process';
import { chmodSync, cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { brotliCompressSync, gzipSync } from 'node:zlib';
import { build } from 'esbuild';
import { beforeAll, describe, expect, test } from 'vitest';
import { parseJson } from '../../src/common/runtime/json.ts';
import { shellWord } from '../../src/common/runtime/quoting.ts';
import { filesImportedBy } from '../support/docs/architecture-rules.ts';
import { allText, documents, filesBelow, textOf } from '../support/docs/documents.ts';
import { linksOf } from '../support/docs/markdown.ts';
import { listFrom, objectFrom, textFrom } from '../support/json.ts';
import { Program, minimalEnv, temporaryDirectory } from '../support/process/program.ts';

const directory = temporaryDirectory();
const project = join(directory, 'project');
let packageFile = '';
let files: string[] = [];

const run = async (command: string, args: readonly string[], cwd: string): Promise<string> =>
  (await promisify(execFile)(command, args, { cwd, encoding: 'utf8' })).stdout;

const write = (name: string, text: string): void => writeFileSync(join(project, name), text);

beforeAll(async () => {
  mkdirSync(project);
  // Skip the scripts that would build dist/, because it is already built and other tests are using it.
  const packed = await run(
    'npm',
    ['pack', '--json', '--ignore-scripts', '--pack-destination', directory],
    '.',
  );
  // npm 12 prints an object of packages, and earlier versions print a list.
  const [tarball] = Object.values(Object(parseJson(packed))).map(objectFrom);
  files = listFrom(tarball?.['files']).map((file) => textFrom(objectFrom(file)['path']));
  write('package.json', '{ "name": "empty", "private": true }');
  packageFile = join(directory, textFrom(tarball?.['filename']));
  const offline = ['--offline', '--no-audit', '--no-fund'];
  await run('npm', ['install', ...offline, packageFile], project);
});

test('the package contains exactly the programs, the entry points with their types, the manual, the deployment files and the sources of the node', () => {
  const programs = ['g-counter', 'g-counter-server', 'g-counter-workbench'];
  const types = [
    'balance',
    'call-options',
    'client',
    'counter-error',
    'g-counter',
    'index',
    'json',
    'node',
    'order',
    'platform',
    'pn-counter',
  ];
  const expected = [
    'LICENSE',
    'README.md',
    'SECURITY.md',
    'package.json',
    ...[...filesBelow('docs'), ...filesBelow('deploy')].filter(
      (path) => !/^(?:deploy\/secrets|docs\/images$)/.test(path),
    ),
    // The README links to the sources of the node, which import from src/common.
    ...[...filesBelow('src/node'), ...filesBelow('src/common')].filter((path) => path.endsWith('.ts')),
    'bin/launch.js',
    'bin/package.json',
    ...programs.flatMap((name) => [`bin/${name}`, `dist/${name}.cjs`, `dist/${name}.cjs.map`]),
    ...['client', 'index', 'node'].flatMap((name) => [`dist/package/${name}.js`, `dist/package/${name}.cjs`]),
    ...types.flatMap((name) => [`dist/package/${name}.d.ts`, `dist/package/${name}.d.cts`]),
  ];
  expect(files.toSorted()).toEqual(expected.toSorted());
});

test('the package contains every file in docs/ and deploy/ that the manual mentions', () => {
  const named = [...allText.matchAll(/(?<![\w./-])(?:docs|deploy)\/[\w./-]*\.\w+/g)].map(String);
  expect(named).toContain('docs/likes.js');
  // A restore writes deploy/.env.
  expect(named.filter((path) => !files.includes(path) && path !== 'deploy/.env')).toEqual([]);
});

test('the package contains every file that the manual links to', () => {
  const linked = [...documents].flatMap(([path, text]) =>
    linksOf(text)
      .filter((link) => !/^(?:https?:|#)/.test(link))
      .map((link) => join(dirname(path), link.split('#')[0] ?? '')),
  );
  expect(linked).toContain('src/node/message-loop.ts');
  expect(linked.filter((path) => !files.includes(path))).toEqual([]);
});

test('the source files in the package only import files that are in the package too', () => {
  const sources = files.filter((path) => path.startsWith('src/'));
  const imported = sources.flatMap((path) => filesImportedBy({ path, text: readFileSync(path, 'utf8') }));
  expect(imported).toContain('src/common/message.ts');
  expect(imported.filter((path) => !files.includes(path))).toEqual([]);
});

test('the package leaves out the secrets that the manual tells users to create in deploy/', async () => {
  const clone = temporaryDirectory();
  cpSync('package.json', join(clone, 'package.json'));
  mkdirSync(join(clone, 'deploy/secrets'), { recursive: true });
  for (const name of ['compose.yaml', 'secrets/token', '.env', 'server.key'])
    writeFileSync(join(clone, 'deploy', name), '');
  const packed = await run('npm', ['pack', '--json', '--ignore-scripts', '--dry-run'], clone);
  expect(packed.match(/deploy\/[^"]*/g)).toEqual(['deploy/compose.yaml']);
});

test('the package has no runtime dependencies', () => {
  const manifest = objectFrom(parseJson(readFileSync('package.json', 'utf8')));
  expect(manifest['dependencies']).toBeUndefined();
});

const USE = `
const counter: GCounter = new GCounter().increment('node-1', 2);
const order: Order = counter.compare(GCounter.fromJSON({ 'node-1': 1 }));
const totals: Record<string, readonly [number, number]> = new PNCounter().increment('node-1', -1).toJSON();
const client = new CounterClient({ endpoints: ['http://127.0.0.1:1'], token: 'secret', maxWaiting: 10 });
const options: ClientOptions = { endpoints: 'http://127.0.0.1:1', timeoutMs: 5000, fetch: nodeFetch };
export async function use(signal: AbortSignal): Promise<number> {
  for await (const { key, value } of client.watch('likes/', { signal })) if (value > 0) await client.read(key);
  for await (const each of client.list()) (each satisfies Counter).key;
  await client.close();
  return client.increment('likes', 2, { signal, timeoutMs: 100 });
}
// @ts-expect-error a key is a text
void client.increment(5);
// @ts-expect-error a value is a number
export const wrong: string = counter.value;
export const isOver = (error: unknown): boolean => error instanceof CounterError && error.code === 'unknown';
export { options, order, totals };
`;
const IMPORTS = `import { GCounter, type Order, PNCounter } from 'g-counter';
import { type ClientOptions, type Counter, CounterClient, CounterError } from 'g-counter/client';
import { nodeFetch } from 'g-counter/node';
`;

describe('the type declarations', () => {
  const check = async (
    module: string,
    moduleResolution: string,
    file: string,
    text: string,
  ): Promise<string> => {
    const name = `tsconfig-${moduleResolution}-${file}.json`;
    write(file, text);
    // `lib` is not set, so TypeScript uses its default libraries, which are those of a browser.
    const compilerOptions = {
      strict: true,
      noEmit: true,
      module,
      moduleResolution,
      target: 'es2022',
      types: [],
    };
    write(name, JSON.stringify({ compilerOptions, files: [file] }));
    const tsc = resolve('node_modules/typescript/bin/tsc');
    return run(process.execPath, [tsc, '-p', name], project).catch((error: unknown) =>
      textFrom(objectFrom(error)['stdout']),
    );
  };

  test.each([
    ['esnext', 'bundler', 'use.ts'],
    ['node16', 'node16', 'use.mts'],
    ['node16', 'node16', 'use.cts'],
  ])(
    'pass a strict type check of a program that uses them, with module %s and moduleResolution %s, in %s',
    async (module, resolution, file) => {
      expect(await check(module, resolution, file, IMPORTS + USE)).toBe('');
    },
  );
});

test.each([
  [
    'run.mjs',
    "import { GCounter, PNCounter } from 'g-counter'; import { CounterClient, CounterError } from 'g-counter/client'; import { nodeFetch } from 'g-counter/node';",
  ],
  [
    'run.cjs',
    "const { GCounter, PNCounter } = require('g-counter'); const { CounterClient, CounterError } = require('g-counter/client'); const { nodeFetch } = require('g-counter/node');",
  ],
])(
  '%s can load and use all three entry points, and they share one copy of the client',
  async (file, imports) => {
    write(
      file,
      `${imports}
const all = ${file.endsWith('mjs') ? "await import('g-counter')" : "require('g-counter')"};
if (all.CounterClient !== CounterClient || all.CounterError !== CounterError) throw new Error('there are two clients');
const value = new GCounter().increment('a', 2).merge(new GCounter().increment('b')).value + new PNCounter().increment('a', -1).value;
new CounterClient({ endpoints: ['http://127.0.0.1:1'], fetch: nodeFetch }).increment('a', 0).catch((error) => {
  console.log(value, error instanceof CounterError, error.code);
});`,
    );
    expect(await run(process.execPath, [file], project)).toBe('2 true invalid_amount\n');
  },
);

test('another program can locate g-counter-server with require.resolve and run it', async () => {
  const find = "console.log(require.resolve('g-counter/bin/g-counter-server'))";
  const found = await run(process.execPath, ['-e', find], project);
  expect(await run(found.trim(), ['--version'], project)).toMatch(/^\d+\.\d+\.\d+\n$/);
});

describe('explain, started through npx, prints a command that shows the failure again', () => {
  const node = shellWord(resolve('docs/swap-first.mjs'));
  // The cache is behind a symbolic link, as if it had been moved to another disk.
  const cache = join(directory, 'cache');
  mkdirSync(join(directory, 'other/disk'), { recursive: true });
  symlinkSync('other/disk', cache);
  // With `yes=false`, npx fails where it would otherwise ask whether it may install a package.
  const env = {
    ...minimalEnv(),
    HOME: directory,
    npm_config_cache: cache,
    npm_config_offline: 'true',
    npm_config_yes: 'false',
  };

  /** Runs a command and then the command that it prints. Both must find the failure. Resolves with the second one. */
  async function again(cwd: string, first: string): Promise<string> {
    const failure = { status: 1, stdout: expect.stringMatching(/^Again: /m) };
    const exit = await new Program('sh', ['-c', `${first} explain ${node}`], { cwd, env }).exit;
    expect(exit).toMatchObject(failure);
    const [, command = ''] = /^Again: (.*)$/m.exec(exit.stdout) ?? [];
    expect(await new Program('sh', ['-c', command], { cwd, env }).exit).toMatchObject(failure);
    return command;
  }

  test('from the installed package', async () => {
    expect(await again(project, 'npx g-counter')).toMatch(/^npx g-counter explain /);
  });

  test.each([
    ['the root', '.', 'npx --yes ./g-counter-*.tgz'],
    ['a subfolder', 'my "first" node', 'npx --yes -p "$(pwd)"/g-counter-*.tgz g-counter'],
  ])('from a tarball in %s of an npm project', async (_, folder, first) => {
    const root = temporaryDirectory();
    writeFileSync(join(root, 'package.json'), '{}');
    cpSync(packageFile, join(root, folder, basename(packageFile)));
    expect(await again(join(root, folder), first)).toContain(basename(packageFile));
  });

  test.each(['save_dev', 'save_optional', 'save_peer'])(
    'from a tarball, if the setting %s makes npm record it in another field than dependencies',
    async (setting) => {
      const root = temporaryDirectory();
      cpSync(packageFile, join(root, basename(packageFile)));
      const first = `npm_config_${setting}=true npx --yes ./g-counter-*.tgz`;
      expect(await again(root, first)).toContain(basename(packageFile));
    },
  );
});

/** Returns the minified bundle that esbuild creates from this module for a browser. */
async function bundled(text: string): Promise<string> {
  const { outputFiles } = await build({
    stdin: { contents: text, resolveDir: project },
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2022',
    write: false,
    logLevel: 'silent',
  });
  return outputFiles.map((file) => file.text).join('');
}

test('the minified and compressed client has the sizes that docs/client.md states, within 100 bytes', async () => {
  const text = await bundled("export { CounterClient } from 'g-counter/client';");
  const said = [...textOf('docs/client.md').matchAll(/([\d.]+) kB/g)].map(([, kB]) => 1000 * Number(kB));
  const sizes = [brotliCompressSync(text), gzipSync(text)].map(({ length }) => length);
  expect(said).toHaveLength(sizes.length);
  // The sizes can differ by a few bytes with another version of Node.js or esbuild.
  for (const [index, size] of sizes.entries()) expect(Math.abs(size - (said[index] ?? 0))).toBeLessThan(100);
});

test('a bundler can remove the unused exports of the package (tree shaking)', async () => {
  expect(await bundled("import 'g-counter'; import 'g-counter/client';")).toBe('');
  const one = await bundled("export { GCounter } from 'g-counter';");
  expect(one).not.toContain('decrement');
  expect(one.length).toBeLessThan((await bundled("export * from 'g-counter';")).length);
});

describe('a clone without the development tools', () => {
  const clone = join(directory, 'clone');
  beforeAll(() => {
    for (const path of ['src', 'bin', 'docs', 'package.json', 'README.md', 'LICENSE'])
      cpSync(path, join(clone, path), { recursive: true });
  });

  test.each([
    ['build', ['run', '--silent', 'build']],
    ['pack', ['pack', '--silent']],
  ])('fails to %s, and prints one line that says how to install the tools', async (_, args) => {
    // Remove the variables that npm sets for its scripts, because they would affect the npm that this test runs.
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^npm_/i.test(name)));
    const { status, stderr } = spawnSync('npm', args, { cwd: clone, env, encoding: 'utf8' });
    expect([status, stderr]).toEqual([
      1,
      'The development tools are not installed: run `npm ci --include=dev`\n',
    ]);
  });
});

test('npm start and maelstrom.sh work in a copy whose files in bin/ are not executable', () => {
  const copy = join(directory, 'copy');
  // Other tests create and remove files in dist/test/ meanwhile.
  for (const path of ['src', 'bin', 'dist', 'package.json', 'package-lock.json', 'maelstrom.sh'])
    cpSync(path, join(copy, path), { recursive: true, filter: (each) => each !== 'dist/test' });
  symlinkSync(resolve('node_modules'), join(copy, 'node_modules'));
  for (const name of readdirSync('bin')) chmodSync(join(copy, 'bin', name), 0o644);
  const version = `${textFrom(objectFrom(parseJson(readFileSync('package.json', 'utf8')))['version'])}\n`;
  const runCopy = (command: string, ...args: string[]): unknown =>
    spawnSync(command, args, { cwd: copy, encoding: 'utf8' }).stdout;
  expect(runCopy('npm', 'start', '--silent', '--ignore-scripts', '--', '--version')).toBe(version);
  expect(runCopy('sh', 'maelstrom.sh', 'explain', '--help')).toContain('Usage: ');
});

test('scripts are checked out with LF line endings under the settings of Git for Windows, so that they run in WSL', () => {
  const clone = join(directory, 'windows/');
  const scripts = ['maelstrom.sh', 'Makefile', ...readdirSync('bin').map((name) => `bin/${name}`)];
  const windows = ['-c', 'core.autocrlf=true', '-c', 'core.eol=crlf'];
  const { status } = spawnSync('git', [...windows, 'checkout-index', `--prefix=${clone}`, '--', ...scripts]);
  expect(status).toBe(0);
  expect(scripts.filter((name) => readFileSync(join(clone, name), 'utf8').includes('\r'))).toEqual([]);
});

test('the package has no install or prepare script, which npm would warn about', () => {
  const { scripts } = objectFrom(parseJson(readFileSync('package.json', 'utf8')));
  const names = Object.keys(objectFrom(scripts));
  for (const name of ['preinstall', 'install', 'postinstall', 'prepare']) expect(names).not.toContain(name);
});

test('package.json has types and typesVersions that point to packed files, for TypeScript settings that ignore exports', () => {
  const manifest = objectFrom(parseJson(readFileSync('package.json', 'utf8')));
  const versions = objectFrom(objectFrom(manifest['typesVersions'])['*']);
  const types = [manifest['types'], ...Object.values(versions).flat()].map((path) => textFrom(path).slice(2));
  expect(types).toHaveLength(3);
  for (const path of [...types, textFrom(manifest['main']).slice(2)]) expect(files).toContain(path);
});

test('no packed declaration has a private name such as #private, which is an error for users who compile to ES5', () => {
  const declarations = files.filter((path) => /\.d\.c?ts$/.test(path));
  expect(declarations.length).toBeGreaterThan(3);
  // Ignore comments, because a link in a comment may contain `#`.
  const codeOf = (path: string) => readFileSync(path, 'utf8').replace(/\/\*[^]*?\*\//g, '');
  expect(declarations.filter((path) => codeOf(path).includes('#'))).toEqual([]);
});
