/**
 * Tests `--tokens-file`, which lists the restricted tokens: which files the server refuses at its start, and how it
 * reloads tokens and cluster keys while it runs.
 */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { restrictedTokensFrom } from '../../../src/server/commands/tokens-file.ts';
import { serverOptionsFrom } from '../../../src/server/commands/server-options.ts';
import { errorOf } from '../../support/http/api-error.ts';
import { until } from '../../support/eventually.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { addressOf, network, nobody, peersOf, together } from '../../support/process/servers.ts';
import { ServerProcess, startServer } from '../../support/process/server-process.ts';
import { Certificate } from '../../support/process/tls.ts';

const FULL = 'c47d'.repeat(16);

const READ_AGAIN =
  'info: the list of tokens and keys has been read again, but changing TOKEN in the environment needs a restart';

/** A temporary file of tokens or keys, which a test can rewrite. */
class TokensFile {
  readonly path = join(temporaryDirectory(), 'tokens');

  constructor(...lines: string[]) {
    this.write(...lines);
  }

  write(...lines: string[]): void {
    writeFileSync(this.path, lines.join('\n'));
  }
}

const start = (file: TokensFile, args: readonly string[] = []): Promise<ServerProcess> =>
  startServer({ args: ['--tokens-file', file.path, ...args], env: { TOKEN: FULL } });

/** Sends SIGHUP, so that the server reloads its files. Waits for `lines` new log lines, and resolves with them. */
async function reload(server: ServerProcess, lines = 1): Promise<readonly unknown[]> {
  const before = server.notes.length;
  process.kill(server.pid, 'SIGHUP');
  await until(() => server.notes.length >= before + lines);
  return server.notes.slice(before).map(({ level, message }) => `${String(level)}: ${String(message)}`);
}

/** Increments `key` with `token`. Resolves with the response's status, followed by the error code if it was refused. */
async function outcome(server: ServerProcess, key: string, token: string): Promise<string> {
  const answer = await server.post(
    `/counter/incr/${encodeURIComponent(key)}`,
    {},
    { authorization: `Bearer ${token}` },
  );
  return answer.status === 200 ? '200' : errorOf(answer);
}

describe('reloading the tokens file on SIGHUP', () => {
  const file = new TokensFile('first increment a/');
  let server: ServerProcess;
  beforeAll(async () => {
    server = await start(file);
  });

  test('reloading the tokens file adds tokens, changes their prefixes and revokes them, without a restart', async () => {
    file.write('first increment a/', 'second increment b/');
    expect(await reload(server)).toEqual([READ_AGAIN]);
    expect(await outcome(server, 'a/x', 'first')).toBe('200');
    expect(await outcome(server, 'c/x', 'third')).toBe('401 unauthorized');
    file.write('first increment b/', 'third increment c/');
    await reload(server);
    expect(await outcome(server, 'a/x', 'first')).toBe('403 forbidden');
    expect(await outcome(server, 'b/x', 'first')).toBe('200');
    expect(await outcome(server, 'b/x', 'second')).toBe('401 unauthorized');
    expect(await outcome(server, 'c/x', 'third')).toBe('200');
    expect(await outcome(server, 'anything', FULL)).toBe('200');
  });

  test('reloading the tokens file keeps the previous tokens and logs an error if the new file is invalid', async () => {
    file.write('first increment a/');
    await reload(server);
    file.write('second increment b/', 'third increment:0 c/');
    expect(await reload(server)).toEqual([
      `error: the list of tokens and keys was not reloaded, so the previous one stays in use: --tokens-file ${file.path}, line 2: the limit after the colon must be at least 1`,
    ]);
    expect(await outcome(server, 'a/x', 'first')).toBe('200');
    expect(await outcome(server, 'b/x', 'second')).toBe('401 unauthorized');
  });

  test('reloading the tokens file revokes all restricted tokens, but not the main token, if the file has only a comment', async () => {
    file.write('# none at present');
    await reload(server);
    expect(await outcome(server, 'a/x', 'first')).toBe('401 unauthorized');
    expect(await outcome(server, 'a/x', FULL)).toBe('200');
  });

  test('reloading the tokens file is independent of reloading the TLS certificate: if one of them fails, the other still succeeds', async () => {
    const tokens = new TokensFile('first increment a/');
    const certificate = new Certificate('first');
    const secured = await start(tokens, certificate.args);
    certificate.useFiles('second.pem', 'first.key');
    expect(await reload(secured, 2)).toEqual([
      expect.stringMatching(
        /^error: the TLS certificate was not reloaded, so the previous one stays in use: /,
      ),
      READ_AGAIN,
    ]);
    certificate.use('second');
    tokens.write('first');
    expect(await reload(secured, 2)).toEqual([
      'info: the TLS certificate has been read again',
      expect.stringMatching(
        /^error: the list of tokens and keys was not reloaded, so the previous one stays in use: /,
      ),
    ]);
  });
});

const tokensIn = (
  { path }: TokensFile,
  ...full: readonly string[]
): ReturnType<typeof restrictedTokensFrom> =>
  restrictedTokensFrom(
    serverOptionsFrom(['--tokens-file', path], {}).tokensFile,
    full.length === 0 ? undefined : full,
  );

test.each(['\n', '\r', '\r\n'])('lines of the tokens file may end with %j', (end) => {
  const tokens = tokensIn(
    new TokensFile(`# a comment${end}first increment a/${end}second increment b/`),
    FULL,
  );
  expect(tokens?.map(({ token, keyOrPrefix }) => [token, keyOrPrefix])).toEqual([
    ['first', 'a/'],
    ['second', 'b/'],
  ]);
});

test('the main token can be rotated with SIGHUP, both tokens work while both are listed, and an empty file is not loaded', async () => {
  const [old, next] = ['3e9a'.repeat(16), '5d02'.repeat(16)];
  const file = new TokensFile(old);
  const secured = await startServer({ args: ['--token-file', file.path] });
  expect([await outcome(secured, 'x', old), await outcome(secured, 'x', next)]).toEqual([
    '200',
    '401 unauthorized',
  ]);
  file.write(old, next, '');
  await reload(secured);
  expect([await outcome(secured, 'x', old), await outcome(secured, 'x', next)]).toEqual(['200', '200']);
  file.write(next);
  await reload(secured);
  expect([await outcome(secured, 'x', old), await outcome(secured, 'x', next)]).toEqual([
    '401 unauthorized',
    '200',
  ]);
  file.write('');
  expect(await reload(secured)).toEqual([
    `error: the list of tokens and keys was not reloaded, so the previous one stays in use: --token-file ${file.path} is empty`,
  ]);
  expect(await outcome(secured, 'x', next)).toBe('200');
});

test('a cluster key that is added with SIGHUP lets a server join that has only the new key', async () => {
  const [old, next] = ['81bf'.repeat(16), '5d02'.repeat(16)];
  const [file, newFile] = [new TokensFile(old), new TokensFile(next)];
  const member = await network();
  const a = await member('a', '--cluster-key-file', file.path);
  file.write(next, old);
  await reload(a);
  const b = await member('b', '--cluster-key-file', newFile.path, '--peers', addressOf(a));
  await together([a, b]);
  expect(await peersOf(a)).toEqual([addressOf(b)]);
});

describe('an invalid tokens file', () => {
  test.each([
    [
      'a line without a prefix',
      ['# one', '', 'secret increment'],
      ', line 3: expected TOKEN increment PREFIX',
    ],
    ['a line with only a token', ['secret'], ', line 1: expected TOKEN increment PREFIX'],
    ['an unknown permission', ['secret write likes/'], ', line 1: expected TOKEN increment PREFIX'],
    [
      'a limit that is not a number',
      ['secret increment:x likes/'],
      ', line 1: expected TOKEN increment PREFIX',
    ],
    ['an empty counter key', ['secret increment-key '], ', line 1: expected TOKEN increment PREFIX'],
    [
      'a token with characters outside ASCII',
      ['sécret increment likes/'],
      ', line 1: a token can only have ASCII letters',
    ],
    [
      'a token that is too long',
      [`${'secret'.repeat(43)} increment likes/`],
      ', line 1: a token must have 1 to 256 characters',
    ],
    [
      'a prefix that is too long',
      [`secret increment ${'x'.repeat(257)}`],
      ', line 1: the prefix is longer than 256 bytes',
    ],
    [
      'a prefix with control characters',
      ['secret increment a\tb'],
      ', line 1: the prefix has control characters',
    ],
    [
      'the main token',
      ['other increment a', `${FULL} increment b`],
      ', line 2: this token is also a main token',
    ],
    [
      'more than 1,000 tokens',
      Array<string>(1001).fill('secret increment a'),
      ', line 1001: the file can have at most 1000',
    ],
    ['only blank lines', ['', '  '], ' is empty'],
    ['more than 1 MiB of text', ['#'.repeat(2 ** 20), ''], ' is longer than 1048576 bytes'],
  ])('a tokens file is refused, without revealing a token in the message, if it has %s', (_, lines, why) => {
    const file = new TokensFile(...lines);
    const refusal = expect.objectContaining({
      message: expect.stringContaining(`--tokens-file ${file.path}${why}`),
    });
    expect(() => tokensIn(file, FULL)).toThrow(refusal);
    expect(() => tokensIn(file, FULL)).not.toThrow(/(?<!create a )secret|sécret|c47dc47d|likes/);
  });

  test('a tokens file is refused if there is no main token, because everybody could then increment anyway', () => {
    expect(() => tokensIn(new TokensFile('secret increment likes/'))).toThrow('requires --token-file');
  });

  test('the server exits with status 2 and a one-line error if TOKENS_FILE names a missing file', () => {
    const env = { PATH: process.env['PATH'], TOKEN: FULL, TOKENS_FILE: 'nowhere' };
    const { status, stderr } = spawnSync('bin/g-counter-server', [], { encoding: 'utf8', env });
    expect(status).toBe(2);
    expect(stderr).toMatch(/^g-counter-server: TOKENS_FILE nowhere cannot be read: ENOENT.*\n$/);
  });
});

describe('SIGHUP with a secret in the environment', () => {
  const KEY = 'the-key-of-the-cluster';
  const RESTART = 'in the environment needs a restart';

  test.each([
    [{ TOKEN: FULL }, 'TOKEN'],
    [{ CLUSTER_KEY: KEY }, 'CLUSTER_KEY'],
    [{ TOKEN: FULL, CLUSTER_KEY: KEY }, 'TOKEN or CLUSTER_KEY'],
  ])('SIGHUP does not report a reload with only %j', async (env, names) => {
    expect(await reload(await startServer({ env }))).toEqual([
      `info: the list of tokens and keys stays as it is, because changing ${names} ${RESTART}`,
    ]);
  });

  test('SIGHUP does not report a reload with ETCD_USER', async () => {
    const args = ['--port', '0', '--store', `etcd://${await nobody()}`];
    const server = new ServerProcess({ isBare: true, args, env: { ETCD_USER: 'app:password' } });
    await server.until(() => server.stderr.includes('waiting for it'));
    server.signal('SIGHUP');
    const [line] = await server.until(() => /the login for etcd[^"]*/.exec(server.stderr));
    expect(line).toBe(`the login for etcd stays as it is, because changing ETCD_USER ${RESTART}`);
  });

  test('SIGHUP reports the reload of a file that a variable names, which takes precedence', async () => {
    const server = await startServer({
      env: { TOKEN_FILE: new TokensFile('3e9a'.repeat(16)).path, TOKEN: FULL },
    });
    expect(await reload(server)).toEqual(['info: the list of tokens and keys has been read again']);
  });
});
