/**
 * Tests that the built server really syncs its disk, by observing its system calls. The other tests of power failures use
 * simulated disks, so they cannot notice a mistake in system-files.ts.
 */
import { readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { eventually } from '../../../support/eventually.ts';
import { minimalEnv, Program, temporaryDirectory } from '../../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../../support/process/server-process.ts';
import { nobody } from '../../../support/process/servers.ts';
import { check, hasStrace, straceSuffix, tracing } from '../../../support/store/traced-disk.ts';

const LOG = 'counters-000001.log';

describe.skipIf(!hasStrace).each([
  ['on Linux', 'linux', 'write'],
  // On a Mac, O_DSYNC leaves the data in the drive's cache, so only a call to sync counts there.
  ['as on a Mac', 'darwin', 'fdatasync'],
])(`on a real disk, used %s${straceSuffix}`, (_, platform, commitCall) => {
  function begin() {
    const root = realpathSync(temporaryDirectory());
    // Syncing this many new names takes longer than the rest of the start, so a server that does not wait is noticed.
    const dataDir = join(root, 'several/levels/of/new/folders/data');
    const [trace, preload] = [
      join(temporaryDirectory(), 'trace'),
      join(temporaryDirectory(), 'platform.cjs'),
    ];
    writeFileSync(preload, `Object.defineProperty(process, 'platform', { value: '${platform}' });`);
    // strace cannot see the operations that Node.js submits through io_uring.
    const env = { ...minimalEnv(), UV_USE_IO_URING: '0' };
    const command = [process.execPath, '--require', preload, 'bin/g-counter-server'];
    const serve = (strace = tracing(trace), maxFileBlocks?: number): Promise<ServerProcess> => {
      const args = [...strace, ...command, '--host', '127.0.0.1', '--port', '0', '--data-dir', dataDir];
      return startServer({ launcher: 'strace', isBare: true, dataDir, args, env, maxFileBlocks });
    };
    const findings = () => check(readFileSync(trace, 'utf8'), root, platform === 'linux');
    return { dataDir, trace, env, command, serve, findings };
  }

  test('the server syncs each increment before it acknowledges it, each file before it renames it, and each name before it relies on it', async () => {
    const { serve, findings } = begin();
    for (const run of [1, 2]) {
      const server = await serve();
      const keys = Array.from({ length: 12 }, (_unused, n) => `run-${run}-key-${n}`);
      for (const key of keys.slice(0, 4)) await server.increment(key);
      await Promise.all(keys.slice(4, 8).map((key) => server.increment(key)));
      await eventually(() => expect(server.snapshot().has(`run-${run}-key-0`)).toBe(true));
      for (const key of keys.slice(8)) await server.increment(key, 1, { 'idempotency-key': key });
      expect((await server.kill('SIGTERM')).status).toBe(0);
      const { problems, steps } = findings();
      expect(problems).toEqual([]);
      const [old, next] = [run, run + 1].map((number) => `counters-00000${number}.log`);
      const renames = [old, next, 'counters.json'].map((name) => `rename to ${name}`);
      expect(steps).toEqual(
        expect.arrayContaining([...keys.map((key) => `acknowledge ${key}`), ...renames, `delete ${old}`]),
      );
    }
  });

  test('the server syncs the list of peers before it renames the file, and syncs the name afterwards', async () => {
    const { serve, findings } = begin();
    const server = await serve();
    await server.post('/register', { id: await nobody() });
    await eventually(() => expect(server.files()).toContain('cluster.json'));
    await server.kill('SIGTERM');
    expect(findings()).toMatchObject({
      problems: [],
      steps: expect.arrayContaining(['rename to cluster.json']),
    });
  });

  test('restore syncs the backup and its name before it exits', async () => {
    const original = await startServer();
    await original.increment('likes');
    const { dataDir, trace, env, command, findings } = begin();
    const restore = new Program('strace', [...tracing(trace), ...command, 'restore', dataDir], {
      env,
      stdin: 'pipe',
    });
    restore.child.stdin?.end((await original.get('/backup')).body);
    expect((await restore.exit).status).toBe(0);
    expect(findings()).toEqual({ problems: [], steps: [`rename to ${LOG}`, `leave ${LOG}`] });
  });

  test('an increment is not acknowledged if the call that should make it durable fails', async () => {
    const { dataDir, trace, serve } = begin();
    const server = await serve([
      '-D',
      '-f',
      '-o',
      trace,
      '-P',
      join(dataDir, LOG),
      '-e',
      `inject=${commitCall}:error=EIO`,
    ]);
    expect((await server.post('/counter/incr/likes')).status).toBeGreaterThanOrEqual(500);
  });

  test('every acknowledged increment survives a write that the system has cut short', async () => {
    const { dataDir, trace, serve } = begin();
    // The limit on the size of a file ends in the middle of a record.
    const server = await serve(['-D', '-o', trace, '-e', 'trace=none'], 2);
    let acknowledged = 0;
    while ((await server.post('/counter/incr/likes')).status === 200) acknowledged++;
    await server.kill('SIGKILL');
    expect(acknowledged).toBeGreaterThan(0);
    expect((await (await startServer({ dataDir })).read('likes')).value).toBe(acknowledged);
  });
});
