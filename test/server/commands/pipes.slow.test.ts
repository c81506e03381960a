/**
 * Tests secrets and certificates that come from pipes, at the server's start and after SIGHUP. It also tests the regular
 * files that must not be read like a pipe: a redirected file, and a file with a lease.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { closeSync, constants, openSync, readFileSync, writeFileSync, writeSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, test } from 'vitest';
import { serverOptionsFrom } from '../../../src/server/commands/server-options.ts';
import { until } from '../../support/eventually.ts';
import { atEnd, endAll, Program, temporaryDirectory } from '../../support/process/program.ts';
import { ServerProcess } from '../../support/process/server-process.ts';
import { nobody, together } from '../../support/process/servers.ts';
import { TlsClient, tlsFixture } from '../../support/process/tls.ts';

afterEach(endAll);

const [FIRST, SECOND, KEY] = ['c47d'.repeat(16), '3e9a'.repeat(16), '81bf'.repeat(16)];
const [PUBLIC, LATER] = ['8c3f6a0d9b', '17e4b2c6aa'];
const SECRETS = 'the list of tokens and keys';
const RELOADED = `info: ${SECRETS} has been read again`;

const pem = (name: string): string => readFileSync(tlsFixture(name), 'utf8');

/** Returns the line that the server logs if it has reloaded `what`, and the pipe of `flag` has delivered nothing. */
const keeps = (what: string, flag: string): unknown =>
  expect.stringMatching(
    `^info: ${what} has been read again, but ${flag} \\S+ has not changed, because the pipe delivered nothing: without a new writer, changing it needs a restart$`,
  );

/** A server's working directory, with a regular file for each kind of secret. */
class Folder {
  readonly path = temporaryDirectory();

  constructor() {
    this.write('token', FIRST);
    this.write('tokens', `${PUBLIC} increment likes`);
    this.write('key', KEY);
    this.write('user', 'app:password');
    for (const name of ['first.pem', 'first.key', 'ca.pem']) this.write(name, pem(name));
  }

  write(name: string, text: string): void {
    writeFileSync(join(this.path, name), text);
  }

  shell(command: string): void {
    execFileSync('sh', ['-c', command], { cwd: this.path });
  }

  /** Starts a server from bash, which first runs the commands in `before`, and then expands `flags`. */
  start(before: string, flags: string): ServerProcess {
    const store = flags.includes('--store') ? '' : '--data-dir data';
    const script = `cd "$1"; ${before}\nexec "$0" --port 0 ${store} ${flags}`;
    const args = ['--norc', '-c', script, resolve('bin/g-counter-server'), this.path];
    return new ServerProcess({ isBare: true, launcher: 'bash', args, stdin: 'pipe' });
  }

  /**
   * Puts `text` into the named pipe `pipe`, for its next reader. A writer that waited for that reader could not tell
   * the test that it is ready, so the test keeps the text in the pipe by holding it open without reading.
   * Returns a function that closes the pipe.
   */
  fillPipe(text: string): () => void {
    const path = join(this.path, 'pipe');
    const holder = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    writeFileSync(path, text);
    return () => closeSync(holder);
  }

  /** Reloads `server` while the named pipe `pipe` delivers `text`, and resolves with the new line of the log. */
  async deliver(server: ServerProcess, text: string): Promise<string[]> {
    const release = this.fillPipe(text);
    return reload(server).finally(release);
  }
}

/** Sends SIGHUP, and resolves with the next `count` lines of the log that report a reload. */
function reload(server: ServerProcess, count = 1): Promise<string[]> {
  const from = server.notes.length;
  server.signal('SIGHUP');
  return server.until(() => {
    const lines = server.notes
      .slice(from)
      .map(({ level, message }) => `${String(level)}: ${String(message)}`);
    const reports = lines.filter((line) => /read again|not reloaded/.test(line));
    return reports.length >= count && reports;
  });
}

/** Resolves with those of the test's tokens that may increment a counter. */
async function accepted(server: ServerProcess): Promise<string[]> {
  const tokens: string[] = [];
  for (const token of [FIRST, SECOND, PUBLIC, LATER]) {
    const { status } = await server.post('/counter/incr/likes', {}, { authorization: `Bearer ${token}` });
    if (status === 200) tokens.push(token);
  }
  return tokens;
}

/** Resolves with the common name in the server's certificate. */
const subjectOf = async (server: ServerProcess): Promise<string> =>
  (await new TlsClient('ca.pem', false).ask(server, 'GET', '/health')).subject;

/** Each way passes a file through a pipe. It returns the commands that prepare the pipe, and the pipe's path. */
const WAYS: Record<string, (file: string) => [before: string, path: string]> = {
  'a process substitution': (file) => ['', `<(cat ${file})`],
  'stdin, from a slow writer': (file) => [`exec < <(sleep 0.3; cat ${file})`, '/dev/stdin'],
  'stdin, from a named pipe whose writer has finished': (file) => [
    `mkfifo pipe; cat ${file} > pipe & exec < pipe; wait`,
    '/dev/stdin',
  ],
  'a named pipe that is written once': (file) => [`mkfifo pipe; cat ${file} > pipe &`, 'pipe'],
  'a named pipe that is deleted': (file) => [`mkfifo pipe; (rm pipe; cat ${file}) > pipe &`, 'pipe'],
};

describe.each(Object.entries(WAYS))('with a secret from %s', (_, through) => {
  /** Starts a server that gets `file` for `flag` through the pipe. That flag overrides the same flag in `others`. */
  function startWith(flag: string, file: string, others: string, folder = new Folder()): ServerProcess {
    const [before, path] = through(file);
    return folder.start(before, `${others} ${flag} ${path}`);
  }

  test('a server accepts the main token, and at SIGHUP keeps it, says so, and reloads its regular files', async () => {
    const folder = new Folder();
    const server = await startWith('--token-file', 'token', '--tokens-file tokens', folder).serving();
    expect(await accepted(server)).toEqual([FIRST, PUBLIC]);
    folder.write('tokens', `${LATER} increment likes`);
    expect(await reload(server)).toEqual([keeps(SECRETS, '--token-file')]);
    expect(await accepted(server)).toEqual([FIRST, LATER]);
  });

  test('a server accepts the restricted tokens, and keeps them at SIGHUP', async () => {
    const server = await startWith('--tokens-file', 'tokens', '--token-file token').serving();
    expect(await reload(server)).toEqual([keeps(SECRETS, '--tokens-file')]);
    expect(await accepted(server)).toEqual([FIRST, PUBLIC]);
  });

  test('a server keeps the cluster key at SIGHUP, and accepts a peer that has the key in a file', async () => {
    const server = await startWith('--cluster-key-file', 'key', '--node-id a').serving();
    expect(await reload(server)).toEqual([keeps(SECRETS, '--cluster-key-file')]);
    const flags = `--node-id b --cluster-key-file key --peers 127.0.0.1:${server.port}`;
    const peer = await new Folder().start('', flags).serving();
    await together([server, peer]);
    expect(server.stderr).not.toContain('refused');
  });

  const FILES = { cert: 'first.pem', key: 'first.key', ca: 'ca.pem' };

  test.each(Object.entries(FILES))('a server keeps --tls-%s at SIGHUP, and answers', async (kind, file) => {
    const server = await startWith(
      `--tls-${kind}`,
      file,
      '--tls-cert first.pem --tls-key first.key',
    ).serving();
    expect(await reload(server)).toEqual([keeps('the TLS certificate', `--tls-${kind}`)]);
    expect(await subjectOf(server)).toBe('first');
  });

  test.each(Object.entries({ ...FILES, 'user-file': 'user' }))(
    'a server that waits for etcd keeps --etcd-%s at SIGHUP',
    async (kind, file) => {
      const others = `--store etcds://${await nobody()} --etcd-cert first.pem --etcd-key first.key`;
      const server = startWith(`--etcd-${kind}`, file, others);
      await server.until(() => server.stderr.includes('waiting for it'));
      expect(await reload(server)).toEqual([keeps('the login for etcd', `--etcd-${kind}`)]);
    },
  );

  test('a server refuses to start if the pipe is empty', async () => {
    expect(await startWith('--token-file', '/dev/null', '').exit).toMatchObject({
      status: 2,
      stderr: expect.stringMatching(/^g-counter-server: --token-file \S+ is empty; see --help\n$/),
    });
  });
});

test('a server takes its token from a stdin that is a socket, which Node.js gives to its children', async () => {
  const server = new Folder().start('', '--token-file /dev/stdin');
  server.child.stdin?.end(FIRST);
  await server.serving();
  expect(await reload(server)).toEqual([keeps(SECRETS, '--token-file')]);
  expect(await accepted(server)).toEqual([FIRST]);
});

test('one pipe can deliver both a certificate and its key, at the start and at SIGHUP', async () => {
  const folder = new Folder();
  const before = 'mkfifo pipe; cat first.pem first.key > pipe &';
  const server = await folder.start(before, '--tls-cert pipe --tls-key pipe').serving();
  expect(await folder.deliver(server, pem('second.pem') + pem('second.key'))).toEqual([
    'info: the TLS certificate has been read again',
  ]);
  expect(await subjectOf(server)).toBe('second');
});

test('a server names the idle pipe of its key if a new certificate does not match the previous key', async () => {
  const folder = new Folder();
  const server = await folder.start('', '--tls-cert first.pem --tls-key <(cat first.key)').serving();
  folder.write('first.pem', pem('second.pem'));
  expect(await reload(server)).toEqual([
    expect.stringMatching(
      /^error: .* is not the private key .*; --tls-key \S+ has not changed, because the pipe/,
    ),
  ]);
  expect(await subjectOf(server)).toBe('first');
});

test('a server names both an idle pipe and a variable that SIGHUP has not changed', async () => {
  const server = await new Folder().start(`export TOKEN=${FIRST}`, '--tokens-file <(cat tokens)').serving();
  expect(await reload(server)).toEqual([
    expect.stringMatching(
      /but --tokens-file \S+ has not changed, .*; changing TOKEN in the environment needs a restart$/,
    ),
  ]);
});

describe('a server whose main token has come from a named pipe', () => {
  const failure = (why: string): unknown =>
    expect.stringContaining(`error: ${SECRETS} was not reloaded, so the previous one stays in use: ${why}`);

  async function started(): Promise<[Folder, ServerProcess]> {
    const folder = new Folder();
    const server = folder.start('mkfifo pipe; cat token > pipe &', '--token-file pipe --tokens-file tokens');
    return [folder, await server.serving()];
  }

  test('takes a new token at SIGHUP from a writer, even a slow one, and does not return to the old token', async () => {
    const [folder, server] = await started();
    const release = folder.fillPipe('');
    const writer = openSync(join(folder.path, 'pipe'), 'w');
    const reloaded = reload(server);
    await sleep(300);
    writeSync(writer, SECOND.slice(0, 20));
    await sleep(300);
    writeSync(writer, SECOND.slice(20));
    closeSync(writer);
    expect(await reloaded.finally(release)).toEqual([RELOADED]);
    expect(await accepted(server)).toEqual([SECOND, PUBLIC]);
    expect(await reload(server)).toEqual([keeps(SECRETS, '--token-file')]);
    expect(await accepted(server)).toEqual([SECOND, PUBLIC]);
  });

  test('takes a new token from a writer that waits for a reader', async () => {
    const [folder, server] = await started();
    // A writer cannot report that it has begun to wait, so on a busy machine it can open the pipe too late. If it does
    // so just before the server closes the pipe, its text is lost. Each attempt therefore gets a writer of its own.
    const writer = await until(async () => {
      const attempt = new Program('sh', ['-c', `echo opening; echo ${SECOND} > pipe`], { cwd: folder.path });
      await attempt.says('opening');
      await sleep(100);
      if ((await reload(server)).includes(RELOADED)) return attempt;
      await attempt.kill('SIGKILL');
      return false;
    });
    expect((await writer.exit).status).toBe(0);
    expect(await accepted(server)).toEqual([SECOND, PUBLIC]);
  });

  test('logs an error if a regular file replaces the pipe and is deleted, and never returns to the old token', async () => {
    const [folder, server] = await started();
    folder.shell(`rm pipe; echo ${SECOND} > pipe`);
    expect(await reload(server)).toEqual([RELOADED]);
    folder.shell('rm pipe');
    expect(await reload(server)).toEqual([failure('--token-file pipe cannot be read: ENOENT')]);
    folder.shell('mkfifo pipe');
    expect(await reload(server)).toEqual([keeps(SECRETS, '--token-file')]);
    expect(await accepted(server)).toEqual([SECOND, PUBLIC]);
  });

  test('logs an error if another file, which is a regular one, has been deleted', async () => {
    const [folder, server] = await started();
    folder.shell('rm tokens');
    expect(await reload(server)).toEqual([failure('--tokens-file tokens cannot be read: ENOENT')]);
    expect(await accepted(server)).toEqual([FIRST, PUBLIC]);
  });

  test('does not wait for a pipe without a writer that has replaced a regular file', async () => {
    const [folder, server] = await started();
    folder.shell('rm tokens; mkfifo tokens');
    expect(await folder.deliver(server, SECOND)).toEqual([keeps(SECRETS, '--tokens-file')]);
    expect(await accepted(server)).toEqual([SECOND, PUBLIC]);
  });

  test('still reloads its regular files after the pipe has delivered an invalid token', async () => {
    const [folder, server] = await started();
    expect(await folder.deliver(server, 'not a token')).toEqual([failure('--token-file pipe must hold')]);
    folder.write('tokens', `${LATER} increment likes`);
    expect(await reload(server)).toEqual([keeps(SECRETS, '--token-file')]);
    expect(await accepted(server)).toEqual([FIRST, LATER]);
  });

  test('does not switch to the token of a failed reload when it logs that the pipe has delivered nothing', async () => {
    const [folder, server] = await started();
    folder.write('tokens', 'invalid');
    expect(await folder.deliver(server, SECOND)).toEqual([failure('--tokens-file tokens, line 1')]);
    folder.write('tokens', `${LATER} increment likes`);
    expect(await reload(server)).toEqual([keeps(SECRETS, '--token-file')]);
    expect(await accepted(server)).toEqual([FIRST, LATER]);
  });
});

test('a login to etcd uses the latest valid password that a pipe has delivered', () => {
  const folder = new Folder();
  folder.shell('mkfifo pipe');
  const path = join(folder.path, 'pipe');
  // The first read waits for a writer, and blocks this process, so the writer must be another process.
  void new Program('sh', ['-c', 'echo app:first > pipe'], { cwd: folder.path });
  const { engine } = serverOptionsFrom(['--store', 'etcd://localhost', '--etcd-user-file', path], {});
  const password = (): unknown => engine.store === 'etcd' && engine.readGateway?.().user?.password;
  expect(password()).toBe('first');
  atEnd(folder.fillPipe('app:second'));
  expect([password(), password()]).toEqual(['second', 'second']);
  atEnd(folder.fillPipe('invalid'));
  expect(password).toThrow('must hold a user and a password');
  expect(password()).toBe('second');
});

describe.each([
  ['/dev/stdin', 0],
  ['/dev/fd/7', 7],
])('with a regular file behind %s', (path, descriptor) => {
  /** Imitates macOS, where opening the path duplicates the descriptor, so that all readers share one offset. */
  const SHARED_OFFSET = `
    const fs = require('node:fs');
    const { openSync, closeSync } = fs;
    fs.openSync = (path, ...rest) => (path === '${path}' ? ${descriptor} : openSync(path, ...rest));
    fs.closeSync = (file) => (file === ${descriptor} ? undefined : closeSync(file));`;

  test.each([
    ['on this system', ''],
    ['if its readers share one offset', SHARED_OFFSET],
  ])('a server reads the whole file at its start and at each SIGHUP, %s', async (_, preload) => {
    const folder = new Folder();
    folder.write('preload.cjs', preload);
    const before = `export NODE_OPTIONS='--require ./preload.cjs'; exec ${descriptor}< token`;
    const server = await folder.start(before, `--token-file ${path}`).serving();
    expect(await reload(server)).toEqual([RELOADED]);
    expect(await accepted(server)).toEqual([FIRST]);
    folder.write('token', `${SECOND}\n${LATER}`);
    expect(await reload(server)).toEqual([RELOADED]);
    expect(await accepted(server)).toEqual([SECOND, LATER]);
  });
});

/** Python code that takes a write lease on the file `token`, and gives it up when another process opens the file. */
const TAKE_LEASE = `
import fcntl, signal
file = open('token', 'a')
signal.signal(signal.SIGIO, lambda *_: fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_UNLCK))
fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
print('leased', flush=True)
`;
const hasLeases = spawnSync('python3', ['-c', TAKE_LEASE], { cwd: temporaryDirectory() }).status === 0;

test.skipIf(!hasLeases)(
  `SIGHUP reads a regular file on which another process holds a lease${hasLeases ? '' : ' (skipped: Python cannot take a lease here)'}`,
  async () => {
    const folder = new Folder();
    const server = await folder.start('', '--token-file token').serving();
    folder.write('token', SECOND);
    // Python runs its signal handlers between statements, so short sleeps make sure that the handler runs soon.
    const script = `${TAKE_LEASE}import time\nwhile True: time.sleep(0.05)`;
    await new Program('python3', ['-c', script], { cwd: folder.path }).says('leased');
    expect(await reload(server)).toEqual([RELOADED]);
    expect(await accepted(server)).toEqual([SECOND]);
  },
);
