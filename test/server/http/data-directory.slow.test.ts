/**
 * Tests the data directory of a real server process. The tests in test/server/store/disk cover the details, and these
 * show that the server uses that code.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { objectFrom } from '../../support/json.ts';
import { errorOf } from '../../support/http/api-error.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { ServerProcess, type Settings, startServer } from '../../support/process/server-process.ts';

/** Starts a server that must exit with exactly one error, and returns the error's message. */
async function refused(settings: Settings): Promise<string> {
  const server = new ServerProcess(settings);
  expect(await server.exit).toMatchObject({ status: 1 });
  const [note, ...more] = server.notes;
  expect(more).toEqual([]);
  expect(note).toMatchObject({ level: 'error' });
  return String(note?.['message']);
}

const isLock = (name: string): boolean => name.startsWith('lock-');

/** Returns the contents of all files except the locks, which change with every start. */
const contents = (directory: string): ReadonlyMap<string, string> =>
  new Map(
    readdirSync(directory)
      .filter((name) => !isLock(name))
      .map((name) => [name, readFileSync(join(directory, name), 'latin1')]),
  );

/** Copies a directory without its lock sockets, which a copy does not need. */
function copyOf(directory: string): string {
  const copy = join(temporaryDirectory(), 'copy');
  cpSync(directory, copy, { recursive: true, filter: (name) => !name.includes('/lock-') });
  return copy;
}

test('the server creates a data directory with a long and unusual path, and reuses it after kill -9 despite the stale lock', async () => {
  const name = `a b/ünï🧮/it's "quoted"/-/${'deep/'.repeat(40)}er`;
  const first = await startServer({ dataDir: join(temporaryDirectory(), name) });
  expect(await first.increment('k')).toBe(1);
  await first.kill('SIGKILL');
  expect(first.files().filter(isLock)).toHaveLength(1);
  const second = await first.restart();
  expect(await second.increment('k')).toBe(2);
  await second.kill('SIGTERM');
  expect(second.files().filter(isLock)).toEqual([]);
});

test('a second server refuses a data directory that is in use, and the first server keeps working', async () => {
  const first = await startServer();
  await first.increment('k', 5);
  expect(await refused({ dataDir: first.dataDir })).toContain(`is in use by process ${first.pid}`);
  expect(await first.increment('k', 5)).toBe(10);
});

test('if several servers start on one data directory at the same time, at most one of them serves', async () => {
  const dataDir = join(temporaryDirectory(), 'data');
  const servers = Array.from({ length: 4 }, () => new ServerProcess({ dataDir }));
  const served = await Promise.allSettled(servers.map((server) => server.serving()));
  // Two servers that see each other's locks may both exit.
  expect(served.filter(({ status }) => status === 'fulfilled').length).toBeLessThanOrEqual(1);
  for (const server of servers) await server.kill('SIGTERM');
  expect(await (await startServer({ dataDir })).increment('k')).toBe(1);
});

test('the server refuses a data directory that was created with another --node-id, and leaves it unchanged', async () => {
  const first = await startServer({ args: ['--node-id', 'anna'] });
  await first.kill('SIGTERM');
  const { dataDir } = first;
  const before = contents(dataDir);
  expect(await refused({ dataDir, args: ['--node-id', 'berta'] })).toContain("node 'anna', not 'berta'");
  expect(contents(dataDir)).toEqual(before);
});

test('if a named pipe has the name of a log file, the server exits with an error that names the pipe, and does not delete it', async () => {
  const dataDir = temporaryDirectory();
  const pipe = join(dataDir, 'counters-000001.log');
  execFileSync('mkfifo', [pipe]);
  expect(await refused({ dataDir })).toBe(`${pipe} is not a file: move it out of the data directory`);
  expect(readdirSync(dataDir)).toContain('counters-000001.log');
});

test('the server refuses a corrupt log without changing it, but truncates an incomplete last record and starts', async () => {
  const server = await startServer();
  await server.increment('b', 5);
  await server.kill('SIGKILL');
  const log = join(server.dataDir, 'counters-000001.log');
  const intact = readFileSync(log);
  writeFileSync(log, Buffer.from(intact.toString('latin1').replace('"b"', '"x"'), 'latin1'));
  const before = contents(server.dataDir);
  expect(await refused({ dataDir: server.dataDir })).toContain('counters-000001.log is corrupt at byte');
  expect(contents(server.dataDir)).toEqual(before);

  writeFileSync(log, Buffer.concat([intact, intact.subarray(0, 20)]));
  const again = await server.restart();
  expect(again.notes[0]).toMatchObject({ level: 'warning', message: expect.stringContaining('cut off') });
  expect((await again.read('b')).value).toBe(5);
});

test('a full disk makes the server read-only, and all acknowledged increments survive a restart with more space', async () => {
  const full = await startServer({ maxFileBlocks: 40 });
  const acknowledged = 20;
  for (let sent = 0; sent < acknowledged; sent++) await full.increment('k');
  // This batch is larger than a file may be, so it is certain to be the write that fails, and not a snapshot.
  const increments = ['k', ...Array.from({ length: 150 }, (_, n) => String(n).padEnd(200, 'x'))].map(
    (key) => ({ key }),
  );
  expect(errorOf(await full.post('/counters/incr', { increments }))).toBe('503 unknown_outcome');
  expect(errorOf(await full.post('/counter/incr/k'))).toBe('503 read_only');
  expect(errorOf(await full.post('/counter/merge/k', { nodes: { other: 1 } }))).toBe('503 read_only');
  const health = await full.get('/health');
  expect([health.status, objectFrom(parseJson(health.body))['status']]).toEqual([503, 'read-only']);
  expect((await full.read('k')).value).toBe(acknowledged);
  expect((await full.get('/metrics')).body).toContain('g_counter_writable 0');
  expect(full.notes.map(({ level }) => level)).toEqual(['info', 'error']);
  expect(await full.kill('SIGTERM')).toMatchObject({ status: 1 });

  const roomy = await full.restart({});
  expect(await roomy.increment('k')).toBe(acknowledged + 1);
});

test.each([
  ['log is deleted', (dataDir: string, log: string) => rmSync(join(dataDir, log))],
  ['log is emptied', (dataDir: string, log: string) => writeFileSync(join(dataDir, log), '')],
  ['directory is deleted', (dataDir: string) => rmSync(dataDir, { recursive: true })],
])(
  'a server whose %s refuses the next increment, says so in /health, and saves its counts at a stop',
  async (_, damage) => {
    const first = await startServer();
    // With this many counters, the next snapshot is a minute away.
    await first.post('/counters/incr', {
      increments: Array.from({ length: 1000 }, (__, n) => ({ key: `page-${n}` })),
    });
    await first.kill('SIGTERM');
    const server = await first.restart();
    const log = server.files().find((name) => name.endsWith('.log')) ?? '';
    damage(server.dataDir, log);
    expect(errorOf(await server.post('/counter/incr/page-0'))).toBe('503 unknown_outcome');
    expect(errorOf(await server.post('/counter/incr/page-0'))).toBe('503 read_only');
    expect(await server.get('/health')).toMatchObject({
      status: 503,
      body: expect.stringContaining('is missing'),
    });
    mkdirSync(server.dataDir, { recursive: true });
    await server.kill('SIGTERM');
    expect(await (await server.restart()).increment('page-0')).toBe(2);
  },
);

const show = async (from: ServerProcess, to: ServerProcess): Promise<number> =>
  (await to.merge('k', await from.sync('k'))).value;

const RANDOM = /^a~[a-z][0-9a-z]{5}$/;

test("a server on a copy of a running server's directory counts under a new replica id, so merging counts each increment once", async () => {
  const original = await startServer({ args: ['--node-id', 'a'] });
  await original.increment('k', 5);
  const copy = await startServer({ dataDir: copyOf(original.dataDir) });
  expect(copy.notes).toContainEqual(expect.objectContaining({ level: 'warning' }));
  await original.increment('k', 10);
  await copy.increment('k', 100);
  expect([...(await copy.sync('k'))]).toEqual([
    ['a', 5],
    [expect.stringMatching(RANDOM), 100],
  ]);
  expect([await show(copy, original), await show(original, copy)]).toEqual([115, 115]);
});

test('a server that has lost its disk switches to a new replica id when its old total is merged back, and loses no increment', async () => {
  const a = await startServer({ args: ['--node-id', 'a'] });
  const b = await startServer({ args: ['--node-id', 'b'] });
  await a.increment('k', 10);
  await show(a, b);
  await b.increment('k', 100);
  await a.kill('SIGKILL');
  rmSync(a.dataDir, { recursive: true });
  const again = await a.restart();
  await again.increment('k', 3);
  expect(await show(b, again)).toBe(113);
  expect([...(await again.sync('k'))]).toEqual([
    ['a', 10],
    [expect.stringMatching(RANDOM), 3],
    ['b', 100],
  ]);
  expect(await again.increment('k', 1000)).toBe(1113);
  expect(await show(again, b)).toBe(1113);
  expect(again.notes).toContainEqual(expect.objectContaining({ level: 'warning' }));
});
