/** Runs the manual's check of a server, and starts servers with the secrets that the manual and deploy/ create. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { commandsUnder, installedEnv } from '../support/docs/operator.ts';
import { add, startPrivate, Terminal, TOKEN } from '../support/docs/terminal.ts';
import { Program, temporaryDirectory } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';

test.each([
  ['is private by its flag', () => startPrivate(), 401],
  ['is private by its variable', () => startServer({ env: { TOKEN, PRIVATE: 'yes' } }), 401],
  ['has a token, but is open', () => startServer({ env: { TOKEN } }), 200],
])('"Check a server" shows that a server %s', async (_, start, listing) => {
  const server = await start();
  await add(server, { likes: 3 });
  const [check] = commandsUnder('operations.md', 'Check a server');
  const { status, stdout } = await new Terminal().paste(server, check);
  expect(status).toBe(0);
  expect(stdout).toContain('"value":3,');
  expect(stdout.trim().split('\n').at(-1)).toBe(`listing without a token: ${listing}`);
});

/** Returns the lines of a section of the manual that create files of secrets. */
const creating = (page: string, heading: string): string =>
  commandsUnder(page, heading)
    .flatMap((block) => block.split('\n'))
    .filter((line) => /^(?:\[ -e |mkdir )/.test(line))
    .join('\n');

/** Returns a command that exports the secret `name` of deploy/kubernetes.yaml, as the comment in that file creates it. */
const fromKubernetes = (variable: string, name: string): string =>
  `export ${variable}=${new RegExp(`--from-literal=${name}=(\\$\\(.*?\\))`).exec(readFileSync('deploy/kubernetes.yaml', 'utf8'))?.[1]}`;

const LIKES = creating('recipes.md', 'Count likes on a page');
const WITH_TOKENS = '--token-file token --tokens-file tokens';

const SET_UPS = [
  ['the recipe for likes', LIKES, `--private ${WITH_TOKENS}`],
  [
    'Prometheus on a private server',
    `${LIKES}\necho "$(openssl rand -hex 32) read" >> tokens`,
    `--private ${WITH_TOKENS}`,
  ],
  [
    'the example of restricted tokens',
    `${LIKES}\ncat > tokens <<'END'\n${commandsUnder('operations.md', 'Restricted tokens')[0]}\nEND`,
    WITH_TOKENS,
  ],
  ['a cluster', creating('cluster.md', 'Start one'), '--token-file token --cluster-key-file cluster.key'],
  ['Docker', `${creating('operations.md', 'Containers')}\nset -a; . ./counter.env`, '--private'],
  [
    'Compose',
    creating('operations.md', 'Compose'),
    '--token-file deploy/secrets/token --cluster-key-file deploy/secrets/cluster-key',
  ],
  ['Compose on etcd', creating('etcd.md', 'In containers'), '--token-file deploy/secrets/token'],
  [
    'Kubernetes',
    `${fromKubernetes('TOKEN', 'token')}\n${fromKubernetes('CLUSTER_KEY', 'cluster-key')}`,
    '--private',
  ],
];

const hasOpenssl = spawnSync('openssl', ['version']).status === 0;

describe.skipIf(!hasOpenssl)(`a server logs no warning${hasOpenssl ? '' : ' (skipped: no openssl)'}`, () => {
  test.each(SET_UPS)('with the secrets of %s', async (_, commands, flags) => {
    const script = `${commands}\nexec g-counter-server --port 0 --disable-discovery --max-connections 10 ${flags}`;
    const server = new Program('sh', ['-ec', script], { cwd: temporaryDirectory(), env: installedEnv() });
    await server.until(() => server.stderr.includes('"serving'));
    expect(server.lines.filter((line) => !line.includes('"level":"info"'))).toEqual([]);
  });
});
