/** Runs real reverse proxies that terminate TLS in front of a server, with the configuration files from deploy/. */
import { readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { beforeAll, describe, expect, test } from 'vitest';
import { eventually, until } from '../support/eventually.ts';
import { type ProxyName, hasProxy, proxySuffix, startProxy } from '../support/http/reverse-proxy.ts';
import { minimalEnv, run, temporaryDirectory } from '../support/process/program.ts';
import { freePort } from '../support/process/servers.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { tlsFixture } from '../support/process/tls.ts';

const HOST = 'count.example.org';
const TOKEN = 'the-token-of-the-server';

/** For each proxy, a function that returns its site from deploy/, which listens on `port` and forwards to `server`. */
const sites: Record<ProxyName, (port: number, server: number) => string> = {
  nginx: (port, server) =>
    readFileSync('deploy/nginx.conf', 'utf8')
      .replace('listen 443', `listen 127.0.0.1:${port}`)
      .replace('127.0.0.1:8080', `127.0.0.1:${server}`)
      .replace(`/etc/ssl/${HOST}.pem`, `"${resolve(tlsFixture('first.pem'))}"`)
      .replace(`/etc/ssl/${HOST}.key`, `"${resolve(tlsFixture('first.key'))}"`),
  caddy: (port, server) =>
    readFileSync('deploy/Caddyfile', 'utf8')
      .replace(`\n${HOST} {`, `\nhttps://${HOST}:${port} {\n\ttls internal\n\tbind 127.0.0.1`)
      .replace('127.0.0.1:8080', `127.0.0.1:${server}`),
};

/** A running reverse proxy. */
class ProxyProcess {
  readonly #agent = new Agent({ keepAlive: true });
  readonly port: number;

  /** Starts a proxy, and resolves when it forwards requests to the server. */
  static async start(
    name: ProxyName,
    server: ServerProcess,
    host = HOST,
    edit = (site: string): string => site,
  ): Promise<ProxyProcess> {
    const port = await freePort();
    const program = startProxy(name, edit(sites[name](port, server.port)));
    const proxy = new ProxyProcess(port);
    await eventually(async () => {
      const { statusCode, socket } = await proxy.ask('GET', '/health', { host }).catch((error: unknown) => {
        throw new Error(program.stderr, { cause: error });
      });
      socket.unref();
      if (statusCode !== 200) throw new Error(`it answers ${statusCode}: ${program.stderr}`);
    });
    return proxy;
  }

  private constructor(port: number) {
    this.port = port;
  }

  /** Sends a request through the proxy. Resolves with the response as soon as its headers have arrived. */
  ask(method: string, path: string, headers: object = {}, body = ''): Promise<IncomingMessage> {
    return new Promise((done, reject) => {
      const asked = request(
        {
          host: '127.0.0.1',
          port: this.port,
          servername: HOST,
          // The proxy's certificate is either self-made or issued for another name.
          rejectUnauthorized: false,
          agent: this.#agent,
          method,
          path,
          headers: { host: HOST, authorization: `Bearer ${TOKEN}`, ...headers },
        },
        done,
      );
      asked.on('error', reject);
      asked.end(body);
    });
  }

  /** Sends a request through the proxy, and resolves with the status and the whole body of the response. */
  async read(...asked: Parameters<ProxyProcess['ask']>): Promise<{ status: number; body: string }> {
    const response = await this.ask(...asked);
    return { status: response.statusCode ?? 0, body: await text(response) };
  }
}

const json = { 'content-type': 'application/json' };

describe.each<ProxyName>(['nginx', 'caddy'])(
  'with the configuration from deploy/, the reverse proxy',
  (name) => {
    describe.skipIf(!hasProxy(name))(`${name}${proxySuffix(name)}`, () => {
      let server: ServerProcess;
      let proxy: ProxyProcess;
      beforeAll(async () => {
        server = await startServer({ args: ['--allow-host', HOST], env: { TOKEN } });
        proxy = await ProxyProcess.start(name, server);
      });

      test('the proxy forwards an increment, and returns the body and the headers of the response', async () => {
        const response = await proxy.ask('POST', '/counter/incr/likes', json, '{"amount":2}');
        expect(await text(response)).toContain('"new_value":2}');
        expect(response.headers['idempotency-scope']).toBe('server');
      });

      test('the proxy lets the server accept increments from its own HTTPS origin, and refuse those from a foreign origin', async () => {
        const origin = { origin: `https://${HOST}` };
        expect(await proxy.read('POST', '/counter/incr/page', origin)).toMatchObject({ status: 200 });
        const foreign = await proxy.read('POST', '/counter/incr/page', { origin: 'https://other.example' });
        expect(foreign.body).toContain('"foreign_origin"');
      });

      test('the proxy forwards a body of 64 KiB, and returns the error body_too_large from the server for one byte more', async () => {
        const body = JSON.stringify({ increments: [{ key: 'large' }] });
        const full = `${body.slice(0, -1)}${' '.repeat(65_536 - body.length)}}`;
        expect(await proxy.read('POST', '/counters/incr', json, full)).toMatchObject({ status: 200 });
        expect((await proxy.read('POST', '/counters/incr', json, ` ${full}`)).body).toContain(
          '"body_too_large"',
        );
      });

      test('the proxy forwards each event of /counters/watch at once, without buffering', async () => {
        const response = await proxy.ask('GET', '/counters/watch?prefix=watched');
        let events = '';
        response.setEncoding('utf8').on('data', (more: string) => (events += more));
        await until(() => events.includes('event: reset'));
        for (const value of [1, 2, 3]) {
          await server.increment('watched', 1, { authorization: `Bearer ${TOKEN}` });
          await eventually(() => expect(events).toContain(`"value":${value},`));
        }
        response.destroy();
      });
    });
  },
);

describe.skipIf(!hasProxy('nginx'))(`nginx${proxySuffix('nginx')}`, () => {
  test('nginx rate-limits increments but not reads, and an increment that got 429 counts once when it is retried', async () => {
    const server = await startServer({ args: ['--allow-host', HOST], env: { TOKEN } });
    const proxy = await ProxyProcess.start('nginx', server);
    let increments = 0;
    const increment = async (): Promise<number> => {
      const headers = { 'idempotency-key': `likes-${increments++}` };
      const { status } = await proxy.read('POST', '/counter/incr/likes', headers);
      if (status === 429)
        await until(async () => (await proxy.read('POST', '/counter/incr/likes', headers)).status === 200);
      return status;
    };
    const statuses = new Set<number>();
    while (!statuses.has(429)) {
      for (const status of await Promise.all(Array.from({ length: 30 }, increment))) statuses.add(status);
    }
    const reads = await Promise.all(Array.from({ length: 60 }, () => proxy.read('GET', '/counter/likes')));
    expect(new Set(reads.map(({ status }) => status))).toEqual(new Set([200]));
    expect(statuses).toEqual(new Set([200, 429]));
    expect((await server.read('likes')).value).toBe(increments);
  });

  test.each([
    ['with more requests than its burst allows', ''],
    ['also if it limits bodies to 16 KiB', 'client_max_body_size 16k;'],
  ])('merge gives exact counts through nginx, %s', async (_when, limit) => {
    const server = await startServer({ env: { TOKEN } });
    const { port } = await ProxyProcess.start('nginx', server, 'localhost', (site) =>
      site.replace('location / {', `$& ${limit}`),
    );
    const file = join(temporaryDirectory(), 'export.json');
    // Each lower bound takes a request of its own, and ends a batch.
    const counters = Array.from({ length: 6000 }, (_, n) => [
      `page/${n}`,
      n < 800 && n % 40 === 0 ? { '': n + 1 } : { old: n + 1 },
    ]);
    writeFileSync(file, JSON.stringify(Object.fromEntries(counters)));
    const env = { ...minimalEnv(), TOKEN, NODE_EXTRA_CA_CERTS: tlsFixture('ca.pem') };
    const exit = await run(
      'bin/g-counter-server',
      ['merge', '--from', file, '--url', `https://127.0.0.1:${port}`],
      { env },
    );
    expect(exit).toMatchObject({ status: 0, stdout: 'merged 6000 counters\n' });
    const args = ['export', '--url', `http://127.0.0.1:${server.port}`];
    const exported = await run('bin/g-counter-server', args, { env });
    expect(JSON.parse(exported.stdout)).toEqual(Object.fromEntries(counters));
  });

  test('nginx does not rate-limit an address that is listed as exempt', async () => {
    const server = await startServer({ args: ['--allow-host', HOST], env: { TOKEN } });
    const proxy = await ProxyProcess.start('nginx', server, HOST, (site) =>
      site.replace(/# [\d.]+ exempt;/, '127.0.0.1 exempt;'),
    );
    await Promise.all(Array.from({ length: 100 }, () => proxy.read('POST', '/counter/incr/orders')));
    expect((await server.read('orders')).value).toBe(100);
  });

  test.each([
    ['/views/v.svg', 'v'],
    ['/views/v%2F..%2F..%2Fa.svg', 'v/../../a'],
    ['/views/v%2f%2e%2e%2f%2e%2e%2fa.svg?label=x', 'v/../../a'],
    [`https://${HOST}/views/v%2F..%2F..%2Fa.svg`, 'v/../../a'],
  ])('nginx rate-limits the view %s', async (path, key) => {
    const server = await startServer({ args: ['--allow-host', HOST, '--count-views', 'v'], env: { TOKEN } });
    const proxy = await ProxyProcess.start('nginx', server);
    const view = async (): Promise<number> => (await proxy.read('GET', path)).status;
    await until(async () => (await Promise.all(Array.from({ length: 30 }, view))).includes(429));
    expect((await server.read(key)).value).toBeGreaterThan(0);
  });

  test('nginx does not make a caller local to a server without a token, even if the caller names the host localhost', async () => {
    const proxy = await ProxyProcess.start('nginx', await startServer(), 'localhost');
    expect((await proxy.read('GET', '/backup', { host: 'localhost' })).body).toContain('"not_local"');
  });
});
