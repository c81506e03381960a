/** Tests the client behind real reverse proxies, whose connection to a server breaks after an increment has counted. */
import { chmodSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { CounterClient } from '../../src/client/client.ts';
import { nodeFetch } from '../../src/client/node.ts';
import { eventually } from '../support/eventually.ts';
import { listen } from '../support/http/proxy.ts';
import { type ProxyName, hasProxy, proxySuffix, startProxy } from '../support/http/reverse-proxy.ts';
import { atEnd, temporaryDirectory } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { freePort } from '../support/process/servers.ts';

/** A TCP load balancer that never retries, like a Kubernetes Service. It can lose one response. */
class Balancer {
  address = '';
  /** The servers for the next connections. Once the list is empty, connections go to the usual server. */
  readonly next: ServerProcess[] = [];
  /** Whether the next response is dropped, together with its connection. */
  losesResponse = false;

  static async open(usual: ServerProcess): Promise<Balancer> {
    const balancer = new Balancer();
    const server = createServer((socket) => {
      const onward = connect((balancer.next.shift() ?? usual).port, '127.0.0.1');
      socket.on('error', () => {}).on('close', () => onward.destroy());
      onward.on('error', () => {}).on('close', () => socket.end());
      socket.pipe(onward);
      onward.on('data', (data) => {
        if (balancer.losesResponse) onward.destroy();
        else socket.write(data);
        balancer.losesResponse = false;
      });
    });
    balancer.address = await listen(server);
    return balancer;
  }
}

/** Starts a proxy whose site listens on the given port. Resolves with its URL when it forwards requests. */
async function proxyUrl(name: ProxyName, site: (port: number) => string): Promise<string> {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}`;
  const program = startProxy(name, site(port));
  await eventually(async () => {
    const health = await fetch(`${url}/health`).then((response) => response.text(), String);
    expect(health, `${name} says: ${program.stderr}`).toContain('"status":"ok"');
  });
  return url;
}

/** Caddy adds `X-Forwarded-For`, which a server without a token only accepts with `--insecure`. */
const serverCalled = (nodeId: string): Promise<ServerProcess> =>
  startServer({ args: ['--node-id', nodeId, '--insecure'] });

function clientOf(url: string, options = {}): CounterClient {
  const client = new CounterClient({ endpoints: url, ...options });
  atEnd(() => client.close());
  return client;
}

describe.skipIf(!hasProxy('caddy'))(`behind Caddy${proxySuffix('caddy')}`, () => {
  // If a reused connection breaks, Caddy repeats a POST without a body on a new connection, without telling the client.
  test.each([
    ['fetch', {}],
    ['nodeFetch', { fetch: nodeFetch }],
  ])(
    'an increment counts once if its response is lost and the next connections reach a server with another disk: %s',
    async (_, options) => {
      const [first, second] = await Promise.all([serverCalled('first'), serverCalled('second')]);
      const balancer = await Balancer.open(first);
      const url = await proxyUrl(
        'caddy',
        (port) => `http://:${port} {\n bind 127.0.0.1\n reverse_proxy ${balancer.address}\n}`,
      );
      const client = clientOf(url, options);
      await client.increment('warm-up');
      balancer.losesResponse = true;
      // Two connections have to reach the other server, because `fetch` repeats a request once after the status 421.
      balancer.next.push(second, second);
      expect(await client.increment('likes')).toBe(1);
      expect(balancer.next).toEqual([]);
      expect([(await first.read('likes')).value, (await second.read('likes')).value]).toEqual([1, 0]);
    },
  );
});

describe.skipIf(!hasProxy('nginx'))(`behind nginx${proxySuffix('nginx')}`, () => {
  /** Starts nginx with further directives for its server, and with a root directory that only has `down.html`. */
  function nginxUrl(target: string, directives: string): Promise<string> {
    const root = temporaryDirectory();
    chmodSync(root, 0o755);
    writeFileSync(join(root, 'down.html'), 'We will be back soon.');
    return proxyUrl(
      'nginx',
      (port) =>
        `server { listen 127.0.0.1:${port}; root ${root}; ${directives} location / { proxy_pass http://${target}; } }`,
    );
  }

  test.each([
    [404, 'http_404', 'error_page 502 /missing.html; location = /missing.html { }'],
    // A named location keeps the method POST, which nginx does not allow for a static file.
    [405, 'http_405', 'error_page 502 @down; location @down { try_files /down.html =503; }'],
    // Without a location of its own, the error page is fetched from the server.
    [404, 'not_found', 'error_page 502 = /down.html;'],
  ])(
    'an increment that has counted rejects with unknown if an error page turns its 502 into a %i with the code %s',
    async (_, code, directives) => {
      const server = await startServer();
      const balancer = await Balancer.open(server);
      const client = clientOf(await nginxUrl(balancer.address, directives));
      await client.increment('warm-up');
      balancer.losesResponse = true;
      await expect(client.increment('likes')).rejects.toMatchObject({
        code: 'unknown',
        cause: { code },
      });
      expect((await server.read('likes')).value).toBe(1);
    },
  );

  test('a batch counts once, and rejects with unknown, if a forbidden error page turns its 502 into a 403', async () => {
    const server = await startServer();
    const balancer = await Balancer.open(server);
    const directives = 'error_page 502 /down.html; location = /down.html { deny all; }';
    const client = clientOf(await nginxUrl(balancer.address, directives));
    await client.increment('warm-up');
    balancer.losesResponse = true;
    const unknown = { reason: { code: 'unknown' } };
    expect(await Promise.allSettled([client.increment('a'), client.increment('b')])).toMatchObject([
      unknown,
      unknown,
    ]);
    expect([(await server.read('a')).value, (await server.read('b')).value]).toEqual([1, 1]);
  });

  test('an increment rejects with http_404 if the URL is wrong, because the health check fails before it is sent', async () => {
    const server = await startServer();
    const url = await nginxUrl(`127.0.0.1:${server.port}`, 'location /wrong/ { }');
    await expect(clientOf(`${url}/wrong`).increment('likes')).rejects.toMatchObject({ code: 'http_404' });
  });
});
