/** Tests real servers that know each other by host name. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { describe, expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../../support/eventually.ts';
import { hasIpv6, ipv6Suffix, resolvingTo } from '../../../support/process/host-names.ts';
import { startServer } from '../../../support/process/server-process.ts';
import { add, agree, freePort, peersOf } from '../../../support/process/servers.ts';
import { Certificate } from '../../../support/process/tls.ts';

const CLUSTER_KEY = 'a-key-of-some-length';
const PUBLIC_NAME = ['--allow-host', 'count.example.org', '--insecure'];

describe.skipIf(!hasIpv6)(`a peer whose name has an IPv6 and then an IPv4 address${ipv6Suffix}`, () => {
  const start = (nodeId: string, ...args: string[]) =>
    startServer({
      args: ['--node-id', nodeId, ...PUBLIC_NAME, ...args],
      env: { CLUSTER_KEY, ...resolvingTo('::1', '127.0.0.1') },
    });

  test('a peer whose name has an IPv6 and an IPv4 address joins and shares its counts if it only listens on IPv4', async () => {
    const b = await start('b', '--port', `${await freePort()}`);
    await add(b, 2);
    const a = await start('a', '--peers', `b.test:${b.port}`);
    await add(a, 3);
    await agree([a, b], 5);
    expect(a.stderr).toContain(`b at b.test:${b.port} has joined`);
  });

  test('a peer whose name has an IPv6 and an IPv4 address joins over TLS', async () => {
    const { args } = new Certificate('first');
    const b = await start('b', '--port', `${await freePort()}`, ...args);
    const a = await start('a', '--peers', `b.test:${b.port}`, ...args);
    await eventually(() => expect(a.stderr).toContain(`b at b.test:${b.port} has joined`));
  });

  test('a peer whose name has an IPv6 and an IPv4 address joins when it starts on IPv6, although another program has answered on IPv4', async () => {
    const port = await freePort();
    const other = createServer({ keepAliveTimeout: 0 }, (_, response) => response.writeHead(404).end());
    onTestFinished(() => other.close().closeAllConnections());
    await once(other.listen(port, '127.0.0.1'), 'listening');
    const [a] = await Promise.all([start('a', '--peers', `b.test:${port}`), once(other, 'request')]);
    await start('b', '--host', '::1', '--port', `${port}`);
    await eventually(async () => expect(await peersOf(a)).toHaveLength(1));
  });
});

test.each([
  { has: 'a cluster key', env: { CLUSTER_KEY }, status: 403 },
  { has: 'a token as its key', env: { TOKEN: CLUSTER_KEY }, status: 403 },
  { has: 'no key', env: {}, status: 421 },
])(
  'under an unknown host name, a server with $has answers an unsigned POST /peer with $status, and all else with 421',
  async ({ env, status }) => {
    const server = await startServer({ args: PUBLIC_NAME, env });
    const statusOf = async (method: string, path: string) =>
      (await server.ask(method, path, { host: 'b.test' })).status;
    expect(await statusOf('POST', '/peer')).toBe(status);
    for (const method of ['GET', 'HEAD', 'PUT', 'OPTIONS']) expect(await statusOf(method, '/peer')).toBe(421);
    for (const path of ['/peers', '/peer/x', '/increment', '/register'])
      expect(await statusOf('POST', path)).toBe(421);
  },
);
