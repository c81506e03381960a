/** Tests `import --url` and `export --url` with real servers. */
import { truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { nameFault } from '../../../../src/common/crdt/names.ts';
import { streams } from '../../../../src/common/sim/random.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { eventually } from '../../../support/eventually.ts';
import { counterFrom, listFrom, objectFrom, textFrom } from '../../../support/json.ts';
import { type Exit, run, temporaryDirectory } from '../../../support/process/program.ts';
import { type Fate, Proxy } from '../../../support/http/proxy.ts';
import { jsonOf, type ServerProcess, startServer } from '../../../support/process/server-process.ts';
import { addressOf, freePort, trio } from '../../../support/process/servers.ts';
import { historyOf, valuesAfter } from './honest-files.ts';
import { isListedRefusal } from './refusals.ts';

const SERVER = 'bin/g-counter-server';

function fileOf(text: string | Buffer): string {
  const path = join(temporaryDirectory(), 'counts.csv');
  writeFileSync(path, text);
  return path;
}

const urlOf = (target: ServerProcess | Proxy): string =>
  `http://${target instanceof Proxy ? target.address : addressOf(target)}`;

const importing = (target: ServerProcess | Proxy, text: string | Buffer, ...args: string[]): Promise<Exit> =>
  run(SERVER, ['import', '--from', fileOf(text), '--url', urlOf(target), '--yes', ...args]);

const exporting = (target: ServerProcess | Proxy, ...args: string[]): Promise<Exit> =>
  run(SERVER, ['export', '--url', urlOf(target), ...args]);

async function valuesOf(server: ServerProcess): Promise<Record<string, number>> {
  const counters = listFrom(objectFrom(jsonOf(await server.get('/counters?limit=1000')))['counters']);
  return Object.fromEntries(
    counters.map((each) => [textFrom(objectFrom(each)['key']), counterFrom(each).value]),
  );
}

/** Unlike `valuesOf`, this has no limit of 1,000 counters, but it only takes keys that CSV does not quote. */
async function exportedValuesOf(server: ServerProcess): Promise<Record<string, number>> {
  const [, ...rows] = (await exporting(server, '--format', 'csv')).stdout.trim().split('\n');
  return Object.fromEntries(rows.map((row) => row.split(',')).map(([key, value]) => [key, Number(value)]));
}

const many = (count: number): Record<string, number> =>
  Object.fromEntries(Array.from({ length: count }, (_, n) => [`/${n}`, n + 1]));

test('--dry-run shows the changes without making them, and importing the same counts again in another format adds nothing', async () => {
  const server = await startServer();
  await server.increment('v/a', 2);
  const file = 'path,count\n/a,5\n/a,1\n/b,7\n/c,0\n';
  expect((await importing(server, file, '--prefix', 'v', '--dry-run')).stdout).toMatch(
    /3 keys\nunchanged: 1 key with a count of 0\n {2}"v\/b": 0 -> 7\n {2}"v\/a": 2 -> 8\n.*\n {2}5 \+ 1 = 6\n(?: {2}.*\n)+would add 13 to 2 counters/,
  );
  expect(await valuesOf(server)).toEqual({ 'v/a': 2 });
  expect((await importing(server, file, '--prefix', 'v', '--sum-rows')).status).toBe(0);
  await server.increment('v/b');
  expect(await importing(server, '{"v/b": 7, "v/a": 6}')).toMatchObject({
    status: 0,
    stdout: expect.stringContaining('2 keys imported before\nadded 0 to 0 counters'),
  });
  expect(await valuesOf(server)).toEqual({ 'v/a': 8, 'v/b': 8 });
  // The source's name must never change, or a later version would not recognize this import and would count it twice.
  expect([...(await server.sync('v/a')).keys()]).toContain('d7e16e27~imported');
});

test('a nightly import with --paths goes on after a visit to an invalid path, and says what it leaves out', async () => {
  const server = await startServer();
  const flags = ['--paths', '--prefix', 'views', '--source', 'old'];
  await importing(server, 'path,views\n/tea,5\n/fog,9\n', ...flags);
  const file = `path,views\n/tea,8\n/fog,11\n/${'x'.repeat(300)},4\n`;
  const expected = {
    status: 0,
    stdout: expect.stringMatching(/2 rows, 2 keys; 1 row left out\n[^]*left out 1 row with 4 views/),
  };
  expect(await importing(server, file, ...flags, '--update', '--dry-run')).toMatchObject(expected);
  expect(await importing(server, file, ...flags, '--update')).toMatchObject(expected);
  expect(await valuesOf(server)).toEqual({ 'views/tea': 8, 'views/fog': 11 });
});

test('a second file with the same keys is refused until --source says whether it adds to the first import or updates it', async () => {
  const server = await startServer();
  const refusal = async (text: string, ...args: string[]): Promise<string> => {
    const before = await valuesOf(server);
    const { status, stderr } = await importing(server, text, ...args);
    expect([status, await valuesOf(server), isListedRefusal(stderr)]).toEqual([1, before, true]);
    return stderr;
  };
  await importing(server, '/a,5\n/b,5\n');
  const [, first = ''] = /--source (\w+) --update/.exec(await refusal('/a,5\n/c,1\n')) ?? [];
  await importing(server, '/a,5\n/c,1\n', '--source', 'blog');
  expect(await valuesOf(server)).toEqual({ '/a': 10, '/b': 5, '/c': 1 });
  expect(await refusal('/a,2\n', '--source', 'blog')).toContain('"/a" has 5 from the source blog, and 2');
  expect(await refusal('/a,9\n', '--source', 'bolg', '--update')).toContain('correct --source');
  const { stdout } = await importing(server, '/a,9\n/b,4\n/d,1\n', '--source', first, '--update');
  expect(stdout).toContain('1 key with a larger count from this source');
  expect(await valuesOf(server)).toEqual({ '/a': 14, '/b': 5, '/c': 1, '/d': 1 });
  await server.increment('/e', 3);
  expect(await refusal((await exporting(server, '--prefix', '/e')).stdout)).toContain('its own export');
  expect(await refusal(`/0,1\n/e,${Number.MAX_SAFE_INTEGER}\n`)).toContain('would exceed 2^53 - 1');
  expect(await refusal('/x,1\n/y,2\n/z,many\n')).toMatch(
    /^g-counter-server: \S+, line 3: .* Nothing was imported\n$/,
  );
});

describe('if a counter has 2 increments and a lower bound', () => {
  async function serverWith(lowerBound: number): Promise<ServerProcess> {
    const server = await startServer();
    await server.increment('default', 2);
    await server.post('/sync', { count: lowerBound });
    return server;
  }

  test.each([
    [500, 18, 500],
    [500, 498, 500],
    [500, 600, 602],
    [Number.MAX_SAFE_INTEGER, 18, Number.MAX_SAFE_INTEGER],
  ])(
    'with 2 increments and a lower bound of %d, an import of %d predicts the value %d, and stores the whole count',
    async (bound, count, value) => {
      const server = await serverWith(bound);
      const { stdout } = await importing(server, `default,${count}\n`, '--source', 'old', '--force');
      expect(stdout).toContain(`"default": ${bound} -> ${value}\n`);
      expect(stdout).toContain(`added ${value - bound} to 1 counter`);
      expect(stdout).toContain('warning: a lower bound');
      expect(await valuesOf(server)).toEqual({ default: value });
      expect((await server.sync('default')).get('old~imported')).toBe(count);
    },
  );

  test('if a lower bound hides the largest count of a file, the preview still lists that counter first', async () => {
    const file = JSON.stringify({ ...many(10), default: 400 });
    const { stdout } = await importing(await serverWith(500), file, '--source', 'old', '--dry-run');
    expect(stdout).toContain('11 keys\n  "default": 500 -> 500\n');
  });

  test.each([
    [18, 30, 'stays 500', 'stays 500'],
    [18, 490, 'stays 500', 'becomes 510'],
    [18, 600, 'becomes 602', 'becomes 620'],
    [600, 700, 'becomes 702', 'becomes 1302'],
  ])(
    'with a lower bound of 500, and files with %d and %d, the choices for the second file show their real results',
    async (first, second, updated, added) => {
      for (const [choice, outcome, flags] of [
        ['the earlier counts', updated, ['old', '--update']],
        ['another period or part', added, ['new']],
      ] as const) {
        const server = await serverWith(500);
        await importing(server, `default,${first}\n`, '--source', 'old');
        const file = `default,${second}\n`;
        expect((await importing(server, file)).stderr).toContain(`${choice}, "default" ${outcome}:`);
        const { stdout } = await importing(server, file, '--source', ...flags);
        const { value } = await server.read('default');
        expect(outcome.split(' ')[1]).toBe(`${value}`);
        expect(stdout).toContain(`-> ${value}\n`);
        expect(stdout.includes('lower bound')).toBe(first < 500);
      }
    },
  );
});

/** Returns the flags that a refusal suggests adding, except for suggestions with the placeholder COLUMN or PATH. */
const proposalsIn = (refusal: string): string[] =>
  [...refusal.matchAll(/\badd ((?: ?--[a-z-]+(?: (?!if |with |--)(?:'.*?'|[\w.]*\w))?)+)/g)]
    .map(([, flags = '']) => flags)
    .filter((flags) => !/COLUMN|PATH/.test(flags));

interface Refused {
  readonly file: string;
  /** A file that is imported before `file`. */
  readonly earlier?: string;
  /** The increments that the server receives before `file` is imported. */
  readonly counted?: Record<string, number>;
  /** Whether the file still gets a warning that a count may be too large, so that `--yes` needs `--force`. */
  readonly force?: boolean;
  /** The expected counters for each suggestion of the refusal, in the order of the suggestions. */
  readonly results: readonly Record<string, number>[];
}

describe('a refused import', () => {
  const long = `/${'茶'.repeat(30)}`;
  const cases: readonly Refused[] = [
    { file: 'ID,Titel,Zahl der Aufrufe,url\n812,A,400,/a\n815,B,3,/b\n', results: [{ '/a': 400, '/b': 3 }] },
    {
      file: '{"made": {"by": "x"}, "all": {"/a": {"n": 5}, "/b": {"n": 4}}}',
      results: [{ '/a': 5, '/b': 4 }],
    },
    { file: '{"v": 2, "d": {"by page": {"/a": 5, "/b": 4}}}', results: [{ '/a': 5, '/b': 4 }] },
    {
      file: '{"posts": {"/a": {"id": 1, "t": "A", "n": 50}, "/b": {"id": 2, "t": "B", "n": 4}}}',
      results: [{ '/a': 50, '/b': 4 }],
    },
    { file: '/a\n/b\n/a\n', results: [{ '/a': 2, '/b': 1 }] },
    { file: `${encodeURI(long)}/,40\n`, results: [{ [long]: 40 }] },
    { file: '/a;1.000\n', results: [{ '/a': 1000 }] },
    { file: '/a,10\n/b,5\nSum,15\n', results: [{ '/a': 10, '/b': 5, Sum: 15 }] },
    {
      earlier: '/a,100\n/b,50\n',
      file: '/a,80\n/b,70\n',
      results: [
        { '/a': 100, '/b': 70 },
        { '/a': 180, '/b': 120 },
      ],
    },
    {
      earlier: '/a,54\n/b,28\n',
      counted: { '/a': 1 },
      file: '/a,55\n/b,28\n',
      force: true,
      results: [
        { '/a': 56, '/b': 28 },
        { '/a': 110, '/b': 56 },
      ],
    },
    {
      earlier: '/a,100\n/b,50\n',
      file: '/a,110\n/b,70\n',
      results: [
        { '/a': 110, '/b': 70 },
        { '/a': 210, '/b': 120 },
      ],
    },
    {
      earlier: '/a,100\n/b,50\n/c,9\n',
      file: '/a,100\n/b,50\n/c,12\n',
      results: [
        { '/a': 100, '/b': 50, '/c': 12 },
        { '/a': 200, '/b': 100, '/c': 21 },
      ],
    },
    {
      counted: { '/a': 9, '/b': 8 },
      file: '/a,9\n/b,8\n/c,1\n',
      force: true,
      results: [{ '/a': 18, '/b': 16, '/c': 1 }],
    },
  ];

  test.each(cases)(
    'a refused import changes nothing, and each set of flags that it suggests gives the expected counts: $file',
    async ({ file, earlier, counted = {}, force = false, results }) => {
      for (const [index, expected] of results.entries()) {
        const server = await startServer();
        if (earlier !== undefined) await importing(server, earlier);
        for (const [key, amount] of Object.entries(counted)) await server.increment(key, amount);
        const before = await valuesOf(server);
        const { status, stderr } = await importing(server, file);
        expect([status, await valuesOf(server)]).toEqual([1, before]);
        const proposals = proposalsIn(stderr);
        expect(proposals).toHaveLength(results.length);
        await run('sh', [
          '-c',
          `${SERVER} import --from ${fileOf(file)} --url ${urlOf(server)} --yes ${proposals[index]}${force ? ' --force' : ''}`,
        ]);
        expect(await valuesOf(server)).toEqual(expected);
        const [, key, value] = [...stderr.matchAll(/"(.*)" (?:becomes|stays) (\d+):/g)][index] ?? [];
        const predicted = key === undefined ? {} : { [key]: Number(value) };
        expect([expected, key !== undefined]).toMatchObject([predicted, earlier !== undefined]);
        await server.kill('SIGKILL');
      }
    },
  );
});

test("import refuses a file that looks like the server's own export, even an edited one, but accepts unrelated counts", async () => {
  const server = await startServer();
  const isRefused = async (text: string, ...args: string[]): Promise<boolean> =>
    (await importing(server, text, '--dry-run', ...args)).stderr.includes('its own export');
  for (const [key, amount] of Object.entries({ '007': 40, fog: 100, tea: 200, a: 1, b: 2 })) {
    await server.increment(key, amount);
  }
  expect(await isRefused('7,40\nfog,100\ntea,200\n')).toBe(true);
  expect(await isRefused('007,90\nfog,97\ntea,195\n')).toBe(true);
  expect(await isRefused('fog,100\ntea,200\nx,1\ny,1\nz,1\n')).toBe(true);
  expect(await isRefused('a,1\nb,2\nc,3\n')).toBe(false);
  expect(await isRefused('007,90\nfog,300\ntea,200\n')).toBe(false);

  await importing(server, 'v/ink,100\nv/moss,30\n', '--source', 'old');
  await server.increment('v/ink', 5);
  const exported = async (format: string): Promise<string> =>
    (await exporting(server, '--prefix', 'v/', '--format', format)).stdout;
  const [csv, json] = [await exported('csv'), await exported('json')];
  const update = ['--source', 'old', '--update'];
  expect(await isRefused(csv)).toBe(true);
  // Another server could have exported the same CSV file, so with --source it only gets a warning.
  expect((await importing(server, csv, ...update, '--dry-run')).stdout).toMatch(/warning: .* own\s+export/);
  await server.increment('v/ink', 50);
  expect([await isRefused(json), await isRefused(json, ...update)]).toEqual([true, true]);
  expect(await isRefused('v/ink,120\nv/moss,30\n', ...update)).toBe(false);
  await importing(server, json, ...update, '--force');
  expect(await valuesOf(server)).toMatchObject({ 'v/ink': 160, 'v/moss': 30 });
});

test('random sequences of legitimate imports give the expected counts', async () => {
  const random = streams(2)('honest files');
  const histories = Array.from({ length: 4 }, () => historyOf(random, 3));
  const server = await startServer();
  for (const [site, steps] of histories.entries()) {
    for (const { increments, file, source, update, countRows } of steps) {
      for (const [key, amount] of increments) await server.increment(`${site}:${key}`, amount);
      // Honest counts can look like totals by chance, so every import needs --force.
      const args = ['--prefix', `${site}:`, '--source', source, '--force'];
      if (update) args.push('--update');
      if (countRows) args.push('--count-rows');
      expect(await importing(server, file, ...args)).toMatchObject({ status: 0 });
    }
  }
  const expected = histories.flatMap((steps, site) =>
    Object.entries(valuesAfter(steps)).map(([key, value]) => [`${site}:${key}`, value]),
  );
  expect(await valuesOf(server)).toEqual(Object.fromEntries(expected));
});

test('with --encoding, the preview shows a key that depends on the encoding although its count is small, and names the encoding that was used', async () => {
  const server = await startServer();
  const rows = `path,views\n${Object.entries(many(30)).join('\n')}\n`;
  const preview = async (file: string | Buffer, encoding: string): Promise<string> =>
    (await importing(server, file, '--encoding', encoding, '--dry-run')).stdout;
  const polish = Buffer.from(`${rows}/\xb3\xf3d\x9f,1\n`, 'latin1');
  expect(await preview(polish, 'windows-1252')).toMatch(/read as windows-1252;.*\n {2}"\/³ódŸ"\n/);
  expect(await preview(polish, 'windows-1250')).toMatch(/read as windows-1250;.*\n {2}"\/łódź"\n/);
  expect(await preview(`\ufeff${rows}/łódź,1\n`, 'windows-1252')).toMatch(/read as utf-8;.*\n {2}"\/łódź"\n/);
});

test('import --from - reads the file from standard input', async () => {
  const server = await startServer();
  await run('sh', ['-c', `echo /a,5 | ${SERVER} import --from - --url ${urlOf(server)} --yes`]);
  expect(await valuesOf(server)).toEqual({ '/a': 5 });
});

test('import reads a JSON file that has a string with millions of escapes', async () => {
  const server = await startServer();
  await importing(server, `[{"path": "/", "note": "${'a\\n'.repeat(8e6)}", "views": 5}]`);
  expect(await valuesOf(server)).toEqual({ '/': 5 });
});

test('import retries after 429, 503 and lost responses, fails at a 500, and completes the counts when it is run again', async () => {
  const server = await startServer();
  const fates: Fate[] = [
    'whole',
    [429, '<h1>slow</h1>'],
    'whole',
    'whole',
    'no answer',
    'twice',
    [503, ''],
    'whole',
    [500, ''],
  ];
  const proxy = await Proxy.open(server.port, () => fates.shift() ?? 'whole');
  const file = JSON.stringify(many(2900));
  expect(await importing(proxy, file)).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(/answers 500, after 2000 of 2900 counters; it is safe to repeat/),
  });
  expect((await importing(proxy, file)).stdout).toContain('imported before');
  expect(await exportedValuesOf(server)).toEqual(many(2900));
});

test('import passes a firewall that answers 403 to bodies over 8 KiB', async () => {
  const server = await startServer();
  const proxy = await Proxy.open(server.port, ({ body }) =>
    body.length > 8192 ? [403, 'blocked'] : 'whole',
  );
  expect(await importing(proxy, JSON.stringify(many(3000)))).toMatchObject({ status: 0 });
  expect(await exportedValuesOf(server)).toEqual(many(3000));
});

test('import splits many long keys into requests that fit, and a CSV export prints either all pages or nothing', async () => {
  const server = await startServer();
  const rows = Array.from({ length: 1200 }, (_, n) => `"${'""'.repeat(250)}${1000 + n}",1\n`).join('');
  expect((await importing(server, rows)).status).toBe(0);
  expect((await exporting(server, '--format', 'csv')).stdout).toBe(`key,value\n${rows}`);
  const proxy = await Proxy.open(server.port, ({ path }) => (path.includes('cursor') ? [500, ''] : 'whole'));
  expect(await exporting(proxy, '--format', 'csv')).toMatchObject({ status: 1, stdout: '' });
});

test('import, even with --dry-run, and export get 401 from a private server unless --token-file is given', async () => {
  const token = ['--token-file', fileOf('# production\r\nthe-token-of-the-server\r\n')];
  const server = await startServer({ args: token });
  expect((await importing(server, '/a,5', '--dry-run')).stderr).toMatch(/401 .* --token-file/);
  expect((await exporting(server)).stderr).toMatch(/401 .* --token-file/);
  expect((await importing(server, '/a,5', ...token)).status).toBe(0);
  expect((await exporting(server, '--format', 'csv', ...token)).stdout).toBe('key,value\n/a,5\n');
});

test('import prints a one-line error for a file over 64 MiB, an unreachable server, and invalid flags', async () => {
  const [small, large] = [fileOf('/a,5'), fileOf('/a,5')];
  truncateSync(large, 2 ** 26 + 1);
  const url = ['--url', `http://127.0.0.1:${await freePort()}`];
  const cases: readonly (readonly [args: string[], status: number, words: string])[] = [
    [[large, ...url], 1, 'larger than 64 MiB'],
    [[small, ...url], 1, 'does not respond'],
    [[small, '--url', 'localhost:8080'], 2, 'such as http://localhost:8080'],
    [[small], 2, 'or --url'],
    [[small, '--store', 'etcd://127.0.0.1:1/a'], 2, 'to import a file, use --url'],
    // An import into etcd has no dry run, and must not ignore the flag.
    [['src', '--store', 'etcd://127.0.0.1:1/a', '--dry-run'], 2, '--dry-run requires --url'],
    [[small, ...url, '--update'], 2, '--update requires --source'],
  ];
  for (const [args, status, words] of cases) {
    const exit = await run(SERVER, ['import', '--from', ...args]);
    expect([exit.status, exit.stderr.split('\n')]).toEqual([status, [expect.stringContaining(words), '']]);
  }
});

/** Counters with keys that are hard to put into a URL or a CSV file, and with random keys. */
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

/**
 * Imports `ANY` into a server, exports it in each format, and imports each export into a new server. Resolves with the
 * values on the new servers.
 */
async function roundTrips(start: () => Promise<ServerProcess>): Promise<unknown[]> {
  const arrived: unknown[] = [];
  const first = await start();
  const file = JSON.stringify(Object.entries(ANY));
  for (const added of [/added [1-9]/, /added 0/]) {
    expect(
      (await importing(first, file, '--key-column', '1', '--count-column', '2', '--force')).stdout,
    ).toMatch(added);
  }
  for (const format of ['csv', 'json']) {
    const next = await start();
    await importing(next, (await exporting(first, '--format', format)).stdout);
    arrived.push(await valuesOf(next));
  }
  return arrived;
}

describe('counters with unusual and random keys', () => {
  test('counters with unusual keys survive an import, an export as CSV or JSON, and another import, on the disk engine', async () =>
    expect(await roundTrips(startServer)).toEqual([ANY, ANY]));

  test.skipIf(!hasEtcd)(
    `counters with unusual keys survive an import and an export on etcd, where a source named like a node does not affect the servers' own totals${etcdSuffix}`,
    async () => {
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
    },
  );

  test('counters with unusual keys count once in a cluster if the same file is imported into all three servers at the same time', async () => {
    const servers = await trio();
    const file = JSON.stringify(ANY);
    const exits = await Promise.all(servers.map((server) => importing(server, file, '--force')));
    expect(exits.map(({ status }) => status)).toEqual([0, 0, 0]);
    await servers[1].increment('incr/x', 100);
    const expected = { ...ANY, 'incr/x': 103 };
    for (const server of servers)
      await eventually(async () => expect(await valuesOf(server)).toEqual(expected));
  });
});
