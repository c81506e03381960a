/**
 * Tests the server and its commands with output that cannot be written. A limit on the size of files stands in for a
 * disk that fills up: the system takes a part of a write, without an error.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, openSync, readFileSync, statSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { beforeAll, describe, expect, test } from 'vitest';
import { shellWord } from '../../../src/common/runtime/quoting.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { eventually } from '../../support/eventually.ts';
import { type Exit, minimalEnv, Program, run, temporaryDirectory } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { addressOf, freePort } from '../../support/process/servers.ts';
import { hasStrace, straceSuffix } from '../../support/store/traced-disk.ts';

const SERVER = 'bin/g-counter-server';
const newFile = (): string => join(temporaryDirectory(), 'file');

/** Three pages of counters, so that an export takes several writes. */
const ROWS = Array.from({ length: 2500 }, (_, n) => `views/${10_000 + n},${1_000_000 + n}\n`);
const CSV = `key,value\n${ROWS.join('')}`;
const csvFile = join(temporaryDirectory(), 'counts.csv');
writeFileSync(csvFile, CSV);

const urlOf = (server: ServerProcess): string[] => ['--url', `http://${addressOf(server)}`];

/** Starts a server, and imports `CSV` into it. */
async function filledServer(args: readonly string[] = []): Promise<ServerProcess> {
  const server = await startServer(args.length > 0 ? { isBare: true, args: ['--port', '0', ...args] } : {});
  expect(await run(SERVER, ['import', '--from', csvFile, '--yes', ...urlOf(server)])).toMatchObject({
    status: 0,
  });
  return server;
}

/** A limit of 200 blocks is at most 200 KiB, whichever size the shell gives to a block. */
const LIMIT = { maxFileBlocks: 200 };
let limitBytes: number;
let server: ServerProcess;

beforeAll(async () => {
  const file = newFile();
  await run('sh', ['-c', 'head -c 1000000 /dev/zero >"$0"', file], LIMIT);
  limitBytes = statSync(file).size;
  server = await filledServer();
});

/**
 * Starts the server's program with a stdout that has room for only `bytes` more bytes. `redirections` are further
 * redirections for the shell.
 */
function startWithRoom(bytes: number, args: readonly string[], redirections = ''): Program {
  const script = `exec >"$0" && head -c ${limitBytes - bytes} /dev/zero && exec "$@" ${redirections}`;
  return new Program('sh', ['-c', script, newFile(), SERVER, ...args], LIMIT);
}

const withRoom = (...args: Parameters<typeof startWithRoom>): Promise<Exit> => startWithRoom(...args).exit;

const incomplete = (code: string) => ({
  status: 1,
  stderr: expect.stringMatching(`^g-counter-server: .*${code}.*; the output is incomplete.*\n$`),
});

describe.each([
  { name: 'a server', skip: false, prepare: async () => urlOf(server) },
  {
    name: `etcd${etcdSuffix}`,
    skip: !hasEtcd,
    async prepare() {
      const store = ['--store', `etcd://${(await EtcdCluster.start(1)).endpoint}/full`];
      await filledServer(store);
      return store;
    },
  },
])('an export from $name', ({ skip, prepare }) => {
  let source: string[] = [];
  beforeAll(async () => void (source = skip ? [] : await prepare()));

  describe.each([
    ['csv', ''],
    ['csv', 'views/100'],
    ['json', 'views/11'],
  ])('as %s with the prefix "%s"', { skip }, (format, prefix) => {
    const args = () => ['export', ...source, '--format', format, '--prefix', prefix];

    test('an export is the same in a file as in a pipe', async () => {
      const file = newFile();
      const exit = await run('sh', ['-c', '"$@" >"$0"', file, SERVER, ...args()]);
      expect(exit).toMatchObject({ status: 0, stderr: '' });
      expect(readFileSync(file, 'utf8')).toBe((await run(SERVER, args())).stdout);
    });

    test('an export fails with a one-line error if its output file fills up, even at the last byte, and succeeds if the output just fits', async () => {
      const { length } = (await run(SERVER, args())).stdout;
      for (const room of [0, length >> 1, length - 1])
        expect(await withRoom(room, args())).toMatchObject(incomplete('EFBIG'));
      expect(await withRoom(length, args())).toMatchObject({ status: 0, stderr: '' });
    });
  });
});

// macOS does not wake a waiting writer when the reader of a named pipe goes away.
const isMac = process.platform === 'darwin';

test.skipIf(isMac)(
  `an export fails with one line if its reader goes away while the last write is waiting${isMac ? ' (skipped on macOS)' : ''}`,
  async () => {
    const fifo = newFile();
    execFileSync('mkfifo', [fifo]);
    const reader = openSync(fifo, constants.O_RDONLY | constants.O_NONBLOCK);
    const writer = openSync(fifo, constants.O_WRONLY | constants.O_NONBLOCK);
    // Fill the pipe, so that even a short export has to wait.
    expect(() => {
      for (;;) writeSync(writer, 'x');
    }).toThrow('EAGAIN');
    const logging = await startServer({ args: ['--verbose'] });
    const child = spawn(SERVER, ['export', ...urlOf(logging)], {
      env: minimalEnv(),
      stdio: ['ignore', writer, 'pipe'],
    });
    closeSync(writer);
    const exit = Promise.all([child.stderr && text(child.stderr), once(child, 'close')]);
    // The export writes as soon as it has the response, which is almost always before the server has stopped.
    await logging.until(() => logging.stderr.includes('GET /counters'));
    await logging.kill('SIGTERM');
    closeSync(reader);
    const [stderr, [status]] = await exit;
    expect({ status, stderr }).toEqual(incomplete('EPIPE'));
  },
);

describe(`when an export syncs its file${straceSuffix}`, { skip: !hasStrace }, () => {
  const exportWith = (code: string): Promise<Exit> => {
    const strace = ['strace', '-f', '-o', '/dev/null', '-e', `inject=fdatasync:error=${code}`];
    return run('sh', ['-c', '"$@" >"$0"', newFile(), ...strace, SERVER, 'export', ...urlOf(server)]);
  };

  test('an export fails with one line if the file system only reports a full disk at the sync, as NFS can', async () => {
    expect(await exportWith('ENOSPC')).toMatchObject(incomplete('ENOSPC'));
  });

  test.each(['EINVAL', 'EOPNOTSUPP', 'ENOSYS'])(
    'an export succeeds if the file system says with %s that it cannot sync',
    async (code) => expect(await exportWith(code)).toMatchObject({ status: 0, stderr: '' }),
  );
});

test("an export to a file succeeds under Node's permission model, which forbids syncing", async () => {
  const isKnown = (flag: string): boolean => process.allowedNodeEnvironmentFlags.has(flag);
  const node = [
    process.execPath,
    isKnown('--permission') ? '--permission' : '--experimental-permission',
    ...['--allow-net'].filter(isKnown),
    '--allow-fs-read=*',
    '--no-warnings',
  ];
  const file = newFile();
  const args = ['export', ...urlOf(server), '--format', 'csv'];
  const exit = await run('sh', ['-c', '"$@" >"$0"', file, ...node, SERVER, ...args]);
  expect(exit).toMatchObject({ status: 0, stderr: '' });
  expect(readFileSync(file, 'utf8')).toBe(CSV);
});

describe('a command whose output is cut short', () => {
  test('import stores all counters and exits with status 0 although its output is cut short', async () => {
    const url = urlOf(await startServer());
    expect(await withRoom(5, ['import', '--from', csvFile, '--yes', ...url])).toMatchObject({ status: 0 });
    expect((await run(SERVER, ['export', ...url, '--format', 'csv'])).stdout).toBe(CSV);
  });

  test('restore creates the data directory and exits with status 0 although its output is cut short', async () => {
    const small = await startServer();
    await small.increment('k', 7);
    const [backup, dataDir] = [newFile(), newFile()];
    writeFileSync(
      backup,
      Buffer.from(await (await fetch(`http://${addressOf(small)}/backup`)).arrayBuffer()),
    );
    expect(await withRoom(5, ['restore', dataDir], `<${shellWord(backup)}`)).toMatchObject({
      status: 0,
      stderr: '',
    });
    expect((await (await startServer({ dataDir })).read('k')).value).toBe(7);
  });

  test('health exits with status 0 for a healthy server although its output is cut short', async () => {
    expect(await withRoom(5, ['health', '--port', `${server.port}`])).toMatchObject({
      status: 0,
      stderr: '',
    });
  });

  test('the server keeps counting and stops cleanly although its output is cut short', async () => {
    const port = await freePort();
    const flags = ['--port', `${port}`, '--data-dir', newFile(), '--disable-discovery', '--verbose'];
    const program = startWithRoom(5, flags, '2>&1');
    const url = `http://127.0.0.1:${port}`;
    await eventually(async () => expect((await fetch(`${url}/health`)).status).toBe(200));
    const response = await fetch(`${url}/counter/incr/k`, { method: 'POST' });
    expect(await response.json()).toMatchObject({ new_value: 1 });
    expect(await program.kill('SIGTERM')).toMatchObject({ status: 0 });
  });
});
