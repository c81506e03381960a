/**
 * Tests clients against servers of other releases. Every increment must count once, unless the client reports that its
 * outcome is unknown.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { type Counter, CounterClient } from '../../src/client/client.ts';
import { until } from '../support/eventually.ts';
import { counterFrom, listFrom, objectFrom } from '../support/json.ts';
import { atEnd, temporaryDirectory } from '../support/process/program.ts';
import { type Asked, type Fate, Proxy } from '../support/http/proxy.ts';
import {
  type ClientRelease,
  ORACLES,
  type Oracle,
  RELEASES,
  type Release,
  clientOf,
  hasReleases,
  launcherOf,
  releasesSuffix,
} from '../support/process/releases.ts';
import { type ServerProcess, type Settings, jsonOf, startServer } from '../support/process/server-process.ts';
import { scaledReleases } from '../support/suite.ts';

type ClientVersion = ClientRelease | 'today';
type Version = Release | 'today';

const VERSIONS: readonly Version[] = [...RELEASES, 'today'];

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

const settingsOf = (version: Version | Oracle): Settings =>
  version === 'today' ? {} : { launcher: launcherOf(version) };

function open(
  version: ClientVersion,
  proxies: readonly Proxy[],
  options: { token?: string } = {},
): CounterClient {
  const Client = version === 'today' ? CounterClient : clientOf(version);
  const client = new Client({ ...options, endpoints: proxies.map(({ address }) => `http://${address}`) });
  atEnd(() => client.close());
  return client;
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
 * counted each acknowledged increment once. Resolves with the number of increments whose outcome is unknown.
 */
async function expectExact(client: CounterClient, servers: readonly ServerProcess[]): Promise<number> {
  const least = await valuesOf(servers);
  const most = new Map(least);
  let unknown = 0;
  const add = async (key: string, amount: number): Promise<void> => {
    most.set(key, (most.get(key) ?? 0) + amount);
    try {
      await client.increment(key, amount);
      least.set(key, (least.get(key) ?? 0) + amount);
    } catch (error) {
      if (Object(error).code !== 'unknown') throw error;
      unknown++;
    }
  };
  for (const key of KEYS.slice(0, 6)) for (const amount of [1, 500]) await add(key, amount);
  await Promise.all(Array.from({ length: 100 }, () => add('a', 1)));
  await Promise.all(KEYS.flatMap((key, index) => [add(key, 1), add(key, 2 ** index)]));
  const values = await valuesOf(servers);
  const wrong = [...most].filter(([key, limit]) => {
    const value = values.get(key) ?? 0;
    return value < (least.get(key) ?? 0) || value > limit;
  });
  expect(wrong).toEqual([]);
  return unknown;
}

describe.skipIf(!hasReleases)(`clients and servers of different releases${releasesSuffix}`, () => {
  let servers: readonly ServerProcess[] = [];
  beforeAll(async () => {
    servers = await Promise.all(VERSIONS.map((version) => startServer(settingsOf(version))));
  });
  const serversOf = (...versions: readonly Version[]): ServerProcess[] =>
    versions.flatMap((version) => servers[VERSIONS.indexOf(version)] ?? []);

  test.each<[ClientVersion, Version[]]>([
    ...VERSIONS.flatMap((version): [ClientVersion, Version[]][] => [
      ['0d50b57', [version]],
      ['today', [version]],
    ]),
    // This client sends amounts in the query string, which earlier servers ignore.
    ['d001218', ['today']],
    ['today', ['0d50b57', 'today']],
  ])(
    'the client of version %s counts exactly on servers of the versions %j, although messages are lost and duplicated',
    async (mine, versions) => {
      const targets = serversOf(...versions);
      const proxies = await Promise.all(targets.map(({ port }) => Proxy.open(port, losses())));
      const unknown = await expectExact(open(mine, proxies), targets);
      // The first release does not report its idempotency window, so the client never retries there.
      expect(unknown > 0).toBe(versions.includes('7c94479'));
    },
  );

  test.each(scaledReleases(ORACLES))(
    'the current client counts exactly on a server of release %s, although messages are lost and duplicated',
    async (release) => {
      const server = await startServer(settingsOf(release));
      const proxy = await Proxy.open(server.port, losses());
      expect(await expectExact(open('today', [proxy]), [server])).toBe(0);
    },
  );

  // The releases before d001218 cannot restrict a token to one key or to an amount.
  test.each(['d001218', ...scaledReleases(ORACLES), 'today'] as const)(
    'the current client counts exactly on a server of version %s with a token that only permits adding 1 to one key',
    async (version) => {
      const tokens = join(temporaryDirectory(), 'tokens');
      writeFileSync(tokens, 'public-token increment-key:1 views\n');
      const env = { TOKEN: 'the-token-of-the-server' };
      const server = await startServer({ ...settingsOf(version), args: ['--tokens-file', tokens], env });
      let fate = losses();
      const proxy = await Proxy.open(server.port, (asked) => fate(asked));
      const client = open('today', [proxy], { token: 'public-token' });
      for (let value = 1; value <= 10; value++) expect(await client.increment('views')).toBe(value);
      // d001218 does not report the token's limit, so the client sums these calls and splits them after the refusal.
      // It cannot do that after a lost request.
      if (version === 'd001218') fate = () => 'whole';
      await Promise.all(Array.from({ length: 10 }, () => client.increment('views')));
      expect(await valuesOf([server])).toEqual(new Map([['views', 20]]));
    },
  );

  test.each([...VERSIONS, ...scaledReleases(ORACLES)])(
    'an invalid key, a forbidden key or an overflow fails only its own calls on a server of version %s',
    async (version) => {
      const canRestrict = version !== '7c94479' && version !== '0d50b57';
      const tokens = join(temporaryDirectory(), 'tokens');
      writeFileSync(tokens, `public-token increment:${Number.MAX_SAFE_INTEGER} shop/\n`);
      const access = { args: ['--tokens-file', tokens], env: { TOKEN: 'the-token-of-the-server' } };
      const server = await startServer({ ...settingsOf(version), ...(canRestrict ? access : {}) });
      const client = open('today', [await Proxy.open(server.port, () => 'whole')], { token: 'public-token' });
      await client.increment('shop/full', Number.MAX_SAFE_INTEGER);
      const codes = new Map([
        ['shop/line\nbreak', 'invalid_key'],
        ['shop/full', 'overflow'],
      ]);
      if (canRestrict) codes.set('secret', 'forbidden');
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
    },
  );

  test.each<ClientVersion>(['0d50b57', 'today'])(
    'the client of version %s counts exactly if successive requests reach servers of different releases',
    async (mine) => {
      let asked = 0;
      const proxy = await Proxy.open(undefined, () => {
        proxy.target = servers[asked++ % servers.length]?.port;
        return 'whole';
      });
      expect(await expectExact(open(mine, [proxy]), servers)).toBe(0);
    },
  );

  test('increments whose responses are lost count once, although their server is upgraded before the retry succeeds', async () => {
    let fate: Fate = 'whole';
    const proxy = await Proxy.open(undefined, ({ path }) => (path === '/health' ? 'whole' : fate));
    const client = open('today', [proxy]);
    let server = await startServer(settingsOf('0d50b57'));
    for (const [index, next] of (['d001218', 'today'] as const).entries()) {
      proxy.target = server.port;
      fate = 'no answer';
      const values = Promise.all([client.increment('one'), client.increment('two', 2)]);
      await until(async () => (await server.read('two')).value === 2 * (index + 1));
      await server.kill('SIGTERM');
      server = await server.restart(settingsOf(next));
      fate = 'whole';
      proxy.target = server.port;
      expect(await values).toEqual([index + 1, 2 * (index + 1)]);
    }
  });

  test('an increment with the option once counts once, or rejects with not_supported, as servers of different releases replace each other at one address', async () => {
    const proxy = await Proxy.open(undefined, () => 'whole');
    const client = open('today', [proxy]);
    const like = (): Promise<unknown> =>
      client.increment('likes', 1, { once: 'ann' }).catch((error: unknown) => Object(error).code);
    const found: unknown[] = [];
    for (const server of serversOf('0d50b57', 'today', '7c94479', 'd001218')) {
      proxy.target = server.port;
      found.push([await like(), await like(), (await server.read('likes')).value]);
    }
    const refused = ['not_supported', 'not_supported', 0];
    expect(found).toEqual([refused, [1, 1, 1], refused, [1, 1, 1]]);
  });

  test.each([...VERSIONS, ...scaledReleases(ORACLES)])(
    'the current client reads, lists and watches a server of version %s, without counters and with unusual keys',
    async (version) => {
      const server = await startServer(settingsOf(version));
      const client = open('today', [await Proxy.open(server.port, () => 'whole')]);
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
    },
  );
});
