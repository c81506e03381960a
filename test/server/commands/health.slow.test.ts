/** Tests `g-counter-server health`, which a container runs to find out whether its server accepts increments. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { serverArgumentsIn } from '../../../src/server/commands/health.ts';
import { until } from '../../support/eventually.ts';
import { type Exit, run } from '../../support/process/program.ts';
import { nobody } from '../../support/process/servers.ts';
import { startServer } from '../../support/process/server-process.ts';
import { Certificate } from '../../support/process/tls.ts';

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
