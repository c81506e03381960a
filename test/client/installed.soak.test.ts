/** Tests the package as a user installs it, in an empty folder outside the checkout. */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { beforeAll, describe, expect, test } from 'vitest';
import { Program, temporaryDirectory } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';

const directory = temporaryDirectory();
const repository = join(directory, 'repository');

async function run(cwd: string, command: string, ...args: string[]): Promise<string> {
  // Remove the variables that npm sets for its scripts, because they would affect the npm that this test runs.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^npm_/i.test(name)));
  return (await promisify(execFile)(command, args, { cwd, env, encoding: 'utf8' })).stdout;
}

/** Creates a git repository with the current files of this checkout, including uncommitted changes. */
beforeAll(async () => {
  const left = new Set(['.git', 'dist', 'node_modules']);
  cpSync('.', repository, { recursive: true, filter: (path) => !left.has(path) });
  await run(repository, 'git', 'init', '--quiet');
  await run(repository, 'git', 'add', '--all');
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@localhost'];
  await run(repository, 'git', ...author, 'commit', '--quiet', '--message', 'As it is');
});

const sources: readonly (readonly [string, () => Promise<string>])[] = [
  ['git', async () => `git+${pathToFileURL(repository).href}`],
  [
    'a tarball',
    async () => {
      await run(repository, 'npm', 'ci', '--no-audit', '--no-fund');
      return join(repository, (await run(repository, 'npm', 'pack', '--silent')).trim());
    },
  ],
];

describe.each(sources)('the package, installed from %s', (name, makeSource) => {
  const project = join(directory, `from ${name}`);
  const installed = (program: string): string => join(project, 'node_modules/.bin', program);

  beforeAll(async () => {
    mkdirSync(project);
    writeFileSync(join(project, 'package.json'), '{ "name": "empty", "private": true }');
    // npm 12 only installs from git if it is allowed to.
    await run(project, 'npm', 'install', '--no-audit', '--no-fund', '--allow-git=root', await makeSource());
  });

  test('g-counter-workbench tests the installed node, and reports it as valid', async () => {
    const flags = ['-w', 'g-counter', '--node-count', '1', '--time-limit', '1', '--recovery-time', '0'];
    const printed = await run(
      project,
      installed('g-counter-workbench'),
      'test',
      ...flags,
      '--bin',
      installed('g-counter'),
    );
    expect(printed).toMatch(/^Maelstrom's check +VALID/m);
  });

  test('explain finds the bug in the example node, and links to a page that exists in the installation', async () => {
    const program = 'node_modules/g-counter/docs/swap-first.mjs';
    const args = ['explain', program, '--challenge', '4'];
    const { status, stdout } = await new Program(installed('g-counter'), args, { cwd: project }).exit;
    const [, page = ''] = /^More:\s+(\S+)#stale-read$/m.exec(stdout) ?? [];
    expect([status, stdout]).toEqual([1, expect.stringContaining('counts wrong')]);
    expect(readFileSync(resolve(project, page), 'utf8')).toContain('### stale-read');
  });

  test('an ES module and a CommonJS module both increment a counter through the client, and pass the type check', async () => {
    const { port } = await startServer({ launcher: installed('g-counter-server') });
    const program = (imported: string): string => `${imported}
const client = new CounterClient({ endpoints: ['http://127.0.0.1:${port}'] });
void client.increment('visits', 2).then(console.log);
void client.close();
`;
    writeFileSync(join(project, 'count.mjs'), program("import { CounterClient } from 'g-counter/client';"));
    writeFileSync(
      join(project, 'count.cjs'),
      program("const { CounterClient } = require('g-counter/client');"),
    );
    expect(await run(project, process.execPath, 'count.mjs')).toBe('2\n');
    expect(await run(project, process.execPath, 'count.cjs')).toBe('4\n');

    const tsc = resolve('node_modules/typescript/bin/tsc');
    const check = ['--noEmit', '--strict', '--checkJs', '--target', 'es2022'];
    const node16 = ['--module', 'node16', 'count.mjs', 'count.cjs'];
    const bundler = ['--module', 'esnext', '--moduleResolution', 'bundler', 'count.mjs'];
    for (const files of [node16, bundler]) {
      expect(await run(project, process.execPath, tsc, ...check, ...files)).toBe('');
    }
  });
});
