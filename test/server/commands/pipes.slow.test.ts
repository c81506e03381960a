/** Tests secrets and certificates that come from pipes, which the server reads once, at its start. */
import { execFileSync, spawn } from 'node:child_process';
import { closeSync, constants, openSync, readFileSync, writeFileSync, writeSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { afterEach, describe, expect, test } from 'vitest';
import { bytesOf } from '../../../src/common/cli/file-or-pipe.ts';
import { serverOptionsFrom } from '../../../src/server/commands/server-options.ts';
import { atEnd, endAll, Program, run, temporaryDirectory } from '../../support/process/program.ts';
import { ServerProcess } from '../../support/process/server-process.ts';
import { addressOf, nobody, together } from '../../support/process/servers.ts';
import { TlsClient, tlsFixture } from '../../support/process/tls.ts';

afterEach(endAll);

const [FIRST, SECOND, KEY] = ['c47d'.repeat(16), '3e9a'.repeat(16), '81bf'.repeat(16)];
const [PUBLIC, LATER] = ['8c3f6a0d9b', '17e4b2c6aa'];
const SECRETS = 'the list of tokens and keys';

const pem = (name: string): string => readFileSync(tlsFixture(name), 'utf8');

/** Returns the line that the server logs at SIGHUP about `what`, if the path of `flag` is a pipe. */
const keeps = (what: string, flag: string): unknown =>
  expect.stringMatching(
    `^info: ${what} (?:has been read again, but|stays as it is, because) ${flag} \\S+ is only read at the start, so changing it needs a restart$`,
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

  /** Writes `text` to a named pipe, and holds the pipe open as a writer until the test ends. */
  holdPipe(name: string, text: string): void {
    // Opening a pipe for writing waits for a reader, so the test first opens it for reading, but never reads.
    const reader = openSync(join(this.path, name), constants.O_RDONLY | constants.O_NONBLOCK);
    const writer = openSync(join(this.path, name), 'w');
    writeSync(writer, text);
    atEnd(() => [writer, reader].forEach((file) => closeSync(file)));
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
    const reports = lines.filter((line) => /read again|stays as it is|not reloaded/.test(line));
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
  'stdin, from a regular file': (file) => [`exec < ${file}`, '/dev/stdin'],
  'a named pipe that is written once': (file) => [`mkfifo pipe; cat ${file} > pipe &`, 'pipe'],
  'a named pipe that is deleted': (file) => [`mkfifo pipe; (rm pipe; cat ${file}) > pipe &`, 'pipe'],
};

describe.each(Object.entries(WAYS))('with a secret from %s', (_, through) => {
  /** Starts a server that gets `file` for `flag` through the pipe. That flag overrides the same flag in `others`. */
  function startWith(flag: string, file: string, others: string, folder = new Folder()): ServerProcess {
    const [before, path] = through(file);
    return folder.start(before, `${others} ${flag} ${path}`);
  }

  test('with a secret from a pipe, a server accepts the main token, and at SIGHUP keeps it, says so, and reloads its regular files', async () => {
    const folder = new Folder();
    const server = await startWith('--token-file', 'token', '--tokens-file tokens', folder).serving();
    expect(await accepted(server)).toEqual([FIRST, PUBLIC]);
    folder.write('tokens', `${LATER} increment likes`);
    expect(await reload(server)).toEqual([keeps(SECRETS, '--token-file')]);
    expect(await accepted(server)).toEqual([FIRST, LATER]);
  });

  test('with a secret from a pipe, a server accepts the restricted tokens, and keeps them at SIGHUP', async () => {
    const server = await startWith('--tokens-file', 'tokens', '--token-file token').serving();
    expect(await reload(server)).toEqual([keeps(SECRETS, '--tokens-file')]);
    expect(await accepted(server)).toEqual([FIRST, PUBLIC]);
  });

  test('with a secret from a pipe, a server keeps the cluster key at SIGHUP, and accepts a peer that has the key in a file', async () => {
    const server = await startWith('--cluster-key-file', 'key', '--node-id a').serving();
    expect(await reload(server)).toEqual([keeps(SECRETS, '--cluster-key-file')]);
    const flags = `--node-id b --cluster-key-file key --peers 127.0.0.1:${server.port}`;
    const peer = await new Folder().start('', flags).serving();
    await together([server, peer]);
    expect(server.stderr).not.toContain('refused');
  });

  const FILES = { cert: 'first.pem', key: 'first.key', ca: 'ca.pem' };

  test.each(Object.entries(FILES))(
    'with a secret from a pipe, a server keeps --tls-%s at SIGHUP, and answers',
    async (kind, file) => {
      const server = await startWith(
        `--tls-${kind}`,
        file,
        '--tls-cert first.pem --tls-key first.key',
      ).serving();
      expect(await reload(server)).toEqual([keeps('the TLS certificate', `--tls-${kind}`)]);
      expect(await subjectOf(server)).toBe('first');
    },
  );

  test.each(Object.entries({ ...FILES, 'user-file': 'user' }))(
    'with a secret from a pipe, a server that waits for etcd keeps --etcd-%s at SIGHUP',
    async (kind, file) => {
      const others = `--store etcds://${await nobody()} --etcd-cert first.pem --etcd-key first.key`;
      const server = startWith(`--etcd-${kind}`, file, others);
      await server.until(() => server.stderr.includes('waiting for it'));
      expect(await reload(server)).toEqual([keeps('the login for etcd', `--etcd-${kind}`)]);
    },
  );

  test('export takes its token from a pipe', async () => {
    const folder = new Folder();
    const server = await folder.start('', '--token-file token').serving();
    const [before, path] = through('token');
    const script = `${before}\nexec "$0" export --url http://${addressOf(server)} --token-file ${path}`;
    const args = ['--norc', '-c', script, resolve('bin/g-counter-server')];
    expect(await run('bash', args, { cwd: folder.path })).toMatchObject({ status: 0, stderr: '' });
  });

  test('a server refuses to start if the pipe with its secret is empty', async () => {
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

test('a secret is read from a non-blocking pipe whose writer is slow', () => {
  const folder = new Folder();
  folder.shell('mkfifo pipe');
  const reader = openSync(join(folder.path, 'pipe'), constants.O_RDONLY | constants.O_NONBLOCK);
  atEnd(() => closeSync(reader));
  const writer = openSync(join(folder.path, 'pipe'), 'w');
  spawn('sh', ['-c', 'sleep 0.2; printf one; sleep 0.1; printf two'], {
    stdio: ['ignore', writer, 'ignore'],
  });
  closeSync(writer);
  expect(String(bytesOf(`/dev/fd/${reader}`))).toBe('onetwo');
});

test('one pipe can deliver both a certificate and its key', async () => {
  const before = 'mkfifo pipe; cat first.pem first.key > pipe &';
  const server = await new Folder().start(before, '--tls-cert pipe --tls-key pipe').serving();
  expect(await subjectOf(server)).toBe('first');
});

test('a server refuses an endless file at once', async () => {
  expect(await new Folder().start('', '--token-file /dev/zero').exit).toMatchObject({
    status: 2,
    stderr: expect.stringContaining('--token-file /dev/zero is longer than 1048576 bytes'),
  });
});

test('a server names the pipe of its key if a new certificate does not match the previous key', async () => {
  const folder = new Folder();
  const server = await folder.start('', '--tls-cert first.pem --tls-key <(cat first.key)').serving();
  folder.write('first.pem', pem('second.pem'));
  expect(await reload(server)).toEqual([
    expect.stringMatching(/^error: .* is not the private key .*; --tls-key \S+ is only read at the start/),
  ]);
  expect(await subjectOf(server)).toBe('first');
});

test('a server names both a pipe and a variable that SIGHUP has not changed', async () => {
  const server = await new Folder().start(`export TOKEN=${FIRST}`, '--tokens-file <(cat tokens)').serving();
  expect(await reload(server)).toEqual([
    expect.stringMatching(
      /because --tokens-file \S+ is only read at the start, .*; changing TOKEN in the environment needs a restart$/,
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

  test('a server with a token from a named pipe answers requests after a SIGHUP while a writer holds the pipe open, and keeps its token', async () => {
    const [folder, server] = await started();
    folder.holdPipe('pipe', SECOND);
    expect(await reload(server)).toEqual([keeps(SECRETS, '--token-file')]);
    expect(await accepted(server)).toEqual([FIRST, PUBLIC]);
  });

  test('a server with a token from a named pipe logs an error at SIGHUP if one of its regular files has been deleted', async () => {
    const [folder, server] = await started();
    folder.shell('rm tokens');
    expect(await reload(server)).toEqual([failure('--tokens-file tokens cannot be read: ENOENT')]);
    expect(await accepted(server)).toEqual([FIRST, PUBLIC]);
  });

  test('a server with a token from a named pipe logs an error, and does not wait, if a pipe has replaced a regular file', async () => {
    const [folder, server] = await started();
    folder.shell('rm tokens; mkfifo tokens');
    folder.holdPipe('tokens', `${LATER} increment likes`);
    expect(await reload(server)).toEqual([failure('--tokens-file tokens is no longer a regular file')]);
    expect(await accepted(server)).toEqual([FIRST, PUBLIC]);
  });
});

test('a login to etcd uses the password that a pipe delivered at the start, and does not wait for a later writer', () => {
  const folder = new Folder();
  folder.shell('mkfifo pipe');
  const path = join(folder.path, 'pipe');
  // The first read waits for a writer, and blocks this process, so the writer must be another process.
  void new Program('sh', ['-c', 'echo app:first > pipe'], { cwd: folder.path });
  const { engine } = serverOptionsFrom(['--store', 'etcd://localhost', '--etcd-user-file', path], {});
  folder.holdPipe('pipe', 'app:second');
  expect(engine.store === 'etcd' && engine.readGateway?.().user?.password).toBe('first');
});
