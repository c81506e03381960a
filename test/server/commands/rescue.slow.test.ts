/** Replaces the data directory of a real server, and follows the manual's guide. */
import { cpSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { shellWord } from '../../../src/common/runtime/quoting.ts';
import { textOf } from '../../support/docs/documents.ts';
import { blocksOf } from '../../support/docs/markdown.ts';
import { installedEnv } from '../../support/docs/operator.ts';
import { eventually } from '../../support/eventually.ts';
import { counterFrom } from '../../support/json.ts';
import { Program, run, temporaryDirectory } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { isListedRefusal } from './import/refusals.ts';

const INSTALLED = installedEnv();
// The guide's code blocks are indented, because they belong to a numbered list.
const blocks = blocksOf(textOf('docs/server-reference.md').replaceAll(/^ +/gm, ''));
const blockWith = (words: string) =>
  blocks.map(({ lines }) => lines.join('\n')).find((text) => text.includes(words)) ?? 'false';

async function shell(cwd: string, command: string, env: NodeJS.ProcessEnv = {}) {
  expect(await run('sh', ['-ec', command], { cwd, env: { ...INSTALLED, ...env } })).toMatchObject({
    status: 0,
  });
}

/** Adds 20 to `n`, puts `directory` in the place of the server's own, and resolves with the name of the rescued file. */
async function replace(server: ServerProcess, directory: string) {
  await server.increment('n', 20);
  renameSync(server.dataDir, `${server.dataDir}.original`);
  renameSync(directory, server.dataDir);
  expect((await server.post('/counter/incr/n')).status).toBe(503);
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

test.each([
  ['is deleted while a hard link keeps it', 'mkdir ../copy && ln *.log ../copy && rm *.log'],
  ['is renamed', 'mv counters-000001.log old.log'],
  ['is moved with its directory', 'mv ../data ../moved'],
])(
  'a server acknowledges no increment after its log %s, because the next start would not find it',
  async (_, command) => {
    const server = await startServer();
    await server.increment('n', 20);
    await shell(server.dataDir, command);
    expect((await server.post('/counter/incr/n')).status).toBe(503);
    expect((await server.get('/health')).body).toContain('is missing');
    expect((await server.read('n')).value).toBe(20);
  },
);

test('a server keeps counting while hard links to its files come and go, and when its moved directory is back', async () => {
  const server = await startServer();
  await shell(server.dataDir, 'mkdir ../copy && ln *.log ../copy');
  expect(await server.increment('n')).toBe(1);
  await shell(server.dataDir, 'rm -r ../copy');
  expect(await server.increment('n')).toBe(2);
  const retry = { 'idempotency-key': 'third' };
  renameSync(server.dataDir, `${server.dataDir}.moved`);
  expect((await server.post('/counter/incr/n', { amount: 1 }, retry)).status).toBe(503);
  renameSync(`${server.dataDir}.moved`, server.dataDir);
  await eventually(async () => expect(await server.increment('n', 1, retry)).toBe(3));
  await server.kill('SIGTERM');
  expect((await (await server.restart()).read('n')).value).toBe(3);
});

test.each([
  ['restore', 'a renamed copy of your backup'],
  ['move', 'another volume'],
])('after an unfinished %s, a server exits, changes nothing, and asks for %s', async (procedure, remedy) => {
  const [dataDir, marker] = [temporaryDirectory(), `rescued-${procedure}.backup`];
  writeFileSync(join(dataDir, marker), '');
  const flags = ['--data-dir', dataDir, '--port', '0', '--disable-discovery'];
  const { status, stderr } = await run('bin/g-counter-server', flags);
  expect(status).toBe(1);
  expect(stderr).toContain(`a ${procedure} into the data directory ${dataDir} has not finished`);
  expect(stderr).toContain(`Leave ${marker} in place`);
  expect(stderr).toContain(remedy);
  expect(readdirSync(dataDir)).toEqual([marker]);
});

test.each([
  ['rescued-x.backup', 'whose directory was replaced'],
  ['rescued-restore.backup', 'has not finished'],
  ['rescued-move.backup', 'has not finished'],
])('import refuses a data directory with %s before it connects to etcd', async (name, reason) => {
  const from = await directoryWith1000();
  writeFileSync(join(from, name), '');
  const store = `etcd://127.0.0.1:${(await startServer()).port}`;
  expect(await run('bin/g-counter-server', ['import', '--from', from, '--store', store])).toMatchObject({
    status: 1,
    stderr: expect.stringContaining(reason),
  });
  expect(isListedRefusal(reason)).toBe(true);
});

/** Returns the content of each file in a directory, by name. */
const contentsOf = (directory: string) =>
  readdirSync(directory, { withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ name }) => [name, readFileSync(join(directory, name), 'latin1')]);

/** Follows steps 2 to 5 of the guide with `other` as the main copy, and resolves with the value of `n` in that copy. */
async function combine(cwd: string, dataDir: string, method: string) {
  await shell(cwd, blockWith('restore own').replace('/var/lib/g-counter', shellWord(dataDir)));
  const copy_token = 'the-token-of-the-copies';
  const env = { ...INSTALLED, copy_token };
  // Each server gets a shell of its own, so that its log shows which copy it serves.
  const servers = (blockWith('--port 0').match(/^TOKEN=.*(?=&$)/gm) ?? []).map(
    (line) => new Program('sh', ['-c', `exec env ${line}`], { cwd, env }),
  );
  const [second, main] = await Promise.all(
    servers.map((server) => server.until(() => /"serving (http:[^"]+)"/.exec(server.stderr)?.[1])),
  );
  const headers = { authorization: `Bearer ${copy_token}` };
  // If the copy had kept the replica id of its original, a merge would hide some of these increments.
  await fetch(`${main}/counter/incr/n?amount=300`, { method: 'POST', headers });
  await shell(cwd, blockWith(method), { main, second, copy_token });
  const { value } = counterFrom(await (await fetch(`${main}/counter/n`, { headers })).json());
  for (const server of servers) await server.kill('SIGTERM');
  return value;
}

test.each([
  ['is unrelated', 'import --from', 'merge --from'],
  ['is an earlier copy', 'merge --from', 'import --from'],
  ['is the original of the copy that the server ran on', 'merge --from', 'import --from'],
])(
  'if the other directory %s, the guide gives the exact total, even after a wrong choice, and changes no original',
  async (relation, right, wrong) => {
    const cwd = temporaryDirectory();
    const [original, second] = [await directoryWith1000(), join(cwd, 'data')];
    if (relation !== 'is unrelated') cpSync(original, second, { recursive: true });
    const [own, other] = relation === 'is an earlier copy' ? [original, second] : [second, original];
    const first = await startServer({ dataDir: own });
    const name = await replace(first, other);
    await first.kill('SIGKILL');
    cpSync(join(own, name), join(cwd, 'own.backup'));
    const before = contentsOf(own);

    expect(await combine(cwd, own, wrong)).not.toBe(1320);
    await shell(cwd, 'rm -r own other');
    expect(await combine(cwd, own, right)).toBe(1320);
    const server = await startServer({ dataDir: join(cwd, 'other') });
    expect(await server.increment('n', 1)).toBe(1321);
    expect(contentsOf(own)).toEqual(before);
  },
);
