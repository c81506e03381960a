/** Tests the server as a process: its command line, its environment variables, signals and its log. */
import { spawnSync } from 'node:child_process';
import { chmodSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { describe, expect, test } from 'vitest';
import { hasIpv6 } from '../../support/process/host-names.ts';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { serverHelp } from '../../../src/server/commands/server-options.ts';
import { eventually } from '../../support/eventually.ts';
import { objectFrom } from '../../support/json.ts';
import { errorOf } from '../../support/http/api-error.ts';
import { nobody } from '../../support/process/servers.ts';
import { run, temporaryDirectory } from '../../support/process/program.ts';
import { ServerProcess, startServer, unserved } from '../../support/process/server-process.ts';

describe('--help and --version', () => {
  test.each(['--help', '--version'])(
    '%s prints no error if its output is piped to a program that exits without reading it',
    (flag) => {
      const { stderr } = spawnSync('sh', ['-c', `bin/g-counter-server ${flag} | true`], { encoding: 'utf8' });
      expect(stderr).toBe('');
    },
  );

  test('--help and --version print to stdout and exit with status 0', async () => {
    const { version } = objectFrom(parseJson(readFileSync('package.json', 'utf8')));
    expect(await unserved(['--help'])).toMatchObject({ status: 0, stdout: `${serverHelp}\n`, stderr: '' });
    expect(await unserved(['--version'])).toMatchObject({
      status: 0,
      stdout: `${String(version)}\n`,
      stderr: '',
    });
  });

  test.each([
    [['--host', '0.0.0.0'], {}],
    [['--private'], {}],
    [['--token-file', '/dev/null/token'], {}],
    [['--port', 'x', '--frobnicate'], {}],
    [[], { PORT: 'x', VERBOSE: 'debug' }],
  ])(
    '--help and --version work with the flags %j and the variables %j, with which the server would not start',
    async (args, env) => {
      expect((await unserved(args, env)).status).toBe(2);
      expect(await unserved([...args, '--help'], env)).toEqual(await unserved(['--help']));
      expect(await unserved(['--version', ...args], env)).toEqual(await unserved(['--version']));
    },
  );

  test.each(['restore', 'import', 'export', 'health'])(
    '%s --help works despite invalid variables',
    async (name) => {
      expect(await unserved([name, '--help'], { PORT: 'x', STORE: 'x', TOKEN: 'x y' })).toMatchObject({
        status: 0,
        stdout: expect.stringContaining(`Usage: g-counter-server ${name} `),
      });
    },
  );
});

describe('an invalid port', () => {
  test.each([
    ['a flag', ['--port', 'x'], {}, '--port'],
    ['an environment variable', [], { PORT: 'x' }, 'PORT'],
  ])(
    'an invalid port in %s makes the server exit with status 2 and a one-line error that names the option',
    async (_, args, env, name) => {
      const stderr = `g-counter-server: ${name} takes a whole number from 0 to 65535, not 'x'; see --help\n`;
      expect(await unserved(args, env)).toMatchObject({ status: 2, stdout: '', stderr });
    },
  );
});

test('SIGHUP does not terminate a server that is starting, serving or stopping, whether or not it has files to reload', async () => {
  const waiting = new ServerProcess({
    isBare: true,
    args: ['--port', '0', '--store', `etcd://${await nobody()}`],
  });
  await waiting.until(() => waiting.stderr.includes('waiting for it'));
  const tokenFile = join(temporaryDirectory(), 'token');
  writeFileSync(tokenFile, 'the-token-of-the-server');
  const withFile = await startServer({ args: ['--token-file', tokenFile] });
  withFile.signal('SIGHUP');
  await withFile.until(() => withFile.stderr.includes('has been read again'));
  for (const server of [waiting, withFile, await startServer()]) {
    server.signal('SIGHUP');
    server.signal('SIGHUP');
    server.signal('SIGTERM');
    expect(await server.kill('SIGHUP')).toMatchObject({
      status: 0,
      stderr: expect.stringMatching(/"reason":"SIGTERM"/),
    });
  }
});

describe('the data directory', () => {
  const modeOf = (path: string): number => statSync(path).mode & 0o777;

  test('the data directory has mode 700 if the server or restore creates it, and missing parents get the usual mode', async () => {
    const root = temporaryDirectory();
    const server = await startServer({ dataDir: join(root, 'new/data') });
    writeFileSync(join(root, 'backup'), (await server.get('/backup')).body);
    const script = 'mkdir usual && "$0" restore restored < backup';
    await run('sh', ['-c', script, resolve('bin/g-counter-server')], { cwd: root });
    expect([server.dataDir, join(root, 'restored')].map(modeOf)).toEqual([0o700, 0o700]);
    expect(modeOf(join(root, 'new'))).toBe(modeOf(join(root, 'usual')));
  });

  test.each([
    ['022', 0o640],
    ['002', 0o660],
  ])(
    'with the umask %s, other users get no permission on a log, a snapshot, a rescued file or a restored log',
    async (umask, mode) => {
      const [dataDir, restored] = [temporaryDirectory(), temporaryDirectory()];
      const args = ['-c', `umask ${umask} && exec bin/g-counter-server --port 0 --data-dir "$0"`, dataDir];
      const server = await startServer({ isBare: true, launcher: 'sh', args });
      const modesIn = (directory: string, pattern: RegExp) =>
        readdirSync(directory)
          .filter((name) => pattern.test(name))
          .map((name) => modeOf(join(directory, name)));
      await server.increment('k');
      await eventually(() => expect(modesIn(dataDir, /^counters.*\.(?:log|json)$/)).toEqual([mode, mode]));

      rmSync(join(dataDir, 'counters-000001.log'));
      await server.post('/counter/incr/k');
      const [rescued] = await server.until(() => /rescued-\w+\.backup/.exec(server.stderr));
      await run('sh', [
        '-c',
        `umask ${umask} && bin/g-counter-server restore "$0" < "$1"`,
        restored,
        join(dataDir, rescued),
      ]);
      expect([...modesIn(dataDir, /^rescued/), ...modesIn(restored, /^counters/)]).toEqual([mode, mode]);
    },
  );

  test('the data directory keeps its mode if it exists', async () => {
    const dataDir = temporaryDirectory();
    chmodSync(dataDir, 0o750);
    await startServer({ dataDir });
    expect(modeOf(dataDir)).toBe(0o750);
  });
});

describe('environment variables', () => {
  test('environment variables configure a running server in the same way as flags', async () => {
    const dataDir = join(temporaryDirectory(), 'here');
    const env = {
      PORT: '0',
      HOST: '127.0.0.1',
      NODE_ID: 'anna',
      DATA_DIR: dataDir,
      TOKEN: 'the-token-of-the-server',
      ALLOW_ORIGIN: 'https://a.example',
      MAX_COUNTERS: '1',
      IDLE_TIMEOUT_S: '620',
      VERBOSE: 'yes',
    };
    const server = await startServer({ isBare: true, dataDir, env });
    const authorization = 'Bearer the-token-of-the-server';
    expect(errorOf(await server.post('/counter/incr/k'))).toBe('401 unauthorized');
    expect(await server.increment('k', 1, { authorization, origin: 'https://a.example' })).toBe(1);
    expect(await server.sync('k', { authorization })).toEqual(new Map([['anna', 1]]));
    expect(errorOf(await server.post('/counter/incr/l', {}, { authorization }))).toBe(
      '409 too_many_counters',
    );
    expect((await server.get('/health')).headers['keep-alive']).toBe('timeout=620');
    expect(server.stderr).toContain('POST /counter/incr/k 200');
    expect(server.files()).toContain('counters-000001.log');
  });
});

describe("the server's log", () => {
  test("the server's log has one JSON object per line, and by default only reports the start and the stop", async () => {
    const server = await startServer();
    await server.increment('k');
    await server.kill('SIGTERM');
    const time = expect.stringMatching(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/);
    expect(server.notes).toEqual([
      {
        time,
        level: 'info',
        message: `serving http://127.0.0.1:${server.port}`,
        node_id: 'node-1',
        data_dir: server.dataDir,
        counters: 0,
        start_ms: expect.any(Number),
        pid: server.pid,
      },
      { time, level: 'info', message: 'stopped', reason: 'SIGTERM', counters: 1 },
    ]);
  });

  test("the server's log has a line for every request with --verbose, with the path still encoded and without the query", async () => {
    const server = await startServer({ args: ['--verbose'] });
    await server.post('/counter/incr/k%0A"', {});
    await server.get('/nothing?secret=1');
    await server.get('/counter/k');
    await server.kill('SIGTERM');
    expect(server.notes.slice(1, -1)).toEqual(
      ['POST /counter/incr/k%0A" 400', 'GET /nothing 404', 'GET /counter/k 200'].map((message) => ({
        time: expect.any(String),
        level: 'info',
        message,
        duration_ms: expect.any(Number),
      })),
    );
  });

  test("the server's log can be closed by its reader, and the server keeps counting and stops cleanly", async () => {
    const server = await startServer({ args: ['--verbose'] });
    server.child.stderr?.destroy();
    for (const value of [1, 2, 3]) expect(await server.increment('k')).toBe(value);
    expect(await server.kill('SIGTERM')).toMatchObject({ status: 0 });
  });
});

test.skipIf(!hasIpv6)('--host [0:0::1] is normalized, and logged as http://[::1]', async () => {
  const server = await startServer({ args: ['--host', '[0:0::1]'] });
  expect(server.notes[0]?.['message']).toBe(`serving http://[::1]:${server.port}`);
});

test("the server's launcher works through a symbolic link, from another working directory", async () => {
  const link = join(temporaryDirectory(), 'link');
  symlinkSync(resolve('bin/g-counter-server'), link);
  const { status, stdout } = await run(link, ['--version'], { cwd: dirname(link) });
  expect([status, stdout]).toEqual([0, (await unserved(['--version'])).stdout]);
});
