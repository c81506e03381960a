/** Replaces the data directory of a real server, and follows the manual's guide. */
import { cpSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { shellWord } from '../../../src/common/runtime/quoting.ts';
import { textOf } from '../../support/docs/documents.ts';
import { blocksOf } from '../../support/docs/markdown.ts';
import { run, temporaryDirectory } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';

const PATH = [resolve('bin'), process.env['PATH']].join(delimiter);
const commands = blocksOf(textOf('docs/server-reference.md')).flatMap(({ lines }) => lines);
const commandWith = (words: string) => commands.find((line) => line.includes(words)) ?? 'false';

async function shell(cwd: string, command: string) {
  expect(await run('sh', ['-c', command], { cwd, env: { PATH } })).toMatchObject({ status: 0 });
}

/** Puts `directory` in the place of a server's own, adds 20 to `n`, and resolves with the name of the rescued file. */
async function replace(server: ServerProcess, directory: string) {
  renameSync(server.dataDir, `${server.dataDir}.original`);
  renameSync(directory, server.dataDir);
  await server.increment('n', 20);
  return (await server.until(() => /rescued-\w+\.backup/.exec(server.stderr)))[0];
}

async function directoryWith1000() {
  const server = await startServer();
  await server.increment('n', 1000);
  await server.kill('SIGTERM');
  return server.dataDir;
}

test('a server reports its replaced directory, and the next start changes nothing and prints a command that works', async () => {
  const cwd = temporaryDirectory();
  const server = await startServer({ dataDir: join(cwd, "Ann's data") });
  const name = await replace(server, await directoryWith1000());
  const health = await server.get('/health');
  expect([health.status, JSON.parse(health.body)]).toMatchObject([
    503,
    { status: 'read-only', reason: expect.stringMatching(/directory has been replaced.*backup/) },
  ]);
  expect(health.body).not.toContain(cwd);
  expect(await server.kill('SIGTERM')).toMatchObject({ status: 1 });
  expect(server.notes.at(-2)?.['message']).toContain(`saved in ${join(server.dataDir, name)}`);

  // Recovery would refuse this segment with another message, so this shows that the check comes first.
  writeFileSync(join(server.dataDir, 'counters-000009.log'), '');
  const before = readdirSync(server.dataDir);
  const next = server.again();
  expect(await next.exit).toMatchObject({ status: 1, stderr: expect.stringContaining(name) });
  expect(readdirSync(server.dataDir)).toEqual(before);
  await shell(cwd, /run (.*) and use/.exec(String(next.notes[0]?.['message']))?.[1] ?? 'false');
  expect((await (await startServer({ dataDir: join(cwd, 'NEW-DIR') })).read('n')).value).toBe(20);
});

test('import refuses a data directory with rescued counts before it connects to etcd', async () => {
  const from = await directoryWith1000();
  writeFileSync(join(from, 'rescued-x.backup'), '');
  const store = `etcd://127.0.0.1:${(await startServer()).port}`;
  expect(await run('bin/g-counter-server', ['import', '--from', from, '--store', store])).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('whose directory was replaced'),
  });
});

test.each([
  ['is unrelated', 'import --from'],
  ['is an earlier copy', 'merge-export.mjs'],
  ['is the original of the copy that the server ran on', 'merge-export.mjs'],
])("the manual's steps give the exact total if the other directory %s", async (relation, method) => {
  const cwd = temporaryDirectory();
  cpSync('docs/merge-export.mjs', join(cwd, 'docs/merge-export.mjs'));
  const [original, second] = [await directoryWith1000(), join(cwd, 'data')];
  if (relation !== 'is unrelated') cpSync(original, second, { recursive: true });
  const [own, other] = relation === 'is an earlier copy' ? [original, second] : [second, original];
  const first = await startServer({ dataDir: own });
  const name = await replace(first, other);
  await first.kill('SIGKILL');

  renameSync(join(own, name), join(cwd, 'rescued.backup'));
  await shell(cwd, `cp -R ${shellWord(own)} copy`);
  const server = await startServer({ dataDir: join(cwd, 'copy') });
  await server.increment('n', 300);
  await shell(cwd, commandWith('restore rescued').replace('&&', ''));
  const temporary = await startServer({ dataDir: join(cwd, 'rescued') });
  await shell(cwd, commandWith('export --url').replace(':8081', `:${temporary.port}`));
  await shell(cwd, commandWith(method).replace(':8080', `:${server.port}`));
  expect((await server.read('n')).value).toBe(1320);
});
