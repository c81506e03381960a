/**
 * Tests the current client against a server of the last release, and the client of that release against the current
 * server. Every increment must count exactly once.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { type Counter, CounterClient } from '../../src/client/client.ts';
import { until } from '../support/eventually.ts';
import { counterFrom, listFrom, objectFrom } from '../support/json.ts';
import { atEnd, temporaryDirectory } from '../support/process/program.ts';
import { type Asked, type Fate, Proxy } from '../support/http/proxy.ts';
import {
  hasLastRelease,
  lastClient,
  lastReleaseSuffix,
  serverOf,
  type Version,
} from '../support/process/last-release.ts';
import { type ServerProcess, jsonOf, startServer } from '../support/process/server-process.ts';

const MAIN_TOKEN = 'the-token-of-the-server';
const RESTRICTED_TOKEN = 'the-restricted-token';

/** Keys that could have a special meaning in a path, in a query, in JSON, or as a property of an object. */
const KEYS = [
  ...'a a/b:c-d .. / constructor ä // . ... incr % %2F %zz ?amount=7 # & + "\\ 🎲 __proto__ toString null 0'.split(
    ' ',
  ),
  ' ',
  ' a b ',
  '\ufeffa',
  'a\u0308',
  '\u2028',
  'x'.repeat(256),
  '/'.repeat(256),
  '🎲'.repeat(64),
];

function open(version: Version, { address }: Proxy, options: { token?: string } = {}): CounterClient {
  const Client = version === 'current' ? CounterClient : lastClient();
  const client = new Client({ ...options, endpoints: `http://${address}` });
  atEnd(() => client.close());
  return client;
}

/** Starts a server on which `RESTRICTED_TOKEN` has the given permission. */
function startRestricted(version: Version, permission: string): Promise<ServerProcess> {
  const tokens = join(temporaryDirectory(), 'tokens');
  writeFileSync(tokens, `${RESTRICTED_TOKEN} ${permission}\n`);
  return startServer({ ...serverOf(version), args: ['--tokens-file', tokens], env: { TOKEN: MAIN_TOKEN } });
}

/**
 * Returns a fault schedule for a proxy. Of every ten requests, it loses one, loses the response to another, and
 * duplicates a third. Health checks always get through.
 */
function losses(): (asked: Asked) => Fate {
  const fates: readonly Fate[] = ['whole', 'no answer', 'whole', 'twice', 'whole', 'no request'];
  let asked = 0;
  return ({ path }) => (path === '/health' ? 'whole' : (fates[asked++ % 10] ?? 'whole'));
}

/** Returns the value of each counter, summed over all servers. */
async function valuesOf(servers: readonly ServerProcess[]): Promise<Map<string, number>> {
  const sums = new Map<string, number>();
  for (const server of servers) {
    const page = objectFrom(jsonOf(await server.get('/counters?limit=1000')));
    for (const { key, value } of listFrom(page['counters']).map(counterFrom)) {
      sums.set(key, (sums.get(key) ?? 0) + value);
    }
  }
  return sums;
}

/**
 * Makes sequential and concurrent increments with all kinds of keys and amounts, and checks that the servers have
 * counted each increment once.
 */
async function expectExact(client: CounterClient, servers: readonly ServerProcess[]): Promise<void> {
  const expected = new Map<string, number>();
  const add = async (key: string, amount: number): Promise<void> => {
    await client.increment(key, amount);
    expected.set(key, (expected.get(key) ?? 0) + amount);
  };
  for (const key of KEYS.slice(0, 6)) for (const amount of [1, 500]) await add(key, amount);
  await Promise.all(Array.from({ length: 100 }, () => add('a', 1)));
  await Promise.all(KEYS.flatMap((key, index) => [add(key, 1), add(key, 2 ** index)]));
  expect(await valuesOf(servers)).toEqual(expected);
}

describe.skipIf(!hasLastRelease).each<[Version, Version]>([
  ['current', 'last'],
  ['last', 'current'],
  ['current', 'current'],
])(
  `the client of the %s version, on a server of the %s version${lastReleaseSuffix}`,
  (ofClient, ofServer) => {
    test('the client counts exactly, although messages are lost and duplicated', async () => {
      const server = await startServer(serverOf(ofServer));
      await expectExact(open(ofClient, await Proxy.open(server.port, losses())), [server]);
    });

    test('the client counts a visitor once, although messages are lost and duplicated', async () => {
      const server = await startServer(serverOf(ofServer));
      const client = open(ofClient, await Proxy.open(server.port, losses()));
      const values: number[] = [];
      for (const once of ['ann', 'bob', 'ann', 'cat', 'bob'])
        values.push(await client.increment('likes', 1, { once }));
      expect(values).toEqual([1, 2, 2, 3, 3]);
    });

    test("the client counts a call with the caller's own key once, although messages are lost and duplicated", async () => {
      const server = await startServer(serverOf(ofServer));
      const proxy = await Proxy.open(server.port, losses());
      for (const idempotencyKey of ['order-1', 'order-2', 'order-1', 'order-3', 'order-2'])
        await open(ofClient, proxy).increment('orders', 1, { idempotencyKey });
      expect((await server.read('orders')).value).toBe(3);
    });

    test('the client counts exactly with a token that only permits adding 1 to one key', async () => {
      const server = await startRestricted(ofServer, 'increment-key:1 views');
      const client = open(ofClient, await Proxy.open(server.port, losses()), { token: RESTRICTED_TOKEN });
      for (let value = 1; value <= 10; value++) expect(await client.increment('views')).toBe(value);
      await Promise.all(Array.from({ length: 10 }, () => client.increment('views')));
      const views = await server.get('/counter/views', { authorization: `Bearer ${MAIN_TOKEN}` });
      expect(counterFrom(jsonOf(views)).value).toBe(20);
    });

    test('the client fails only the calls that have an invalid key, a forbidden key or an overflow', async () => {
      const server = await startRestricted(ofServer, `increment:${Number.MAX_SAFE_INTEGER} shop/`);
      const client = open(ofClient, await Proxy.open(server.port, () => 'whole'), {
        token: RESTRICTED_TOKEN,
      });
      await client.increment('shop/full', Number.MAX_SAFE_INTEGER);
      const codes = new Map([
        ['shop/line\nbreak', 'invalid_key'],
        ['shop/full', 'overflow'],
        ['secret', 'forbidden'],
      ]);
      const valid = ['shop/a', 'shop/b', 'shop/c', 'shop/d'];
      const all = [...codes.keys()];
      let value = 0;
      for (const refused of [...all.map((key) => [key, key]), all]) {
        for (const position of [0, 2, 4]) {
          const keys = valid.toSpliced(position, 0, ...refused);
          const calls = keys.map((key) =>
            client.increment(key).catch((error: unknown) => Object(error).code),
          );
          value++;
          expect(await Promise.all(calls)).toEqual(keys.map((key) => codes.get(key) ?? value));
        }
      }
    });

    test('the client reads, lists and watches, without counters and with unusual keys', async () => {
      const server = await startServer(serverOf(ofServer));
      const client = open(ofClient, await Proxy.open(server.port, () => 'whole'));
      const found = async (counters: AsyncIterable<Counter>): Promise<ReadonlyMap<string, number>> => {
        const all = new Map<string, number>();
        for await (const { key, value } of counters) if (all.set(key, value).size === KEYS.length) break;
        return all;
      };
      const watched = found(client.watch());
      expect(await found(client.list())).toEqual(new Map());
      expect(await client.readMany(KEYS)).toEqual(new Map(KEYS.map((key) => [key, 0])));
      expect([await client.read('a'), await client.balance('a').read()]).toEqual([0, 0]);

      await Promise.all(KEYS.map((key, index) => client.increment(key, index + 1)));
      const values = new Map(KEYS.map((key, index) => [key, index + 1]));
      expect(await client.readMany(KEYS)).toEqual(values);
      for (const [key, value] of values) {
        expect([(await server.read(key)).value, await client.read(key)]).toEqual([value, value]);
        expect((await found(client.list(key))).get(key)).toBe(value);
      }
      expect(await found(client.list())).toEqual(values);
      expect(await watched).toEqual(values);
      expect(await found(client.watch())).toEqual(values);
    });
  },
);

describe.skipIf(!hasLastRelease).each<Version>(['last', 'current'])(
  `during an upgrade, the client of the %s version${lastReleaseSuffix}`,
  (ofClient) => {
    test('during an upgrade, the client counts exactly if successive requests reach servers of different versions', async () => {
      const servers = await Promise.all([startServer(serverOf('last')), startServer()]);
      let asked = 0;
      const proxy = await Proxy.open(undefined, () => {
        proxy.target = servers[asked++ % servers.length]?.port;
        return 'whole';
      });
      await expectExact(open(ofClient, proxy), servers);
    });

    test.each<[Version, Version]>([
      ['last', 'current'],
      ['current', 'last'],
    ])(
      'reads several counters and a balance after a like, with servers of the %s and the %s version',
      async (...versions) => {
        const servers = await Promise.all(versions.map((version) => startServer(serverOf(version))));
        const endpoints = servers.map(({ port }) => `http://127.0.0.1:${port}`);
        let hasCounted = false;
        const client = new (ofClient === 'current' ? CounterClient : lastClient())({
          endpoints,
          // The first server only becomes reachable when a plain call has counted at the second.
          fetch: (url, init) =>
            hasCounted || url.startsWith(`${endpoints[1]}/`)
              ? fetch(url, init)
              : Promise.reject(new TypeError('down')),
        });
        atEnd(() => client.close());
        await client.increment('views');
        hasCounted = true;
        await client.increment('likes', 5, { idempotencyKey: 'order-17' });
        expect(await client.balance('likes').decrement(1, { once: 'ann' })).toBe(4);
        expect(await client.readMany(['likes'])).toEqual(new Map([['likes', 5]]));
      },
    );

    test('during an upgrade, the client counts an increment once if its response is lost, and the upgraded server answers the retry', async () => {
      const server = await startServer(serverOf('last'));
      let fate: Fate = 'no answer';
      const proxy = await Proxy.open(server.port, ({ path }) => (path === '/health' ? 'whole' : fate));
      const client = open(ofClient, proxy);
      const values = Promise.all([client.increment('one'), client.increment('two', 2)]);
      await until(async () => (await server.read('two')).value === 2);
      await server.kill('SIGTERM');
      proxy.target = (await server.restart(serverOf('current'))).port;
      fate = 'whole';
      expect(await values).toEqual([1, 2]);
    });
  },
);
