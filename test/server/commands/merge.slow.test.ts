/** Tests the files that `merge` takes and refuses, and what it says about a wrong URL or token. */
import { constants } from 'node:buffer';
import { truncateSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { listen, Proxy } from '../../support/http/proxy.ts';
import { type Exit, minimalEnv, Program, run, temporaryDirectory } from '../../support/process/program.ts';
import { startServer } from '../../support/process/server-process.ts';
import { addressOf, freePort } from '../../support/process/servers.ts';

const SERVER = 'bin/g-counter-server';
const EXPORT = '{\n  "café": {"old~1": 5, "old~2": 2},\n  "fog": {"": 20, "old~1": 3}\n}\n';
const MERGED = { status: 0, stdout: 'merged 2 counters\n', stderr: '' };

function fileOf(content: string | Buffer): string {
  const path = join(temporaryDirectory(), 'export.json');
  writeFileSync(path, content);
  return path;
}

const merge = (path: string, address: string, ...args: string[]): Promise<Exit> =>
  run(SERVER, ['merge', '--from', path, '--url', `http://${address}`, ...args]);

const exportOf = async (address: string): Promise<string> =>
  (await run(SERVER, ['export', '--url', `http://${address}`])).stdout;

/** Expects a failure with one line on stderr and nothing on stdout, and returns that line. */
function lineOf({ status, stdout, stderr }: Exit): string {
  expect([status, stdout, stderr]).toEqual([1, '', expect.stringMatching(/^g-counter-server: .*\n$/)]);
  return stderr;
}

test.each([
  ['as it was written', EXPORT],
  ['with a byte order mark and the line endings of Windows', `\ufeff${EXPORT.replaceAll('\n', '\r\n')}`],
  ['in UTF-16, as PowerShell saves it', Buffer.from(`\ufeff${EXPORT}`, 'utf16le')],
  [
    'with escapes and decimal points, as other programs write it',
    EXPORT.replace('é', '\\u00e9').replace('5', '5.0'),
  ],
  ['that is larger than the 64 MiB that import takes', EXPORT + ' '.repeat(2 ** 26)],
])('merge restores every total and lower bound of an export %s', async (_, content) => {
  const address = addressOf(await startServer());
  expect(await merge(fileOf(content), address)).toEqual(MERGED);
  expect(await exportOf(address)).toBe(EXPORT);
});

test('merge --from - reads the export from standard input', async () => {
  const address = addressOf(await startServer());
  const command = `cat "$0" | ${SERVER} merge --from - --url http://${address}`;
  expect(await run('sh', ['-c', command, fileOf(EXPORT)])).toEqual(MERGED);
  expect(await exportOf(address)).toBe(EXPORT);
});

describe('merge sends no request, and fails with one line', async () => {
  let requests = 0;
  const { address } = await Proxy.open(undefined, () => [500, `${requests++}`]);
  const withTea = (totals: string, key = 'tea'): string => `{"a": {"old": 1}, "${key}": ${totals}}`;

  test.each([
    ['a plain count', withTea('900'), '"tea" without an object of totals'],
    ['null in place of totals', withTea('null'), '"tea" without an object of totals'],
    ['a list in place of totals', withTea('[1]'), '"tea" without an object of totals'],
    ['a negative total', withTea('{"old": -1}'), '"tea" whose total "old" is not'],
    ['a total in quotes', withTea('{"old": "5"}'), '"tea" whose total "old" is not'],
    ['a total of 2^53', withTea(`{"old": ${2 ** 53}}`), '"tea" whose total "old" is not'],
    ['a fraction that rounds to 5', withTea('{"old": 4.9999999999999999999}'), '"tea" whose total "old"'],
    ['a lower bound that is no count', withTea('{"": 1.5}'), '"tea" whose total "" is not'],
    ['a total with an invalid name', withTea('{"a\\n": 1}'), '"tea" with a total whose name has control'],
    ['an invalid key', withTea('{"old": 1}', 'te\\u001ba'), '"te\\u001ba" whose key has control'],
    ['a comma after the last counter', withTea('{"old": 1},'), 'is not valid JSON'],
    ['only the first part of an export', EXPORT.slice(0, -3), 'is not valid JSON'],
    ['nothing', '', 'is not valid JSON'],
    ['CSV', 'key,value\ntea,5\n', 'is not valid JSON'],
    ['a list', '[{"key": "tea", "value": 5}]', 'is not a JSON object'],
    ['another encoding', Buffer.from(EXPORT, 'latin1'), 'is not UTF-8'],
  ])(
    'that names the fault, and points to import and restore, if the file has %s',
    async (_, content, fault) => {
      const line = lineOf(await merge(fileOf(content), address));
      expect([line, requests]).toEqual([expect.stringContaining(fault), 0]);
      expect(line).toMatch(/use import .* restore .*Nothing was merged\n$/);
    },
  );

  test('if the file is too large to parse, is missing, or is a directory', async () => {
    const large = fileOf(EXPORT);
    truncateSync(large, constants.MAX_STRING_LENGTH + 1);
    expect(lineOf(await merge(large, address))).toContain('is larger than 512 MiB');
    expect(lineOf(await merge(`${large}.missing`, address))).toContain('cannot be read: ENOENT');
    expect(lineOf(await merge(temporaryDirectory(), address))).toContain('cannot be read: EISDIR');
    expect(requests).toBe(0);
  });
});

test.each([
  [['--url', 'http://localhost:8080'], 'requires --from'],
  [['--from', 'export.json'], 'requires --from FILE and --url'],
  [['--from', 'export.json', '--url', 'http://localhost:8080', '--dry-run'], "Unknown option '--dry-run'"],
])('merge %j exits with status 2', async (args, words) => {
  const { status, stderr } = await run(SERVER, ['merge', ...args]);
  expect([status, stderr]).toEqual([2, expect.stringContaining(words)]);
});

describe('merge with a wrong URL', () => {
  test.each([
    ['an empty page', '', EXPORT],
    ['a login page', '<h1>Log in</h1>', EXPORT],
    ['other JSON', '{"ok":true}', EXPORT],
    ['an empty page, even if the export has no counters', '', '{}'],
  ])('fails if another program answers with 200 and %s', async (_, page, content) => {
    const { address } = await Proxy.open(undefined, () => [200, page]);
    expect(lineOf(await merge(fileOf(content), address))).toContain('is not a g-counter-server');
  });

  test('shows where the URL redirects to', async () => {
    const address = await listen(
      createServer((_, response) =>
        response.writeHead(308, { location: 'https://count.example.org/' }).end(),
      ),
    );
    expect(lineOf(await merge(fileOf(EXPORT), address))).toContain('redirects to https://count.example.org/');
  });

  test('says that no server responds', async () => {
    expect(lineOf(await merge(fileOf(EXPORT), `localhost:${await freePort()}`))).toContain(
      'does not respond',
    );
  });
});

test('merge needs the main token from --token-file or TOKEN, and blames no counter for a wrong token', async () => {
  const [TOKEN, restricted] = ['the-token-of-the-server', '8c3f6a0d9b'];
  const args = ['--tokens-file', fileOf(`${restricted} increment fog\n`)];
  const address = addressOf(await startServer({ args, env: { TOKEN } }));
  const file = fileOf(EXPORT);
  expect(lineOf(await merge(file, address))).toMatch(/: \S+ answers 401 .*--token-file/);
  const line = lineOf(await merge(file, address, '--token-file', fileOf(restricted)));
  expect(line).toMatch(/^g-counter-server: \S+ answers 403 .*main token with --token-file/);

  expect(await merge(file, address, '--token-file', fileOf(TOKEN))).toEqual(MERGED);
  const env = { ...minimalEnv(), TOKEN };
  expect(await run(SERVER, ['merge', '--from', file, '--url', `http://${address}`], { env })).toEqual(MERGED);
});

test('merge reports on stderr how far it has got and what it waits for, and then finishes', async () => {
  const server = await startServer();
  let isBusy = true;
  const proxy = await Proxy.open(server.port, ({ path }) =>
    isBusy && path.endsWith('/fog') ? [429, '<h1>429</h1>'] : 'whole',
  );
  const command = new Program(SERVER, [
    'merge',
    '--from',
    fileOf(EXPORT),
    '--url',
    `http://${proxy.address}`,
  ]);
  await command.says(`merge: 1 of 2 counters; waiting: ${proxy.address} answers 429`);
  isBusy = false;
  expect(await command.exit).toMatchObject({ status: 0, stdout: MERGED.stdout });
  expect(await exportOf(addressOf(server))).toBe(EXPORT);
});
