/** Tests `GET /backup` on a real server, also under load, and `g-counter-server restore`. */
import { spawn, spawnSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  copyFileSync,
  mkdirSync,
  readdirSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { Load } from '../../support/http/load.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';

/** Downloads a backup from the server. */
const backup = async (server: ServerProcess): Promise<Buffer> =>
  Buffer.from((await server.get('/backup')).body);

const restore = (directory: string, input: Buffer): ReturnType<typeof spawnSync> & { stderr: unknown } =>
  spawnSync('bin/g-counter-server', ['restore', directory], { input, timeout: 60_000 });

test('a backup under the load of 64 clients has every increment that was acknowledged before it, and none that was not sent, and the restored server counts on under a new replica id', async () => {
  const server = await startServer();
  const keys = Array.from({ length: 2000 }, (_, n) => `key-${n}`);
  const load = new Load({ clients: 64, targets: () => [server], keys });
  await load.more(2000);
  const acknowledged = new Map(keys.map((key) => [key, load.acknowledged(key)]));
  const bytes = await backup(server);
  const asked = new Map(keys.map((key) => [key, load.asked(key)]));
  await load.end();
  const directory = join(temporaryDirectory(), 'restored');
  expect(restore(directory, bytes).status).toBe(0);
  const copy = await startServer({ dataDir: directory });
  for (const [key, least] of acknowledged) {
    const { value } = await copy.read(key);
    expect(value).toBeGreaterThanOrEqual(least);
    expect(value).toBeLessThanOrEqual(asked.get(key) ?? 0);
  }
  const before = await copy.read('key-0');
  expect(await copy.increment('key-0')).toBe(before.value + 1);
  expect((await copy.read('key-0')).nodes.size).toBe(before.nodes.size + 1);
});

test('GET /backup requires the token if the server has one', async () => {
  const server = await startServer({ env: { TOKEN: 'the-token-of-the-server' } });
  expect((await server.get('/backup')).status).toBe(401);
  expect((await server.get('/backup', { authorization: 'Bearer the-token-of-the-server' })).status).toBe(200);
});

test('the server keeps counting and serving backups after a client has disconnected in the middle of a backup', async () => {
  const server = await startServer();
  const increments = Array.from({ length: 500 }, (_, n) => ({ key: `${n}-${'x'.repeat(200)}` }));
  for (let batch = 0; batch < 20; batch++) {
    const body = { increments: increments.slice(0, 250).map(({ key }) => ({ key: `${batch}-${key}` })) };
    expect((await server.post('/counters/incr', body)).status).toBe(200);
  }
  await new Promise<void>((resolve) => {
    const asked = request({ host: '127.0.0.1', port: server.port, path: '/backup' }, (response) => {
      response.once('data', () => asked.destroy());
      response.on('error', () => {});
      response.on('close', resolve);
    });
    asked.on('error', () => {}).end();
  });
  expect(await server.increment('likes')).toBe(1);
  expect((await backup(server)).toString()).toContain('"backup":');
  expect((await server.kill('SIGTERM')).status).toBe(0);
});

describe('the restore command', async () => {
  const usable = async (): Promise<Buffer> => {
    const server = await startServer();
    await server.increment('likes', 5);
    return backup(server);
  };
  const linesOf = (output: unknown): string[] => String(output).trim().split('\n');

  test('restore writes the backup into an empty directory, or creates the directory and its parents', async () => {
    const bytes = await usable();
    const above = temporaryDirectory();
    mkdirSync(join(above, 'empty'));
    for (const name of ['empty', 'new', 'deep/down']) {
      const { status, stdout } = restore(join(above, name), bytes);
      expect([status, String(stdout)]).toEqual([
        0,
        `${join(above, name)}: restored 1 counter of node 'node-1'\n`,
      ]);
      expect(readdirSync(join(above, name))).toEqual(['counters-000001.log']);
    }
  });

  test('restore accepts a symbolic link to a directory that contains only lost+found', async () => {
    const bytes = await usable();
    const above = temporaryDirectory();
    mkdirSync(join(above, 'private', 'lost+found'), { recursive: true });
    symlinkSync(join('private'), join(above, 'data'));
    expect(restore(join(above, 'data'), bytes).status).toBe(0);
    expect(readdirSync(join(above, 'private'))).toEqual(['counters-000001.log', 'lost+found']);
  });

  const isRoot = process.getuid?.() === 0;

  test('restore works for a user who may write to the target directory but not to its parent', async () => {
    const bytes = await usable();
    const above = temporaryDirectory();
    const data = join(above, 'data');
    mkdirSync(data);
    if (isRoot) chownSync(data, 1000, 1000);
    // Copies the program, because that user may not be able to read the checkout.
    const program = join(above, 'g-counter-server.cjs');
    copyFileSync('dist/g-counter-server.cjs', program);
    chmodSync(above, 0o555);
    const user = isRoot ? { uid: 1000, gid: 1000 } : {};
    const { status, stderr } = spawnSync(process.execPath, [program, 'restore', data], {
      input: bytes,
      ...user,
    });
    expect([status, String(stderr)]).toEqual([0, '']);
    chmodSync(above, 0o755);
  });

  test.runIf(isRoot)(
    'restore gives the restored file to the owner of the directory when it runs as root',
    async () => {
      const data = temporaryDirectory();
      chownSync(data, 1000, 1001);
      expect(restore(data, await usable()).status).toBe(0);
      const { uid, gid } = statSync(join(data, 'counters-000001.log'));
      expect([uid, gid]).toEqual([1000, 1001]);
    },
  );

  test('restore locks the directory against servers while it runs, and leaves no partial counts if it is killed', async () => {
    const bytes = await usable();
    const data = join(temporaryDirectory(), 'data');
    const restoring = spawn('bin/g-counter-server', ['restore', data], {
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    const ended = new Promise((resolve) => restoring.once('close', resolve));
    restoring.stdin.write(bytes.subarray(0, -1));
    await eventually(() =>
      expect(readdirSync(data).some((name) => statSync(join(data, name)).size > 0)).toBe(true),
    );
    const early = spawnSync('bin/g-counter-server', ['--data-dir', data, '--port', '0'], { timeout: 20_000 });
    expect([early.status, String(early.stderr)]).toEqual([
      1,
      expect.stringContaining('is in use by process'),
    ]);
    restoring.kill('SIGKILL');
    await ended;
    const server = await startServer({ dataDir: data });
    expect((await server.read('likes')).value).toBe(0);
  });

  test('restore refuses a truncated, doubled, invalid or empty backup with status 1 and a one-line error, and leaves no files', async () => {
    const bytes = await usable();
    for (const input of [
      bytes.subarray(0, -1),
      Buffer.concat([bytes, bytes]),
      Buffer.from('x'),
      Buffer.alloc(0),
    ]) {
      const above = temporaryDirectory();
      const { status, stderr } = restore(join(above, 'new/and/nested'), input);
      expect([status, linesOf(stderr).length]).toEqual([1, 1]);
      expect(String(stderr)).toMatch(/; nothing has been restored\n$/);
      expect(readdirSync(above)).toEqual([]);
    }
  });

  test('restore refuses a target that is not an empty directory, and invalid arguments, with status 2 and a one-line error', () => {
    const used = temporaryDirectory();
    writeFileSync(join(used, 'file'), '');
    for (const args of [[], ['a', 'b'], [used], [join(used, 'file')], ['--data-dir', 'x']]) {
      const { status, stderr } = spawnSync('bin/g-counter-server', ['restore', ...args], { input: '' });
      expect([args, status, linesOf(stderr).length]).toEqual([args, 2, 1]);
    }
    expect(readdirSync(used)).toEqual(['file']);
  });
});
