/** Tests that the page and the client work behind a reverse proxy that serves the server under a path prefix. */
import { type IncomingMessage, createServer, request } from 'node:http';
import { afterAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { CounterClient } from '../../../src/client/client.ts';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { startServer } from '../../support/process/server-process.ts';

const PREFIX = '/gc';

/** The requests that the proxy has received under the prefix (`below`) and outside the prefix (`beside`). */
const asked = { below: [] as string[], beside: [] as string[] };

const server = await startServer();
const proxy = createServer((incoming, outgoing) => {
  const { url = '', method, headers } = incoming;
  const isBelow = url === PREFIX || url.startsWith(`${PREFIX}/`);
  asked[isBelow ? 'below' : 'beside'].push(`${method} ${url.split('?')[0]}`);
  // Like Nginx, this proxy decodes `%2F` and merges consecutive slashes.
  const [asItWas = '', query] = (url.slice(isBelow ? PREFIX.length : 0) || '/').split('?');
  const decoded = asItWas.replaceAll(/%2f/gi, '/').replaceAll(/\/{2,}/g, '/');
  const path = query === undefined ? decoded : `${decoded}?${query}`;
  const host = `127.0.0.1:${server.port}`;
  const onward = request(
    { host: '127.0.0.1', port: server.port, method, path, headers: { ...headers, host } },
    (response: IncomingMessage) => {
      outgoing.writeHead(response.statusCode ?? 0, response.headers);
      response.pipe(outgoing);
    },
  );
  onward.on('error', () => outgoing.destroy());
  outgoing.on('close', () => onward.destroy());
  incoming.pipe(onward);
});
await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
const address = proxy.address();
const origin = `http://127.0.0.1:${typeof address === 'object' ? address?.port : ''}`;

afterAll(async () => {
  vi.unstubAllGlobals();
  proxy.closeAllConnections();
  proxy.close();
});

beforeEach(() => {
  asked.below.length = 0;
  asked.beside.length = 0;
});

/** A stub for every element of the page. */
class AnyElement {
  readonly hidden = true;
}

/** The exports of the page's modules that this file uses. The modules themselves are compiled for browsers. */
interface PageApi {
  listCounters(
    prefix: string,
    order: 'key',
    limit: number,
    cursor: null,
    signal: AbortSignal,
  ): Promise<{ counters: unknown[] }>;
  increment(key: string, amount: number): Promise<number>;
  describeCluster(): Promise<unknown>;
  checkHealth(): Promise<unknown>;
}
interface PageWatch {
  readonly CounterWatch: new (events: object) => { open(prefix: string): void; close(): void };
}

/** Loads a module of the page, as if a browser had opened the page at `pathname`. */
async function load<Module>(name: string, pathname: string): Promise<Module> {
  vi.resetModules();
  vi.stubGlobal('location', { origin, pathname });
  vi.stubGlobal('document', { querySelector: () => new AnyElement() });
  vi.stubGlobal('sessionStorage', { getItem: () => null });
  for (const type of ['HTMLElement', 'HTMLFormElement', 'HTMLInputElement']) vi.stubGlobal(type, AnyElement);
  vi.stubGlobal('isSecureContext', true);
  const path: string = `../../../src/server/page/${name}.ts`;
  const module: Module = await import(path);
  return module;
}

describe.each([`${PREFIX}/`, PREFIX])('behind a reverse proxy at the path prefix %s', (pathname) => {
  test("the server's HTML page is served", async () => {
    const response = await fetch(origin + pathname);
    expect([response.status, (await response.text()).slice(0, 15)]).toEqual([200, '<!doctype html>']);
  });

  test('the page sends its requests for increments, lists, health and peers under the prefix', async () => {
    const page = await load<PageApi>('api', pathname);
    const key = `of ${pathname}`;
    expect(await page.increment(key, 3)).toBe(3);
    expect(await page.listCounters(key, 'key', 1, null, AbortSignal.timeout(60_000))).toMatchObject({
      counters: [{ key, value: 3 }],
    });
    expect(await page.checkHealth()).toMatchObject({ status: 'ok' });
    expect(await page.describeCluster()).toMatchObject({ nodeId: 'node-1' });
    expect(asked.beside).toEqual([]);
    expect(asked.below.length).toBe(4);
  });

  test.each(['a/b', '.', '..', '%2F', '\\'])('the page increments and lists the key %j', async (key) => {
    const page = await load<PageApi>('api', pathname);
    await page.increment(key, 1);
    const { counters } = await page.listCounters(key, 'key', 1, null, AbortSignal.timeout(60_000));
    expect(counters).toMatchObject([{ key }]);
  });

  test.each(['a/b', 'likes/2026/12', 'incr/a', 'a/incr/b', 'ä/%2F', 'https://x.org/', '/'])(
    'the client increments and reads the key %j, although the proxy decodes and merges slashes',
    async (key) => {
      const client = new CounterClient({ endpoints: origin + pathname });
      const before = await client.read(key);
      expect(await client.increment(key)).toBe(before + 1);
      expect(await client.read(key)).toBe(before + 1);
      await client.close();
      expect((await server.read(key)).value).toBe(before + 1);
    },
  );

  test.each(['a/b', 'likes/2026/12', 'incr/a', 'a/incr/b', 'ä/%', 'a/b.svg'])(
    'the key %j can be percent-encoded in the paths of an increment and a badge',
    async (key) => {
      const below = `${origin}${pathname.replace(/\/$/, '')}/`;
      const segment = encodeURIComponent(key);
      const answer = await fetch(`${below}counter/incr/${segment}`, { method: 'POST' });
      const { value } = await server.read(key);
      expect(parseJson(await answer.text())).toMatchObject({ key, new_value: value });
      expect((await fetch(`${below}badge/${segment}.svg`)).status).toBe(200);
    },
  );

  test('the page opens its event stream under the prefix', async () => {
    const { CounterWatch } = await load<PageWatch>('watch', pathname);
    await new Promise<void>((resolve) => {
      const watch = new CounterWatch({
        onState: () => {},
        onStale() {
          watch.close();
          resolve();
        },
      });
      watch.open('k');
    });
    expect(asked.below).toEqual(['GET /gc/counters/watch']);
    expect(asked.beside).toEqual([]);
  });
});

test('a page that was opened at / sends its requests without a path prefix', async () => {
  const page = await load<PageApi>('api', '/');
  expect(await page.checkHealth()).toMatchObject({ status: 'ok' });
  expect(asked).toEqual({ below: [], beside: ['GET /health'] });
});
