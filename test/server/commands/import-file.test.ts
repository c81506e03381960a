/** `import --url` and `export --url`, with real servers. */
import { truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { nameFault } from '../../../src/common/crdt/names.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { eventually } from '../../support/eventually.ts';
import { counterFrom, listFrom, objectFrom, textFrom } from '../../support/json.ts';
import { type Exit, run, temporaryDirectory } from '../../support/process/program.ts';
import { type Fate, Proxy } from '../../support/http/proxy.ts';
import { jsonOf, type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { addressOf, freePort, trio } from '../../support/process/servers.ts';

const SERVER = 'bin/g-counter-server';

function fileOf(text: string): string {
  const path = join(temporaryDirectory(), 'counts.csv');
  writeFileSync(path, text);
  return path;
}

const urlOf = (target: ServerProcess | Proxy): string =>
  `http://${target instanceof Proxy ? target.address : addressOf(target)}`;

const importing = (target: ServerProcess | Proxy, text: string, ...args: string[]): Promise<Exit> =>
  run(SERVER, ['import', '--from', fileOf(text), '--url', urlOf(target), ...args]);

const exporting = (target: ServerProcess | Proxy, ...args: string[]): Promise<Exit> =>
  run(SERVER, ['export', '--url', urlOf(target), ...args]);

async function valuesOf(server: ServerProcess): Promise<Record<string, number>> {
  const counters = listFrom(objectFrom(jsonOf(await server.get('/counters?limit=1000')))['counters']);
  return Object.fromEntries(
    counters.map((each) => [textFrom(objectFrom(each)['key']), counterFrom(each).value]),
  );
}

const many = (count: number): Record<string, number> =>
  Object.fromEntries(Array.from({ length: count }, (_, n) => [`/${n}`, n + 1]));

test('a dry run shows what an import does, and a repeat in any format counts nothing twice', async () => {
  const server = await startServer();
  await server.increment('v/a', 2);
  const file = 'path,count\n/a,5\n/a,1\n/b,7\n/c,0\n';
  expect((await importing(server, file, '--prefix', 'v', '--dry-run')).stdout).toMatch(
    /3 keys\nunchanged: 1 key with a count of 0\n {2}"v\/a": 2 -> 8\n {2}"v\/b": 0 -> 7\nwould add 13 to 2 counters/,
  );
  expect(await valuesOf(server)).toEqual({ 'v/a': 2 });
  expect((await importing(server, file, '--prefix', 'v')).status).toBe(0);
  await server.increment('v/b');
  expect(await importing(server, '{"v/b": 7, "v/a": 6}')).toMatchObject({
    status: 0,
    stdout: expect.stringContaining('2 keys imported before\nadded 0 to 0 counters'),
  });
  expect(await valuesOf(server)).toEqual({ 'v/a': 8, 'v/b': 8 });
  // A later version has to recognise this import by the same name.
  expect([...(await server.sync('v/a')).keys()]).toContain('d7e16e27~imported');
});

test('a second source is neither swallowed nor doubled: the user says what it is', async () => {
  const server = await startServer();
  const refusal = async (text: string, ...args: string[]): Promise<string> => {
    const before = await valuesOf(server);
    const { status, stderr } = await importing(server, text, ...args);
    expect([status, await valuesOf(server)]).toEqual([1, before]);
    return stderr;
  };
  await importing(server, '/a,5\n/b,5\n');
  const [, first = ''] = /--source (\w+) --update/.exec(await refusal('/a,5\n/c,1\n')) ?? [];
  await importing(server, '/a,5\n/c,1\n', '--source', 'blog');
  expect(await valuesOf(server)).toEqual({ '/a': 10, '/b': 5, '/c': 1 });
  expect(await refusal('/a,2\n', '--source', 'blog')).toContain('"/a" has 5 from the source blog, but 2');
  expect(await refusal('/a,9\n', '--source', 'bolg', '--update')).toContain('correct --source');
  const { stdout } = await importing(server, '/a,9\n/b,4\n/d,1\n', '--source', first, '--update');
  expect(stdout).toContain('1 key with a larger count from this source');
  expect(await valuesOf(server)).toEqual({ '/a': 14, '/b': 5, '/c': 1, '/d': 1 });
  await server.increment('/e', 3);
  expect(await refusal((await exporting(server, '--prefix', '/e')).stdout)).toContain('its own export');
  expect(await refusal(`/0,1\n/e,${Number.MAX_SAFE_INTEGER}\n`)).toContain('would pass 2^53 - 1');
  expect(await refusal('/x,1\n/y,2\n/z,many\n')).toMatch(
    /^g-counter-server: \S+, line 3: .* Nothing was imported\n$/,
  );
});

test('429, 503 and lost answers are waited out, and a failed import is completed by a repeat', async () => {
  const server = await startServer();
  const fates: Fate[] = [
    'whole',
    [429, '<h1>slow</h1>'],
    'whole',
    'no answer',
    'twice',
    [503, ''],
    'whole',
    [500, ''],
  ];
  const proxy = await Proxy.open(server.port, () => fates.shift() ?? 'whole');
  const file = JSON.stringify(many(900));
  expect(await importing(proxy, file)).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(/answers 500, after \d+ of 900 counters; it is safe to repeat/),
  });
  expect((await importing(proxy, file)).stdout).toContain('imported before');
  expect(await valuesOf(server)).toEqual(many(900));
});

test('long keys are sent in bodies that the server takes, and an export has all pages or no CSV', async () => {
  const server = await startServer();
  const rows = Array.from({ length: 1200 }, (_, n) => `"${'""'.repeat(250)}${1000 + n}",1\n`).join('');
  expect((await importing(server, rows)).status).toBe(0);
  expect((await exporting(server, '--format', 'csv')).stdout).toBe(`key,value\n${rows}`);
  const proxy = await Proxy.open(server.port, ({ path }) => (path.includes('cursor') ? [500, ''] : 'whole'));
  expect(await exporting(proxy, '--format', 'csv')).toMatchObject({ status: 1, stdout: '' });
});

test('a server with a token takes only that, also in a dry run', async () => {
  const token = ['--token-file', fileOf('secret\r\n')];
  const server = await startServer({ args: [...token, '--private'] });
  expect((await importing(server, '/a,5', '--dry-run')).stderr).toMatch(/401 .* --token-file/);
  expect((await exporting(server)).stderr).toMatch(/401 .* --token-file/);
  expect((await importing(server, '/a,5', ...token)).status).toBe(0);
  expect((await exporting(server, '--format', 'csv', ...token)).stdout).toBe('key,value\n/a,5\n');
});

test('a file past the limit, a missing server and a wrong command line get one line each', async () => {
  const [small, large] = [fileOf('/a,5'), fileOf('/a,5')];
  truncateSync(large, 2 ** 26 + 1);
  const url = ['--url', `http://127.0.0.1:${await freePort()}`];
  const cases: readonly (readonly [args: string[], status: number, words: string])[] = [
    [[large, ...url], 1, 'larger than 64 MiB'],
    [[small, ...url], 1, 'does not respond'],
    [[small, '--url', 'localhost:8080'], 2, 'such as http://localhost:8080'],
    [[small], 2, 'or --url'],
    [[small, '--store', 'etcd://127.0.0.1:1/a'], 2, 'a file is imported with --url'],
    // An import into etcd has no dry run, and must not ignore the flag.
    [['src', '--store', 'etcd://127.0.0.1:1/a', '--dry-run'], 2, '--dry-run is given with --url'],
    [[small, ...url, '--update'], 2, 'with --source'],
  ];
  for (const [args, status, words] of cases) {
    const exit = await run(SERVER, ['import', '--from', ...args]);
    expect([exit.status, exit.stderr.split('\n')]).toEqual([status, [expect.stringContaining(words), '']]);
  }
});

/** Keys that a path cannot carry, and any others. */
const ANY = Object.fromEntries(
  [
    '.',
    '..',
    '/a//b/',
    'incr/x',
    '=SUM(A1)',
    '__proto__',
    ' %41+ ',
    '\u{1f600}',
    '\uffee',
    '\u2028',
    '\ufeff',
  ]
    .concat(fc.sample(fc.string({ unit: 'binary' }), { seed: 63, numRuns: 150 }))
    .filter((key) => nameFault(key) === undefined)
    .map((key, n) => [key, n === 0 ? Number.MAX_SAFE_INTEGER : n]),
);

/** Moves counters with any keys into a server, and from there into another in each format. Resolves with what those have. */
async function roundTrips(start: () => Promise<ServerProcess>): Promise<unknown[]> {
  const arrived: unknown[] = [];
  const first = await start();
  const file = JSON.stringify(Object.entries(ANY));
  for (const added of [/added [1-9]/, /added 0/]) {
    expect((await importing(first, file, '--key-column', '1', '--count-column', '2')).stdout).toMatch(added);
  }
  for (const format of ['csv', 'json']) {
    const next = await start();
    await importing(next, (await exporting(first, '--format', format)).stdout);
    arrived.push(await valuesOf(next));
  }
  return arrived;
}

describe('any keys survive an import and an export', () => {
  test('on a disk', async () => expect(await roundTrips(startServer)).toEqual([ANY, ANY]));

  test.skipIf(!hasEtcd)(`on etcd, where no slot is disturbed${etcdSuffix}`, async () => {
    const { endpoint } = await EtcdCluster.start(1);
    let stores = 0;
    const store = (): string[] => ['--store', `etcd://${endpoint}/${stores}`];
    const start = (): Promise<ServerProcess> => {
      stores++;
      return startServer({ isBare: true, args: ['--port', '0', ...store()] });
    };
    expect(await roundTrips(start)).toEqual([ANY, ANY]);
    const server = await start();
    await importing(server, '/a,5\n/b,6', '--source', 'node-1');
    await server.increment('/a');
    expect([...(await server.sync('/a'))]).toEqual([
      [expect.stringMatching(/^etcd~\w{6}$/), 1],
      ['node-1~imported', 5],
    ]);
    const { stdout } = await run(SERVER, ['export', ...store(), '--format', 'csv', '--prefix', '/a']);
    expect(stdout).toBe('key,value\n/a,6\n');
  });

  test('in a cluster, also when each member gets the file at the same time', async () => {
    const servers = await trio();
    const file = JSON.stringify(ANY);
    const exits = await Promise.all(servers.map((server) => importing(server, file)));
    expect(exits.map(({ status }) => status)).toEqual([0, 0, 0]);
    await servers[1].increment('incr/x', 100);
    const expected = { ...ANY, 'incr/x': 103 };
    for (const server of servers)
      await eventually(async () => expect(await valuesOf(server)).toEqual(expected));
  });
});
