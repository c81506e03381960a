/** Runs the manual's check of a server, and starts servers with the secrets that the manual and deploy/ create. */
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { extname, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { CHECK, commandsUnder, FUNCTIONS, installedEnv, UNALIAS } from '../support/docs/operator.ts';
import { add, hasOpenssl, opensslSuffix, startPrivate, Terminal, TOKEN } from '../support/docs/terminal.ts';
import { documents } from '../support/docs/documents.ts';
import { blocksOf } from '../support/docs/markdown.ts';
import { unserved } from '../support/process/server-process.ts';
import { Program, run, temporaryDirectory } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';
import { nobody } from '../support/process/servers.ts';

test.each([
  ['is private', () => startPrivate(), 401],
  ['is public', () => startPrivate('--public'), 200],
  ['has no token', () => startServer(), 200],
])('"Check a server" shows that a server %s', async (_, start, listing) => {
  const server = await start();
  await add(server, { likes: 3 });
  const { status, stdout } = await new Terminal().paste(server, CHECK);
  expect(status).toBe(0);
  expect(stdout).toContain('"value":3,');
  expect(stdout.trim().split('\n').at(-1)).toBe(`listing without a token: ${listing}`);
});

test.each([
  ['comments', `# production\n#${'3e9a'.repeat(16)}\n\n  # old\n${TOKEN}\nanother-token-of-the-server\n`],
  ['the line ends and byte order mark of Windows', `\ufeff# Schlüssel\r\n\r\n${TOKEN}\r\n`],
  ['the UTF-16 of PowerShell', Buffer.from(`\ufeff${TOKEN}\r\n`, 'utf16le')],
])('"Check a server" finds the token in a file with %s', async (_, content) => {
  const terminal = new Terminal();
  const file = join(terminal.directory, 'token');
  writeFileSync(file, content);
  const server = await startServer({ args: ['--token-file', file] });
  const exit = await terminal.paste(server, `token=$(first_token < token)\n${CHECK}`, { token: '' });
  expect(exit).toMatchObject({ status: 0, stdout: expect.stringContaining('"value":0,') });
});

test('gcurl leaves stdin to its caller, so a body from a pipe arrives', async () => {
  const server = await startPrivate();
  const command = `echo '{"amount":5}' | gcurl -fsS -H 'Content-Type: application/json' -d @- "$url/counter/incr/k"`;
  expect((await new Terminal().paste(server, command)).stdout).toContain('"new_value":5');
});

test('first_token also reads a file that is its argument', async () => {
  const terminal = new Terminal();
  writeFileSync(join(terminal.directory, 'token'), `# production\n${TOKEN}\n`);
  expect((await terminal.paste(await startPrivate(), 'first_token token < /dev/null')).stdout).toBe(
    `${TOKEN}\n`,
  );
});

test('the functions of "Check a server" replace aliases with their names, also in a shell that parses each paste as a whole', async () => {
  const pastes = [UNALIAS, FUNCTIONS, CHECK].map((block) => `{\n${block}\n}`);
  const commands = [`alias gcurl='echo cloud' first_token='head -n 1'`, ...pastes].join('\n');
  const exit = await new Terminal().paste(await startPrivate(), commands);
  expect(exit).toMatchObject({ status: 0, stdout: expect.stringContaining('"value":0,') });
});

test('"Check a server" shows the token neither to a proxy nor in the arguments of curl', async () => {
  const proxy = `http://${await nobody()}`;
  const logging = 'curl() { echo "arguments: $*"; command curl "$@"; }';
  const variables = { http_proxy: proxy, all_proxy: proxy };
  const { status, stdout } = await new Terminal().paste(
    await startPrivate(),
    `${logging}\n${CHECK}`,
    variables,
  );
  expect([status, stdout]).toEqual([0, expect.stringContaining('arguments: ')]);
  expect(stdout).not.toContain(TOKEN);
});

test('no command in the manual, deploy/ or the output of make has a token in its arguments', () => {
  const files = ['docs', 'deploy', 'src/server/local/make']
    .flatMap((folder) => readdirSync(folder).map((name) => join(folder, name)))
    .filter((path) => extname(path) !== '' && !path.endsWith('CHANGELOG.md'));
  const inArguments = /(?:-H|--header) ["']Authorization: Bearer \$|--oauth2-bearer|--from-literal/;
  expect(files.filter((path) => inArguments.test(readFileSync(path, 'utf8')))).toEqual([]);
});

/** Returns the lines of a section of the manual that create files of secrets. */
const creating = (page: string, heading: string): string =>
  commandsUnder(page, heading)
    .flatMap((block) => block.split('\n'))
    .filter((line) => /^(?:\[ -e |mkdir )/.test(line))
    .join('\n');

/** The command that prints the secrets for Kubernetes, from the comment in deploy/kubernetes.yaml. */
const KUBERNETES = /^# +(printf .*) \|$/m.exec(readFileSync('deploy/kubernetes.yaml', 'utf8'))?.[1];

const LIKES = creating('recipes.md', 'Count likes on a page');
const [RESTRICTED] = commandsUnder('operations.md', 'Restricted tokens');
const WITH_TOKENS = '--token-file token --tokens-file tokens';

const SET_UPS = [
  ['the recipe for likes', LIKES, WITH_TOKENS],
  ['Prometheus', `${LIKES}\n${commandsUnder('operations.md', 'Monitoring')[0]}`, WITH_TOKENS],
  [
    'the example of restricted tokens',
    `${LIKES}\ncat > tokens <<END\n${RESTRICTED.replace(/<the output of (.*?)>/, '$($1)')}\nEND`,
    WITH_TOKENS,
  ],
  ['a cluster', creating('cluster.md', 'Start one'), '--token-file token --cluster-key-file cluster.key'],
  ['Docker', `${creating('operations.md', 'Containers')}\nset -a; . ./counter.env`, ''],
  [
    'Compose',
    creating('operations.md', 'Compose'),
    '--token-file deploy/secrets/token --cluster-key-file deploy/secrets/cluster-key',
  ],
  ['Compose on etcd', creating('etcd.md', 'In containers'), '--token-file deploy/secrets/token'],
  [
    'Kubernetes',
    `${KUBERNETES} > env\nsed -n 's/^token=//p' env > token; sed -n 's/^cluster-key=//p' env > key`,
    '--token-file token --cluster-key-file key',
  ],
];

test('a server does not start with the example of restricted tokens until its secret token has been filled in', async () => {
  const file = join(temporaryDirectory(), 'tokens');
  writeFileSync(file, RESTRICTED);
  const { status, stderr } = await unserved(['--tokens-file', file], { TOKEN });
  expect([status, stderr]).toEqual([2, expect.stringContaining('line 7: expected TOKEN')]);
});

const MANUAL_BLOCKS = [...documents.values()].flatMap((text) =>
  blocksOf(text.replaceAll(/^ +/gm, '')).map(({ lines }) => lines.join('\n').replaceAll('\\\n', '')),
);

test("the only fixed secret in the manual's blocks is the public token of the like button", () => {
  const fixed = MANUAL_BLOCKS.flatMap(
    (block) =>
      block.match(/\b\w+(?= (?:increment|read)(?:-key)?(?::\d+)? \w+(?:\/|$))|(?<=user add \w+:)\S+/gm) ?? [],
  );
  expect(new Set(fixed)).toEqual(new Set(['8c3f6a0d9b']));
});

test('every block of the manual that starts a server on a data directory gives it a token', () => {
  const starts = MANUAL_BLOCKS.flatMap(
    (block) => block.match(/^.*g-counter-server (?:--.* )?--data-dir.*$/gm) ?? [],
  );
  expect(starts.length).toBeGreaterThan(5);
  expect(starts.filter((line) => !/TOKEN=|--token-file/.test(line))).toEqual([]);
});

describe.skipIf(!hasOpenssl)(`a server logs no warning${opensslSuffix}`, () => {
  test.each(SET_UPS)('a server logs no warning with the secrets of %s', async (_, commands, flags) => {
    const script = `${commands}\nexec g-counter-server --port 0 --disable-discovery --max-connections 10 ${flags}`;
    const server = new Program('sh', ['-ec', script], { cwd: temporaryDirectory(), env: installedEnv() });
    await server.until(() => server.stderr.includes('"serving'));
    expect(server.lines.filter((line) => !line.includes('"level":"info"'))).toEqual([]);
  });
});

test.skipIf(!hasOpenssl)(
  'the commands for Prometheus add its token once, also if an earlier attempt has only created the token',
  async () => {
    const [commands] = commandsUnder('operations.md', 'Monitoring');
    const cwd = temporaryDirectory();
    writeFileSync(join(cwd, 'tokens'), 'blog read likes/', { mode: 0o644 });
    writeFileSync(join(cwd, 'prometheus-token'), `${TOKEN}\n`);
    expect(await run('sh', ['-ec', `${commands}\n${commands}`], { cwd })).toMatchObject({ status: 0 });
    expect(readFileSync(join(cwd, 'tokens'), 'utf8')).toBe(`blog read likes/\n${TOKEN} read\n`);
    expect(statSync(join(cwd, 'tokens')).mode & 0o007).toBe(0);
  },
);

test('the commands for Prometheus fail without changing the file of tokens if openssl fails', async () => {
  const [commands] = commandsUnder('operations.md', 'Monitoring');
  const cwd = temporaryDirectory();
  writeFileSync(join(cwd, 'tokens'), 'blog read likes/\n');
  const pasteWith = (openssl: string) => run('sh', ['-c', `openssl() { ${openssl}; }\n${commands}`], { cwd });
  expect(await pasteWith('false')).toMatchObject({ status: 1 });
  expect(await pasteWith(`echo ${TOKEN}`)).toMatchObject({ status: 0 });
  expect(readFileSync(join(cwd, 'tokens'), 'utf8')).toBe(`blog read likes/\n\n${TOKEN} read\n`);
});

test('no block of the manual lets the public token increment a prefix, or add more than 1', () => {
  const actions = MANUAL_BLOCKS.flatMap((block) => block.match(/(?<=8c3f6a0d9b )increment\S*/g) ?? []);
  expect(new Set(actions)).toEqual(new Set(['increment-key:1']));
});
