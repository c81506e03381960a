/**
 * Tests `g-counter-server health`, which a container runs to find out whether its server accepts increments, and who
 * learns from `/health` why it does not.
 */
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { serverArgumentsIn } from '../../../src/server/commands/health.ts';
import { until } from '../../support/eventually.ts';
import { listen, portOf } from '../../support/http/proxy.ts';
import { type Exit, minimalEnv, run, temporaryDirectory } from '../../support/process/program.ts';
import { nobody } from '../../support/process/servers.ts';
import { type ServerProcess, type Settings, startServer } from '../../support/process/server-process.ts';
import { Certificate, tlsFixture } from '../../support/process/tls.ts';

const health = (...args: string[]): Promise<Exit> => run('bin/g-counter-server', ['health', ...args]);

test.for([
  ['', () => []],
  [' over TLS', () => new Certificate('first').args],
  [' on another address (Linux only)', () => ['--host', '127.0.0.2']],
] as const)(
  'the health command prints the status and exits with 0 when it gets the options of a running server%s',
  async ([name, argsOf], { skip }) => {
    skip(name.includes('Linux') && process.platform !== 'linux');
    const args = argsOf();
    const { port } = await startServer({ args });
    // The command times out after 3 s, as a container's check should. On a busy machine, such a timeout does not
    // indicate a bug, so the test retries.
    const exit = await until(async () => {
      const asked = await health(...args, '--port', `${port}`);
      return !asked.stderr.includes('no response') && asked;
    });
    expect(exit).toMatchObject({ status: 0, stdout: expect.stringMatching(/^\{"status":"ok",/), stderr: '' });
  },
);

test('the health command exits with status 1 and a one-line error if no server responds', async () => {
  const [, port = ''] = (await nobody()).split(':');
  expect(await health('--port', port)).toEqual({
    status: 1,
    stdout: '',
    stderr: expect.stringMatching(/^g-counter-server: the server does not respond: .*\n$/),
  });
});

test.each([
  ['node|bin/g-counter-server|--host|0.0.0.0|--port|9000', ['--host', '0.0.0.0', '--port', '9000']],
  ['/sbin/docker-init|--|node|bin/g-counter-server|--host|::', ['--host', '::']],
  ['/usr/lib/systemd/systemd|--system', []],
])(
  "the health command extracts the server's flags, if any, from the command line of a container's first process: %s",
  (words, options) => {
    expect(serverArgumentsIn(`${words.replaceAll('|', '\0')}\0`)).toEqual(options);
  },
);

test('the Dockerfile uses the health command as its health check', () => {
  expect(readFileSync('deploy/Dockerfile', 'utf8')).toContain(
    'CMD ["node", "bin/g-counter-server", "health"]',
  );
});

const TOKEN = 'the-token-of-the-server';
const MONITOR = 'the-token-of-a-monitor';
const REASON = /"reason":"the data directory .* missing/;

const directory = temporaryDirectory();
writeFileSync(join(directory, 'token'), `# The main token\n${TOKEN}\n`);
writeFileSync(join(directory, 'tokens'), `${MONITOR} read\nblog read likes/\nshop increment orders/\n`);
const PRIVATE: Settings = { args: ['--tokens-file', join(directory, 'tokens')], env: { TOKEN } };

/** Starts a server, and takes its data directory away. */
async function startUnhealthy(settings: Settings): Promise<ServerProcess> {
  const server = await startServer(settings);
  renameSync(server.dataDir, `${server.dataDir}.moved`);
  expect((await server.post('/counter/incr/k', {}, server.authorization)).status).toBe(503);
  return server;
}

test.each<[string, Settings, string[]]>([
  ['a private server', PRIVATE, ['main', 'monitor', 'monitor in the query']],
  [
    'a public server',
    { args: ['--public'], env: { TOKEN } },
    [
      'none',
      'proxied',
      'wrong',
      'main',
      'main in the query',
      'monitor',
      'monitor in the query',
      'blog',
      'shop',
    ],
  ],
  [
    'a server without a token',
    {},
    ['none', 'wrong', 'main', 'main in the query', 'monitor', 'monitor in the query', 'blog', 'shop'],
  ],
])(
  'on %s, /health gives its status to every caller, but its reason only to those who may read /metrics',
  async (_, settings, expected) => {
    const server = await startUnhealthy(settings);
    const callers: Record<string, [query: string, headers: Record<string, string>]> = {
      none: ['', {}],
      proxied: ['', { 'x-forwarded-for': '192.0.2.1' }],
      wrong: ['', { authorization: 'Bearer wrong' }],
      main: ['', { authorization: `Bearer ${TOKEN}` }],
      'main in the query': [`?token=${TOKEN}`, {}],
      monitor: ['', { authorization: `Bearer ${MONITOR}` }],
      'monitor in the query': [`?token=${MONITOR}`, {}],
      blog: ['', { authorization: 'Bearer blog' }],
      shop: ['', { authorization: 'Bearer shop' }],
    };
    for (const [name, [query, headers]] of Object.entries(callers)) {
      const { status, body } = await server.get(`/health${query}`, headers);
      const mayRead = (await server.get(`/metrics${query}`, headers)).status === 200;
      expect([name, status, JSON.parse(body)]).toMatchObject([
        name,
        503,
        { status: 'read-only', node_id: 'node-1' },
      ]);
      expect([name, REASON.test(body), mayRead]).toEqual([
        name,
        expected.includes(name),
        expected.includes(name),
      ]);
    }
  },
);

test('the OpenAPI document says that /health takes a token, but does not require one', async () => {
  const { body } = await (await startServer()).get('/openapi.json');
  const security = expect.arrayContaining([{ token: [] }, {}]);
  expect(JSON.parse(body)).toMatchObject({ paths: { '/health': { get: { security } } } });
});

describe('the health command', () => {
  let healthy: ServerProcess;
  let unhealthy: ServerProcess;
  beforeAll(async () => {
    [healthy, unhealthy] = await Promise.all([startServer(PRIVATE), startUnhealthy(PRIVATE)]);
    await run('mkfifo', [join(directory, 'pipe')]);
  });

  /** Runs a shell command in which `health` is the command. Repeats it after a timeout, as on a busy machine. */
  const ask = ({ port }: ServerProcess, command: string): Promise<Exit> =>
    until(async () => {
      const script = `cd "$1"; health() { "$OLDPWD/bin/g-counter-server" health "$@"; }; ${command}`;
      const env = { ...minimalEnv(), PORT: `${port}` };
      const exit = await run('sh', ['-c', script, 'sh', directory], { env });
      return !exit.stderr.includes('no response') && exit;
    });

  test.each([
    `export TOKEN=${TOKEN}; health`,
    'export TOKEN_FILE=token; health',
    'health --token-file token',
    'cat token | health --token-file /dev/stdin',
  ])('prints the reason of a private server with: %s', async (command) => {
    // If the request with the token times out, as on a busy machine, the command prints the answer without the reason.
    const exit = await until(async () => {
      const asked = await ask(unhealthy, command);
      const hasTimedOut = asked.status === 1 && asked.stderr === '' && !REASON.test(asked.stdout);
      return !hasTimedOut && asked;
    });
    expect(exit).toEqual({ status: 1, stdout: expect.stringMatching(REASON), stderr: '' });
  });

  test.each([
    'health --token-file missing',
    'health --token-file pipe',
    'export TOKEN_FILE=pipe; health',
    'export TOKEN_FILE=/dev/stdin; health <> pipe',
    "export TOKEN='# revoked'; health",
  ])(
    'reports the status without waiting or failing if it cannot read the token, as with: %s',
    async (command) => {
      expect(await ask(healthy, command)).toMatchObject({ status: 0, stderr: '' });
      expect(await ask(unhealthy, command)).toEqual({
        status: 1,
        stdout: expect.stringContaining('"status":"read-only"'),
        stderr: expect.stringContaining('no token was sent'),
      });
    },
  );
});

describe('the health command, with a token and another program at its port,', () => {
  type Answer = readonly [status: number, body: string];
  const UNHEALTHY: Answer = [503, '{"status":"read-only","node_id":"node-1"}'];

  /**
   * Runs the command against a listener that answers a request without a token with `answer`. A request with a token gets
   * `answerToToken`, or loses its connection if that is undefined. Returns the exit, and whether a token has arrived.
   */
  async function askListener(
    answer: Answer,
    { answerToToken, isTls = false }: { answerToToken?: Answer | undefined; isTls?: boolean } = {},
  ): Promise<Exit & { hasSentToken: boolean }> {
    let hasSentToken = false;
    const respond: RequestListener = ({ headers }, response) => {
      const hasToken = headers.authorization !== undefined;
      hasSentToken ||= hasToken;
      const chosen = hasToken ? answerToToken : answer;
      if (chosen === undefined) response.destroy();
      else response.writeHead(chosen[0]).end(chosen[1]);
    };
    const other = { cert: readFileSync(tlsFixture('other.pem')), key: readFileSync(tlsFixture('other.key')) };
    const port = portOf(await listen(isTls ? createTlsServer(other, respond) : createServer(respond)));
    const tlsArgs = isTls ? new Certificate('first').args : [];
    const exit = await until(async () => {
      const asked = await health('--port', `${port}`, '--token-file', join(directory, 'token'), ...tlsArgs);
      return !asked.stderr.includes('no response') && asked;
    });
    return { ...exit, hasSentToken };
  }

  test.each<[string, Answer]>([
    ["a starting server's, which has no reason", [503, '{"status":"starting"}']],
    ['one that has its reason', [503, '{"status":"out","node_id":"node-1","reason":"removed"}']],
    ['a page with status 200', [200, '<p>Another program']],
    ["another program's, with a status of ok but no node id", [200, '{"status":"ok"}']],
    ['JSON with status 200, a node id and another status', [200, '{"status":"green","node_id":"a"}']],
    ["a healthy server's body with status 202", [202, '{"status":"ok","node_id":"node-1"}']],
    ['a page with status 503', [503, '<p>No "node_id" is available']],
    ['other JSON with status 503', [503, 'null']],
    ['JSON with a node id and status 404', [404, '{"status":"not found","node_id":"a"}']],
  ])('prints the answer, exits with 1 and sends no token if the answer is %s', async (_, [status, body]) => {
    expect(await askListener([status, body])).toEqual({
      status: 1,
      stdout: `${body}\n`,
      stderr: '',
      hasSentToken: false,
    });
  });

  test("exits with 0 and sends no token if the answer is a healthy server's", async () => {
    const body = '{"status":"ok","node_id":"node-1"}';
    expect(await askListener([200, body])).toEqual({
      status: 0,
      stdout: `${body}\n`,
      stderr: '',
      hasSentToken: false,
    });
  });

  test('sends no token over TLS, and points to the log for the reason', async () => {
    expect(await askListener(UNHEALTHY, { isTls: true })).toEqual({
      status: 1,
      stdout: `${UNHEALTHY[1]}\n`,
      stderr: expect.stringMatching(/no token was sent[^]*TLS[^]*\slog\s/),
      hasSentToken: false,
    });
  });

  test.each<[string, Answer | undefined]>([
    ['loses its connection', undefined],
    ['is refused', [431, '']],
  ])('prints the first answer if the request with the token %s', async (_, answerToToken) => {
    // On a busy machine, the request with the token can time out before it arrives.
    const exit = await until(async () => {
      const asked = await askListener(UNHEALTHY, { answerToToken });
      return asked.hasSentToken && asked;
    });
    expect(exit).toMatchObject({ status: 1, stdout: `${UNHEALTHY[1]}\n` });
  });
});
